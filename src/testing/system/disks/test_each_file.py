"""Flips a bit in, truncates and removes each kind of file of a data directory in turn.

A single node must serve every record right, or say that it cannot. A cluster must serve all records, and its other nodes must keep them.
The consumer verifies no checksum, as librdkafka by default.
"""

import re
import shutil
import time
from random import Random

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from harness.faults.advice import CORRUPT, NOT_USABLE, WRITE_FAILED
from harness.faults.damage import harm_file, kind_of
from harness.faults.faults import Harm
from harness.nodes import BINARY, Cluster, Failure, attempt, run, until

TOPICS = ("plain", "orders", "latest")
SMALL = ("coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off", "offsets.topic.num.partitions=1",
         "transaction.state.log.num.partitions=1", "log.segment.delete.delay.ms=0")  # fmt: skip
HARMS = pytest.mark.parametrize("harm", [Harm.CORRUPTED, Harm.SHORTENED, Harm.REMOVED], ids=lambda harm: harm.value)
ENDS = pytest.mark.parametrize("end", ["stop", "kill"])


def write(nodes, first):
    """Writes several segments of each topic: with an idempotent producer, with aborted transactions, and with few keys."""
    plain = Producer({"bootstrap.servers": nodes.servers, "enable.idempotence": True})
    atomic = Producer({"bootstrap.servers": nodes.servers, "transactional.id": "writer"})
    atomic.init_transactions(60)
    for batch in range(first, first + 8):
        atomic.begin_transaction()
        for number in range(20 * batch, 20 * batch + 20):
            # Segments roll by these times.
            record = {"value": b"%06d" % number * 50, "timestamp": int(time.time() * 1000) + 400 * (batch - first)}
            plain.produce("plain", **record)
            plain.produce("latest", key=b"%d" % (number if number % 30 == 0 else number % 7), **record)
            atomic.produce("orders", **record)
        assert plain.flush(60) == atomic.flush(60) == 0
        (atomic.abort_transaction if batch % 3 == 1 else atomic.commit_transaction)(60)


def fill(nodes):
    nodes.format(*nodes.ids)
    nodes.start(*nodes.ids)
    for topic in TOPICS:
        policy = "compact" if topic == "latest" else "delete"
        settings = ("--config", "segment.ms=1000", "--config", f"cleanup.policy={policy}", "--config", "min.cleanable.dirty.ratio=1")
        run("kafka-topics", "--bootstrap-server", nodes.servers, "--create", "--topic", topic, "--replica-assignment", ":".join(map(str, nodes.ids)), *settings)
    write(nodes, 0)
    nodes.run("log", "compact", "latest")
    nodes.run("topic", "delete-records", "plain", "--partition", 0, "--before", 70)
    nodes.stop(*nodes.ids)
    nodes.start(*nodes.ids)
    write(nodes, 8)
    reader = consumer(nodes)
    until("the group has a coordinator", lambda: committed(reader) is not None)
    reader.commit(offsets=[TopicPartition("plain", 0, 123)], asynchronous=False)
    reader.close()
    # Records that only the journal has.
    nodes.run("produce", "plain", input="last\n")
    until("all replicas are in sync", nodes.is_healthy)


def consumer(nodes):
    quick = {"fetch.wait.max.ms": 10, "fetch.error.backoff.ms": 50, "log_level": 0}
    return Consumer({"bootstrap.servers": nodes.servers, "group.id": "readers", "enable.auto.commit": False, "enable.partition.eof": True, **quick})


def committed(reader):
    try:
        [found] = reader.committed([TopicPartition("plain", 0)], timeout=1)
    except KafkaException:
        return None
    return None if found.error else found.offset


def read(nodes, gives_up):
    """Returns the records of each topic, with None for its end, and the offset of a group. Ends early once `gives_up` returns true."""
    found = {name: [] for name in (*TOPICS, "group")}
    reader = consumer(nodes)
    reader.assign([TopicPartition(topic, 0, -2) for topic in TOPICS])

    def is_done():
        while message := reader.poll(0.3):
            if not message.error():
                found[message.topic()].append((message.offset(), message.key(), message.value(), message.timestamp()))
            elif message.error().code() == KafkaError._PARTITION_EOF:
                # The high watermark of a new leader may still grow.
                found[message.topic()] = [*filter(None, found[message.topic()]), None]
        if not found["group"] and (offset := committed(reader)) is not None:
            found["group"] = [offset, None]
        return all(records[-1:] == [None] for records in found.values()) or gives_up()

    try:
        until("all is read, or the node says that it cannot serve it", is_done, 60)
    finally:
        reader.close()
    return found


def one_of_each_kind(data, chance):
    """Returns a file for each name without its numbers. Files of partitions count for each topic."""
    names = sorted(str(path.relative_to(data)) for path in data.rglob("*") if path.is_file())
    chance.shuffle(names)
    return sorted({re.sub(r"\d+", "", name): name for name in names if kind_of(name)}.values())


def each_damage(nodes, end, harm):
    """Fills the nodes. Yields what they serve and a description, each time after the files of all are restored and one of node 1 is damaged."""
    fill(nodes)
    expected = read(nodes, lambda: False)
    assert expected["group"] == [123, None] and all(len(expected[topic]) > 100 for topic in TOPICS)
    # After a crash, corruption of the very last write cannot be told from a torn write, in the metadata log as in the journal.
    nodes.run("topic", "create", "unchecked")
    nodes.run("produce", "unchecked", input="last\n")
    getattr(nodes, end)(*nodes.ids)
    for n in nodes.ids:
        shutil.copytree(nodes[n].data, nodes.home / f"whole{n}")
    seed = time.time_ns()
    print("seed", seed)
    chance = Random(seed)
    for name in one_of_each_kind(nodes[1].data, chance):
        for n in nodes.ids:
            shutil.rmtree(nodes[n].data)
            shutil.copytree(nodes.home / f"whole{n}", nodes[n].data)
        if what := harm_file(nodes[1].data / name, harm, chance):
            print(name, what)
            yield expected, f"{name} {what}"
            nodes.close()


def has_refused(node):
    """Returns true if the node has ended, which it may do only with a message that names its files."""
    if node.is_running():
        return False
    assert node.exit_code() in (NOT_USABLE, CORRUPT, *WRITE_FAILED) and str(node.data) in node.output(), node.tail()
    return True


def starts(node):
    try:
        node.await_ready()
    except Failure:
        assert has_refused(node)
    return node.is_running()


@pytest.mark.rotating
@ENDS
@HARMS
def test_a_node_serves_right_or_says_that_it_cannot(home, binary, end, harm):
    wrong = []
    with Cluster(home, *SMALL, brokers=(1,), controllers=(1,)) as nodes:

        def says_so():
            return has_refused(nodes[1]) or attempt(BINARY, "status", "--bootstrap-server", nodes.servers).returncode != 0

        for expected, what in each_damage(nodes, end, harm):
            nodes.spawn(1)
            if starts(nodes[1]):
                wrong += [f"{name} after {what}" for name, found in read(nodes, says_so).items() if found != expected[name][: len(found)]]
    assert not wrong


@pytest.mark.long(minutes=8)
@ENDS
@HARMS
def test_a_cluster_serves_all_and_its_other_nodes_keep_it(home, binary, end, harm):
    with Cluster(home, *SMALL) as nodes:
        for expected, what in each_damage(nodes, end, harm):

            def is_complete(gives_up):
                found = read(nodes, gives_up)
                for name, records in found.items():
                    records = [record for record in records if record is not None]
                    assert records == expected[name][: len(records)], f"{name} after {what}"
                return found == expected

            nodes.spawn(*nodes.ids)
            if starts(nodes[1]):
                attempt("kafka-leader-election", "--bootstrap-server", nodes.servers, "--election-type", "preferred", "--all-topic-partitions")
                # A leader with a corrupt batch is replaced only after a minute.
                is_complete(lambda: has_refused(nodes[1]) or attempt(BINARY, "status", "--bootstrap-server", nodes.servers).returncode != 0)
            nodes[1].end()
            until(f"the other nodes serve all records after {what}", lambda: is_complete(lambda: False))
