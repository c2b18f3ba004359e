"""After each of 2 deletions, a client has created the topic again, so the last backup has the wrong topic of that name.

Expected: `restore --topic` names the last backup of each deleted one, and refuses to guess. With --trash, the backups
have the deleted ones in their trash. With --control, no client creates the topic again.
"""

# tests: rotating; rotating --trash

import re
import shlex
import sys

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import read, write
from harness.cases.with_store import cli, single

VALUES = [f"order {number}" for number in range(20)]
TRASH = ["coreline.topic.trash.ms=3600000", "coreline.topic.trash.min.free.percent=0", "coreline.backup.keep.ms=0"] * ("--trash" in sys.argv)

with single("coreline.backup.interval.ms=60000", *TRASH) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    write(cluster, "orders", VALUES)
    cluster.command(1, "backup", "create")
    for _ in range(1 if CONTROL else 2):
        cluster.run("topic", "delete", "orders")
        if not CONTROL:
            write(cluster, "orders", ["late"])
        cluster.command(1, "backup", "create")
    command, flags = ["restore", "--config", cluster[1].config, "--as", "copy", "--execute"], ["--topic", "orders"]
    if not CONTROL:
        code, said = cli(*command, *flags, "--bootstrap-server", cluster.servers)
        advice = re.search(r"had reached 20 offsets.* To restore that one, (add|use) (.*)", said)
        assert code != 0 and advice, said
        flags = flags * (advice[1] == "add") + shlex.split(advice[2])
    cluster.run(*command, *flags)
    found = read(cluster, "copy")
finish(found == VALUES, f"{len(found)} of {len(VALUES)} records are restored")
