"""Tests which records survive compaction: python compaction.py HOST:PORT DATA_DIRECTORY LINKS.

Prints what a user observes, which must be the same on every broker.
Writes the same batches with the same settings on every broker and waits until all segments but the newest are clean.
The checkpoint files in the broker's data directory show how far the log is clean, and `kafka-log-dirs` of LINKS shows
the size of the log. Then prints which records are left.
With CORELINE_SURVIVORS=FILE, writes all of these records to FILE, for a comparison line by line.
"""
import hashlib
import json
import os
import random
import subprocess
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka import OFFSET_BEGINNING
from confluent_kafka.admin import (
    AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, OffsetSpec, ResourceType,
)

BOOTSTRAP = sys.argv[1]
DATA = Path(sys.argv[2])
LOG_DIRS = Path(sys.argv[3]) / "kafka-log-dirs"
T = int(time.time() * 1000) - 60_000
WAIT_S = 120
admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
dump = open(os.environ.get("CORELINE_SURVIVORS", os.devnull), "w", encoding="utf-8")


def say(*words):
    print(*words, flush=True)


def clean_often():
    """Shortens the pause between two cleanings at run time: the default of 15 s is too long for a test."""
    entry = ConfigEntry("log.cleaner.backoff.ms", "500", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.BROKER, "1", incremental_configs=[entry])
    for future in admin.incremental_alter_configs([resource]).values():
        future.result()


def make(name, **settings):
    """Creates a topic on the first node, whose files the program reads."""
    config = {"cleanup.policy": "compact", "segment.bytes": "1048576", "min.cleanable.dirty.ratio": "0.01"}
    config.update({key.replace("_", "."): value for key, value in settings.items()})
    for future in admin.create_topics([NewTopic(name, 1, replica_assignment=[[1]], config=config)]).values():
        future.result()


def produce(name, seed, batches, first=0, keys=40, tombstones=0.1, size=4000, idempotent=False, codec="none"):
    """Sends batches of 1 to 12 records, with one flush for each batch. Returns `first` plus the number of records."""
    rng = random.Random(seed)
    producer = Producer({
        "bootstrap.servers": BOOTSTRAP, "linger.ms": 10_000, "compression.type": codec,
        "enable.idempotence": idempotent, "acks": "all", "batch.num.messages": 100,
    })
    # The client must know the partition. Then all records wait for the flush and are sent as one batch.
    producer.list_topics(name)
    sent = first
    failed = []
    for _ in range(batches):
        for _ in range(rng.randint(1, 12)):
            key = b"key-%d" % rng.randrange(keys)
            # Hexadecimal digits can be compressed to half their size: librdkafka sends a batch uncompressed if
            # compression does not make it smaller.
            value = None if rng.random() < tombstones else rng.randbytes(rng.randint(1, size // 2)).hex().encode()
            producer.produce(name, value, key, timestamp=T + sent,
                             on_delivery=lambda error, _: failed.append(error) if error else None)
            sent += 1
        producer.flush()
    if failed:
        say(name, "failed", failed[0])
    return sent


def left(name):
    """Returns every record that can be read: offset, key, value, time."""
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "unused", "enable.auto.commit": False})
    _, end = consumer.get_watermark_offsets(TopicPartition(name, 0))
    consumer.assign([TopicPartition(name, 0, OFFSET_BEGINNING)])
    found = []
    while consumer.position([TopicPartition(name, 0)])[0].offset < end:
        message = consumer.poll(3)
        if message is None:
            break
        found.append((message.offset(), message.key(), message.value(), message.timestamp()[1] - T))
    consumer.close()
    return found


def cleaned_to(name):
    """
    Returns the offset up to which the log is clean. Kafka has one file for all partitions, Coreline one in each
    directory.
    """
    for file in (DATA / "cleaner-offset-checkpoint", DATA / f"{name}-0" / "cleaner-offset-checkpoint"):
        if file.exists():
            for line in file.read_text(encoding="utf-8").splitlines()[2:]:
                topic, _, offset = line.split()
                if topic == name:
                    return int(offset)
    return None


def is_clean(name):
    """Returns true if every record is in a segment and all segments before the newest are clean."""
    described = subprocess.run([LOG_DIRS, "--bootstrap-server", BOOTSTRAP, "--describe", "--topic-list", name],
                               check=True, capture_output=True, text=True).stdout.splitlines()[-1]
    size = sum(p["size"] for b in json.loads(described)["brokers"] for d in b["logDirs"] for p in d["partitions"])
    try:
        files = {int(file.stem): file.stat().st_size for file in (DATA / f"{name}-0").glob("*.log")}
    except FileNotFoundError:
        return False  # a file was removed after the directory was read: the log is being cleaned
    return bool(files) and sum(files.values()) >= size and cleaned_to(name) == max(files)


def cleaned(name):
    """Waits until the log is as clean as its settings allow, and returns the records that are left."""
    end = time.monotonic() + WAIT_S
    while not is_clean(name):
        if time.monotonic() > end:
            sys.exit(f"{name} was not cleaned in {WAIT_S} s: up to {cleaned_to(name)}")
        time.sleep(0.2)
    return left(name)


def tell(name, found, tombstones=True):
    found = [f for f in found if tombstones or f[2] is not None]
    digest = hashlib.sha256(repr(found).encode()).hexdigest()[:16]
    nothing = sum(1 for f in found if f[2] is None)
    say(name, f"{len(found)} records left, {nothing} of them tombstones, offsets {found[0][0]} to {found[-1][0]}, {digest}")
    for offset, key, value, at in found:
        content = "-" if value is None else f"{len(value)} {hashlib.sha256(value).hexdigest()[:8]}"
        print(name, offset, key.decode(), content, at, file=dump)


def by_time(name, sent):
    """Prints the first record at or after some times. The log has gaps, and some of its batches were rewritten."""
    answers = []
    for at in range(0, sent, max(1, sent // 12)):
        spec = {TopicPartition(name, 0): OffsetSpec.for_timestamp(T + at)}
        result = next(iter(admin.list_offsets(spec).values())).result()
        answers.append((at, result.offset, result.timestamp - T if result.timestamp >= 0 else -1))
    say(name, "by time", answers)


def main():
    clean_often()
    # No record of this topic may be compacted yet. The topic is read after all others are clean.
    make("compacted-lag", min_compaction_lag_ms="3600000")
    produce("compacted-lag", 5, 300)
    make("compacted-tombstones", delete_retention_ms="1")
    deleted = produce("compacted-tombstones", 3, 200, tombstones=0.5, size=8000, keys=60)
    codecs = ("none", "gzip", "snappy", "lz4", "zstd")
    for codec in codecs:
        make(f"compacted-{codec}")
        produce(f"compacted-{codec}", 1, 350 if codec == "none" else 700, codec=codec)
    make("compacted-idempotent")
    sent = produce("compacted-idempotent", 2, 400, idempotent=True, keys=300)
    # The first cleaning after their delete horizon removes tombstones. More records in the log cause that cleaning.
    cleaned("compacted-tombstones")
    produce("compacted-tombstones", 4, 200, first=deleted, tombstones=0.0, size=8000, keys=20)
    for codec in codecs:
        # Do not search these topics by time: Kafka 4.2 finds nothing if compaction has emptied an earlier segment.
        tell(f"compacted-{codec}", cleaned(f"compacted-{codec}"))
    tell("compacted-idempotent", cleaned("compacted-idempotent"))
    by_time("compacted-idempotent", sent)
    # How many tombstones are removed by now depends on how often the cleaner ran. The other records are the same.
    tell("compacted-tombstones", cleaned("compacted-tombstones"), tombstones=False)
    tell("compacted-lag", left("compacted-lag"))
    # Change the setting while the broker runs.
    entry = ConfigEntry("min.compaction.lag.ms", "0", incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.TOPIC, "compacted-lag", incremental_configs=[entry])
    for future in admin.incremental_alter_configs([resource]).values():
        future.result()
    tell("compacted-lag", cleaned("compacted-lag"))
    producer = Producer({"bootstrap.servers": BOOTSTRAP, "compression.type": "gzip"})
    seen = []
    producer.produce("compacted-lag", b"value", None, on_delivery=lambda error, _: seen.append(error))
    producer.flush()
    say("without a key:", seen[0].name() if seen[0] else "taken")


try:
    main()
except KafkaException as e:
    say("failed:", e)
    sys.exit(1)
