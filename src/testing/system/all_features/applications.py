"""The librdkafka clients that test_random_faults.py does not have. They remember what they did and saw."""

import time
from collections import Counter
from dataclasses import dataclass, field
from itertools import count

from harness.checkers.checker import Outcome
from harness.checkers.clients import CLIENT, CONSUMERS, LAST, PLAIN, PRODUCER, Client, Writer
from confluent_kafka import AcknowledgeType, Consumer, KafkaError, KafkaException, Message, Producer, ShareConsumer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic
from system.all_features.topics import JOBS, PARTITIONS, TABLE, UNCLEAN, WORKERS

# Records per second of each producer.
RATE = 10
PATIENT = {**PRODUCER, "message.timeout.ms": 86_400_000}
LIVE_KEYS_MAX = 200
COMMIT_EVERY_S = 2


def value_of(message: Message) -> str:
    """Returns the value without the padding of `Writer`."""
    return (message.value() or b"").decode().partition("|")[0]


def is_poison(job: str) -> bool:
    return job.endswith("00")


class TableWriter(Client):
    """Creates, updates and deletes the keys of a compacted topic. A key that is deleted is never written again."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        # The last value that was sent for each key; None for a tombstone.
        self.sent: dict[bytes, bytes | None] = {}
        # The key, the value and the partition of each acknowledged record, in order.
        self.acknowledged: list[tuple[bytes, bytes | None, int]] = []

    def work(self) -> None:
        producer, live = Producer({**PATIENT, **self.settings}), list[bytes]()
        for number in count():
            if self.finishing.wait(1 / RATE):  # limits the load
                break
            value: bytes | None = b"%d" % number
            if self.chance.randrange(LIVE_KEYS_MAX) >= len(live):
                live.append(key := b"key %d" % number)
            elif self.chance.random() < 0.5:
                key = self.chance.choice(live)
            else:
                key, value = live.pop(self.chance.randrange(len(live))), None
            self.sent[key] = value
            producer.produce(TABLE, value, key, on_delivery=self._delivered)
            producer.poll(0)
        if waiting := producer.flush(self.left_s()):
            self.complain(f"{waiting} records were not acknowledged")

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        if error is None:
            self.acknowledged.append((message.key() or b"", message.value(), message.partition() or 0))
        else:
            self.complain(str(error))


class JobWriter(Writer):
    """Lets the client choose the partitions, so that it also writes to those that are added."""

    def work(self) -> None:
        producer = Producer({**PATIENT, "topic.metadata.refresh.interval.ms": 5_000, **self.settings})
        for number in count():
            if self.finishing.wait(1 / RATE):  # limits the load
                break
            self.send(producer, JOBS, -1, f"job {number}")
            producer.poll(0)
        self.flush(producer)


class UncleanWriter(Writer):
    """Writes one record at a time, without idempotence: an unclean election loses the state of producers."""

    def work(self) -> None:
        producer = Producer({**PRODUCER, "enable.idempotence": False, "acks": "all", "message.timeout.ms": 5_000, **self.settings})
        for number in count():
            if self.finishing.wait(1 / RATE):  # limits the load
                break
            self.send(producer, UNCLEAN, self.chance.choice(PARTITIONS), f"{self.name} {number}")
            producer.flush(30)

    def acknowledged(self, partition: int) -> int:
        return sum(write.outcome is Outcome.DONE and write.partition == f"{UNCLEAN}-{partition}" for write in self.writes)


@dataclass
class Group:
    """What the members of a consumer group have done together."""

    name: str
    # By partition and offset.
    values: dict[int, dict[int, str]] = field(default_factory=lambda: {partition: {} for partition in PARTITIONS})
    # The highest offsets whose commits were acknowledged.
    committed: dict[int, int] = field(default_factory=dict)
    # The offsets after the last records.
    ends: dict[int, int] = field(default_factory=dict)
    commits: int = 0

    def is_done(self) -> bool:
        return len(self.ends) == len(PARTITIONS) and self.ends == self.committed


class GroupMember(Client):
    """Processes records at least once. It complains if an assignment begins before an acknowledged commit."""

    def __init__(self, name: str, group: Group) -> None:
        super().__init__(name)
        self._group = group
        self._floors: dict[int, int] = {}
        self._positions: dict[int, int] = {}

    def work(self) -> None:
        consumer = Consumer({**CLIENT, "group.id": self._group.name, "enable.auto.commit": False, "auto.offset.reset": "earliest", **self.settings})
        CONSUMERS.append(consumer)
        consumer.subscribe([PLAIN], on_assign=self._assigned, on_revoke=self._revoked)
        while not self._group.is_done():
            if self.left_s() == 0:
                self.complain(f"the group has committed {self._group.committed}, and has seen the ends {self._group.ends}")
                return
            for message in consumer.consume(500, COMMIT_EVERY_S):
                self._process(message)
            self._commit(consumer)
        consumer.close()

    def _assigned(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        self._floors.update({each.partition: self._group.committed.get(each.partition, 0) for each in partitions})

    def _revoked(self, _: Consumer, partitions: list[TopicPartition]) -> None:
        for each in partitions:
            self._positions.pop(each.partition, None)
            self._floors.pop(each.partition, None)

    def _process(self, message: Message) -> None:
        partition, offset, value = message.partition(), message.offset(), value_of(message)
        # A call of `consume` may also return records of partitions that were revoked during it.
        if message.error() is not None or partition not in self._floors or offset is None:
            return
        if self._group.values[partition].setdefault(offset, value) != value:
            self.complain(f"{PLAIN}-{partition} had two values at offset {offset}")
        if offset < self._floors[partition]:
            self.complain(f"got offset {offset} of {PLAIN}-{partition}, although the group had committed {self._floors[partition]}")
            self._floors[partition] = 0
        self._positions[partition] = offset + 1
        if value.startswith(LAST):
            self._group.ends[partition] = offset + 1

    def _commit(self, consumer: Consumer) -> None:
        offsets = [TopicPartition(PLAIN, partition, offset) for partition, offset in self._positions.items()]
        try:
            results = consumer.commit(offsets=offsets, asynchronous=False) if offsets else []
        except KafkaException:
            return  # The next commit has these offsets, too.
        for result in results:
            if result.error is None:
                self._group.committed[result.partition] = max(result.offset, self._group.committed.get(result.partition, 0))
                self._group.commits += 1


@dataclass
class Queue:
    """What the members of the share group have done together."""

    # Jobs that were accepted or rejected, whether or not the broker has confirmed that.
    finished: set[str] = field(default_factory=set)
    # When the broker first confirmed that.
    confirmed_at: dict[str, float] = field(default_factory=dict)
    partitions: set[int] = field(default_factory=set)
    deliveries: int = 0


class ShareWorker(Client):
    """Releases 10 % of the jobs once, rejects the poisoned ones, and accepts the others."""

    def __init__(self, name: str, queue: Queue) -> None:
        super().__init__(name)
        self._queue = queue

    def work(self) -> None:
        consumer = ShareConsumer({**CLIENT, "group.id": WORKERS, "share.acknowledgement.mode": "explicit", **self.settings})
        consumer.subscribe([JOBS])
        while not self.finishing.wait(0.3):  # limits the load
            began = time.monotonic()
            finished = [(message.partition(), value_of(message)) for message in consumer.poll(1) if self._process(consumer, message)]
            confirmed = {at.partition for at, error in consumer.commit_sync(30).items() if error is None}
            for job in (job for partition, job in finished if partition in confirmed):
                # A replaced leader may deliver a finished job again, but must refuse its acknowledgement.
                if self._queue.confirmed_at.setdefault(job, time.monotonic()) < began:
                    self.complain(f"{job!r} was delivered and finished again after its acknowledgement was confirmed")
        consumer.close()

    def _process(self, consumer: ShareConsumer, message: Message) -> bool:
        """Returns true if it has finished the job."""
        if message.error() is not None:
            return False
        job = value_of(message)
        self._queue.deliveries += 1
        if job.endswith("7") and message.delivery_count() == 1:
            consumer.acknowledge(message, AcknowledgeType.RELEASE)
            return False
        consumer.acknowledge(message, AcknowledgeType.REJECT if is_poison(job) else AcknowledgeType.ACCEPT)
        self._queue.finished.add(job)
        self._queue.partitions.add(message.partition() or 0)
        return True


class Intruder(Client):
    """A user without permissions who tries to write, to read and to create a topic. During a fault, it may get no response."""

    ACTIONS = ("write", "read", "create")

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.refusals: Counter[str] = Counter()

    def work(self) -> None:
        settings = {**CLIENT, **self.settings}
        admin, consumer = AdminClient(settings), Consumer({**settings, "group.id": "unused", "enable.auto.commit": False})
        CONSUMERS.append(consumer)
        while not self.finishing.wait(3):  # limits the load
            partition = self.chance.choice(PARTITIONS)
            # A new one each time, so that nodes also authenticate while they start.
            producer = Producer({**settings, "message.timeout.ms": 3_000})
            producer.produce(PLAIN, self.name, partition=partition, on_delivery=lambda error, _: self._note("write", error))
            producer.flush(5)
            consumer.assign([TopicPartition(PLAIN, partition, 0)])
            if (message := consumer.poll(3)) is not None:
                self._note("read", message.error())
            consumer.unassign()
            try:
                admin.create_topics([NewTopic(self.name, 1)], request_timeout=3)[self.name].result()
                self._note("create", None)
            except KafkaException as failure:
                self._note("create", failure.args[0])

    def _note(self, action: str, error: KafkaError | None) -> None:
        if error is None:
            self.complain(f"was allowed to {action}")
        elif error.code() == KafkaError.TOPIC_AUTHORIZATION_FAILED:
            self.refusals[action] += 1
