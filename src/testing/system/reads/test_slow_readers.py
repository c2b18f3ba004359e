"""Bytes that a node has handed to a socket never change, whatever happens to their segment or their buffer before the client reads them.

Slow consumers begin to read old records from the disk, and pause. The test then removes or replaces the segments, and replays another
topic so that the node reuses its buffers. Only then do the consumers continue, and verify each checksum and each record.
"""

import hashlib
import os
import socket
from contextlib import ExitStack, closing, contextmanager
from signal import SIGCONT, SIGSTOP

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from kafka.record.default_records import DefaultRecordBatch

from harness.fetches import Fetcher
from harness.nodes import BINARY, SMALL_MEMORY, Cluster, attempt, run, until
from harness.nodes.commands import PATIENCE_S

pytestmark = pytest.mark.rotating

MIB = 1 << 20
# 2 full segments and an active one. Records are not aligned to pages.
SEGMENT_BYTES, RECORD_BYTES, RECORDS = 9 * MIB, 32_000, 640
# The offset and the size of each unread response. A small one fits into the socket buffers, so the node has finished with it. A large
# one is partly sent. Some overlap, and one reaches the end of a segment.
UNREAD = [(0, 8 * MIB), (40, MIB), (280, 2 * MIB), (370, MIB // 4), (440, 4 * MIB), (610, MIB // 2)]
SETTINGS = {
    "coreline.cache.bytes": MIB,
    "coreline.cores": min(len(os.sched_getaffinity(0)), 2),
    "coreline.balance": "off",
    "coreline.journal.bytes": 16 * MIB,
    "coreline.journal.preallocate": "off",
    # Unread responses must not make the node shorten the others.
    "queued.max.request.bytes": 256 * MIB,
    "auto.create.topics.enable": "false",
    "min.insync.replicas": 1,
    "offsets.topic.num.partitions": 1,
    "log.segment.bytes": SEGMENT_BYTES,
    "log.segment.delete.delay.ms": 0,
    "log.retention.check.interval.ms": 200,
    "log.cleaner.backoff.ms": 200,
    "log.cleaner.min.cleanable.ratio": 0.01,
}


def value_of(history, offset):
    """`history` is the name of the topic, or another word for records that replace its first ones."""
    return hashlib.shake_128(f"{history} {offset}".encode()).digest(RECORD_BYTES)


def check_value(value, offset, history):
    if value != value_of(history, offset):
        pytest.fail(f"the record at offset {offset} does not belong to {history!r}")


def client(node):
    return {"bootstrap.servers": node.address, "log_level": 0, "reconnect.backoff.max.ms": 200}


def create(node, topic, replicas=(1,)):
    admin = AdminClient(client(node))
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[list(replicas)])])[topic].result()


def produce(node, topic, offsets=range(RECORDS), history=None):
    """Each odd offset repeats the key before it, so compaction moves all records that it keeps."""
    producer, written = Producer(client(node) | {"batch.num.messages": 3, "max.in.flight": 1}), []
    for offset in offsets:
        producer.produce(topic, value_of(history or topic, offset), str(offset // 2), 0, on_delivery=lambda _, record: written.append(record.offset()))
    producer.flush(PATIENCE_S)
    assert written == list(offsets)


class Reader:
    """librdkafka, which verifies checksums. Its queue holds one response, so it fetches only as fast as the test reads."""

    def __init__(self, node, topic, history=None):
        settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest", "check.crcs": True}
        self.consumer = Consumer(client(node) | settings | {"queued.min.messages": 1, "fetch.queue.backoff.ms": 1})
        self.consumer.assign([TopicPartition(topic, 0, 0)])
        self.history, self.offsets = history or topic, []

    def read_to(self, end):
        while not self.offsets or self.offsets[-1] < end - 1:
            record = self.consumer.poll(PATIENCE_S)
            assert record is not None, f"no record follows {self.offsets[-1:]}"
            assert not record.error(), record.error()
            check_value(record.value(), record.offset(), self.history)
            self.offsets.append(record.offset())
        return self.offsets

    def close(self):
        self.consumer.close()


def replay(node, topic, history=None):
    with closing(Reader(node, topic, history)) as reader:
        assert reader.read_to(RECORDS) == list(range(RECORDS))


@contextmanager
def slow_readers(cluster):
    """Restarts node 1, and leaves responses of the topic `old` unread during the block. Yields a `Reader` that has read 1 record."""
    node = cluster[1]
    cluster.stop(1)
    cluster.start(1)
    replay(node, "other")
    node.evict()
    before = node.process_io("read_bytes")
    with ExitStack() as stack:
        reader = stack.enter_context(closing(Reader(node, "old")))
        reader.read_to(1)
        fetchers = [stack.enter_context(closing(Fetcher(cluster.port(1), "old"))) for _ in UNREAD]
        for fetcher, (offset, size) in zip(fetchers, UNREAD):
            # The first one stays with MSG_ZEROCOPY.
            if offset:
                begin_splicing(fetcher, offset)
            until("a response with records arrives", lambda: leave_unread(fetcher, offset, size))
        assert node.process_io("read_bytes") - before >= 8 * MIB, "the records did not come from the disk"
        replay(node, "other")
        yield reader
        for _ in range(2):
            replay(node, "other")
        for fetcher, (offset, _) in zip(fetchers, UNREAD):
            check_response(fetcher, offset)


def begin_splicing(fetcher, offset):
    """A new connection tries MSG_ZEROCOPY, and is spliced only after the kernel has reported that it had to copy."""
    for _ in range(3):
        until("a response with records arrives", lambda: leave_unread(fetcher, offset, MIB))
        fetcher.response()


def leave_unread(fetcher, offset, size):
    """Returns true when the first records are in the socket's buffer, and false after an empty response."""
    fetcher.request({0: offset}, size)
    if int.from_bytes(fetcher.socket.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL), "big") < RECORD_BYTES:
        fetcher.response()
        return False
    return bool(fetcher.socket.recv(1024, socket.MSG_PEEK | socket.MSG_WAITALL))


def check_response(fetcher, offset):
    [fetched], offsets = fetcher.response(), []
    for data in fetched.batches:
        batch = DefaultRecordBatch(bytes(data))
        assert batch.validate_crc(), f"the batch at offset {batch.base_offset} has a wrong checksum"
        for record in batch:
            check_value(record.value, record.offset, "old")
            offsets.append(record.offset)
    assert offset in offsets and offsets == list(range(offsets[0], fetched.next_offset))
    # An overwritten header may look like that of a partial batch, which Coreline does not send.
    assert sum(map(len, fetched.batches)) == fetched.size


def segments(node):
    return sorted(node.data.glob("*/old-0/*.log"))


@pytest.fixture(params=["io_uring", "epoll"])
def settings(request, binary):
    return SMALL_MEMORY | SETTINGS | {"coreline.io.backend": request.param}


def begin(cluster):
    cluster.format(*cluster.ids)
    cluster.start(*cluster.ids)
    create(cluster[1], "old", cluster.brokers)
    create(cluster[1], "other")
    produce(cluster[1], "other")


@pytest.fixture
def single(home, settings):
    """A node with 2 disks, and the topics `old` and `other`."""
    with Cluster(home, settings, f"log.dirs={home}/node1/a,{home}/node1/b", brokers=[1], controllers=[1]) as cluster:
        begin(cluster)
        produce(cluster[1], "old")
        # The replays must use the buffers of the same core.
        for topic in "old", "other":
            moved = attempt(BINARY, "partition", "move", "--topic", topic, "--partition", 0, "--to-core", 0, "--bootstrap-server", cluster.servers)
            assert moved.returncode == 0 or "is already on core 0" in moved.stderr, moved.stderr
        yield cluster
        cluster.check_running()


def test_a_page_is_evicted_while_only_a_socket_has_it(home, settings):
    """The response reaches the end of its log, so the cache keeps the page for no reader."""
    with Cluster(home, settings | {"coreline.cores": 1}, brokers=[1], controllers=[1]) as cluster:
        begin(cluster)
        produce(cluster[1], "old", range(MIB // RECORD_BYTES))
        cluster.stop(1)
        cluster.start(1)
        with closing(Fetcher(cluster.port(1), "old")) as fetcher:
            begin_splicing(fetcher, 0)
            until("a response with records arrives", lambda: leave_unread(fetcher, 0, MIB))
            for _ in range(2):
                replay(cluster[1], "other")
            check_response(fetcher, 0)


def test_records_are_deleted(single):
    start = RECORDS - 10
    with slow_readers(single) as reader:
        assert len(segments(single[1])) == 3
        admin = AdminClient(client(single[1]))
        [deleted] = admin.delete_records([TopicPartition("old", 0, start)]).values()
        assert deleted.result().low_watermark == start
        until("only the active segment is left", lambda: len(segments(single[1])) == 1)
        assert reader.read_to(RECORDS)[-10:] == list(range(start, RECORDS))


def test_the_topic_is_deleted_and_created_again(single):
    with slow_readers(single) as reader:
        reader.read_to(RECORDS // 2)
        run("kafka-topics", "--bootstrap-server", single.servers, "--delete", "--topic", "old")
        until("the segments are removed", lambda: not segments(single[1]))
        create(single[1], "old")
        produce(single[1], "old", history="new")
        replay(single[1], "old", "new")


def test_segments_are_compacted(single):
    def is_compacted():
        with closing(Reader(single[1], "old")) as fresh:
            return fresh.read_to(1) == [1]

    with slow_readers(single) as reader:
        run("kafka-configs", "--bootstrap-server", single.servers, "--alter", "--topic", "old", "--add-config", "cleanup.policy=compact")
        until("the first record is removed", is_compacted)
        assert [offset for offset in reader.read_to(RECORDS) if offset % 2] == list(range(1, RECORDS, 2))


@pytest.mark.skipif(SETTINGS["coreline.cores"] < 2, reason="needs 2 cores")
def test_the_partition_moves_between_cores(single):
    with slow_readers(single) as reader:
        for step, core in enumerate((1, 0), 1):
            for topic in "old", "other":
                single.run("partition", "move", "--topic", topic, "--partition", 0, "--to-core", core)
            replay(single[1], "other")
            reader.read_to(step * RECORDS // 2)
        assert reader.offsets == list(range(RECORDS))


def test_the_partition_moves_between_disks(single):
    with slow_readers(single) as reader:
        first = segments(single[1])[0]
        single.run("disk", "drain", first.parents[1], "--broker", 1)
        until("the old copy is removed", lambda: not first.exists())
        assert reader.read_to(RECORDS) == list(range(RECORDS))


def test_a_follower_truncates_its_log(home, settings):
    """Consumers get only committed records, so it takes an unclean election to truncate what they read. The cut is inside 2 responses."""
    common = 50

    def has_state(through, leader, in_sync):
        partition = AdminClient(client(cluster[through])).list_topics("old", PATIENCE_S).topics["old"].partitions.get(0)
        return partition and (partition.leader, sorted(partition.isrs)) == (leader, in_sync)

    with Cluster(home, settings, "coreline.cores=1", "unclean.leader.election.enable=true", brokers=[1, 2], controllers=[3]) as cluster:
        begin(cluster)
        produce(cluster[1], "old", range(common))
        cluster.stop(2)
        produce(cluster[1], "old", range(common, RECORDS))
        with slow_readers(cluster):
            cluster[1].signal(SIGSTOP)
            cluster[2].start()
            until("node 2 leads", lambda: has_state(2, 2, [2]))
            produce(cluster[2], "old", range(common, RECORDS), "new")
            cluster[1].signal(SIGCONT)
            until("node 1 is in sync", lambda: has_state(2, 2, [1, 2]) or has_state(2, 1, [1, 2]))
            cluster.stop(2)
            until("node 1 leads", lambda: has_state(1, 1, [1]))
            with closing(Reader(cluster[1], "old")) as fresh:
                fresh.read_to(common)
                fresh.history = "new"
                assert fresh.read_to(RECORDS) == list(range(RECORDS))
        cluster.check_running()
