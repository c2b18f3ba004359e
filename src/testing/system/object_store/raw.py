"""Requests for partition 0 of a topic whose results librdkafka does not show."""

import socket
import struct
import time


def exchange(port: int, request: bytes) -> bytes:
    with socket.create_connection(("127.0.0.1", port), 60) as connection, connection.makefile("rb") as stream:
        connection.sendall(struct.pack(">i", len(request)) + request)
        return stream.read(struct.unpack(">i", stream.read(4))[0])


def list_offset(port: int, topic: str, time: int) -> int:
    """Sends ListOffsets version 11, which has all special times. Returns -1 after an error."""
    header = struct.pack(">hhihB", 2, 11, 0, -1, 0) + struct.pack(">ibBB", -1, 0, 2, len(topic) + 1)
    response = exchange(port, header + topic.encode() + struct.pack(">BiiqBBiB", 2, 0, -1, time, 0, 0, 30000, 0))
    return int(struct.unpack(">qi", response[-15:-3])[0])


def log_start_in_produce(port: int, topic: str) -> int:
    """Appends an empty record with Produce version 7, and returns the log start offset of the response."""
    now = int(time.time() * 1000)
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, -1, -1, -1, 1) + bytes([12, 0, 0, 0, 1, 0, 0])
    checksum = 0xFFFFFFFF
    for byte in checked:
        checksum ^= byte
        for _ in range(8):
            checksum = checksum >> 1 ^ 0x82F63B78 * (checksum & 1)
    batch = struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, checksum ^ 0xFFFFFFFF) + checked
    header = struct.pack(">hhih", 0, 7, 0, -1) + struct.pack(">hhiih", -1, -1, 30000, 1, len(topic))
    response = exchange(port, header + topic.encode() + struct.pack(">iii", 1, 0, len(batch)) + batch)
    error, _, _, log_start = struct.unpack(">hqqq", response[-30:-4])
    assert error == 0, error
    return int(log_start)
