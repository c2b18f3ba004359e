"""A forgotten unit must not empty a protected topic without a word.

An operator means 30 days and types `topic alter --config retention.ms=30`, or `setting set log.retention.ms=30`.

Expected: the command and its dry run say how many records that deletes. On a terminal and on a strict cluster, they need
--accept-loss. A script on another cluster gets a warning.
With --control, the value is 30d, and nothing is said.
"""

import pty
import subprocess

from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, finish

OF_TOPIC, OF_CLUSTER = ["topic", "alter", "orders", "--config", "retention.ms=30"], ["setting", "set", "log.retention.ms=30"]


def alter(*flags, stdin=subprocess.DEVNULL, command=OF_TOPIC):
    """Returns the exit code, and whether the records were counted."""
    words = [BINARY, *command[:-1], command[-1] + "d" * CONTROL, *flags, "--bootstrap-server", cluster.servers]
    done = subprocess.run(words, stdin=stdin, capture_output=True, text=True, timeout=120)
    return done.returncode, "up to 100 records" in done.stderr


def has_changed():
    return "retention.ms" in cluster.command(1, "topic", "describe", "orders")[0]["configs"]


with Cluster(*ONE, count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1], [1]], coreline_deletion_protection="true")
    assert cluster.produce("orders", [0, 1] * 50, 100) == 100
    found = [alter("--dry-run"), alter(stdin=pty.openpty()[1])]
    cluster.run("setting", "set", "coreline.strict.enable=true")
    of_cluster = [alter(command=OF_CLUSTER), alter("--dry-run", "--accept-loss", command=OF_CLUSTER)]
    assert of_cluster == ([(0, False)] * 2 if CONTROL else [(1, True), (0, True)]), of_cluster
    found += [alter("--dry-run"), alter(), has_changed(), alter("--accept-loss"), has_changed()]
quiet, warned, refused = (0, False), (0, True), (1, True)
finish(found == ([quiet] * 4 + [True, quiet, True] if CONTROL else [warned, refused, refused, refused, False, warned, True]), str(found))
