"""Fills a broker with topics of all kinds, and prints what its clients observe: python import_state.py fill|read|go-on HOST:PORT.

`import.sh` runs it with Kafka, and then with Coreline on what was imported. `go-on` fails if clients cannot go on where they were.
"""
import hashlib
import sys
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, ConsumerGroupTopicPartitions, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic, ResourceType

from system.conformance.commits import commit

ACTION, BOOTSTRAP = sys.argv[1:]
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
PARTITIONS = 3
KEPT = {"retention.ms": "-1", "max.message.bytes": "2000000"}
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"}
# Topic, number of partitions, settings.
TOPICS = [(f"im-{codec}", PARTITIONS, KEPT) for codec in CODECS] + [("im-compacted", 1, COMPACTED), ("im-payments", 1, {})]
GROUP = "im-readers"
SENT = 3000
admin = AdminClient({"bootstrap.servers": BOOTSTRAP})


def check(what, wanted, got):
    if wanted != got:
        sys.exit(f"{what}: expected {wanted}, got {got}")


def producer(**config):
    return Producer({"bootstrap.servers": BOOTSTRAP, "enable.idempotence": True, "linger.ms": 20, **config})


def send(p, topic, values, partitions=1, keys=100):
    now = int(time.time() * 1000) - 60_000
    for i, value in enumerate(values):
        p.produce(topic, value, f"key-{i % keys}", partition=i % partitions, timestamp=now + i, headers=[("number", str(i))])
        p.poll(0)
    check(f"{topic}: messages that wait", 0, p.flush(60))


def consumer(**config):
    return Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "earliest", **config})


def polled(c):
    """Returns the next message or the end of a partition."""
    message = c.poll(60)
    if message is None:
        sys.exit("no message within 60 s")
    if message.error() and message.error().code() != KafkaError._PARTITION_EOF:
        sys.exit(f"{message.topic()}: {message.error()}")
    return message


def records(topic, partitions, isolation="read_uncommitted"):
    """Returns everything that can be read, in the order of partitions and offsets."""
    c = consumer(**{"isolation.level": isolation, "enable.partition.eof": True})
    c.assign([TopicPartition(topic, partition, OFFSET_BEGINNING) for partition in range(partitions)])
    found, ended = [], set()
    while len(ended) < partitions:
        message = polled(c)
        if message.error():
            ended.add(message.partition())
        else:
            found.append(message)
    c.close()
    return sorted(found, key=lambda message: (message.partition(), message.offset()))


def fill():
    # The next topic with this name must not get its settings.
    admin.create_topics([NewTopic("im-payments", 1, 1, config={"retention.ms": "1000"})])["im-payments"].result()
    admin.delete_topics(["im-payments"])["im-payments"].result()
    new = [NewTopic(name, partitions, 1, config=config) for name, partitions, config in TOPICS]
    for future in admin.create_topics(new).values():
        future.result()
    for codec in CODECS:
        send(producer(**{"compression.type": codec}), f"im-{codec}", [f"value {i} " * 20 for i in range(600)], PARTITIONS)
    gone = TopicPartition("im-none", 0, 20)
    check("log start after a deletion", 20, admin.delete_records([gone])[gone].result().low_watermark)

    ended = producer(**{"transactional.id": "im-ended"})
    ended.init_transactions(60)
    for end, value in ((ended.commit_transaction, "committed"), (ended.abort_transaction, "aborted")):
        ended.begin_transaction()
        send(ended, "im-payments", [value] * 5)
        end(60)
    # Nobody ends this one while Kafka runs.
    hanging = producer(**{"transactional.id": "im-open", "transaction.timeout.ms": 900_000, "message.timeout.ms": 60_000})
    hanging.init_transactions(60)
    hanging.begin_transaction()
    send(hanging, "im-payments", ["open"])
    send(producer(), "im-payments", ["behind it"])

    places = [TopicPartition("im-gzip", partition, 50 + partition, metadata="m") for partition in range(PARTITIONS)]
    reader = consumer(**{"group.id": GROUP})
    commit(reader, places)
    reader.close()

    send(producer(), "im-compacted", ["x" * 1000 + str(i) for i in range(SENT)])
    until = time.monotonic() + 120
    while len(records("im-compacted", 1)) == SENT:
        if time.monotonic() > until:
            sys.exit("im-compacted was not compacted in 120 s")
        time.sleep(0.5)


def read():
    topics = admin.list_topics(timeout=30).topics
    print("topics", sorted((name, len(topic.partitions)) for name, topic in topics.items() if name != "__share_group_state"))
    for name, partitions, _ in TOPICS:
        resource = ConfigResource(ResourceType.TOPIC, name)
        configs = admin.describe_configs([resource])[resource].result()
        print(name, [(key, configs[key].value, configs[key].source) for key in sorted(KEPT | COMPACTED)])
        for isolation in ("read_uncommitted", "read_committed"):
            found = records(name, partitions, isolation)
            if name == "im-compacted":
                # How much else is left depends on how often the cleaner has run.
                found = sorted({message.key(): message for message in found}.values(), key=lambda message: message.offset())
            for m in found:
                value = hashlib.sha256(m.value()).hexdigest()[:8]
                print(name, isolation, m.partition(), m.offset(), m.timestamp(), m.key(), value, m.headers())
        c = consumer()
        for partition in range(partitions):
            print(name, partition, "begins and ends at", c.get_watermark_offsets(TopicPartition(name, partition), timeout=30))
        if name != "im-compacted":
            middle = records(name, partitions)[7]
            asked = TopicPartition(name, middle.partition(), middle.timestamp()[1])
            print(name, "by time", [place.offset for place in c.offsets_for_times([asked], timeout=30)])
        c.close()
    committed = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(GROUP)])[GROUP].result().topic_partitions
    print(GROUP, sorted((place.topic, place.partition, place.offset, place.metadata) for place in committed))


def go_on():
    def payments():
        return [message.value() for message in records("im-payments", 1, "read_committed")]
    check("committed payments", [b"committed"] * 5, payments())
    # The next producer with this id ends the transaction of the one before.
    producer(**{"transactional.id": "im-open"}).init_transactions(60)
    check("payments once the open transaction has ended", [b"committed"] * 5 + [b"behind it"], payments())

    c = consumer(**{"group.id": GROUP})
    c.subscribe(["im-gzip"])
    first = {}
    while len(first) < PARTITIONS:
        message = polled(c)
        first.setdefault(message.partition(), message.offset())
    c.close()
    check("where the group goes on", {partition: 50 + partition for partition in range(PARTITIONS)}, first)

    for name, _, _ in TOPICS:
        c = consumer()
        _, end = c.get_watermark_offsets(TopicPartition(name, 0), timeout=30)
        c.close()
        send(producer(), name, ["new"])
        last = records(name, 1)[-1]
        check(f"the last record of {name}", (end, b"new"), (last.offset(), last.value()))


{"fill": fill, "read": read, "go-on": go_on}[ACTION]()
