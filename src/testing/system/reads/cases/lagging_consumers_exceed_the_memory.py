"""Consumers that begin on a backlog at the same moment, as after a deployment, must not take more memory than the node has.

The node has the memory plan of a container with 256 MiB. 100 connections each fetch 10 of 1,000 partitions, with the default sizes.
The node's peak must stay below 256 MiB, and each connection must get records. With --control, they fetch one after the other.
"""

# tests: long=2
# It writes 1 GiB.

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from threading import Barrier

from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.fetches import Fetcher
from harness.nodes import wait_for

CONSUMERS, EACH = 100, 10
PLAN = {"queued.max.request.bytes": 24 << 20, "coreline.cache.bytes": 6 << 20, "coreline.unflushed.bytes": 16 << 20}
connected = Barrier(1 if CONTROL else CONSUMERS, timeout=180)


def gets_records(n):
    def fetch():
        fetcher.request({n * EACH + p: 0 for p in range(EACH)})
        return any(fetched.batches for fetched in fetcher.response())

    with closing(Fetcher(cluster.port(1), "backlog")) as fetcher:
        connected.wait()
        return wait_for(fetch, 60, pause=0)


with Cluster("default.replication.factor=1", "min.insync.replicas=1", PLAN, count=1) as cluster:
    cluster.begin()
    cluster.create("backlog", [[1]] * CONSUMERS * EACH)
    cluster.run("bench", "produce", "--topic", "backlog", "--bytes", 1 << 30, seconds=600)
    cluster[1].evict("backlog")
    with ThreadPoolExecutor(connected.parties) as pool:
        served = sum(pool.map(gets_records, range(CONSUMERS)))
    peak = cluster[1].process_status("VmHWM") >> 10
finish(served == CONSUMERS and peak < 256, f"{served} of {CONSUMERS} connections got records, and the node's peak was {peak} MiB")
