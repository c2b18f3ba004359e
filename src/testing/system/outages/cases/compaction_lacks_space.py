"""`coreline log compact` must say so if the copy of a segment does not fit on the disk.

Expected: it fails instead of waiting, and succeeds once there is space. With --control, there is enough from the beginning.
"""

# tests: rotating root mkfs
import os

from confluent_kafka import Producer
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish, wait_for


def compact():
    return attempt(BINARY, "log", "compact", "customers", "--bootstrap-server", cluster.address(1), seconds=60)


with Cluster(*ONE, "coreline.journal.bytes=16777216", count=1) as cluster:
    disk = cluster.own_disk(1, 1000 if CONTROL else 160)
    cluster.begin()
    cluster.create("customers", [[1]], cleanup_policy="compact")
    producer = Producer(cluster.client())
    for key in range(100):
        producer.produce("customers", os.urandom(900_000), str(key % 99))
    assert producer.flush(60) == 0
    first = compact()
    (disk / "other-files").unlink()
    assert wait_for(lambda: compact().returncode == 0, 60)
finish(CONTROL or first.returncode == 1 and "space" in first.stdout, first.stdout)
