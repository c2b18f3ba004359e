"""If the bucket goes back to an earlier state and an operator copies the missing objects back, they must be kept."""

# tests: rotating; long=1 root seaweedfs

import shutil
import time

from harness.nodes import wait_for
from harness.cases.three_nodes import finish
from harness.cases.with_store import data, single, status, up

with single() as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1, file_delete_delay_ms=4000)

    def add():
        n = len(data(c))
        assert c.produce("t", [0] * 50, 100) == 50
        assert wait_for(lambda: len(data(c)) > n, 20)
        time.sleep(2)

    add()
    shutil.copytree(c.store, c.store.with_name("early"))
    early = set(data(c))
    add()
    c.stop(1)
    later = set(data(c)) - early
    c.store.rename(c.store.with_name("late"))
    c.store.with_name("early").rename(c.store)
    up(c)
    time.sleep(1.5)
    s = status(c)[0]
    for p in later:
        shutil.copy(c.store.with_name("late") / p.relative_to(c.store), p)
    time.sleep(7)
    left = [p for p in later if p.exists()]
    n = c.readable("t", 5)
finish(len(left) == len(later), f"{len(left)} of {len(later)} returned objects are left; {n} of 100 readable; status with the gap {s}")
