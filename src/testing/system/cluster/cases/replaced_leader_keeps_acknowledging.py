"""A leader that is cut off from the cluster must stop acknowledging writes soon, because its successor will not have them.

stalls.md promises that for at most 4.5 s. Here the leader is the only in-sync replica when it is cut off, because its follower is
being restarted. The follower returns and is elected. 12 s after that, the old leader must refuse writes with acks=1.
With --control the follower is not restarted. Needs root, unshare and nft; it changes only a network namespace of its own.
"""

# tests: rotating root nft

import os
import subprocess
import sys
import time
from confluent_kafka import Consumer, Producer, TopicPartition
from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

if "IN_OWN_NETWORK" not in os.environ:
    inner = ["sh", "-c", 'ip link set lo up && exec "$@"', "-", sys.executable, *sys.argv]
    os.execvpe("unshare", ["unshare", "--net", *inner], {**os.environ, "IN_OWN_NETWORK": "1"})


class MarkedCluster(Cluster):
    def cut(self, links):
        rules = "".join(f"meta skgid {61000 + a} tcp dport {self.port(b)}-{self.port(b) + 1} drop\n" for a, b in links)
        table = f"flush ruleset\ntable ip cut {{\nchain out {{\ntype filter hook output priority 0\n{rules}}}\n}}\n"
        subprocess.run(["nft", "-f", "-"], input=table, text=True, check=True)


with MarkedCluster("coreline.journal.preallocate=off", "coreline.cores=1", "coreline.stall.threshold.ms=1000") as cluster:
    for i, node in cluster.nodes.items():  # each node has a group id of its own, by which the firewall knows its connections
        node.launcher = ["setpriv", f"--regid={61000 + i}", "--keep-groups"]
    cluster.begin()
    # It must see the leader fall silent: a controller that takes over later would wait for the leader's return.
    controller = until("a controller is active", lambda: cluster.command(1, "quorum", "describe")["leader"])
    old, new = (i for i in cluster.ids if i != controller)
    cluster.create("orders", [[old, new]])
    assert cluster.produce("orders", [0] * 10, 100) == 10
    if not CONTROL:
        cluster.kill(new)
        assert wait_for(lambda: cluster.partitions("orders", old) == [(old, [old])], 30)
    # This client has no reason to ask for new metadata while its leader acknowledges.
    producer = Producer(cluster.client(old, acks=1, message_timeout_ms=3000, topic_metadata_refresh_interval_ms=300_000))
    producer.produce("orders", b"before the cut", partition=0)
    assert producer.flush(5) == 0
    cluster.cut([(old, new), (old, controller), (new, old), (controller, old)])
    cut_at = time.time()
    if not CONTROL:
        cluster.spawn(new)
    assert wait_for(lambda: [leader for leader, _ in cluster.partitions("orders", controller)] == [new], 60), "no successor was elected"
    time.sleep(12)
    acknowledged = []
    for n in range(20):
        producer.produce("orders", b"late", partition=0, on_delivery=lambda error, _: error or acknowledged.append(time.time() - cut_at))
        producer.flush(0.5)
    producer.flush(5)
    cluster.cut([])
    assert wait_for(lambda: [isr for _, isr in cluster.partitions("orders", controller)] == [[old, new]], 60), "the old leader did not return"
    reader = Consumer(cluster.client(controller, group_id="unused", enable_auto_commit=False))
    reader.assign([TopicPartition("orders", 0, 0)])
    values = [record.value() for record in reader.consume(100, 8)]
    assert len(values) >= 10, "the topic cannot be read"
    lost = max(0, len(acknowledged) - values.count(b"late"))
    finish(lost == 0, f"{len(acknowledged)} writes were acknowledged up to {max(acknowledged, default=0):.0f} s after the cut, {lost} of them are lost")
