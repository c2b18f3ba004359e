"""`coreline log verify` must find no corruption on a healthy disk.

Node 1 is restarted with fewer cores, and the replicas of a topic are then reassigned to another broker, so that node 1 deletes
its directories. With --control it keeps its number of cores.
"""

import socket
import struct
import time
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.journal.preallocate=off", "coreline.stall.threshold.ms=1000") as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2]] * 4)
    assert cluster.produce("orders", [0, 1, 2, 3] * 5, 100) == 20
    cluster.stop(1)
    if not CONTROL:
        cluster[1].configure("coreline.cores=1")
    cluster.spawn(1)
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    # AlterPartitionReassignments version 0: each partition goes to brokers 3 and 2.
    partitions = b"".join(struct.pack(">ibiib", index, 3, 3, 2, 0) for index in range(4))
    request = struct.pack(">hhihbi", 45, 0, 1, 0, 0, 9000) + b"\x02\x07orders\x05" + partitions + b"\0\0"
    with socket.create_connection(("127.0.0.1", cluster.port(1)), timeout=15) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        connection.recv(1000)
    assert wait_for(lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [[2, 3]] * 4, 30)
    time.sleep(3)
    cluster.stop(1)
    verified = attempt(BINARY, "log", "verify", cluster[1].data)
    finish(verified.returncode == 0, verified.stdout.strip().splitlines()[-1])
