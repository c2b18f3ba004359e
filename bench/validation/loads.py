"""Records that resemble the events of a shop, and producers that send prebuilt batches of them at full speed."""

import gzip
import json
from collections.abc import Callable, Iterator
from compression import zstd
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from itertools import batched, cycle, islice, takewhile
from random import Random
from uuid import UUID

import pyarrow  # type: ignore[import-untyped]

from bench.producing import ProduceConnection, encode_batch, encode_request
from harness.nodes import Failure

PARTITIONS, CONNECTIONS, IN_FLIGHT = 12, 4, 5
# By name: the bits in the attributes of a batch, and an encoder at the default level of Kafka's clients.
CODECS: dict[str, tuple[int, Callable[[bytes], bytes]]] = {
    "none": (0, bytes),
    "gzip": (1, lambda records: gzip.compress(records, 6)),
    "snappy": (2, lambda records: pyarrow.compress(records, "snappy", asbytes=True)),
    "lz4": (3, lambda records: pyarrow.compress(records, "lz4", asbytes=True)),
    "zstd": (4, zstd.compress),
}
WORDS = "red blue green black cotton wool steel shirt jacket lamp chair cable charger bottle notebook small large classic outdoor kids".split()


def events() -> Iterator[bytes]:
    """Yields JSON of about 370 bytes, the same in each run."""
    chance, time_ms = Random(0), 1_800_000_000_000
    while True:
        time_ms += chance.randrange(20)
        items = [
            {"sku": f"SKU-{chance.randrange(50_000):05}", "name": " ".join(chance.sample(WORDS, 3)), "price": chance.randrange(100, 30_000) / 100}
            for _ in range(chance.randint(1, 4))
        ]
        event = {
            "id": str(UUID(int=chance.getrandbits(128))),
            "time": time_ms,
            "type": chance.choice(["order_created", "order_paid", "order_shipped", "cart_updated"]),
            "customer": {"id": chance.randrange(10**6), "country": chance.choice(["DE", "FR", "US", "JP", "BR"]), "returning": chance.random() < 0.7},
            "channel": chance.choice(["web", "ios", "android"]),
            "items": items,
            "currency": "EUR",
        }
        yield json.dumps(event, separators=(",", ":")).encode()


def values_of_batches(batch_bytes: int) -> Iterator[list[bytes]]:
    values: list[bytes] = []
    size = 0
    for event in events():
        # The other fields of a record take about 10 bytes.
        if size + len(event) + 10 > batch_bytes:
            yield values
            values, size = [], 0
        values.append(event)
        size += len(event) + 10


@dataclass
class Request:
    frame: bytes
    # Of its batches, without compression.
    plain_bytes: int


class Workload:
    """Requests with `acks=all` that are sent again and again. Each has batches for `width` partitions."""

    def __init__(self, topic: str, codec: str, batch_bytes: int, batches: int, width: int) -> None:
        self.topic, self.codec = topic, codec
        built = [encode_batch(values, *CODECS[codec]) for values in islice(values_of_batches(batch_bytes), batches)]
        self.ratio = sum(plain_bytes for _, plain_bytes in built) / sum(len(batch) for batch, _ in built)
        self._requests = [
            Request(encode_request(topic, {n % PARTITIONS: batch for n, (batch, _) in part}, -1), sum(plain_bytes for _, (_, plain_bytes) in part))
            for part in batched(enumerate(built), width, strict=True)
        ]

    def write(self, port: int, goes_on: Callable[[int], bool]) -> int:
        """Returns the uncompressed bytes that were acknowledged. `goes_on` gets an estimate of those that have been sent."""
        with ThreadPoolExecutor(CONNECTIONS) as pool:
            return sum(pool.map(lambda first: self._write_from(first, port, goes_on), range(CONNECTIONS)))

    def _write_from(self, first: int, port: int, goes_on: Callable[[int], bool]) -> int:
        sent_bytes = waiting = 0
        with closing(ProduceConnection(port, self.topic)) as connection:
            for request in takewhile(lambda _: goes_on(sent_bytes * CONNECTIONS), islice(cycle(self._requests), first, None)):
                if waiting == IN_FLIGHT:
                    self._check(connection)
                    waiting -= 1
                connection.send(request.frame)
                waiting += 1
                sent_bytes += request.plain_bytes
            for _ in range(waiting):
                self._check(connection)
        return sent_bytes

    def _check(self, connection: ProduceConnection) -> None:
        if errors := {result.error for result in connection.receive()} - {0}:
            raise Failure(f"a request with {self.codec} batches has got the error codes {errors}")
