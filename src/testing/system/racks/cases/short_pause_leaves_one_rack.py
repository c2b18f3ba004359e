"""Two sites: replicas on nodes 1 and 2 in rack a, and on node 3 in rack b; min.insync.replicas=2, acks=all.

Node 3 is paused for 2 s, as in a hiccup of the link between the sites, and then runs normally. The operator has spread the
replicas over 2 racks so that the loss of one loses nothing, and a pause of 2 s does not take a follower out of Kafka's ISR.
Expected: node 3 is in sync after each pause, so that it can take over with all records if rack a is lost.
SETTINGS may name further settings, separated by spaces. With --control there is no pause.
"""

import os
import signal
import threading
import time

from confluent_kafka import Producer

from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", *os.environ.get("SETTINGS", "").split()) as cluster:
    for node, rack in enumerate("aab", 1):
        cluster[node].configure({"broker.rack": rack})
    cluster.begin(90)
    cluster.create("orders", [[1, 2, 3]])
    producer, done = Producer(cluster.client(1, 2, acks="all", linger_ms=0)), threading.Event()
    # When each acknowledged record was sent, and when it was acknowledged.
    acknowledged: list[tuple[float, float]] = []

    def write() -> None:
        while not done.wait(0.02):
            producer.produce("orders", b"x" * 100, on_delivery=lambda error, _, sent=time.time(): error or acknowledged.append((sent, time.time())))
            producer.poll(0)

    def in_sync() -> list[int]:
        return next((isr for _, isr in cluster.partitions("orders", 1)), [])

    writer = threading.Thread(target=write, daemon=True)
    writer.start()
    until("the partition settles", lambda: len(acknowledged) > 100 and in_sync() == [1, 2, 3], 60)
    absences, during_pause = [], 0
    for _ in range(0 if CONTROL else 3):
        cluster[3].signal(signal.SIGSTOP)
        began = time.time()
        time.sleep(2)
        during_pause += sum(sent > began + 0.2 for sent, _ in acknowledged)
        has_left = 3 not in in_sync()
        cluster[3].signal(signal.SIGCONT)
        resumed = time.time()
        wait_for(lambda: 3 in in_sync(), 45)
        absences += [round(time.time() - resumed, 1)] if has_left else []
        time.sleep(2)
    done.set()
    writer.join()
finish(not absences and not during_pause, f"rack b left the ISR {len(absences)} times {absences}; {during_pause} records were acknowledged without it")
