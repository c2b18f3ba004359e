"""The metrics must not tell whether a password was right, when the node withholds that from its sender.

Withheld attempts are not limited, so whoever reads the metrics could otherwise guess at any rate. With --control both passwords are wrong.
"""

import socket
import struct

import requests
from harness.nodes import http_get
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

USERS = 'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="right";'


def is_withheld_by_kafka(password):
    with socket.create_connection(("127.0.0.1", cluster.port(1) + 3), 60) as connection, connection.makefile("rb") as reader:
        token = f"\0alice\0{password}".encode()
        for api, version, body in [(17, 1, b"\0\5PLAIN"), (36, 0, struct.pack(">i", len(token)) + token)]:
            connection.sendall(struct.pack(">ihhih", 10 + len(body), api, version, 1, -1) + body)
            response = reader.read(int.from_bytes(reader.read(4), "big"))
        return not response


def is_withheld_by_http(password):
    with requests.Session() as session:
        session.trust_env = False
        return session.get(f"http://{cluster.address(1, 4)}/subjects", auth=("alice", password), timeout=60).status_code == 429


def counted(protocol):
    lines = http_get(cluster.address(1, 2), "/metrics", 60).splitlines()
    return sum(int(line.split()[-1]) for line in lines if line.startswith("coreline_wrong_passwords_total{") and f'"{protocol}"' in line)


with Cluster(*ONE, "coreline.failed.authentication.interval.ms=60000", count=1) as cluster:
    listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SASL_PLAINTEXT://{cluster.address(1, 3)}"
    cluster.configure({"listeners": listeners, "sasl.enabled.mechanisms": "PLAIN", "coreline.http.listener": cluster.address(1, 4)})
    cluster.configure({"listener.name.sasl_plaintext.plain.sasl.jaas.config": USERS})
    cluster.begin(120)
    found = {}
    for protocol, is_withheld in [("kafka", is_withheld_by_kafka), ("http", is_withheld_by_http)]:
        sent = next(number for number in range(1, 100) if is_withheld(f"wrong-{number}"))
        assert is_withheld("wrong" if CONTROL else "right")
        found[protocol] = counted(protocol), sent + 1
    finish(all(count == sent for count, sent in found.values()), f"counted and sent attempts: {found}")
