"""Kills a broker with SIGKILL under load, again and again. Checks that no acknowledged record is lost or duplicated.

    kill.py ROUNDS DIRECTORY CORES

Two producers (librdkafka) write numbered records
to several partitions all the time and never give up. One is idempotent; the other one may duplicate records, but not
lose them. At the end, each partition of the idempotent producer must hold exactly 0, 1, 2, … in order, and each partition
of the other one every acknowledged number. In every third round a third one, idempotent too, is alone with records of
about 100 KB, one at a time: only so are they written past the journal.
"""
import json
import os
import random
import sys
import time
from pathlib import Path
from signal import SIGTERM

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from harness.nodes import Node, reserve_ports

ROUNDS, HOME, CORES = int(sys.argv[1]), Path(sys.argv[2]), sys.argv[3]
BOOTSTRAP = f"127.0.0.1:{reserve_ports()}"
PARTITIONS = 6
SEED = int(os.environ.get("KILL_SEED", time.time_ns() % 1_000_000))
chance = random.Random(SEED)


class Writer:
    """A producer that writes numbers to each partition of a topic, and remembers which were acknowledged."""

    def __init__(self, topic, sizes=(10, 10, 100, 1000, 20_000), **config):
        self.topic = topic
        self.sizes = sizes
        self.next = [0] * PARTITIONS
        self.acked = [set() for _ in range(PARTITIONS)]
        self.failed = []
        self.producer = Producer({
            "bootstrap.servers": BOOTSTRAP, "linger.ms": 2, "acks": "all", "message.timeout.ms": 600_000, "delivery.timeout.ms": 600_000,
            "reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 100, "retry.backoff.ms": 20, "batch.num.messages": 200,
            "queue.buffering.max.messages": 5000, **config})

    def acknowledged(self):
        return sum(map(len, self.acked))

    def delivered(self, partition, number):
        def report(error, _message):
            if error is None:
                self.acked[partition].add(number)
            else:
                self.failed.append((partition, number, error.name()))
        return report

    def write(self, count):
        for _ in range(count):
            p = chance.randrange(PARTITIONS)
            size = chance.choice(self.sizes)
            value = str(self.next[p]).encode() + b" " + b"x" * size
            try:
                self.producer.produce(self.topic, value=value, partition=p, on_delivery=self.delivered(p, self.next[p]))
            except BufferError:
                self.producer.poll(0.001)
                break
            self.next[p] += 1
        self.producer.poll(0)


def load(counts):
    """Lets writers send so many records in turn: until each is served, which may take seconds after a kill, and a moment longer."""
    goals = {writer: writer.acknowledged() + 100 for writer in counts}
    deadline, end = time.monotonic() + 120, None
    while end is None or time.monotonic() < end:
        for writer, count in counts.items():
            writer.write(count)
        if end is None and all(writer.acknowledged() >= goal for writer, goal in goals.items()):
            end = time.monotonic() + chance.uniform(0.05, 1.2)
        if time.monotonic() > deadline:
            sys.exit("the producers were not served within two minutes")


def read(topic, partition):
    consumer = Consumer({"bootstrap.servers": BOOTSTRAP, "group.id": "unused", "enable.auto.commit": False,
                         "enable.partition.eof": True, "auto.offset.reset": "error", "check.crcs": True})
    consumer.assign([TopicPartition(topic, partition, OFFSET_BEGINNING)])
    numbers, offsets, deadline = [], [], time.monotonic() + 120
    while time.monotonic() < deadline:
        message = consumer.poll(1)
        if message is None:
            continue
        if message.error():
            if message.error().code() == KafkaError._PARTITION_EOF:
                consumer.close()
                return numbers, offsets
            sys.exit(f"{topic}-{partition}: {message.error()}")
        numbers.append(int(message.value().split(b" ", 1)[0]))
        offsets.append(message.offset())
    sys.exit(f"{topic}-{partition}: no end within two minutes")


def main():
    broker = Node(HOME, "node", f"listeners=PLAINTEXT://{BOOTSTRAP}", f"coreline.cores={CORES}").start()
    admin = AdminClient({"bootstrap.servers": BOOTSTRAP})
    for future in admin.create_topics([NewTopic(f"kill-{name}", PARTITIONS, 1) for name in ("idempotent", "plain", "alone")]).values():
        future.result()
    idempotent = Writer("kill-idempotent", **{"enable.idempotence": True})
    plain = Writer("kill-plain", **{"enable.idempotence": False, "max.in.flight.requests.per.connection": 1})
    alone = Writer("kill-alone", (70_000, 120_000), **{"enable.idempotence": True, "queue.buffering.max.messages": 1, "linger.ms": 0})
    writers, starts = (idempotent, plain, alone), []
    for round_ in range(ROUNDS):
        load({alone: 1} if round_ % 3 == 1 else {idempotent: 50, plain: 20})
        broker.kill()
        began = time.monotonic()
        broker.start()
        starts.append(time.monotonic() - began)
        if (round_ + 1) % 10 == 0:
            print(f"{round_ + 1} kills, {[writer.acknowledged() for writer in writers]} acknowledged", flush=True)
    for writer in writers:
        left = writer.producer.flush(120)
        if left:
            sys.exit(f"{writer.topic}: {left} records were never acknowledged")
    lost = doubled = disordered = 0
    for p in range(PARTITIONS):
        for writer in (idempotent, alone):
            numbers, offsets = read(writer.topic, p)
            disordered += numbers != list(range(writer.next[p])) or offsets != list(range(len(offsets)))
            lost += len(writer.acked[p] - set(numbers))
            doubled += len(numbers) - len(set(numbers))
        numbers, offsets = read("kill-plain", p)
        lost += len(plain.acked[p] - set(numbers))
        disordered += offsets != list(range(len(offsets)))
    code = broker.end(SIGTERM)
    starts.sort()
    failed = [failure for writer in writers for failure in writer.failed]
    print(json.dumps({
        "kills": ROUNDS, "seed": SEED, "acknowledged": sum(writer.acknowledged() for writer in writers),
        "failed": len(failed), "lost": lost, "doubled": doubled, "partitions out of order": disordered,
        "start median s": round(starts[len(starts) // 2], 3) if starts else None, "start max s": round(starts[-1], 3) if starts else None,
        "clean stop": code == 0,
    }))
    if lost or doubled or disordered or code or failed:
        sys.exit(f"FAILED; the data is kept in {HOME}: {failed[:5]}")


main()
