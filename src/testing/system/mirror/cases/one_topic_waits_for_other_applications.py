"""`promote --topic` must not depend on applications that do not use that topic.

Nobody writes or reads the topic `idle`. Twelve transactional applications go on working at the source with other mirrored
topics: each adds its offsets to a transaction, works for 0.2 to 1 s, and commits. Another topic has stopped. `idle` must be
promoted within 30 s. With --control, the transactions have no offsets.
"""

import random
import threading
import time

from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import BINARY, attempt, until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
COUNT, stop, working = 12, threading.Event(), set()


def application(n):
    producer, consumer = Producer(old.client(transactional_id=f"app{n}")), Consumer(old.client(group_id=f"app{n}"))
    producer.init_transactions(60)
    while not stop.is_set():
        producer.begin_transaction()
        if not CONTROL:
            producer.send_offsets_to_transaction([TopicPartition("input", 0, 1)], consumer.consumer_group_metadata(), 60)
        producer.produce("output", b"result")
        time.sleep(random.uniform(0.2, 1))
        producer.commit_transaction(60)
        working.add(n)


with old, new:
    old.begin(), new.begin()
    for topic in "idle", "input", "output", "gone":
        old.create(topic, [[1]]), old.produce(topic, [0], 10)
    new.command(1, "mirror", "create", "move", "--from", old.address(1))
    old.run("topic", "delete", "gone")
    threads = [threading.Thread(target=application, args=(n,), daemon=True) for n in range(COUNT)]
    [thread.start() for thread in threads]
    until("the applications work", lambda: len(working) == COUNT, 60)
    until("a topic has stopped", lambda: "stopped" in new.run("mirror", "describe", "move"), 30)
    preview = new.command(1, "mirror", "promote", "move", "--topic", "output", "--dry-run")
    assert any(producer["transactional_id"] == "app0" for producer in preview["writers"][0]["producers"]), preview
    began = time.time()
    done = attempt(BINARY, "mirror", "promote", "move", "--topic", "idle", "--timeout", "30", "--bootstrap-server", new.address(1))
    took = time.time() - began
    stop.set(), [thread.join(20) for thread in threads]
finish(done.returncode == 0, f"after {took:.1f} s: {(done.stdout + done.stderr).strip()}")
