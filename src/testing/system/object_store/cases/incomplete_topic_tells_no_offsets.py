"""A topic that is being restored must not tell a consumer its offsets: it would take the part for all of it. Tools must see no outage.

The reads of a restore are held back after it has created the topic.

Expected: a consumer that begins at the end gets only what is written after the restore, and `status` and `find-hanging` succeed
meanwhile. With --control, no read is held back.
"""

import threading
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import OFFSET_END, Consumer, TopicPartition
from harness.cases.counted_store import CountedStore
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import write
from harness.nodes import until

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

    store.before_read = hold
    with ThreadPoolExecutor() as pool:
        restore = pool.submit(cluster.run, "restore", "--config", cluster[1].config, "--topic", "orders", "--as", "copy", "--execute")
        assert restore.result() is not None if CONTROL else held.wait(60)
        consumer = Consumer(cluster.client(group_id="unused", enable_auto_commit=False))
        consumer.assign([TopicPartition("copy", 0, OFFSET_END)])
        consumer.poll(2)
        code = cluster.status(1)[0]
        cluster.run("transaction", "find-hanging")
        resume.set()
        restore.result()
    first = until("it reads", lambda: write(cluster, "copy", ["new"]) or (record := consumer.poll(1)) is not None and not record.error() and record.value())
    consumer.close()
finish((code, first) == (0, b"new"), f"status exits with {code} during the restore, and the consumer's first record is {first}")
