"""A topic that is being restored must not tell its offsets: a consumer would take the part for all of it, and reset its position.

The reads of a restore are held back after it has created the topic.

Expected: ListOffsets fails with an error that clients retry, and succeeds once the topic is complete. With --control, no read is held back.
"""

import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec
from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import write

with Cluster(*ONE, "coreline.backup.interval.ms=60000", count=1) as cluster:
    store, held, resume = CountedStore(cluster), threading.Event(), threading.Event()
    cluster.begin()
    cluster.create("orders", [[1]])
    write(cluster, "orders", ["order"] * 20)
    cluster.command(1, "backup", "create")

    def hold() -> None:
        if "copy" in cluster.run("topic", "list") and not CONTROL:
            held.set()
            resume.wait(90)

    def end() -> int | str:
        admin, partition = AdminClient(cluster.client()), TopicPartition("copy", 0)
        try:
            return admin.list_offsets({partition: OffsetSpec.latest()}, request_timeout=5)[partition].result().offset
        except KafkaException as error:
            return error.args[0].name()

    store.before_read = hold
    with ThreadPoolExecutor() as pool:
        restore = pool.submit(cluster.run, "restore", cluster[1].config, "--topic", "orders", "--as", "copy", "--execute")
        assert CONTROL or held.wait(60)
        during = None if CONTROL else end()
        resume.set()
        restore.result()
    after = end()
finish(not isinstance(during, int) and after == 20, f"the end offset is {during} during the restore, and {after} after it")
