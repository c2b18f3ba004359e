"""One broker with a wrong mount must not make its store that of the cluster.

Node 1 of a new cluster sees an empty directory. It has been running for a while when the others get the real store.

Expected: the store of nodes 2 and 3 becomes the cluster's, only node 1 is reported, and backups begin once its file is corrected.
With --control, node 1 has the real store.
"""

# tests: rotating
import json

from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish, until, wait_for


def store(name):
    (cluster.home / name).mkdir(exist_ok=True)
    return {"coreline.remote.storage.url": f"file://{cluster.home}/{name}"}


def elsewhere():
    status = json.loads(attempt(BINARY, "status", "--json", "--bootstrap-server", cluster.servers).stdout)
    return {job["broker"] for job in status["stuck_jobs"] if "does not see the cluster's object store" in job["message"]}


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off", "remote.log.manager.task.interval.ms=500") as cluster:
    # A new broker that lacks the store of the others starts only if its file says that this is meant.
    cluster.configure("coreline.remote.storage.url=")
    cluster[1].configure(store("bucket" if CONTROL else "unmounted"))
    cluster.begin()
    until("node 1 has tried its store", lambda: "seen by only 1 of 3 brokers" in cluster[1].output())
    for i in 2, 3:
        cluster.stop(i)
        cluster[i].configure(store("bucket"))
        cluster.start(i)
    reported = set() if CONTROL else until("a broker is reported", elsewhere)
    cluster.stop(1)
    cluster[1].configure(store("bucket"))
    cluster.start(1)
    cluster.run("setting", "set", "coreline.backup.interval.ms=1s")
    has_backup = wait_for(lambda: 0 < cluster.metric(1, "coreline_backup_age_seconds") < 60 and cluster.is_healthy(), 60)
finish(reported == (set() if CONTROL else {1}) and has_backup, f"reported are {reported}; after the correction, there is a backup: {has_backup}")
