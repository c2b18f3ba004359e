"""The consumers and producers of the benchmark. They inherit the clients' core."""

import json
import math
import os
import ssl
import subprocess
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from threading import Event, Thread

from confluent_kafka import Producer
from harness.fetches import PARTITION_BYTES, RESPONSE_BYTES, Fetcher
from harness.nodes import BINARY, Failure

ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")


class Group:
    """A connection that reads a topic with the limits of Java's consumer, and commits nothing. Served partitions go last in the next request."""

    def __init__(self, port: int, tls: ssl.SSLContext | None, topic: str, partitions: int, partition_bytes: int) -> None:
        self._fetcher = Fetcher(port, topic, tls, min(partitions * partition_bytes, RESPONSE_BYTES) + 2 * PARTITION_BYTES)
        self._offsets, self._partition_bytes = dict.fromkeys(range(partitions), 0), partition_bytes
        self.size, self.is_at_end = 0, False

    def read(self, is_done: Callable[[Group], bool] = lambda group: group.is_at_end) -> int:
        """Closes the connection afterwards, and returns the bytes of all batches."""
        with closing(self._fetcher):
            while not is_done(self):
                self._fetcher.request(self._offsets, self._partition_bytes)
                response = self._fetcher.response()
                for fetched in response:
                    if fetched.batches:
                        del self._offsets[fetched.partition]
                        self._offsets[fetched.partition] = fetched.next_offset
                        self.size += sum(map(len, fetched.batches))
                self.is_at_end = all(self._offsets[fetched.partition] >= fetched.high_watermark for fetched in response)
        return self.size


@dataclass
class Transfer:
    size: int
    seconds: float
    p99_ms: float = math.nan


class Load:
    """A run of `coreline bench` in the background."""

    def __init__(self, file: Path, *words: object) -> None:
        self._file = file
        command = [str(word) for word in (*ENDS_WITH_PARENT, BINARY, "bench", *words, "--warmup", 0, "--json", file)]
        self._process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True)

    def is_running(self) -> bool:
        return self._process.poll() is None

    def wait(self) -> None:
        errors = self._process.communicate(timeout=600)[1]
        if self._process.returncode:
            raise Failure(f"coreline bench has failed: {errors.strip()}")

    def result(self) -> Transfer:
        self.wait()
        done = json.loads(self._file.read_text())
        return Transfer(done["bytes"], done["seconds"], dict(done["latency"]["percentiles_us"])[99] / 1000)

    def close(self) -> None:
        self._process.kill()
        self._process.wait()


class LightProducer:
    """Sends records of 1 KiB at a fixed rate. Unlike `coreline bench`, it has the p99 of a period that is known only afterwards."""

    def __init__(self, servers: str, topic: str, partitions: int, rate: int) -> None:
        self._producer = Producer({"bootstrap.servers": servers, "acks": "all", "linger.ms": 0, "socket.nagle.disable": True, "log_level": 0})
        self._producer.list_topics(topic, timeout=60)
        # In seconds, by the time at which a record was due. Infinite until it is acknowledged.
        self._latencies: dict[float, float] = {}
        self._closing = Event()
        self._thread = Thread(target=self._send, args=(topic, partitions, rate), daemon=True)
        self._thread.start()

    def _send(self, topic: str, partitions: int, rate: int) -> None:
        due, value = time.monotonic(), os.urandom(1024)
        while not self._closing.is_set():
            self._latencies[due] = math.inf
            self._producer.produce(topic, value, partition=len(self._latencies) % partitions, on_delivery=partial(self._on_delivery, due))
            due += 1 / rate
            while (left := due - time.monotonic()) > 0:
                # It rounds down to milliseconds, and would spin for the last one.
                self._producer.poll(max(left, 0.001))
        self._producer.flush(60)

    def _on_delivery(self, due: float, error: object, _record: object) -> None:
        if error is None:
            self._latencies[due] = time.monotonic() - due

    def close(self) -> None:
        self._closing.set()
        self._thread.join()

    def p99_ms(self, began: float, seconds: float) -> float:
        """After `close`, returns the p99 of the records that were due in a period."""
        if math.inf in self._latencies.values():
            raise Failure("a record of the light producer was not acknowledged")
        latencies = sorted(latency for due, latency in self._latencies.items() if began <= due <= began + seconds)
        return 1000 * latencies[len(latencies) * 99 // 100] if latencies else math.nan


class JavaConsumers:
    """The JVM of Backlog.java."""

    def __init__(self, servers: str) -> None:
        options = ("-Xms1g", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", os.environ["KAFKA_CLASSPATH"])
        command = [*ENDS_WITH_PARENT, "java", *options, str(Path(__file__).with_name("Backlog.java")), servers]
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def read(self, topic: str, partitions: int, groups: int = 1, lead_bytes: int = 0) -> Transfer:
        assert self.process.stdin and self.process.stdout
        print(topic, partitions, groups, lead_bytes, file=self.process.stdin, flush=True)
        if not (words := self.process.stdout.readline().split()):
            raise Failure(f"Java's consumer has ended with exit code {self.process.wait()}")
        return Transfer(int(words[0]), float(words[1]))

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
