#!/usr/bin/env python3
"""For a minute, the fsyncs of every node take up to 1 s at random, as on shared or throttled storage.

No node is better than another, so leadership must stay where it is, or move once. Each needless change makes producers without
idempotence write their records again. --one-disk gives each node one log directory instead of two. Needs a C compiler.
"""

# tests: long=2 alone
# Other load would not slow all nodes alike, and so would rightly move leaders.

import random
import struct
import sys
import time

from system.racks.leader_changes import count_changes
from harness.nodes import run
from harness.paths import TESTING
from harness.cases.three_nodes import CONTROL, Cluster, finish

# The preloaded library sees the fsyncs of this backend only.
with Cluster("coreline.journal.preallocate=off", "coreline.io.backend=epoll") as cluster:
    library = cluster.home / "hardware.so"
    run("cc", "-shared", "-fPIC", "-o", library, TESTING / "harness/faults/hardware.c", "-ldl")
    faults = {i: cluster.home / f"hardware{i}" for i in cluster.ids}
    for i, path in faults.items():
        path.write_bytes(bytes(16))
        cluster[i].environment = {"LD_PRELOAD": str(library), "FAULTS": str(path)}
        if "--one-disk" not in sys.argv:
            cluster[i].configure(f"log.dirs={cluster[i].data},{cluster[i].data}-second")
    cluster.begin()
    slow_until = dict.fromkeys(cluster.ids, 0.0)

    def set_slow(i: int, is_slow: bool) -> None:
        with faults[i].open("r+b") as file:
            file.write(struct.pack("=q", 1000 * is_slow))

    def step() -> None:
        for i in [] if CONTROL else cluster.ids:
            if time.monotonic() > slow_until[i] + 0.1 and random.random() < 0.25:
                slow_until[i] = time.monotonic() + random.random()
            set_slow(i, time.monotonic() < slow_until[i])

    def end() -> None:
        for i in cluster.ids:
            set_slow(i, False)

    counts = count_changes(cluster, 60, step, end)
    finish(counts.changes <= 1, f"in a minute, {counts}")
