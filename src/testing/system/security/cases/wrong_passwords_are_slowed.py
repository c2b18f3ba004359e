"""One address that keeps sending wrong passwords to a node learns few results, by Kafka's protocol and by HTTP. Users still get in.

Expected: of 60 attempts at once, about 25 get a result, and the metrics count all. Meanwhile the same user gets in from another address,
and so does another user who is known at that address. An application that repeats one old password is never slowed. With --control,
the limit is off, and all attempts get a result.
"""

import base64
import http.client
import socket
import struct
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness.nodes import http_get, until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="right" user_bob="right";'
ATTEMPTS, INTERVAL_S = 60, 2
# Returns whether the password is right; None if the node does not tell.
Login = Callable[[str, str, str], bool | None]


def by_kafka(source: str, user: str, password: str) -> bool | None:
    with socket.create_connection(("127.0.0.1", cluster.port(1) + 3), 30, (source, 0)) as connection, connection.makefile("rb") as reader:

        def call(api: int, version: int, body: bytes) -> bytes:
            connection.sendall(struct.pack(">ihhih", 10 + len(body), api, version, 1, -1) + body)
            return reader.read(int.from_bytes(reader.read(4), "big"))[4:6]

        assert call(17, 1, b"\0\5PLAIN") == bytes(2)
        token = f"\0{user}\0{password}".encode()
        code = call(36, 0, struct.pack(">i", len(token)) + token)
        return code == bytes(2) if code else None


def by_http(source: str, user: str, password: str) -> bool | None:
    connection = http.client.HTTPConnection("127.0.0.1", cluster.port(1) + 4, timeout=30, source_address=(source, 0))
    connection.request("GET", "/console/topics", headers={"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()})
    code = connection.getresponse().status
    connection.close()
    return {200: True, 401: False, 429: None}[code]


def count(name: str, *labels: str) -> int:
    lines = http_get(cluster.address(1, 2), "/metrics").splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith(name + "{") and all(f'"{label}"' in line for label in labels))


def check(protocol: str, login: Login) -> str:
    assert login("127.0.0.2", "bob", "right")
    with ThreadPoolExecutor(ATTEMPTS) as pool:
        assert set(pool.map(lambda _: login("127.0.0.3", "alice", "old"), range(ATTEMPTS))) == {False}
        assert count("coreline_slowed_authentications_total", protocol) == 0
        began = time.monotonic()
        results = pool.map(lambda number: login("127.0.0.2", "alice", f"wrong-{number}"), range(ATTEMPTS))
        until("all are counted", lambda: count("coreline_wrong_passwords_total", protocol) == 2 * ATTEMPTS, 30, 0.02)
        took_s, slowed = time.monotonic() - began, count("coreline_slowed_authentications_total", protocol)
        assert login("127.0.0.3", "alice", "right") and login("127.0.0.2", "bob", "right")
        assert count("coreline_slowed_authentications_total", protocol) == slowed, "a user has waited"
        told = list(results).count(False)
    assert count("coreline_slowed_authentications_total", protocol, "withheld") == ATTEMPTS - told
    until("alice gets in from that address", lambda: login("127.0.0.2", "alice", "right"), 20)
    if not (told == ATTEMPTS if CONTROL else 20 < told <= 24 + (5 + took_s) / INTERVAL_S):
        finish(False, f"{told} of {ATTEMPTS} attempts by {protocol} got a result within {took_s:.1f} s")
    return f"{told} of {ATTEMPTS} attempts by {protocol} got a result"


with Cluster(*ONE, f"coreline.failed.authentication.interval.ms={0 if CONTROL else INTERVAL_S * 1000}", count=1) as cluster:
    listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SASL_PLAINTEXT://{cluster.address(1, 3)}"
    cluster.configure({"listeners": listeners, "sasl.enabled.mechanisms": "PLAIN", "coreline.http.listener": cluster.address(1, 4)})
    cluster.configure({"listener.name.sasl_plaintext.plain.sasl.jaas.config": USERS, "listener.name.http.plain.sasl.jaas.config": USERS})
    cluster.begin(90)
    finish(True, "; ".join([check("kafka", by_kafka), check("http", by_http)]))
