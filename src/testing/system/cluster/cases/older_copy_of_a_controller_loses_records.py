"""A node that is put back to a snapshot of its machine must not cost acknowledged records that another node still has.

replication.md says of a copy that the node cannot recognise: "the other nodes protect the records". Here node 3 is down while a
topic is created and 130 records are acknowledged by nodes 1 and 2. Both then lose power, and node 2 returns as a snapshot from
before. Nodes 2 and 3 start first. Node 1, whose disk is intact, starts last; if it refuses, the advice in its log is followed.
In the end, all 180 acknowledged records must be readable. With --control node 2 keeps its disk.
"""

import os
import re
import shutil
import signal
import time
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.journal.preallocate=off", "coreline.cores=1", "coreline.stall.threshold.ms=1000", "auto.create.topics.enable=false") as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    assert cluster.produce("orders", [0] * 50, 100) == 50
    cluster[2].signal(signal.SIGSTOP)
    run("cp", "-a", cluster[2].data, cluster.home / "snapshot")
    cluster[2].signal(signal.SIGCONT)
    time.sleep(2)
    cluster.kill(3)
    assert wait_for(lambda: cluster.partitions("orders", 1) == [(1, [1, 2])], 30)
    assert cluster.produce("orders", [0] * 100, 100, through=[1]) == 100
    cluster.create("later", [[1, 2, 3]])
    assert cluster.produce("later", [0] * 30, 100, through=[1]) == 30
    time.sleep(7)  # the high watermarks are in their checkpoints
    cluster.kill(1, 2)
    if not CONTROL:
        shutil.rmtree(cluster[2].data)
        os.rename(cluster.home / "snapshot", cluster[2].data)
    cluster.spawn(2, 3)
    wait_for(lambda: [isr for _, isr in cluster.partitions("orders", 2)] == [[2, 3]], 30)
    cluster.spawn(1)
    refused = wait_for(lambda: cluster[1].exit_code(), 10)
    if refused:
        advice = re.search(r"`coreline (quorum recover \S+ --yes)`", cluster[1].log.read_text())
        if advice:
            cluster.kill(2, 3)
            run(BINARY, *advice[1].split())
        formatted = [2, 3] if advice else [1]
        for i in formatted:
            for name in "meta.properties", "__cluster_metadata-0":
                os.rename(cluster[i].data / name, cluster.home / f"{i}-{name}")
            cluster.format(i)
        cluster.spawn(*{1, *formatted})
    wait_for(lambda: [isr for _, isr in cluster.partitions("orders", 2)] == [[1, 2, 3]], 40)
    counts = cluster.readable("orders"), cluster.readable("later", seconds=8)
    finish(counts == (150, 30), f"readable: {counts[0]} of 150 records of the old topic, {counts[1]} of 30 of the new one; node 1 first exited with {refused}")
