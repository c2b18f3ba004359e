"""A site that returns after a recovery of the quorum must not become a second cluster.

Site a has 2 of the 3 controllers, as in "Two sites" of racks.md, and loses power. The operator recovers the quorum in site b
(step 1 of "When a site is lost"). The power returns, and the nodes of site a start (step 4, or their service manager does
it). All nodes can reach each other.

Expected: old controllers that can reach the recovered one exit, and join it once they are formatted.
With --control, they are formatted before they start, as cluster.md demands.
"""

# tests: rotating
import shutil
from confluent_kafka import Producer
from harness.cases.three_nodes import BINARY, CONTROL, Cluster, finish, run, wait_for


def write(through):
    """Returns the offsets at which records were acknowledged to a new client of one broker."""
    producer, offsets = Producer(cluster.client(through, acks="all", message_timeout_ms=15000)), set()
    for _ in range(10):
        producer.produce("orders", f"through {through}", on_delivery=lambda error, record: error or offsets.add(record.offset()))
    producer.flush(20)
    return offsets


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", count=4) as cluster:
    for node, rack in zip(cluster.ids, "aabb"):
        cluster[node].configure(f"broker.rack={rack}")
    cluster.begin()
    cluster.create("orders", [[1, 3, 2, 4]])
    assert len(write(1)) == 10
    assert wait_for(lambda: len(cluster.partitions("orders", 3)[0][1]) == 4, 20)
    cluster.kill(1, 2)
    for node in 3, 4:
        cluster.stop(node)
    run(BINARY, "quorum", "recover", cluster[3].data, "--yes")
    cluster.start(3, 4)
    assert wait_for(lambda: [isr for _, isr in cluster.partitions("orders", 3)] == [[3, 4]], 40)
    if not CONTROL:
        cluster.spawn(1, 2)
    for node in 1, 2:
        if not CONTROL:
            assert cluster[node].wait() != 0 and "would form a second cluster" in cluster[node].output()
        (cluster[node].data / "meta.properties").unlink()
        shutil.rmtree(cluster[node].data / "__cluster_metadata-0")
        cluster.format(node)
    cluster.start(1, 2)
    in_a, in_b = write(1), write(3)
finish(len(in_a) == len(in_b) == 10 and not in_a & in_b, f"{len(in_a & in_b)} offsets were acknowledged twice with acks=all, for different records")
