"""After `restore --backup EARLIER`, a restore of the newest backup must bring back all its tiered records."""

import json
import shutil
import time

from three_nodes import CONTROL, finish
from with_store import cli, single, stop, up

with single("coreline.backup.interval.ms=1000") as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1)
    P = c.home / "1.properties"
    name = lambda: json.JSONDecoder().raw_decode(cli("restore", P, "--json")[1])[0]["backup"]
    assert c.produce("t", [0] * 50, 100) == 50
    time.sleep(3)
    early = name()
    assert c.produce("t", [0] * 50, 100) == 50
    time.sleep(3)
    stop(c)
    late = name()
    shutil.rmtree(c.data(1))
    if not CONTROL:
        print(cli("restore", P, "--execute", "--force", "--backup", early)[1])
        shutil.rmtree(c.data(1))
    rc, out = cli("restore", P, "--execute", "--force", "--backup", late)
    print(out)
    if rc:
        print(cli("restore", P, "--execute", "--force", "--accept-loss", "--backup", late)[0])
    up(c)
    n = c.readable("t", 8)
finish(rc == 0 and n == 100, f"exit {rc}; {n} of 100 records")
