"""One flipped bit in the log start offset of one replica must delete no record, and that replica must be repaired.

The partition has the records 100 to 999. While broker 1 is down, 100 becomes 900 in its file. --control: no bit flips.
"""

from confluent_kafka import ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.nodes import until

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off") as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    assert cluster.produce("orders", [0] * 1000, 100) == 1000
    cluster.run("topic", "delete-records", "orders", "--partition", 0, "--before", 100)
    # The producer is not idempotent, so a failover on a busy machine may have added some.
    stored = cluster.readable("orders")
    assert stored >= 900
    cluster.stop(1)
    file = cluster[1].data / "orders-0/log-start-offset-checkpoint"
    assert b" 100\n" in file.read_bytes()
    if not CONTROL:
        file.write_bytes(file.read_bytes().replace(b" 100\n", b" 900\n"))
    cluster.start(1)
    admin = AdminClient(cluster.client())

    def first_leads() -> bool:
        admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition("orders", 0)]).exception()
        return bool(cluster.partitions("orders", 2) == [(1, [1, 2, 3])])

    until("broker 1 is in sync and leads", first_leads, 180)
    counts = [cluster.readable("orders")]
    cluster.stop(1)
    counts.append(cluster.readable("orders"))
finish(counts == [stored, stored], f"of {stored} records, broker 1 serves {counts[0]} and its successor {counts[1]}")
