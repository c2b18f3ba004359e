"""An operator must be able to free a store that is full, and to read from it meanwhile. Needs root, for a tmpfs of 12 MiB.

Topic `old` has 6 MB in the store. Topic `new` gets 10 MB, which fills it. The node restarts. Then `old` is deleted.

Expected: `old` can be read while the store is full, and after its deletion the rest of `new` is uploaded.
With --control, the store has 64 MiB.
"""

# tests: rotating root

import time
from confluent_kafka.admin import AdminClient
from harness.nodes import run, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", count=1) as cluster:
    store = cluster.home / "store"
    store.mkdir()
    run("mount", "-t", "tmpfs", "-o", f"size={64 if CONTROL else 12}m", "tmpfs", store)
    cluster.mounts.append(store)
    cluster[1].configure(f"coreline.remote.storage.url=file://{store}")
    cluster.begin()
    for topic, records in ("old", 60), ("new", 100):
        cluster.create(topic, [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1, file_delete_delay_ms=0)
        assert cluster.produce(topic, [0] * records, 100_000) == records
        time.sleep(6)
    print("before the restart, records of `old`:", cluster.readable("old"))
    cluster.stop(1)
    cluster.spawn(1)
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    count = cluster.readable("old")
    admin = AdminClient(cluster.client())
    admin.delete_topics(["old"])["old"].result()
    uploaded = lambda: cluster.metric(1, "kafka_server_brokertopicmetrics_remotelogsizebytes")
    time.sleep(3)
    has_recovered = wait_for(lambda: 10_000_000 <= uploaded() < 11_000_000, 75)
    print(run("df", "-k", "--output=used,avail", store), "\nfiles:", sum(path.is_file() for path in store.rglob("*.data")))
finish(
    count == 60 and has_recovered,
    f"{count} of 60 records can be read from the full store; after their topic is deleted, uploads {'continue' if has_recovered else 'still fail'}",
)
