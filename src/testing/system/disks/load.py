"""A real producer that notes when each record is acknowledged, and a consumer that checks them."""

import threading
import time
from functools import partial

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Message, Producer, TopicPartition
from system.disks.machine import PATIENCE_S

SETTINGS = {"linger.ms": 0, "log_level": 0, "retry.backoff.max.ms": 100, "topic.metadata.refresh.interval.ms": 500}


def quantile_ms(times: list[tuple[float, float]], quantile: float, spans: list[tuple[float, float]]) -> float:
    """Of the records in `Writer.times` that were sent in these spans of time."""
    took = sorted(took for sent, took in times if any(began <= sent < ended for began, ended in spans))
    return 1000 * took[min(int(quantile * len(took)), len(took) - 1)]


class Writer(threading.Thread):
    """Writes numbered records of 1 KB to a topic at a fixed rate."""

    def __init__(self, servers: str, topic: str, rate: int, is_idempotent: bool = True) -> None:
        super().__init__(daemon=True)
        self._servers, self._topic, self._rate = servers, topic, rate
        self._producer = Producer({"bootstrap.servers": servers, "enable.idempotence": is_idempotent, **SETTINGS})
        self._is_stopping = False
        self._errors: list[str] = []
        # When each record was sent, and how long its acknowledgement took.
        self.times: list[tuple[float, float]] = []
        self.start()

    def run(self) -> None:
        began, number = time.monotonic(), 0
        while not self._is_stopping:
            self._producer.produce(self._topic, b"%01000d" % number, on_delivery=partial(self._delivered, time.monotonic()))
            number += 1
            while (left := began + number / self._rate - time.monotonic()) > 0:
                self._producer.poll(max(left, 0.001))
        if self._producer.flush(PATIENCE_S):
            self._errors.append("records without an acknowledgement")

    def _delivered(self, sent: float, error: KafkaError | None, _message: Message) -> None:
        if error:
            self._errors.append(error.str())
        self.times.append((sent, time.monotonic() - sent))

    def finish(self) -> None:
        self._is_stopping = True
        self.join()
        if self._errors:
            raise RuntimeError(f"{self._topic}: {len(self._errors)} records failed, the first with: {self._errors[0]}")

    def check(self) -> int:
        """Fails unless the topic has each record once, in order. Returns their number."""
        consumer = Consumer({"bootstrap.servers": self._servers, "group.id": "unused", "enable.auto.commit": False, "log_level": 0})
        consumer.assign([TopicPartition(self._topic, 0, OFFSET_BEGINNING)])
        for number in range(len(self.times)):
            message = consumer.poll(PATIENCE_S)
            if message is None or message.value() != b"%01000d" % number:
                raise RuntimeError(f"{self._topic}: record {number} of {len(self.times)} is missing or out of order")
        consumer.close()
        return len(self.times)
