"""Compares the CPU time of the REST proxy with that of the native protocol, and measures what it does to native producers."""

import argparse
import base64
import json
import os
import socket
import statistics
import struct
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from system.http_proxy.node import Node, media_type

TOPIC = "batches"
RECORDS, RECORD_BYTES = 100, 1024
BATCH_BYTES = RECORDS * RECORD_BYTES
CONNECTIONS = 4
CPU_RATIO_MAX, P99_RATIO_MAX = 5, 1.5


@dataclass
class Load:
    """A request with one batch, prepared once so that the client needs little CPU."""

    name: str
    address: str
    request: bytes
    receive: Callable[[socket.socket], None]

    def send(self, count: int, interval_s: float = 0, stop: threading.Event | None = None) -> None:
        host, port = self.address.split(":")
        with socket.create_connection((host, int(port))) as sock:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            start = time.monotonic()
            for n in range(count):
                if stop and stop.wait(start + n * interval_s - time.monotonic()):
                    return
                sock.sendall(self.request)
                self.receive(sock)


def document() -> bytes:
    """Returns a JSON object of exactly 1 KiB with 32 fields, half of them numbers."""
    fields = {f"field_{n:02}": 1234567 * n if n % 2 else f"a text of medium length {n}" for n in range(31)}
    text = json.dumps(fields | {"rest": ""}, separators=(",", ":"))
    return (text[:-2] + "x" * (RECORD_BYTES - len(text)) + text[-2:]).encode()


def varint(number: int) -> bytes:
    rest, out = number << 1 ^ number >> 63, b""
    while rest >= 0x80:
        rest, out = rest >> 7, out + bytes([rest & 0x7F | 0x80])
    return out + bytes([rest])


def crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def native(node: Node) -> Load:
    """Returns a Produce request of version 8 with acks=all."""
    records = (b"\0\0" + varint(n) + varint(-1) + varint(RECORD_BYTES) + document() + b"\0" for n in range(RECORDS))
    now_ms = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, RECORDS - 1, now_ms, now_ms, -1, -1, -1, RECORDS) + b"".join(varint(len(record)) + record for record in records)
    batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, crc32c(checked)) + checked
    frame = struct.pack(">hhihhhiih", 0, 8, 0, 0, -1, -1, 30_000, 1, len(TOPIC)) + TOPIC.encode() + struct.pack(">iii", 1, 0, len(batch)) + batch

    def receive(sock: socket.socket) -> None:
        response = sock.recv(int.from_bytes(sock.recv(4, socket.MSG_WAITALL), "big"), socket.MSG_WAITALL)
        assert response[18 + len(TOPIC) :].startswith(b"\0\0"), response

    return Load("native protocol", node.address, struct.pack(">i", len(frame)) + frame, receive)


def by_http(node: Node, name: str, path: str, content_type: str, body: bytes) -> Load:
    def receive(sock: socket.socket) -> None:
        head, _, start = sock.recv(1 << 16).partition(b"\r\n\r\n")
        assert head.startswith(b"HTTP/1.1 200"), head + start
        if rest := int(head.split(b"content-length: ")[1].split()[0]) - len(start):
            sock.recv(rest, socket.MSG_WAITALL)

    head = f"POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: {content_type}\r\nContent-Length: {len(body)}\r\n\r\n"
    return Load(name, node.http.address, head.encode() + body, receive)


def loads(node: Node) -> list[Load]:
    def v2(format: str, value: bytes) -> Load:
        body = b'{"records":[' + b",".join([b'{"value":' + value + b"}"] * RECORDS) + b"]}"
        return by_http(node, f"v2, {format}", f"/topics/{TOPIC}", media_type(format), body)

    v3 = by_http(
        node, "v3, json", f"{node.http.v3()}/topics/{TOPIC}/records", "application/json", (b'{"value":{"type":"JSON","data":' + document() + b"}}") * RECORDS
    )
    return [native(node), v2("json", document()), v2("binary", b'"' + base64.b64encode(document()) + b'"'), v3]


def cpu_s_per_gib(node: Node, load: Load, volume: int) -> float:
    def used_s() -> float:
        fields = Path(f"/proc/{node.pid}/stat").read_text().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    count, before = volume // BATCH_BYTES // CONNECTIONS, used_s()
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(load.send, [count] * CONNECTIONS))
    return (used_s() - before) * (1 << 30) / (count * CONNECTIONS * BATCH_BYTES)


def p99_ms(node: Node, beside: Load | None, batches_per_s: int, seconds: float) -> float:
    """Returns the p99 of a native producer that sends 5,000 records of 1 KiB per second."""
    stop, result = threading.Event(), node.home / "result.json"
    # The load shares a core with the measuring client, and must not delay it.
    with ThreadPoolExecutor(1, initializer=os.sched_setscheduler, initargs=(0, os.SCHED_IDLE, os.sched_param(0))) as pool:
        sending = pool.submit(beside.send, 1 << 30, 1 / batches_per_s, stop) if beside else None
        try:
            node.run("bench", "produce", "--rate=5000", f"--seconds={seconds}", "--warmup=0.5", f"--json={result}")
        finally:
            stop.set()
    if sending:
        sending.result()
    return float(dict(json.loads(result.read_text().splitlines()[-1])["latency"]["percentiles_us"])[99] / 1000)


def table(title: str, samples: dict[str, list[float]], ratio_max: float) -> None:
    """Prints medians, and their ratio to the first one."""
    base = statistics.median(next(iter(samples.values())))
    print(f"| {title} | median | range | ratio (target for HTTP: at most {ratio_max}) |\n| --- | --- | --- | --- |")
    for name, values in samples.items():
        median = statistics.median(values)
        print(f"| {name} | {median:.2f} | {min(values):.2f} to {max(values):.2f} | {median / base:.2f} |")
    print(flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--mib", type=int, default=200, help="the volume of each run for CPU time")
    parser.add_argument("--seconds", type=float, default=3, help="the length of each run for latency")
    parser.add_argument("--rate", type=int, default=100, help="batches per second beside the native producer")
    arguments = parser.parse_args()
    node = Node({"coreline.journal.bytes": str(256 << 20), "log.retention.check.interval.ms": "1000"}, ["taskset", "-c", os.environ.get("BROKER_CPU", "0")])
    try:
        node.start().http.create_topic(TOPIC, segment_bytes=256 << 20, retention_bytes=256 << 20, file_delete_delay_ms=0)
        os.sched_setaffinity(0, {int(os.environ.get("LOAD_CPU", "1"))})
        all_loads = loads(node)
        # The variants take turns, so that a slow minute of the machine affects all of them. Latency comes first, while the disk is idle.
        besides = {"alone": None} | {f"beside {load.name}": load for load in all_loads[:2]}
        latency = [[p99_ms(node, load, arguments.rate, arguments.seconds) for load in besides.values()] for _ in range(arguments.runs)]
        table(
            f"p99 of a native producer in ms, with {arguments.rate} batches/s",
            {name: [run[n] for run in latency] for n, name in enumerate(besides)},
            P99_RATIO_MAX,
        )
        cpu = [[cpu_s_per_gib(node, load, arguments.mib << 20) for load in all_loads] for _ in range(arguments.runs)]
        table("CPU seconds per GiB", {load.name: [run[n] for run in cpu] for n, load in enumerate(all_loads)}, CPU_RATIO_MAX)
    finally:
        node.close()


if __name__ == "__main__":
    main()
