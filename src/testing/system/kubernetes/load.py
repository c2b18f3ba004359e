"""A producer and a consumer group that run while the cluster changes, with librdkafka."""

import threading
import time
from collections import Counter

from system.kubernetes.checks import PATIENCE_S, check, eventually
from confluent_kafka import Consumer, KafkaError, Message, Producer

TOPIC, PARTITIONS = "orders", 15
RECORDS_PER_S = 50


class Load:
    def __init__(self, settings: dict[str, object]) -> None:
        settings = settings | {"log_level": 0, "reconnect.backoff.max.ms": 1000, "socket.connection.setup.timeout.ms": 5000}
        self._producer = Producer(settings | {"enable.idempotence": True, "request.timeout.ms": 10_000})
        self._consumer = Consumer(settings | {"group.id": "load", "auto.offset.reset": "earliest"})
        self.sent = 0
        self._errors: list[str] = []
        self._slowest_s = 0.0
        # By partition and offset, because a consumer may read a record again after a rebalance.
        self._read: dict[tuple[int, int], int] = {}
        self._stops_producing, self._stops_consuming = threading.Event(), threading.Event()
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._produce, self._consume)]
        for thread in self._threads:
            thread.start()
        eventually("clients produce and consume", lambda: self._read or self._errors)

    @property
    def consumed(self) -> int:
        return len(self._read)

    def _delivered(self, error: KafkaError | None, message: Message) -> None:
        self._slowest_s = max(self._slowest_s, message.latency() or 0)
        if error:
            self._errors.append(str(error))

    def _produce(self) -> None:
        while not self._stops_producing.wait(1 / RECORDS_PER_S):
            self._producer.produce(TOPIC, str(self.sent).ljust(200), partition=self.sent % PARTITIONS, on_delivery=self._delivered)
            self.sent += 1
            self._producer.poll(0)
        if self._producer.flush(PATIENCE_S):
            self._errors.append("records were not acknowledged")

    def _consume(self) -> None:
        self._consumer.subscribe([TOPIC])
        while not self._stops_consuming.is_set():
            time.sleep(0.1)
            for message in self._consumer.consume(1000, 0):
                if message.error():
                    self._errors.append(str(message.error()))
                else:
                    self._read[message.partition(), message.offset()] = int(message.value())
        self._consumer.close()

    def finish(self) -> None:
        self._stops_producing.set()
        self._threads[0].join()
        eventually("the consumer has caught up", lambda: len(self._read) >= self.sent or self._errors)
        self._stops_consuming.set()
        self._threads[1].join()
        check(f"clients saw no error; the slowest write took {self._slowest_s:.1f} s", not self._errors, Counter(self._errors))
        check(f"each of {self.sent} records is stored once", sorted(self._read.values()) == list(range(self.sent)), len(self._read))
