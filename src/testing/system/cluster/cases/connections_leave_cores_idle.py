"""64 producers connect to a node with 64 shards, over TLS and SASL. Each request has records for 4 cores, so no connection belongs to one.

Expected: each shard soon has exactly 1 connection, and no record is lost or repeated by the moves. Short connections do not move.
With --control, coreline.steering is off, and no connection moves.
"""

# tests: long=2
# Its 64 shards under load need an optimised binary.

import re
import socket
import ssl
import struct
from collections import defaultdict

from bench.shards import record_batch
from harness.nodes import BINARY, http_get, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

SHARDS, WIDTH = 64, 4
BATCH = record_batch()
offsets: dict[int, list[int]] = defaultdict(list)


class Producer:
    def __init__(self, first: int) -> None:
        self.partitions = [(first + n) % SHARDS for n in range(WIDTH)]
        self.socket = context.wrap_socket(socket.create_connection(("127.0.0.1", cluster.port(1) + 3), 60), server_hostname="127.0.0.1")
        self.responses = self.socket.makefile("rb")
        for key, version, body in (17, 1, b"\0\5PLAIN"), (36, 0, b"\0\0\0\15\0alice\0secret"):
            self.send(key, version, body)
            assert self.receive()[:2] == b"\0\0", "authentication failed"

    def send(self, key: int, version: int, body: bytes) -> None:
        self.socket.sendall(struct.pack(">ihhih", len(body) + 10, key, version, 0, -1) + body)

    def receive(self) -> bytes:
        (size,) = struct.unpack(">i", self.responses.read(4))
        return self.responses.read(size)[4:]

    def close(self) -> None:
        self.responses.close()
        self.socket.close()


def produce(producers: list[Producer]) -> None:
    """Each producer has 2 requests in flight, so that a connection may move with unread bytes."""
    topic = struct.pack(">ih", 1, 1) + b"t" + struct.pack(">i", WIDTH)
    for producer in producers * 2:
        batches = b"".join(struct.pack(">ii", partition, len(BATCH)) + BATCH for partition in producer.partitions)
        producer.send(0, 3, struct.pack(">hhi", -1, -1, 30_000) + topic + batches)
    for producer in producers * 2:
        for partition, error, offset, _ in struct.iter_unpack(">ihqq", producer.receive()[len(topic) : -4]):
            assert error == 0, f"partition {partition}: error {error}"
            offsets[partition].append(offset)


def idle_shards() -> int:
    counts = re.findall(r"^kafka_server_socketservermetrics_connection_count\{.*\} (\S+)$", http_get(cluster.address(1, 2), "/metrics", 60), re.M)
    assert len(counts) == SHARDS, counts
    return sum(float(count) == 0 for count in counts)


def moves() -> int:
    # Each is counted where it begins and where it ends.
    return round(cluster.metric(1, "coreline_connection_moves_total") / 2)


def is_spread() -> bool:
    for _ in range(5):
        produce(producers)
    return idle_shards() == 0


settings = {"coreline.cores": "all", "coreline.test.shards": SHARDS, "coreline.journal.bytes": 16 << 20, "coreline.journal.preallocate": "off"}
with Cluster(settings, "default.replication.factor=1", "min.insync.replicas=1", count=1) as cluster:
    run(BINARY, "tls", "init", cluster.home / "tls", "--host", "127.0.0.1")
    context = ssl.create_default_context(cafile=cluster.home / "tls/ca.pem")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    cluster.configure(
        f"listeners=PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SASL_SSL://{cluster.address(1, 3)}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_SSL:SASL_SSL",
        'listener.name.sasl_ssl.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="secret";',
        {"sasl.enabled.mechanisms": "PLAIN", "ssl.keystore.type": "PEM", "ssl.keystore.location": cluster.home / "tls/127.0.0.1.pem"},
        {"coreline.steering": "off" if CONTROL else "on"},
    )
    cluster.begin(120)
    cluster.run("topic", "create", "t", "--partitions", SHARDS)
    for first in range(SHARDS):
        short = Producer(first)
        produce([short])
        short.close()
    short_moves = moves()
    producers = [Producer(first) for first in range(SHARDS)]
    before = idle_shards()
    wait_for(is_spread, 10 if CONTROL else 90)
    after, moved = idle_shards(), moves()
    produce(producers)
    is_complete = all(sorted(found) == list(range(len(found))) for found in offsets.values())
is_placed = moved == 0 if CONTROL else after == 0
figure = f"{before} of {SHARDS} shards had no connection, and {after} after {moved} moves; {short_moves} short connections moved"
finish(is_placed and short_moves == 0 and is_complete, figure + ("" if is_complete else "; offsets are missing or repeated"))
