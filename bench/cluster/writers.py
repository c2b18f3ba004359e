"""Real clients, which go on while nodes are away."""
import math
import random
import threading
import time
from collections.abc import Mapping
from itertools import count

from confluent_kafka import KafkaError, KafkaException, Message, Producer

from bench.cluster.acknowledgements import Acknowledgement, History

# How long the last records may take to be acknowledged.
FLUSH_S = 300


class Writer(threading.Thread):
    """Writes records of one size at a fixed rate, to all partitions of a topic in turn. Waits for all in-sync replicas."""

    def __init__(self, servers: str, topic: str, partitions: int, rate: float, record_size: int, linger_ms: int,
                 settings: Mapping[str, object] | None = None) -> None:
        super().__init__(daemon=True)
        self.acknowledged: History = []
        self._topic, self._partitions, self._rate, self._value = topic, partitions, rate, bytes(record_size)
        self._producer = Producer({"bootstrap.servers": servers, "log_level": 0, "acks": "all", "linger.ms": linger_ms, **(settings or {})})
        self._stopped_at = math.inf
        self._problem: str | None = None
        self._receiver = threading.Thread(target=self._receive, daemon=True)
        self.start()
        self._receiver.start()

    def run(self) -> None:
        try:
            self._send_all()
        except (BufferError, KafkaException) as error:
            self._problem = str(error)
        left = self._producer.flush(FLUSH_S)
        if left:
            self._problem = f"{left} records have no acknowledgement"

    def _send_all(self) -> None:
        # Clients that begin together do not write at the same moments.
        began = time.monotonic() + random.random() / self._rate
        for number in count():
            due = began + number / self._rate
            time.sleep(max(due - time.monotonic(), 0))
            # A sender that is late still sends what was due: these are the records with the highest latency.
            if due >= self._stopped_at:
                break
            self._send(number % self._partitions, due)

    def _receive(self) -> None:
        """Waits for acknowledgements, so that each is noted when it comes."""
        while self.is_alive():
            self._producer.poll(0.1)

    def _send(self, partition: int, due: float) -> None:
        def delivered(error: KafkaError | None, _message: Message) -> None:
            if error is None:
                self.acknowledged.append(Acknowledgement(partition, due, time.monotonic()))
            else:
                self._problem = error.str()

        self._producer.produce(self._topic, self._value, partition=partition, on_delivery=delivered)

    def finish(self) -> None:
        """Returns when all records are acknowledged. Fails if one was not."""
        self._stopped_at = time.monotonic()
        self.join()
        self._receiver.join()
        if self._problem is not None:
            raise RuntimeError(f"a client could not write to {self._topic}: {self._problem}")
