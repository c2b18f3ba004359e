"""No setting of the cluster may be missing from the file of one broker unnoticed.

All files give each setting that the manual lists for the cluster another value than its default. Broker 3 goes without each in turn.

Expected: `coreline status` names the key and the broker, and fails for security and backups. Or the broker refuses to start and names the key.
With --control, the file stays as it is.
"""

# tests: long=5
import json
import re
import signal
from pathlib import Path

from harness import nodes
from harness.cases.three_nodes import BINARY, CONTROL, attempt, finish, new_home, until

MANUAL = (Path(__file__).parents[4] / "docs/configuration.md").read_text(encoding="utf-8")
ROWS = re.findall(r"^\| `([^`]+)` \| \w+ \| `?(.*?)`? \| (.*?) \| (yes|no) \| (cluster[^|]*) \|", MANUAL, re.M)
# These count only in the metadata, where a node stores the last two by itself.
NOT_OF_FILES = ("coreline.acl.groups.", "coreline.min.insync.racks.cap", "min.insync.racks", "coreline.leader.racks")
# Other units of the settings that end with .ms.
OTHER_UNITS = ("log.retention.minutes", "log.retention.hours", "log.roll.hours", "log.roll.jitter.hours")
home = new_home()
(home / "bucket").mkdir()
VALUES = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "allow.everyone.if.no.acl.found": "true",
    "coreline.remote.storage.url": f"file://{home}/bucket",
    "coreline.backup.interval.ms": 60000,
    "coreline.mirror.allowed.paths": "/srv",
}


def choose(key, default, valid):
    """Returns a value that is not the default, and that is valid with all that were chosen before."""
    numbers = [int(default) + 1, int(default) - 1] if re.fullmatch(r"-?\d+", default) else []
    for value in [*numbers, *re.findall(r"[A-Za-z]\w+", valid), "true", "false", 5000, 5, 0.25]:
        cluster[3].configure({key: value})
        if str(value) != default and attempt(BINARY, "config", "check", "--config", cluster[3].config).returncode == 0:
            return value
    raise AssertionError(f"no other value for {key}")


def differing():
    status = json.loads(attempt(BINARY, "status", "--json", "--bootstrap-server", cluster.address(1)).stdout)
    alone = [found["key"] for found in status["settings"]["differences"] if any(value["brokers"] == [3] for value in found["values"])]
    return alone, "differ from those of other brokers" in (status["brokers"][2]["error"] or "") and not status["healthy"]


def restart():
    """Returns False if broker 3 refuses to start."""
    cluster[3].end(signal.SIGTERM)
    cluster[3].spawn()
    until("broker 3 starts or exits", lambda: not cluster[3].is_running() or " ready on " in cluster[3].output())
    return cluster[3].is_running()


with nodes.Cluster(home, "coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off", VALUES, controllers=(1,)) as cluster:
    # The dynamic ones come last, so that a reload can follow a restart.
    rows = sorted((row for row in ROWS if not row[0].startswith(NOT_OF_FILES + OTHER_UNITS)), key=lambda row: row[3])
    assert len(rows) > 100
    values = {key: VALUES.get(key) or choose(key, default, valid) for key, default, valid, *_ in rows}
    for node in cluster.nodes.values():
        node.configure(values)
    cluster.format(*cluster.ids)
    cluster.start(*cluster.ids)
    assert differing() == ([], False)
    needs_restart = False
    for key, _, _, dynamic, scope in [] if CONTROL else rows:
        cluster[3].configure(values, {key: None})
        is_valid = attempt(BINARY, "config", "check", "--config", cluster[3].config).returncode == 0
        if dynamic == "yes" and is_valid and not needs_restart:
            cluster[3].signal(signal.SIGHUP)
        elif not restart():
            assert key in cluster[3].output(), cluster[3].tail()
            needs_restart = True
            continue
        until(f"status names {key}", lambda: differing() == ([key], scope != "cluster"))
        needs_restart = dynamic == "no"
finish(True, f"each of {len(rows)} settings is noticed")
