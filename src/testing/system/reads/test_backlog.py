"""A backlog is read from the disk once and sent without a copy, and the node says where the time of its fetches went."""

import json
import re

import pytest
from confluent_kafka import Consumer, TopicPartition

from harness.nodes import until
from harness.nodes.commands import PATIENCE_S, http_get

PARTITIONS, RECORDS, RECORD_BYTES = 2, 600, 20_000


def metric(node, pattern):
    return sum(map(float, re.findall(rf"^coreline_{pattern}\S* (\S+)$", http_get(node.http_address, "/metrics"), re.MULTILINE)))


@pytest.mark.settings("coreline.http.listener=127.0.0.1:0")
def test_a_backlog_is_read_once_and_spliced(node):
    lines = [f"{number:04}" * (RECORD_BYTES // 4) for number in range(RECORDS)]
    node.run("topic", "create", "old", "--partitions", PARTITIONS)
    node.run("produce", "old", input="\n".join(lines))
    node.stop()
    node.start()
    consumer = Consumer({"bootstrap.servers": node.address, "group.id": "unused", "enable.auto.commit": False, "check.crcs": True})
    consumer.assign([TopicPartition("old", index, 0) for index in range(PARTITIONS)])
    values = [record.value().decode() for record in consumer.consume(RECORDS, PATIENCE_S)]
    [fetches] = json.loads(node.run("top", "--by", "disk", "--json"))["fetches"]
    consumer.close()
    assert sorted(values) == lines
    assert 0 < fetches["from_disk"] <= fetches["fetches"] and fetches["device_wait_us"] > 0
    size = RECORDS * RECORD_BYTES
    assert size <= metric(node, "device_read_bytes_total") < 1.1 * size
    assert metric(node, r'zero_copy_sent_bytes_total\S*"spliced"') > size / 4
    assert metric(node, r'request_stage_seconds_total\S*"Fetch",stage="device"') > 0
    until("the memory of the backlog is freed", lambda: metric(node, "cache_bytes") == 0)
