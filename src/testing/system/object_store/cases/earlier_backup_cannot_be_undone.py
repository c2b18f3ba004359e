"""After `restore --backup EARLIER`, a restore of the newest backup must bring back all its tiered records."""

# tests: rotating; long=1 root seaweedfs

import json
import shutil
import time

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import cli, single, up

with single("coreline.backup.interval.ms=1000") as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1)
    P = c[1].config
    name = lambda: json.JSONDecoder().raw_decode(cli("restore", "--config", P, "--json")[1])[0]["backup"]
    assert c.produce("t", [0] * 50, 100) == 50
    time.sleep(3)
    early = name()
    assert c.produce("t", [0] * 50, 100) == 50
    time.sleep(3)
    c.stop(1)
    late = name()
    shutil.rmtree(c[1].data)
    if not CONTROL:
        print(cli("restore", "--config", P, "--execute", "--force", "--backup", early)[1])
        shutil.rmtree(c[1].data)
    rc, out = cli("restore", "--config", P, "--execute", "--force", "--backup", late)
    print(out)
    if rc:
        print(cli("restore", "--config", P, "--execute", "--force", "--accept-loss", "--backup", late)[0])
    up(c)
    n = c.readable("t", 8)
finish(rc == 0 and n == 100, f"exit {rc}; {n} of 100 records")
