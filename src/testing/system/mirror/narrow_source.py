"""Kafka 4.4 behind a proxy that offers only some API versions, and closes the connection at a request in any other.

The profiles have the versions that users of Redpanda 25.1 and of Azure Event Hubs have reported; for Event Hubs, mostly the lowest
of those reports. Everything else is Kafka's behaviour, so this tests neither product.
"""

import os
import socket
import struct
import threading
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from harness.nodes import attempt, must, reserve_ports

FETCH, LIST_OFFSETS, METADATA, OFFSET_FETCH, DESCRIBE_GROUPS, LIST_GROUPS, SASL_HANDSHAKE, API_VERSIONS = 1, 2, 3, 9, 15, 16, 17, 18
DESCRIBE_ACLS, DESCRIBE_CONFIGS, DESCRIBE_LOG_DIRS, SASL_AUTHENTICATE, DESCRIBE_CLIENT_QUOTAS = 29, 32, 35, 36, 48
UNSUPPORTED_VERSION = 35

# The highest version of each API.
Profile = Mapping[int, int]
KAFKA: Profile = dict.fromkeys(range(100), 99)
EVENT_HUBS: Profile = {
    FETCH: 6,
    LIST_OFFSETS: 2,
    METADATA: 5,
    OFFSET_FETCH: 3,
    DESCRIBE_GROUPS: 1,
    LIST_GROUPS: 1,
    SASL_HANDSHAKE: 1,
    API_VERSIONS: 1,
    SASL_AUTHENTICATE: 1,
}
REDPANDA: Profile = {
    **EVENT_HUBS,
    FETCH: 11,
    LIST_OFFSETS: 4,
    METADATA: 7,
    OFFSET_FETCH: 7,
    DESCRIBE_GROUPS: 5,
    LIST_GROUPS: 4,
    API_VERSIONS: 3,
    DESCRIBE_ACLS: 2,
    DESCRIBE_CONFIGS: 4,
    DESCRIBE_LOG_DIRS: 2,
    DESCRIBE_CLIENT_QUOTAS: 1,
}
LOGIN = 'org.apache.kafka.common.security.plain.PlainLoginModule required username="mirror" password="secret"'
TOP = Path(__file__).resolve().parents[4]


def receive(link: socket.socket) -> bytes:
    def exactly(count: int) -> bytes:
        data = link.recv(count, socket.MSG_WAITALL)
        if len(data) < count:
            raise ConnectionError("the connection was closed")
        return data

    return exactly(int.from_bytes(exactly(4), "big"))


def send(link: socket.socket, message: bytes) -> None:
    link.sendall(struct.pack(">i", len(message)) + message)


def narrow(response: bytes, version: int, profile: Profile) -> bytes:
    """Rewrites a response to ApiVersions. From version 3 on, the count is one byte, and each entry ends with one."""
    is_flexible = version >= 3
    start, size, count = (7, 7, response[6] - 1) if is_flexible else (10, 6, int.from_bytes(response[6:10], "big"))
    ranges = [struct.unpack_from(">hhh", response, start + index * size) for index in range(count)]
    kept = [struct.pack(">hhh", key, low, min(high, profile[key])).ljust(size, b"\0") for key, low, high in ranges if low <= profile.get(key, -1)]
    return response[:6] + (bytes([len(kept) + 1]) if is_flexible else struct.pack(">i", len(kept))) + b"".join(kept) + response[start + count * size :]


class NarrowSource:
    """`direct` is Kafka's own address, and `address` that of the proxy, which requires the settings in the file `config`."""

    def __init__(self, home: Path, profile: Profile, *settings: str) -> None:
        self.port, self.profile, self.settings = reserve_ports(4), profile, settings
        self.direct, self.address, self.config = f"127.0.0.1:{self.port}", f"127.0.0.1:{self.port + 3}", home / "source.properties"
        self.config.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN};\n")
        self.home = home / f"kafka-{self.port}"
        # As reported for Event Hubs: a group without members is not listed, and has offsets only for who names the partitions.
        self.hides_groups = False
        # The API and the version of each request that was not offered, and of each that was.
        self.refused: set[tuple[int, int]] = set()
        self.served: set[tuple[int, int]] = set()
        self.links: list[socket.socket] = []

    def kafka(self, *words: object) -> str:
        return must(attempt(TOP / "scripts/kafka", *words, env={**os.environ, "KAFKA_NODE": str(self.home), "KAFKA_QUICK": "1", "KAFKA_HEAP": "400m"}))

    def __enter__(self) -> NarrowSource:
        listeners = [
            f"listeners=PLAINTEXT://{self.direct},CONTROLLER://127.0.0.1:{self.port + 1},FAR://127.0.0.1:{self.port + 2}",
            f"advertised.listeners=PLAINTEXT://{self.direct},FAR://{self.address}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,FAR:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            f'listener.name.far.plain.sasl.jaas.config={LOGIN} user_mirror="secret";',
        ]
        try:
            self.kafka("start", self.port, *listeners, *self.settings)
        except BaseException:
            self.__exit__()
            raise
        threading.Thread(target=self.accept, args=(socket.create_server(("127.0.0.1", self.port + 3)),), daemon=True).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.kafka("stop")

    def become(self, profile: Profile) -> None:
        """Closes all connections, as the restart for an upgrade or a downgrade does."""
        self.profile, links, self.links = profile, self.links, []
        for link in links:
            with suppress(OSError):
                link.shutdown(socket.SHUT_RDWR)

    def accept(self, server: socket.socket) -> None:
        while True:
            threading.Thread(target=self.serve, args=(server.accept()[0],), daemon=True).start()

    def serve(self, near: socket.socket) -> None:
        self.links.append(near)
        profile = self.profile
        with suppress(OSError), near, socket.create_connection(("127.0.0.1", self.port + 2)) as far:
            while True:
                request = receive(near)
                (key, version), header = struct.unpack_from(">hh", request), request[4:8]
                if version > profile.get(key, -1):
                    if key != API_VERSIONS:
                        self.refused.add((key, version))
                        return
                    send(near, header + struct.pack(">hihhh", UNSUPPORTED_VERSION, 1, key, 0, profile[key]))
                    continue
                self.served.add((key, version))
                if self.hides_groups and (key == LIST_GROUPS or key == OFFSET_FETCH and request.endswith(b"\xff" * 4)):
                    # In the versions of EVENT_HUBS, both have a throttle time, an error code and an empty array.
                    send(near, header + bytes(10))
                    continue
                send(far, request)
                response = receive(far)
                send(near, narrow(response, version, profile) if key == API_VERSIONS else response)
