"""If the manifest is older than the backup and all objects exist, a restore must lose nothing. --control: the manifest is deleted."""

# tests: rotating; long=1 root seaweedfs

import re
import shutil
import time

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import cli, data, single, status, up

with single("coreline.backup.interval.ms=700") as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1, file_delete_delay_ms=500)
    c.produce("t", [0] * 10, 100)
    time.sleep(2.5)
    m = next(c.store.rglob("manifest"))
    old = m.read_bytes()
    for _ in range(3):
        c.produce("t", [0] * 10, 100)
        time.sleep(1.2)
    time.sleep(1.5)
    c.kill(1)
    shutil.rmtree(c[1].data)
    n = len(data(c))
    m.unlink() if CONTROL else m.write_bytes(old)
    print(
        *[
            line
            for line in cli("restore", "--config", c[1].config, "--execute", "--force", "--accept-loss")[1].splitlines()
            if re.match("LOST|Warn|error", line)
        ],
        sep="\n",
    )
    up(c)
    time.sleep(4)
    got = c.readable("t")
    print("objects", n, len(data(c)), "status", status(c)[0], cli("tier", "set-aside", "--config", c[1].config))
finish(got == 40, f"{got} of 40 records are readable")
