"""Running consumers of each protocol are reported as late as they are, and with the right trend.

A producer writes 50 records a second, after a backlog of 10 minutes. One classic consumer and one of the consumer protocol stay 120 s behind.
Another consumer works off the backlog at 5 times that rate, one reads at half of it, and a share group has no worker.
"""

# tests: rotating

import threading
import time

from confluent_kafka import Consumer, Producer, ShareConsumer, TopicPartition

from harness.cases.three_nodes import ONE, Cluster, finish
from harness.nodes import wait_for
from system.usage.lag_steps import begin_at_earliest, described, is_close, samples, write

RATE, BACKLOG_S = 50, 600


def follow(group, first_s, speed, **settings):
    """Reads each record when it is due: that of `first_s` ago at once, and later ones at a multiple of the speed of the producer."""
    consumer = Consumer(cluster.client(group_id=group, auto_commit_interval_ms=500, enable_auto_offset_store=False, **settings))
    consumer.commit(offsets=[TopicPartition("events", 0, (BACKLOG_S - first_s) * RATE)], asynchronous=False)
    consumer.subscribe(["events"])
    while not done.is_set():
        if (record := consumer.poll(0.2)) and not done.wait(began + (record.timestamp()[1] / 1000 - began + first_s) / speed - time.time()):
            consumer.store_offsets(record)
    consumer.close()


def produce():
    """Follows the clock. With pauses of a fixed length, a busy machine would write less, and the consumers would gain."""
    due = began
    while not done.wait((due := due + 1 / RATE) - time.time()):
        producer.produce("events", b"x", timestamp=int(due * 1000))


def mistakes():
    found = []
    for group, (first_s, speed, trend) in groups.items():
        told, lag_s = described(cluster, group, "events"), first_s + (1 - speed) * (time.time() - began)
        is_right = is_close(told.get("lag_seconds"), lag_s) and told["trend"] == trend
        if not is_right or trend == "gaining" and not 0.7 < told["catch_up_seconds"] / (lag_s / (speed - 1)) < 1.5:
            found.append(f"{group} is {lag_s:.0f} s late and {trend}: {told}")
    return found


done = threading.Event()
with Cluster(*ONE, "group.initial.rebalance.delay.ms=0", count=1) as cluster:
    cluster.begin()
    cluster.create("events", [[1]])
    begin_at_earliest(cluster, "idle")
    worker = ShareConsumer(cluster.client(group_id="idle"))
    worker.subscribe(["events"])
    assert wait_for(lambda: not worker.poll(0.5) and ("idle", "events") in samples(cluster, "coreline_group_lag_seconds"), 60)
    worker.close()
    producer = Producer(cluster.client())
    began = write(producer, "events", [BACKLOG_S - number / RATE for number in range(BACKLOG_S * RATE)])
    groups = {"classic": (120, 1, "steady"), "consumer": (120, 1, "steady"), "fast": (600, 5, "gaining"), "slow": (300, 0.5, "losing")}
    protocols = {"consumer": {"group_protocol": "consumer"}}
    threads = [threading.Thread(target=follow, args=(group, *rest[:2]), kwargs=protocols.get(group, {})) for group, rest in groups.items()]
    groups["idle"] = (600, 0, "stalled")
    for thread in [*threads, threading.Thread(target=produce)]:
        thread.start()
    try:
        # A group exists from its first commit on.
        assert wait_for(lambda: {(group, "events") for group in groups} <= set(samples(cluster, "coreline_group_lag_seconds")), 60)
        is_right = wait_for(lambda: not mistakes(), 100, 1)
        found, text = [] if is_right else mistakes(), cluster.status(1)[1]
    finally:
        done.set()
        [thread.join() for thread in threads]
finish(is_right and "late, gaining: catches up in" in text, f"{found or text}")
