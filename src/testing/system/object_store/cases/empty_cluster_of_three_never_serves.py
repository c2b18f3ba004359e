"""An empty cluster of 3 nodes on a used bucket must not serve, even after the first nodes have refused to start.

The third node then has no quorum. It must not give up its own check, and serve when the others are restarted, as Kubernetes does.
With --control all nodes check the store at the same time.
"""

import fcntl
import json
import shutil
import signal
import time

from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

# Longer than a node waits for its object store at startup.
BACKOFF_SECONDS = 13

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.backup.interval.ms=500") as cluster:

    def exited():
        return [node for node in cluster.ids if cluster[node].exit_code() is not None]

    url = f"coreline.remote.storage.url=file://{cluster.home}/store"
    (cluster.home / "store").mkdir()
    cluster.configure(url)
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]])
    listing = [BINARY, "backup", "list", "--override", url, "--json"]
    assert wait_for(lambda: any(backup["partitions"] for backup in json.loads(run(*listing))["backups"]), 30), "there is no backup"
    cluster.kill(*cluster.ids)
    for node in cluster.ids:
        shutil.rmtree(cluster[node].data)
        cluster[node].log.unlink()
        cluster.format(node)
    # Node 3 reads a copy of the store, in which a lease holds its first request back until the others have exited.
    shutil.copytree(cluster.home / "store", cluster.home / "copy")
    cluster[3].configure(f"coreline.remote.storage.url=file://{cluster.home}/copy")
    signal.signal(signal.SIGIO, signal.SIG_IGN)
    with open(cluster.home / "copy/owner", "rb+") as owner:
        if not CONTROL:
            fcntl.fcntl(owner, fcntl.F_SETLEASE, fcntl.F_WRLCK)
        cluster.spawn(*cluster.ids)
        wait_for(lambda: len(exited()) >= 2, 8)
    for _ in range(2):
        time.sleep(BACKOFF_SECONDS)
        cluster.spawn(*exited())
    logs = {node: cluster[node].log.read_text() for node in cluster.ids}
    served = [node for node, log in logs.items() if "ready on" in log]
    finish(not served and any("coreline restore" in log for log in logs.values()), f"the nodes that have served clients are {served}")
