"""The applications of the restore drill. Each runs on a thread, and keeps its clients through the disaster."""

import base64
import json
import threading
import time
import urllib.request
from collections.abc import Callable
from concurrent import futures
from http.client import HTTPException
from typing import Any

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition

Settings = dict[str, Any]
TRANSACTIONAL = {"transaction.timeout.ms": 600_000, "linger.ms": 0}
GROUP = {"enable.auto.commit": False, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 50}
PASSWORD = "example-password"
# A transaction of the ledger writes to each of these.
LEDGER = [("ledger", 0), ("ledger", 1), ("ledger", 2), ("audit", 0)]


def http(port: int, path: str, body: Any = None) -> str:
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": "application/json", "Authorization": "Basic " + base64.b64encode(f"alice:{PASSWORD}".encode()).decode()}
    request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, headers)
    return str(urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60).read().decode())


def retried(action: Callable[[], object]) -> None:
    while True:
        try:
            action()
            return
        except KafkaException as error:
            if not error.args[0].retriable() and error.args[0].code() != KafkaError._TIMED_OUT:
                raise


class Application(threading.Thread):
    def __init__(self, client: Settings) -> None:
        super().__init__(daemon=True)
        self.client, self.steps, self.is_stopping = client, 0, False
        self.failure: BaseException | None = None

    def step(self) -> bool:
        """Returns true if it has made progress."""
        raise NotImplementedError

    def run(self) -> None:
        try:
            while not self.is_stopping:
                self.steps += self.step()
                time.sleep(0.02)
        except BaseException as error:
            self.failure = error
            raise

    def stop(self) -> None:
        self.is_stopping = True
        self.join(180)
        assert not self.is_alive() and not self.failure, self.failure


class Transactional(Application):
    def __init__(self, client: Settings, name: str) -> None:
        super().__init__(client)
        self.settings = {**client, **TRANSACTIONAL, "transactional.id": name}
        # Replaced producers stay, because closing one that hangs may hang, too.
        self.producers: list[Producer] = []
        self.new_producer()

    def new_producer(self) -> None:
        self.producer = Producer(self.settings)
        self.producers.append(self.producer)
        retried(lambda: self.producer.init_transactions(60))

    def transact(self, write: Callable[[], object], commits: bool = True) -> bool:
        """Returns true if the transaction was committed. Any fatal error but the one that a restore causes fails the drill."""
        self.producer.begin_transaction()
        try:
            write()
            if commits:
                retried(lambda: self.producer.commit_transaction(60))
                return True
            # The abort drops what is left. Records that cannot be delivered after the disaster must not hold up the drill.
            self.producer.flush(5)
        except KafkaException as error:
            is_unknown = error.args[0].fatal() and error.args[0].code() == KafkaError.INVALID_PRODUCER_ID_MAPPING
            # librdkafka 2.16 may never send offsets again once the group's coordinator has been missing from the metadata.
            if is_unknown or error.args[0].retriable() or error.args[0].code() == KafkaError._TIMED_OUT:
                self.new_producer()
                return False
            if not error.args[0].txn_requires_abort() and error.args[0].code() != KafkaError._STATE:
                raise
        retried(lambda: self.producer.abort_transaction(60))
        return False


class Ledger(Transactional):
    """Writes transactions to tiered and other partitions, and aborts every fifth."""

    def __init__(self, client: Settings) -> None:
        super().__init__(client, "ledger")
        self.number = 0
        self.committed: dict[int, float] = {}

    def step(self) -> bool:
        self.number += 1

        def write() -> None:
            for topic, partition in LEDGER:
                self.producer.produce(topic, b"%d" % self.number, partition=partition)

        if is_committed := self.transact(write, self.number % 5 > 0):
            self.committed[self.number] = time.time()
        return is_committed


class Events(Application):
    """An idempotent producer. Every tenth event has a new schema."""

    def __init__(self, client: Settings, registry: int) -> None:
        super().__init__(client)
        self.producer, self.registry = Producer({**client, "enable.idempotence": True, "message.timeout.ms": 0}), registry
        self.schema: list[Any] = []
        self.acknowledged: list[tuple[float, int, int | None, bytes | None]] = []

    def delivered(self, error: KafkaError | None, message: Message) -> None:
        assert error is None, error
        self.acknowledged.append((time.time(), message.partition() or 0, message.offset(), message.value()))

    def step(self) -> bool:
        if self.steps % 10 == 0:
            name = f"event{self.steps}"
            schema = json.dumps({"type": "record", "name": name, "fields": []})
            try:
                self.schema = [json.loads(http(self.registry, f"/subjects/{name}/versions", {"schema": schema}))["id"], name]
            except OSError, HTTPException:
                return False
        self.producer.produce("events", json.dumps([self.steps, *self.schema]), partition=self.steps % 2, on_delivery=self.delivered)
        while self.producer.flush(1) > 0:
            pass
        return True


def consume(consumer: Consumer) -> list[Message]:
    messages = consumer.consume(50, 0.05)
    errors = [error for message in messages if (error := message.error())]
    assert not any(error.fatal() or error.code() == KafkaError._FATAL for error in errors), errors
    for error in errors:
        print(f"a consumer reports: {error}", flush=True)
    # If the coordinator moves between an assignment and its OffsetFetch, librdkafka 2.16 reports that once, and never fetches
    # those partitions until they are assigned again.
    if any("Failed to fetch committed offset" in (error.str() or "") for error in errors):
        rewind(consumer)
        return []
    return [message for message in messages if not message.error()]


def after(messages: list[Message]) -> list[TopicPartition]:
    ends = {message.partition() or 0: (message.offset() or 0) + 1 for message in messages}
    return [TopicPartition("events", partition, end) for partition, end in ends.items()]


def rewind(consumer: Consumer) -> None:
    """Lets the consumer join again, and continue at the committed offsets."""
    consumer.unsubscribe()
    consumer.subscribe(["events"])


class Copier(Transactional):
    """Copies each event exactly once, as a member of a classic group."""

    def __init__(self, client: Settings) -> None:
        super().__init__(client, "copier")
        self.consumer = Consumer({**client, **GROUP, "group.id": "copier", "session.timeout.ms": 30_000, "heartbeat.interval.ms": 200})
        self.consumer.subscribe(["events"])

    def send_offsets(self, messages: list[Message]) -> None:
        # If the group's coordinator has left the metadata, the call may ignore its timeout, and never return:
        # https://github.com/confluentinc/librdkafka/issues/5511. Its thread then stays with the producer that is replaced.
        arguments = after(messages), self.consumer.consumer_group_metadata(), 5
        try:
            futures.ThreadPoolExecutor(1).submit(self.producer.send_offsets_to_transaction, *arguments).result(10)
        except futures.TimeoutError:
            raise KafkaException(KafkaError(KafkaError._TIMED_OUT)) from None

    def step(self) -> bool:
        if not (messages := consume(self.consumer)):
            return False

        def write() -> None:
            for message in messages:
                self.producer.produce("copies", message.value())
            self.send_offsets(messages)

        if not (is_committed := self.transact(write)):
            # After an outage of all brokers, librdkafka 2.16 may hang when the same producer sends offsets again.
            self.new_producer()
            rewind(self.consumer)
        return is_committed


class Forwarder(Application):
    """Copies each event at least once, as a member of a group with the consumer protocol."""

    def __init__(self, client: Settings) -> None:
        super().__init__(client)
        self.producer = Producer({**client, "enable.idempotence": True, "message.timeout.ms": 0})
        self.consumer = Consumer({**client, **GROUP, "group.id": "forwarder", "group.protocol": "consumer"})
        self.consumer.subscribe(["events"])

    def step(self) -> bool:
        if not (messages := consume(self.consumer)):
            return False
        for message in messages:
            self.producer.produce("forwarded", message.value())
        while self.producer.flush(1) > 0:
            pass
        try:
            self.consumer.commit(offsets=after(messages), asynchronous=False)
        except KafkaException:
            return False
        return True


def read(client: Settings, topic: str, partitions: int) -> list[Message]:
    """Returns the committed records of a topic."""
    settings = {"group.id": "check", "enable.partition.eof": True, "check.crcs": True, "auto.offset.reset": "earliest"}
    consumer, found, ended = Consumer({**client, **GROUP, **settings}), [], set()
    consumer.assign([TopicPartition(topic, partition, -2) for partition in range(partitions)])
    while len(ended) < partitions:
        message = consumer.poll(180)
        assert message is not None, f"{topic} cannot be read"
        if not (error := message.error()):
            found.append(message)
        elif error.code() == KafkaError._PARTITION_EOF:
            ended.add(message.partition())
        else:
            assert error.code() == KafkaError.KAFKA_STORAGE_ERROR, error
    consumer.close()
    return found
