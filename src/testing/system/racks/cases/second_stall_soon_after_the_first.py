#!/usr/bin/env python3
"""Nodes that stall one after the other, as in a rolling snapshot of virtual machines, must each be out of the way quickly.

One node stands still for 3 s. 2 s after it has gone on, another one stands still for 14 s. At all times two nodes are healthy
and have the records, and the active controller is never touched. stalls.md promises that producers of a stalled follower wait
500 ms, and those of a stalled leader 1 to 2 s plus their own timeout of 1.5 s. This program allows 5 s for both.
With --control the first stall is left out.
"""

# tests: long=1 alone
# Its verdict is a latency, which needs an idle machine.

import signal
import time

from confluent_kafka import Producer
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.journal.preallocate=off", "coreline.cores=1") as cluster:
    cluster.begin()
    controller = cluster.command(1, "quorum", "describe")["leader"]
    first, second = [i for i in cluster.ids if i != controller]
    cluster.create("orders", [[controller, first, second], [first, second, controller], [second, first, controller]])
    producer = Producer(cluster.client(controller, acks="all", socket_timeout_ms=1500, request_timeout_ms=1500, topic_metadata_refresh_interval_ms=300))
    waits = [[0], [0], [0]]

    def write(seconds: float) -> None:
        end = time.time() + seconds
        while time.time() < end:
            for p in range(3):
                producer.produce("orders", b"x", partition=p, on_delivery=lambda _, record, at=time.time(): waits[record.partition()].append(time.time() - at))
            producer.poll(0)
            time.sleep(0.05)

    def stall(node: int, seconds: float) -> None:
        cluster[node].signal(signal.SIGSTOP)
        write(seconds)
        cluster[node].signal(signal.SIGCONT)

    write(3)
    assert wait_for(lambda: write(1) or all(isr == [1, 2, 3] for _, isr in cluster.partitions("orders", controller)), 60)
    if not CONTROL:
        stall(first, 3)
        write(2)
    waits = [[0], [0], [0]]
    stall(second, 14)
    producer.flush(30)
    slowest = [round(max(of_partition), 1) for of_partition in waits]
    finish(max(slowest) < 5, f"the slowest writes of the three partitions took {slowest} s")
