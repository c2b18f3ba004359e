"""A name gets no other history under a running Streams group, even while the group has no tasks."""

import json
import socket
import struct

import pytest
import requests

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


@pytest.mark.settings(
    "coreline.topic.trash.ms=600000", "offsets.topic.num.partitions=1", "coreline.http.listener=127.0.0.1:0", "coreline.http.console.actions=on"
)
def test_a_topic_does_not_return_under_a_streams_group_that_waits_for_it(node):
    node.run("topic", "create", "old")
    node.run("group", "reset", "other", "--topic", "old", "--to-earliest", "--execute")
    node.run("topic", "delete", "old")
    until("the application has joined", lambda: join(node) == 0)
    refused = attempt(BINARY, "topic", "undelete", "old", "--as", "input", "--bootstrap-server", node.address)
    assert refused.returncode == 1 and "group app has members that subscribe to input" in refused.stderr, refused

    # The trash cannot tell whether the name has had another topic in the meantime.
    node.run("topic", "undelete", "old", "--as", "input", "--force")
    node.run("topic", "delete", "input")
    assert join(node) == 0
    refused = attempt(BINARY, "topic", "undelete", "input", "--bootstrap-server", node.address)
    assert refused.returncode == 1 and "group app has members" in refused.stderr, refused
    [trashed] = json.loads(node.run("topic", "trash", "--json"))
    url = "http://" + node.http_address.removeprefix("http://")
    with requests.Session() as browser:
        browser.trust_env = False
        form = {"topic": "input", "id": trashed["id"], "step": "apply"}
        page = browser.post(f"{url}/console/actions/undelete-topic", data=form, headers={"Origin": url}, timeout=60)
    assert page.status_code == 409 and "group app has members" in page.text, page.text
