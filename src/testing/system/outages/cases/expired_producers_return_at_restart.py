"""After a flood of short-lived producers, a lower producer.id.expiration.ms and a restart must free their memory.

An application creates an idempotent producer, Java's default, for each of its requests. The node remembers each for a day, in
every partition. The remedy is to lower producer.id.expiration.ms, here to 1 s, which takes a restart.

Expected: 20 s after the start, at most a tenth of them are remembered. Kafka skips them when it loads a partition.
With --control, the same records are written without idempotence.
"""

# tests: rotating
import socket
import time
from struct import pack, unpack_from
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, wait_for

SETTINGS = [*ONE, "coreline.journal.bytes=16777216", "coreline.cache.bytes=1048576"]
PRODUCERS, PARTITIONS = 3000, 4
CRC = list(range(256))
for _ in range(8):
    CRC = [n >> 1 ^ 0x82F63B78 * (n & 1) for n in CRC]


def ask(node, api, version, bodies):
    """Sends requests on one connection, and returns the responses without their correlation ids."""
    with socket.create_connection(("127.0.0.1", cluster.port(node)), 60) as link, link.makefile("rb") as answers:
        link.sendall(b"".join(pack(">ihhih", len(body) + 10, api, version, 0, 0) + body for body in bodies))
        return [answers.read(unpack_from(">i", answers.read(4))[0])[4:] for _ in bodies]


def one_record_each(producer, time_ms):
    """A Produce request with the producer's first record for each partition."""
    rest, crc = pack(">hiqqqhii", 0, 0, time_ms, time_ms, producer, 0, 0, 1) + b"\x0e\0\0\0\1\2v\0", 0xFFFFFFFF
    for byte in rest:
        crc = CRC[(crc ^ byte) & 255] ^ crc >> 8
    batch = pack(">iqiibI", len(rest) + 21, 0, len(rest) + 9, -1, 2, crc ^ 0xFFFFFFFF) + rest
    return pack(">hhiih6si", -1, -1, 30000, 1, 6, b"orders", PARTITIONS) + b"".join(pack(">i", p) + batch for p in range(PARTITIONS))


def remembered(node):
    """The number of producers that DescribeProducers lists for partition 0: each takes 37 bytes."""
    (answer,) = ask(node, 61, 0, [b"\0\2\7orders\2\0\0\0\0\0\0"])
    assert unpack_from(">h", answer, 18) == (0,), answer
    return len(answer) // 37


with Cluster(*SETTINGS, f"coreline.producer.states.max={PRODUCERS * PARTITIONS - 1}", count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]] * PARTITIONS)
    for _ in range(PRODUCERS // 100):
        ids = [unpack_from(">q", answer, 6)[0] for answer in ask(1, 22, 1, [pack(">hi", -1, 60000)] * 100)]
        ask(1, 0, 3, [one_record_each(-1 if CONTROL else producer, int(time.time() * 1000)) for producer in ids])
    if not CONTROL:
        assert cluster.metric(1, "coreline_producer_states") == PRODUCERS * PARTITIONS
        assert wait_for(lambda: "new producer IDs are throttled" in cluster.status(1)[1], 60)
        assert "went to 127.0.0.1" in cluster.run("top", "--once")
        ask(1, 22, 1, [pack(">hi", -1, 60000)])
        assert cluster.metric(1, "coreline_producer_ids_throttled_total") >= 1
        assert remembered(1) >= PRODUCERS, "no unexpired producer is evicted"
    cluster.kill(1)
    cluster.configure("producer.id.expiration.ms=1000", "producer.id.expiration.check.interval.ms=1000")
    cluster.start(1)
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    assert cluster.produce("orders", range(PARTITIONS), 10) == PARTITIONS
    assert cluster.readable("orders") == PRODUCERS + 1
    wait_for(lambda: remembered(1) <= PRODUCERS // 10, 20)
    count = remembered(1)
finish(count <= PRODUCERS // 10, f"{count} expired producers are remembered after the restart")
