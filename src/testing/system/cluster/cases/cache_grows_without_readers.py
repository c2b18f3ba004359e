"""The record cache must grow only while somebody reads from it, and its page faults must not be the shard's.

A consumer reads the end of a topic and leaves; another one reads a backlog from the disk and leaves. Each time, producers go on alone.
Then a consumer falls behind and stays, for which it may grow only by pieces from the disk.
With --control nobody reads before that.
"""

# tests: long=1 alone
# It writes 1.2 GiB, and the thread that takes the page faults must get a processor in time.

from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.nodes import until

MIB, RECORD = 1 << 20, 256 << 10
# Without a helper there are 256, one for each page.
FAULTS_PER_MIB_MAX = 64

with Cluster(*ONE, "coreline.journal.bytes=33554432", count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    node = cluster[1]
    threads = [task for task in Path(f"/proc/{node.pid}/task").iterdir() if (task / "comm").read_text().startswith("coreline-shard")]

    def produce(mib):
        node.run("bench", "produce", "--topic", "orders", "--record-size", RECORD, "--bytes", mib * MIB, "--warmup", 0)

    def cached():
        return int(cluster.metric(1, "coreline_cache_bytes")) // MIB

    def growth(work):
        """Returns the growth of the cache and of the process in MiB, and the minor faults of the shard."""

        def counts():
            faults = sum(int((thread / "stat").read_text().rpartition(")")[2].split()[7]) for thread in threads)
            return cached(), node.process_status("VmRSS") >> 10, faults

        before = counts()
        work()
        return [after - earlier for earlier, after in zip(before, counts(), strict=True)]

    def fall_behind():
        # Its queue holds one response, so it fetches only as fast as it consumes.
        consumer = Consumer(cluster.client(group_id="slow", enable_auto_commit=False, queued_max_messages_kbytes=1, fetch_queue_backoff_ms=1))
        consumer.assign([TopicPartition("orders", 0, consumer.get_watermark_offsets(TopicPartition("orders", 0), 60)[1])])
        for _ in range(90):
            produce(6)
            assert len(consumer.consume(MIB // RECORD, 60)) == MIB // RECORD
        consumer.close()

    produce(160)
    figures, is_right, without_readers = [], True, cached()
    readers = {"a tailing consumer": "consume orders --offset=-1 --max-messages 1", "a backlog consumer": "bench consume --topic orders"}
    for reader, command in readers.items():
        if not CONTROL:
            node.run(*command.split())
        cache, resident, faults = growth(lambda: produce(256))
        figures.append(f"after {reader}, the cache grew by {cache} MiB and the process by {resident} MiB, with {faults} faults of the shard")
        is_right &= cache <= 24 and resident <= 96
    # For some seconds, the earlier readers may return. Until then, the pieces that the next one reads are kept for them, too.
    until(f"the pieces of the readers that have left are freed: {figures}", lambda: cached() <= without_readers + 1)
    cache, _, faults = growth(fall_behind)
    figures.append(f"for a slow consumer, it grew by {cache} MiB, with {faults // max(cache, 1)} faults per MiB")
    finish(is_right and 0 < cache <= 64 and faults <= FAULTS_PER_MIB_MAX * cache, "; ".join(figures))
