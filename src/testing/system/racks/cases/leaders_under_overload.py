#!/usr/bin/env python3
"""All nodes lack processor time alike, so leadership must stay: it may move twice at first, and then once in 10 minutes.

For MINUTES (default 1), 4 busy processes for each processor compete with the nodes, which run at a low priority. They rest for 10 s
of every 30. Also counts the records that a producer with librdkafka's defaults has written more than once.
"""

# tests: long=2 alone; long=31 alone MINUTES=30
# It takes all processors.

import os
import subprocess
import sys

from system.racks.leader_changes import count_changes
from harness.cases.three_nodes import CONTROL, Cluster, finish

MINUTES = float(os.environ.get("MINUTES", "1"))
PROCESSORS = len(os.sched_getaffinity(0))
BURN = """
import sys, time
begun = time.monotonic()
while (spent := time.monotonic() - begun) < float(sys.argv[1]):
    if spent % 30 > 20:
        time.sleep(0.1)
"""

with Cluster("coreline.journal.preallocate=off", f"coreline.cores={min(2, PROCESSORS)}") as cluster:
    for i in cluster.ids:
        cluster[i].launcher = ["nice", "-n", "15"]
    cluster.begin(120)
    burners: list[subprocess.Popen[bytes]] = []

    def step() -> None:
        while not CONTROL and len(burners) < 4 * PROCESSORS:
            # Each has its own session, as the nodes do: the scheduler may share processors among sessions.
            command = ["setpriv", "--pdeathsig", "KILL", sys.executable, "-c", BURN, str(MINUTES * 60)]
            burners.append(subprocess.Popen(command, start_new_session=True))

    def end() -> None:
        for burner in burners:
            burner.kill()
            burner.wait()

    counts = count_changes(cluster, MINUTES * 60, step, end)
    finish(counts.changes <= 2 + MINUTES // 10 and counts.stored >= counts.sent, f"in {MINUTES:g} minutes of overload, {counts}")
