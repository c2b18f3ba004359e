"""After a deletion, a client has created the topic again, so the last backup has the wrong topic of that name.

Expected: `restore --topic` names the last backup of the deleted one, and a strict cluster refuses to guess. With --control, no client
creates it again.
"""

import re

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import read, write
from harness.cases.with_store import cli, single

VALUES = [f"order {number}" for number in range(20)]

with single("coreline.backup.interval.ms=60000", "coreline.strict.enable=true") as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    write(cluster, "orders", VALUES)
    cluster.command(1, "backup", "create")
    cluster.run("topic", "delete", "orders")
    command = ["restore", cluster[1].config, "--topic", "orders", "--as", "copy", "--execute"]
    if not CONTROL:
        write(cluster, "orders", ["late"])
    cluster.command(1, "backup", "create")
    if not CONTROL:
        code, said = cli(*command, "--bootstrap-server", cluster.servers)
        advice = re.search(r"To restore that one, add (--backup) (\S+\w)", said)
        assert code != 0 and advice, said
        command += advice.groups()
    cluster.run(*command)
    found = read(cluster, "copy")
finish(found == VALUES, f"{len(found)} of {len(VALUES)} records are restored")
