"""While coreline_backup_age_seconds says that the backup is recent, it must be restorable.

Three nodes back up to a shared directory, and have no tiered topic. Node 3 is replaced by a machine on which the directory
is an empty mount point. It leads a partition, which gets more records.

Expected: node 3 refuses to start, or the age grows, or the plan of a restore shows no loss.
With --control, node 3 sees the shared directory.
"""

import json
import shutil
import time
from confluent_kafka import ElectionType
from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.backup.interval.ms=1000") as cluster:
    shared, empty = cluster.home / "shared", cluster.home / "empty"
    shared.mkdir(), empty.mkdir()
    cluster.configure(f"coreline.remote.storage.url=file://{shared}")
    cluster.begin()
    cluster.create("orders", [[3, 1, 2]])
    assert cluster.produce("orders", [0] * 20, 100) == 20
    time.sleep(4)
    cluster.kill(3)
    shutil.rmtree(cluster[3].data)
    cluster[3].configure(f"coreline.remote.storage.url=file://{shared if CONTROL else empty}")
    cluster.format(3), cluster.spawn(3)
    if wait_for(lambda: cluster.health(3, "ready") == 200 and [isr for _, isr in cluster.partitions("orders", 1)] == [[1, 2, 3]], 30):
        admin = AdminClient(cluster.client(1))
        admin.elect_leaders(ElectionType.PREFERRED).result()
    assert cluster.produce("orders", [0] * 20, 100) == 20
    time.sleep(15)
    age = cluster.metric(1, "coreline_backup_age_seconds")
    cluster.kill(*(i for i in cluster.ids if cluster[i].is_running()))
    lost = json.loads(run(BINARY, "restore", "--config", cluster[1].config, "--json"))["lost"]
finish(age > 10 or not lost, f"the backup is {age:.0f} s old, and has lost {lost}")
