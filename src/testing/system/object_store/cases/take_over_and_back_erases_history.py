"""The tiered records must survive if an operator takes an empty mount point over by mistake, and then the real store again."""

# tests: rotating; long=1 root seaweedfs

import re
import time

from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import cli, data, single, status

with single() as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1, file_delete_delay_ms=10000)
    assert c.produce("t", [0] * 50, 100) == 50
    assert wait_for(lambda: data(c), 20)
    time.sleep(12)
    old = data(c)
    c.store.rename(c.store.with_name("real"))
    c.store.mkdir()
    inc = wait_for(lambda: re.search(r"--incarnation ([0-9a-f]{16}-\d+)", status(c)[1]), 15)[1]
    print(cli("tier", "take-over", "--config", c[1].config, "--incarnation", inc, f"--cluster-id={c.cluster_id}"))
    assert wait_for(lambda: list(c.store.rglob("manifest")), 15)
    time.sleep(13 if CONTROL else 2)
    c.store.rename(c.store.with_name("empty"))
    c.store.with_name("real").rename(c.store)
    time.sleep(1.5)
    print(cli("tier", "take-over", "--config", c[1].config, "--incarnation", inc))
    time.sleep(2)
    first = c.readable("t", 3)
    time.sleep(10)
    left = [p for p in old if p.exists()]
    print(cli("tier", "verify", "--config", c[1].config)[1], status(c)[0])
finish(left == old, f"{first} of 50 readable after the return; {len(left)} of {len(old)} objects are left 10 s later")
