"""Producers that write one transaction after the other, and the consumer that reads the result."""

import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from itertools import count
from threading import Event

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition
from harness.nodes import Failure
from bench.sites.outcomes import Outcome, Transaction

PRODUCERS = 8
ABORTED_EVERY = 5
RECORD_BYTES = 1024
# Longer than any outage of a run, so that the brokers decide the outcomes and not the timeouts.
PATIENCE_S = 120


class Load:
    """Each transaction has one record for each partition. The producers run from `with` until its end."""

    def __init__(self, client: Mapping[str, object], topic: str, partitions: int) -> None:
        self._client, self._topic, self._partitions = client, topic, partitions
        self.transactions: list[Transaction] = []
        self._stop, self._abandon = Event(), Event()
        self._threads = ThreadPoolExecutor(PRODUCERS)

    def __enter__(self) -> Load:
        self._running = [self._threads.submit(self._run, producer) for producer in range(PRODUCERS)]
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self._stop.set()
        if error is not None:
            self._abandon.set()
        self._threads.shutdown()
        if error is None:
            for running in self._running:
                running.result()

    def have_all_committed(self, since: float) -> bool:
        return len({each.producer for each in self.transactions if each.outcome is Outcome.COMMITTED and each.begun >= since}) == PRODUCERS

    def _retry(self, call: Callable[[float], object]) -> None:
        """Repeats a call of the transactional API for as long as it may be repeated."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            try:
                call(1)
                return
            except KafkaException as error:
                if self._abandon.is_set() or time.monotonic() > deadline:
                    raise Failure(f"a producer of {self._topic} has given up: {error}") from error
                if not error.args[0].retriable():
                    raise

    def _run(self, number: int) -> None:
        own = {"transactional.id": f"{self._topic}-{number}", "transaction.timeout.ms": PATIENCE_S * 1000, "linger.ms": 0, "request.timeout.ms": 1500}
        producer = None
        for sequence in count(1):
            if self._stop.is_set() and producer is not None:
                return
            records = [f"{number}-{sequence}-{partition}".encode() for partition in range(self._partitions)]
            outcome, begun = Outcome.ABORTED, time.monotonic()
            try:
                if producer is None:
                    # This also ends the transaction of its predecessor.
                    producer = Producer({**self._client, **own})
                    self._retry(producer.init_transactions)
                producer.begin_transaction()
                for partition, record in enumerate(records):
                    producer.produce(self._topic, bytes(RECORD_BYTES), record, partition)
                if sequence % ABORTED_EVERY:
                    outcome = Outcome.UNKNOWN
                    self._retry(producer.commit_transaction)
                    outcome = Outcome.COMMITTED
                else:
                    # An abort discards the records that are not sent yet.
                    while producer.flush(1) and not self._abandon.is_set():
                        pass
                    self._retry(producer.abort_transaction)
            except KafkaException:
                producer = None
                if self._abandon.wait(0.1):
                    return
            self.transactions.append(Transaction(number, records, outcome, begun, time.monotonic()))


def read_committed(client: Mapping[str, object], topic: str, partitions: int) -> list[bytes]:
    """Returns the keys of all records up to the last stable offsets."""
    own = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "isolation.level": "read_committed"}
    consumer = Consumer({**client, **own})
    consumer.assign([TopicPartition(topic, index, OFFSET_BEGINNING) for index in range(partitions)])
    keys: list[bytes] = []
    unread, deadline = set(range(partitions)), time.monotonic() + PATIENCE_S
    while unread and time.monotonic() < deadline:
        for message in consumer.consume(1000, 0.2):
            if not message.error():
                keys.append(message.key())
            elif message.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(message.partition())
    consumer.close()
    if unread:
        raise Failure(f"partitions {sorted(unread)} of {topic} were not read to their ends within {PATIENCE_S} s")
    return keys
