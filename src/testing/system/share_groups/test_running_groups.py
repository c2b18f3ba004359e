"""A name gets no other history under a running Streams group, even while the group has no tasks."""

import socket
import struct

import pytest

from harness.nodes import BINARY, attempt, until


def text(value):
    return bytes([len(value) + 1]) + value.encode()


def join(node):
    """Sends the first StreamsGroupHeartbeat of an application that reads `input`. Returns the error code."""
    null, empty, absent, end = b"\0", b"\1", b"\xff", b"\0"
    topology = b"\1" + bytes(4) + b"\2" + text("0") + b"\2" + text("input") + empty * 5 + end + end
    body = text("app") + text("thread") + bytes(8) + null * 2 + struct.pack(">i", 60000) + topology + empty * 3 + text("instance") + absent + empty * 3
    request = struct.pack(">hhih", 88, 0, 1, -1) + end + body + b"\0" + end
    host, port = node.address.rsplit(":", 1)
    with socket.create_connection((host, int(port)), 30) as connection, connection.makefile("rwb") as stream:
        stream.write(struct.pack(">i", len(request)) + request)
        stream.flush()
        return int.from_bytes(stream.read(int.from_bytes(stream.read(4)))[9:11])


@pytest.mark.settings("coreline.topic.trash.ms=600000", "offsets.topic.num.partitions=1")
def test_a_topic_does_not_return_under_a_streams_group_that_waits_for_it(node):
    node.run("topic", "create", "old")
    node.run("group", "reset", "other", "--topic", "old", "--to-earliest", "--execute")
    node.run("topic", "delete", "old")
    until("the application has joined", lambda: join(node) == 0)
    refused = attempt(BINARY, "topic", "undelete", "old", "--as", "input", "--bootstrap-server", node.address)
    assert refused.returncode == 1 and "group app has members that subscribe to input" in refused.stderr, refused
