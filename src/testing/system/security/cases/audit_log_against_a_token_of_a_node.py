"""A user without ClusterAction must not write the audit log, or read unrecorded, through a token whose owner has the type Node.
With --control the owner's type is User. Also: a marker of a tool must be recorded whatever its client.id."""

# tests: quick

import base64
import hashlib
import hmac
import json
import socket
import struct
import time
from system.security.audit_events import TOPIC, Raw, find, read, secure, summary, text
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, finish, run, until, attempt


def compact(s):
    return bytes([len(s) + 1]) + s.encode()


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (0x82F63B78 * (crc & 1))
    return crc ^ 0xFFFFFFFF


def varint(n):
    n, out = n << 1, b""
    while n > 127:
        out, n = out + bytes([n & 127 | 128]), n >> 7
    return out + bytes([n])


def produce(raw, topic, value):
    record, now = b"\0\0\0\x01" + varint(len(value)) + value + b"\0", int(time.time() * 1000)
    rest = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + varint(len(record)) + record
    batch = struct.pack(">qiibI", 0, len(rest) + 9, -1, 2, crc32c(rest)) + rest
    answer = raw.ask(0, 3, struct.pack(">hhii", -1, -1, 9000, 1) + text(topic) + struct.pack(">iii", 1, 0, len(batch)) + batch)
    return struct.unpack_from(">h", answer, 14 + len(topic))[0]


class ByToken(Raw):
    def __init__(self, server, token, password):
        host, port = server.split(":")
        self.file = socket.create_connection((host, int(port)), 60).makefile("rwb")
        self.ask(17, 1, text("SCRAM-SHA-256"))

        def step(words):
            answer = self.ask(36, 0, struct.pack(">i", len(words)) + words.encode())
            assert answer[:2] == b"\0\0", answer
            return answer[8 + max(0, struct.unpack_from(">h", answer, 2)[0]) :].decode()

        first = f"n={token},r=abcdef,tokenauth=true"
        reply = step("n,," + first)
        got = dict(p.split("=", 1) for p in reply.split(","))
        key = hmac.digest(hashlib.pbkdf2_hmac("sha256", password, base64.b64decode(got["s"]), int(got["i"])), b"Client Key", "sha256")
        last = f"c=biws,r={got['r']}"
        signed = hmac.digest(hashlib.sha256(key).digest(), f"{first},{reply},{last}".encode(), "sha256")
        step(f"{last},p={base64.b64encode(bytes(a ^ b for a, b in zip(key, signed))).decode()}")


with Cluster(*ONE, "coreline.audit.enable=true", count=1) as cluster:
    secure(cluster)
    server = cluster.address(1, 4)
    until("the log exists", lambda: attempt(BINARY, "audit", "--bootstrap-server", server).returncode == 0)
    run(BINARY, "topic", "create", "orders", "--bootstrap-server", server)
    admin = Raw(server, "admin")
    for kind, name, who, operation in ((7, "*", "User:alice", 13), (2, "*", "User:*", 4), (4, "kafka-cluster", "User:alice", 7)):  # CreateTokens, Write, Alter
        answer = admin.ask(30, 1, struct.pack(">ib", 1, kind) + text(name) + b"\x03" + text(who) + text("*") + bytes([operation, 3]))
        assert answer[8:10] == b"\0\0", answer
    alice = Raw(server, "alice")
    answer = alice.ask(38, 3, b"\0" + compact("User" if CONTROL else "Node") + compact("x") + b"\x01" + struct.pack(">q", -1) + b"\0")
    if answer[1:3] != b"\0\0":
        finish(True, "no such token")
    at = 3
    for _ in range(4):
        at += answer[at]
    at += 24
    token = answer[at + 1 : at + answer[at]].decode()
    at += answer[at]
    raw = ByToken(server, token, base64.b64encode(answer[at + 1 : at + answer[at]]))
    assert produce(raw, "orders", b"1") == 0
    who = "tool" if CONTROL else "broker-1"
    marker = alice.ask(
        27, 2, b"\0\x02" + struct.pack(">qhb", 77, 0, 0) + b"\x02" + compact("orders") + b"\x02" + struct.pack(">ibib", 0, 0, 0, 0) + b"\0\0", who
    )
    events = read(server)
    forged = events[-1] | {"message": "forged", "metadata": events[-1]["metadata"] | {"uid": events[-1]["metadata"]["uid"].rsplit("-", 1)[0] + "-999999999"}}
    code = produce(raw, TOPIC, json.dumps(forged).encode())
    run(BINARY, "topic", "delete", "orders", "--bootstrap-server", server)
    find(server, "change", "admin", "DeleteTopics")
    found = [summary(e) for e in read(server)]
    wrong = ["a forged event is stored"] * (code == 0) + ["the write to orders has no event"] * (not any(s[0] == "access" and s[4] == "orders" for s in found))
    wrong += ["the later deletion is hidden from the search"] * (not any(s[3] == "topic deleted" for s in found))
    wrong += [f"the marker (answer {marker.hex()}) has no event"] * (not any(s[2] == "WriteTxnMarkers" for s in found))
    finish(not wrong, str(wrong))
