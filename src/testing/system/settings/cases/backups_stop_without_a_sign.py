"""Backups must not end unnoticed because the file of one broker lacks their settings.

Three nodes take a backup every 2 s. Node 1, which takes them, restarts with a file from before backups were enabled.

Expected: it refuses to start without either key. Once its file switches them off, `coreline status` fails and names node 1 with both. The other nodes export the growing age of the last backup, and
with --patient also report a stuck job.
With --control, node 1 restarts with its file unchanged.
"""

# tests: rotating; long=2 --patient
import json
import sys

from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish, until, wait_for

AGE, KEYS = "coreline_backup_age_seconds", ("coreline.remote.storage.url", "coreline.backup.interval.ms")


def status():
    return json.loads(attempt(BINARY, "status", "--json", "--bootstrap-server", cluster.address(2)).stdout)


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off") as cluster:
    (cluster.home / "bucket").mkdir()
    cluster.configure(dict(zip(KEYS, (f"file://{cluster.home}/bucket", 2000))))
    cluster.begin()
    cluster.create("orders", [[2, 3, 1]])
    until("all nodes know of a backup", lambda: all(0 < cluster.metric(i, AGE) < 60 for i in cluster.ids))
    cluster.stop(1)
    for missing in [] if CONTROL else [KEYS[1:], KEYS]:
        cluster[1].configure(dict.fromkeys(missing))
        cluster[1].spawn()
        assert cluster[1].wait() == 2 and f"lacks {missing[0]}" in cluster[1].output(), cluster[1].tail()
    cluster[1].configure({} if CONTROL else dict(zip(KEYS, ("", 0))))
    cluster.start(1)
    if CONTROL:
        finish(wait_for(cluster.is_healthy, 60), "the cluster is healthy")
    named = wait_for(lambda: all(key in (status()["brokers"][0]["error"] or "") for key in KEYS), 60) and cluster.status(2)[0] == 1
    ages = wait_for(lambda: all(cluster.metric(i, AGE) > 12 for i in (2, 3)), 60)
    if "--patient" in sys.argv:
        until("both report it", lambda: {job["broker"] for job in status()["stuck_jobs"] if "backups have stopped: broker 1" in job["message"]} == {2, 3}, 150)
finish(named and ages, f"status fails and names node 1: {named}; the other nodes export a growing age: {ages}")
