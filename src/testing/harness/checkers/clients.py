"""Clients that go on while nodes and links fail. They remember what they did and saw; the checker judges it."""
import math
import threading
import time
import traceback
from collections.abc import Callable, Iterable, Sequence
from itertools import count
from random import Random
from typing import Any, Self

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

from harness.checkers.admin import EXISTS, UNKNOWN_TOPIC, create_topic, delete_topic, quorum_leader
from harness.checkers.checker import Outcome, Read, Write
from harness.checkers.consumer_state import describe
from harness.faults.faults import NODES
from harness.faults.network import address

# The topics of records, with the number of replicas of their partitions. Each node leads two partitions of the replicated ones at first.
PLAIN, TRANSACTIONAL, SINGLE = "plain", "transactional", "single"
TOPICS = {PLAIN: 3, TRANSACTIONAL: 3, SINGLE: 1}
LEADERS = NODES * 2
# The last record of each partition begins with this. Who has read it has read all.
LAST = "last"
# How long a client may take to come to an end after the last fault.
FINISH_S = 120
# Keeps the size of the metadata independent of the length of the run.
MADE_TOPICS_MAX = 40

CLIENT = {
    "bootstrap.servers": ",".join(map(address, NODES)), "log_level": 0, "reconnect.backoff.max.ms": 500,
    # Short, so that clients send again while the first request is still on its way.
    "socket.timeout.ms": 10_000, "socket.connection.setup.timeout.ms": 5_000,
}
PRODUCER = {**CLIENT, "enable.idempotence": True, "linger.ms": 5, "request.timeout.ms": 5_000}
# In a transaction that takes longer, a request may have timed out, and be on its way still. On any broker, a late copy of a commit
# or abort ends the next transaction, because librdkafka keeps its epoch. So a new producer makes the next one.
REPEATED_AFTER_S = 4

# A consumer gives its statistics this often. It needs no node for that.
STATISTICS_S = 5
# One that gives none for so long stands still for ever: its threads wait for each other. In librdkafka 2.16.1 that may happen
# when a broker disappears from the metadata before it has answered a request about a leader epoch.
STILL_S = 60
# All consumers. Whoever closes or frees one that stands still waits for ever, so none is freed before the process ends.
CONSUMERS: list[Consumer] = []


class Client(threading.Thread):
    """Works until `finish` is called, and comes to an end within FINISH_S after that."""

    def __init__(self, name: str) -> None:
        super().__init__(name=name, daemon=True)
        self.problems: list[str] = []
        self.finishing = threading.Event()
        self.chance = Random(name)
        self.settings: dict[str, Any] = {}
        self._until = math.inf

    def using(self, settings: dict[str, Any]) -> Self:
        """Overrides settings of librdkafka, such as the servers or the credentials. Call it before `start`."""
        self.settings.update(settings)
        return self

    def finish(self) -> None:
        self._until = time.monotonic() + FINISH_S
        self.finishing.set()

    def left_s(self) -> float:
        return max(self._until - time.monotonic(), 0)

    def state(self) -> str:
        """Returns what is known of the client, for one that does not end. Asks nobody, so it never waits."""
        return "nothing is known of its state"

    def complain(self, problem: str) -> None:
        self.problems.append(f"{self.name}: {problem}")

    def run(self) -> None:
        try:
            self.work()
        except Exception:
            self.complain(traceback.format_exc())

    def work(self) -> None:
        raise NotImplementedError


def finish(clients: Iterable[Client]) -> None:
    """Waits until clients have come to an end."""
    clients = list(clients)
    for client in clients:
        client.finish()
        if client.ident is None:
            client.start()
    end = time.monotonic() + 2 * FINISH_S
    for client in clients:
        client.join(max(end - time.monotonic(), 0))
        if client.is_alive():
            client.complain(f"does not end within {2 * FINISH_S} s; {client.state()}")


class Writer(Client):
    """A producer that remembers what became of each record."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.writes: list[Write] = []
        # By partition: when the newest record was sent that is acknowledged.
        self.reached: dict[str, float] = {}
        self._error = "none"

    def send(self, producer: Producer, topic: str, partition: int, value: str, transaction: str | None = None) -> None:
        write, sent_at = Write(self.name, f"{topic}-{partition}", value, transaction=transaction), time.monotonic()

        def delivered(error: KafkaError | None, message: Message) -> None:
            if error is None:
                write.outcome, write.offset = Outcome.DONE, message.offset()
                self.reached[write.partition] = sent_at
            else:
                self._error = error.name()

        # Readers remove what follows the value.
        padding = "x" * self.chance.choice([0, 10, 100, 1_000, 5_000])
        # With unique keys, compaction removes only what was aborted.
        producer.produce(topic, f"{value}|{padding}", key=value, partition=partition, on_delivery=delivered)
        self.writes.append(write)

    def flush(self, producer: Producer) -> None:
        """Waits for all acknowledgements. An idempotent producer never gives up, so none may be missing."""
        producer.flush(self.left_s())
        silent = [write for write in self.writes if write.outcome is not Outcome.DONE]
        if silent:
            first = f"the first is {silent[0].value!r} in {silent[0].partition}"
            self.complain(f"{len(silent)} records were not acknowledged, {first}; the last error: {self._error}")


class PlainWriter(Writer):
    """An idempotent producer that writes `rate` records per second to random partitions of a topic."""

    def __init__(self, name: str, topic: str, rate: int) -> None:
        super().__init__(name)
        self._topic, self._pause_s = topic, 1 / rate

    def work(self) -> None:
        producer = Producer({**PRODUCER, "message.timeout.ms": 86_400_000, **self.settings})
        for number in count():
            if self.finishing.wait(self._pause_s):  # limits the load
                break
            self.send(producer, self._topic, self.chance.randrange(len(LEADERS)), f"{self.name} {number}")
            producer.poll(0)
        self.flush(producer)


class LastWriter(Writer):
    """Writes the last record of each partition."""

    def __init__(self, name: str, topics: Iterable[str] = TOPICS) -> None:
        super().__init__(name)
        self._topics = topics

    def work(self) -> None:
        producer = Producer({**PRODUCER, "message.timeout.ms": 86_400_000, **self.settings})
        for topic in self._topics:
            for partition in range(len(LEADERS)):
                self.send(producer, topic, partition, f"{LAST} {topic}-{partition}")
        self.flush(producer)


class TransactionalWriter(Writer):
    """Writes to partitions of several nodes in each transaction, and commits or aborts it."""

    def __init__(self, name: str, rate: int, topic: str = TRANSACTIONAL) -> None:
        super().__init__(name)
        self._topic, self._pause_s = topic, 4 / rate
        self.transactions: dict[str, Outcome] = {}

    def work(self) -> None:
        producer = self._begin()
        while producer is not None and not self.finishing.wait(self._pause_s):  # limits the load
            began = time.monotonic()
            if not self._transact(producer) or time.monotonic() - began > REPEATED_AFTER_S:
                producer = self._begin()

    def _begin(self) -> Producer | None:
        """Returns a new producer with the same transactional id. What an old one left open is over then."""
        error = None
        while self.left_s() > 0:
            producer = Producer({**PRODUCER, "transactional.id": self.name, **self.settings})
            error = self._insist(producer.init_transactions)
            if error is None:
                return producer
            time.sleep(0.5)  # limits the load
        self.complain(f"cannot begin: {error}")
        return None

    def _insist(self, action: Callable[[float], None]) -> KafkaError | None:
        """Repeats an action while its errors allow that. Returns the one that does not, or None."""
        while True:
            try:
                action(10)
                return None
            except KafkaException as failure:
                error: KafkaError = failure.args[0]
                if not error.retriable() or self.left_s() == 0:
                    return error
                time.sleep(0.1)  # limits the load

    def _transact(self, producer: Producer) -> bool:
        """Makes one transaction. Returns false if the producer cannot make another one."""
        name = f"{self.name} {len(self.transactions)}"
        self.transactions[name] = Outcome.NOT_DONE
        try:
            producer.begin_transaction()
            for partition in self.chance.sample(range(len(LEADERS)), 4):  # four of six are on two nodes at least
                for number in range(self.chance.randint(1, 3)):
                    self.send(producer, self._topic, partition, f"{name} {partition} {number}", name)
            aborts = self.chance.random() < 0.3
            if aborts:
                # librdkafka would else end a transaction that the coordinator may not know yet, which is a fatal error.
                producer.flush(30)
        except KafkaException:
            # The coordinator may have ended the transaction after its timeout, and fenced this producer.
            return False
        if aborts:
            return self._insist(producer.abort_transaction) is None
        # If this fails, the coordinator may have committed all the same, even if a later abort succeeds.
        self.transactions[name] = Outcome.UNKNOWN
        error = self._insist(producer.commit_transaction)
        if error is None:
            self.transactions[name] = Outcome.DONE
        elif error.txn_requires_abort():
            error = self._insist(producer.abort_transaction)
        return error is None


class Reader(Client):
    """Reads a topic from the offsets `starts` until it has seen the last record of each partition."""

    def __init__(self, name: str, topic: str, starts: Sequence[int] = (0,) * len(LEADERS)) -> None:
        super().__init__(name)
        self._topic, self._starts = topic, starts
        self.reads = [Read(name, f"{topic}-{partition}", []) for partition in range(len(LEADERS))]
        # Tells of consumers that stood still.
        self.notes: list[str] = []
        self._unfinished = set(range(len(LEADERS)))
        self._last_error = "none"
        # The newest statistics of the consumer, and when they came; at first, when it began.
        self._statistics, self._told_at = "", 0.0

    def work(self) -> None:
        consumer = self._begin()
        while self._unfinished and self.left_s() > 0:
            self._read(consumer)
            if time.monotonic() - self._told_at > STILL_S:
                self.notes.append(f"{self.name}: a consumer of {self._topic} stood still, and another one goes on; {self.state()}")
                consumer = self._begin()
        for partition in sorted(self._unfinished):
            records = self.reads[partition].records
            reached = f"offset {records[-1][0]}" if records else "nothing"
            self.complain(
                f"{self._topic}-{partition} could not be read to its end, only to {reached}; the last error: {self._last_error}; "
                f"{self._state_of(partition)}"
            )
        if not self._unfinished:
            consumer.close()

    def _begin(self) -> Consumer:
        """Returns a new consumer that goes on behind what was read."""
        self._statistics, self._told_at = "", time.monotonic()
        consumer = Consumer({
            **CLIENT, "group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error",
            "isolation.level": "read_committed", "check.crcs": True,
            "statistics.interval.ms": STATISTICS_S * 1_000, "stats_cb": self._keep, **self.settings,
        })
        CONSUMERS.append(consumer)
        reached = {partition: self.reads[partition].records[-1:] for partition in self._unfinished}
        consumer.assign([
            TopicPartition(self._topic, partition, last[0][0] + 1 if last else self._starts[partition]) for partition, last in reached.items()
        ])
        return consumer

    def _keep(self, statistics: str) -> None:
        self._statistics, self._told_at = statistics, time.monotonic()

    def state(self) -> str:
        return self._state_of(min(self._unfinished, default=0))

    def _state_of(self, partition: int) -> str:
        """Returns what the consumer last told of a partition. To ask one that stands still would stop this whole process."""
        age = time.monotonic() - self._told_at
        return f"its consumer, {age:.0f} s ago: {describe(self._statistics, self._topic, partition)}"

    def _read(self, consumer: Consumer) -> None:
        for message in consumer.consume(500, 0.5):
            error, partition, offset = message.error(), message.partition(), message.offset()
            if error is not None or partition is None or offset is None:
                self._last_error = str(error)
                continue
            value = (message.value() or b"").decode().partition("|")[0]
            self.reads[partition].records.append((offset, value))
            if value.startswith(LAST):
                self._unfinished.discard(partition)


class TopicMaker(Client):
    """Makes topics and deletes some of them, each time through another node."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.topics: dict[str, Outcome] = {}

    def work(self) -> None:
        # The topics that exist, and whether a late copy of the request may create each of them again.
        kept: dict[str, bool] = {}
        for number in count():
            if self.finishing.wait(1):  # limits the load
                return
            topic = f"made-{number}"
            self.topics[topic] = Outcome.UNKNOWN
            is_made, may_come_again = self._insist(create_topic, topic, EXISTS)
            if not is_made:
                continue
            self.topics[topic] = Outcome.DONE
            kept[topic] = may_come_again
            if self.chance.random() < 0.4 or len(kept) > MADE_TOPICS_MAX:
                topic = self.chance.choice(list(kept))
                may_come_again = kept.pop(topic)
                self.topics[topic] = Outcome.UNKNOWN
                is_deleted, _ = self._insist(delete_topic, topic, UNKNOWN_TOPIC)
                if is_deleted and not may_come_again:
                    self.topics[topic] = Outcome.NOT_DONE

    def _insist(self, ask: Callable[[int, str], int | None], topic: str, made_before: int) -> tuple[bool, bool]:
        """Asks one node after the other until the change is made: the error code `made_before` says that it was.

        Returns whether it is made, and whether a request is left without a clear answer: a node that was paused may still
        carry that out, much later.
        """
        in_doubt = False
        while self.left_s() > 0:
            node = self.chance.choice(NODES)
            code = ask(node, topic)
            if code == 0:
                return True, in_doubt
            if code == made_before:
                if not in_doubt:
                    self.complain(f"{ask.__name__} of {topic} through node {node}: error {code}, but nobody else has done it")
                return True, in_doubt
            in_doubt = True
            time.sleep(0.2)  # limits the load
        return False, in_doubt


class QuorumWatcher(Client):
    """Notes who leads the metadata quorum."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.led: set[int] = set()

    def work(self) -> None:
        while not self.finishing.wait(1):
            leader = quorum_leader(self.chance.sample(NODES, len(NODES)))
            if leader is not None:
                self.led.add(leader)
