"""The requests, objects and listings of backups grow neither with quiet partitions nor with their age, and neither does a restore.

Three nodes take a backup after each record of 2.5 kB to each partition, which stands for a minute. Then they lose their disks, and
are restored. This is done with N and 10 N partitions, and with N and 10 N backups. PARTITIONS and BACKUPS set the two N.

Expected: a backup makes at most 30 requests, and uploads at most 3 times the new bytes besides its index. No listing has a second
page, and all records come back.
"""

# tests: rotating; long=30 root alone seaweedfs PARTITIONS=200 BACKUPS=72

import os
import shutil

from confluent_kafka import Producer
from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import Cluster, finish
from harness.nodes import BINARY, run, until

PARTITIONS, BACKUPS, BATCH_BYTES = int(os.environ.get("PARTITIONS", "12")), int(os.environ.get("BACKUPS", "4")), 2570


def measure(partitions, backups):
    with Cluster("coreline.backup.interval.ms=60000", "min.insync.replicas=1", "coreline.journal.preallocate=off") as cluster:
        store = CountedStore(cluster)
        cluster.begin()
        cluster.run("topic", "create", "events", "--partitions", partitions, "--replication-factor", 1)
        producer = Producer(cluster.client())

        def back_up(times):
            for _ in range(times):
                for partition in range(partitions):
                    producer.produce("events", bytes(2500), partition=partition)
                assert producer.flush(120) == 0
                cluster.command(1, "backup", "create", timeout=120)

        back_up(1)
        made, _ = store.during(lambda: back_up(backups))
        cluster.kill(*cluster.ids)
        for node in cluster.nodes.values():
            shutil.rmtree(node.data)
        read, seconds = store.during(
            lambda: [run(BINARY, "restore", "--config", node.config, "--execute", "--force", seconds=600) for node in cluster.nodes.values()]
        )
        objects = len(store.objects)
        cluster.start(*cluster.ids)
        until("the restored cluster is healthy", cluster.is_healthy)
        count = len(cluster.run("consume", "events", "--exit").splitlines())

    requests, names = len(made) / backups, max(each.names or 0 for each in made)
    factor = sum(each.sent_bytes for each in made if each.is_of_records) / (partitions * backups * BATCH_BYTES)
    overhead = sum(each.sent_bytes for each in made if not each.is_of_records) / (partitions * backups)
    print(
        f"{partitions} partitions, {backups} backups: {requests:.1f} requests a backup, {factor:.2f} times the new bytes and {overhead:.0f} B a partition, "
        f"{objects} objects, at most {names} names in a listing; restoring a node takes {len(read) // 3} requests and {seconds / 3:.1f} s",
        flush=True,
    )
    return requests <= 30 and factor <= 3 and names < 1000 and count == partitions * (backups + 1)


results = [measure(*sizes) for sizes in [(PARTITIONS, BACKUPS), (10 * PARTITIONS, BACKUPS), (PARTITIONS, 10 * BACKUPS)]]
finish(all(results), f"the bounds hold at N, with 10 times the partitions, and at 10 times the age: {results}")
