"""A group moves while its topic is still written at the source, and must get each record exactly once.

The dry run must name the consumer and the writes. The promotion must wait for the consumer, promote the changelog that has the
group's name, and leave the input mirrored. A second group then moves by force. With --control, the producer stops before the move.
"""

# tests: quick

import threading
import time

from confluent_kafka import Consumer, Producer
from harness.nodes import BINARY, attempt, until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
stop, sent, got = threading.Event(), [], []


def produce():
    producer = Producer(old.client(enable_idempotence=True))
    while not stop.is_set():
        producer.produce("orders", str(len(sent)).encode()), producer.flush(20), sent.append(len(sent))
        time.sleep(0.02)


def join(cluster, group="billing"):
    consumer = Consumer(cluster.client(group_id=group, client_id=f"{group}-1", auto_offset_reset="earliest"))
    consumer.subscribe(["orders"])
    return consumer


def read(consumer, count, into=got):
    def has_enough():
        into.extend(int(record.value()) for record in consumer.consume(10, 0.2) if not record.error())
        return len(into) >= count

    until(f"{count} records are read", has_enough, 60)


def promote(*words):
    return attempt(BINARY, "mirror", "promote", "move", *words, "--bootstrap-server", new.address(1))


with old, new:
    old.begin(), new.begin(), old.create("orders", [[1]]), old.create("billing-sums-changelog", [[1]]), old.create("audit-x-changelog", [[1]])
    new.command(1, "mirror", "create", "move", "--from", old.address(1))
    producer = threading.Thread(target=produce, daemon=True)
    producer.start()
    consumer = join(old, "audit")
    read(consumer, 1, []), consumer.close()
    consumer = join(old)
    read(consumer, 30)
    preview = new.command(1, "mirror", "promote", "move", "--group", "billing", "--dry-run")
    assert preview["readers"][0]["members"] == [{"client_id": "billing-1", "host": "127.0.0.1"}], preview
    assert preview["writers"][0]["new_offsets"] > 0 and preview["writers"][0]["producers"], preview
    assert (preview["application"]["topics"], preview["application"]["reads"]) == (["billing-sums-changelog"], ["orders"]), preview
    assert "has no group 'biling'" in promote("--group", "biling").stderr
    assert "still has members" in promote("--group", "billing", "--timeout", "2").stderr
    if CONTROL:
        stop.set()
    read(consumer, len(got) + (not CONTROL)), consumer.close()
    for _ in range(2):
        assert (done := promote("--group", "billing")).returncode == 0, done.stderr
    assert (done := promote("--group", "audit", "--force")).returncode == 0, done.stderr
    states = {topic["name"]: topic["state"] for topic in new.command(1, "mirror", "describe", "move")["topics"]}
    assert states["orders"] != "promoted" and states["billing-sums-changelog"] == states["audit-x-changelog"] == "promoted", states
    consumer = join(new)
    read(consumer, len(sent))
    stop.set(), producer.join()
    assert (done := promote("--topic", "orders")).returncode == 0, done.stderr
    read(consumer, len(sent)), consumer.close()
finish(got == sent, f"{len(got)} records were read, {len(set(got))} different ones, of {len(sent)}")
