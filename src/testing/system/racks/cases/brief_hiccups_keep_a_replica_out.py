#!/usr/bin/env python3
"""A replica that has all records 95 % of the time must stay usable as a replica.

One follower stands still for 0.6 s every 12 s, as behind a link that now and then loses a packet. It may leave the in-sync
replicas for a while. But within the last 60 s of 110 it must be in sync at 40 % of the looks: otherwise the topic has only two
usable copies for good, no node is ever ready for a rolling restart, and the balancer never runs.
With --control the follower never stands still.
"""

# tests: long=2 alone
# Other load would add stalls, which keep the follower out for longer.

import signal
import time

from confluent_kafka import Producer
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.journal.preallocate=off", "coreline.cores=1") as cluster:
    cluster.begin()
    leader = cluster.command(1, "quorum", "describe")["leader"]
    other, shaky = [i for i in cluster.ids if i != leader]
    cluster.create("orders", [[leader, other, shaky]])
    producer, began, looks = Producer(cluster.client(leader, acks="all")), time.time(), []

    def write(seconds: float) -> None:
        end = time.time() + seconds
        while time.time() < end:
            producer.produce("orders", b"x")
            producer.poll(0)
            time.sleep(0.02)

    write(2)
    while time.time() < began + 110:
        if not CONTROL:
            cluster[shaky].signal(signal.SIGSTOP)
        write(0.6)
        cluster[shaky].signal(signal.SIGCONT)
        for _ in range(4):
            write(2.8)
            if time.time() > began + 50:
                looks += [shaky in isr for _, isr in cluster.partitions("orders", leader)]
    ready = [i for i in cluster.ids if cluster.health(i, "ready") == 200]
    finish(sum(looks) >= 0.4 * len(looks) > 0, f"the follower was in sync at {sum(looks)} of {len(looks)} looks; nodes that are ready: {ready}")
