"""A lagging consumer must take each byte from the device once: what is read ahead for it must stay until it returns to that partition.

librdkafka reads 192 MiB from 24 partitions, with its default limits and with max.partition.fetch.bytes=65536. The node may read 1.15
and 1.5 bytes from the device for a byte served. It restarts before each pass, and has its default memory unless CACHE_BYTES is set.

    --wide       1,000 partitions of 1 MiB
    --readers    10 readers take turns in one partition, each in its own 64 MiB
    --control    1 reader of 1 partition
"""

# tests: rotating CACHE_BYTES=1048576; long=3 --wide; long=2 --readers

import os
import sys

from confluent_kafka import Consumer, KafkaError, TopicPartition
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.fetches import Fetcher
from harness.nodes import until

PARTITIONS, READERS, MIB = (1, 1, 192) if CONTROL else (1000, 1, 1000) if "--wide" in sys.argv else (1, 10, 640) if "--readers" in sys.argv else (24, 1, 192)
RECORD = 16000


def consume(partition_bytes):
    consumer = Consumer(cluster.client(group_id="unused", enable_auto_commit=False, enable_partition_eof=True, max_partition_fetch_bytes=partition_bytes))
    consumer.assign([TopicPartition("old", p, 0) for p in range(PARTITIONS)])
    size, ended = 0, set()
    while len(ended) < PARTITIONS:
        for record in until("the consumer gets records", lambda: consumer.consume(500, 0.1), pause=0):
            if record.error():
                assert record.error().code() == KafkaError._PARTITION_EOF, record.error()
                ended.add(record.partition())
            else:
                size += len(record)
    consumer.close()
    return size


def take_turns(partition_bytes):
    """Not with librdkafka, which would prefetch far beyond the end of a reader's range."""
    each, size = (MIB << 20) // RECORD // READERS, 0
    ranges = {Fetcher(cluster.port(1), "old"): range(n * each, (n + 1) * each) for n in range(READERS)}
    while unfinished := [(fetcher, left) for fetcher, left in ranges.items() if left]:
        for fetcher, left in unfinished:
            fetcher.request({0: left.start}, partition_bytes)
            [fetched] = fetcher.response()
            if fetched.batches:
                ranges[fetcher] = range(fetched.next_offset, left.stop)
                size += sum(map(len, fetched.batches))
    return size


def device_bytes_per_byte(partition_bytes):
    cluster.restart_cold(1)
    before = cluster[1].process_io("read_bytes")
    size = (take_turns if READERS > 1 else consume)(partition_bytes)
    return (cluster[1].process_io("read_bytes") - before) / size


with Cluster(*ONE, "coreline.journal.bytes=16777216", {"coreline.cache.bytes": os.environ.get("CACHE_BYTES")}, count=1) as cluster:
    cluster.begin()
    cluster.run("bench", "produce", "--topic", "old", "--partitions", PARTITIONS, "--bytes", MIB << 20, "--record-size", RECORD, "--batch-bytes", 16384)
    usual, small = device_bytes_per_byte(1 << 20), device_bytes_per_byte(64 << 10)
assert min(usual, small) >= 0.85, "the records came from memory"
finish(usual <= 1.15 and small <= 1.5, f"{usual:.2f} bytes are read for a byte served, and {small:.2f} with 64 KiB for each partition")
