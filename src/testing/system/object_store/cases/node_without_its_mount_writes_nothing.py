"""A cluster owns its store, and deletes the objects of its deleted topics. A node that then starts without its mount exits, and writes nothing there."""

from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import Cluster, finish

with Cluster(
    "default.replication.factor=1",
    "min.insync.replicas=1",
    "coreline.cores=2",
    "coreline.journal.preallocate=off",
    "remote.log.manager.task.interval.ms=500",
    "coreline.backup.interval.ms=1000",
    "coreline.backup.keep.ms=0",
    count=1,
) as cluster:
    store, server = cluster.home / "store", cluster.address(1)
    store.mkdir()
    cluster[1].configure(f"coreline.remote.storage.url=file://{store}")
    topics = lambda: len({path.parents[1] for path in store.rglob("*.data")})
    cluster.begin()
    for topic in "kept", "doomed":
        cluster.create(topic, [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1)
        assert cluster.produce(topic, [0] * 50, 100) == 50
    assert wait_for(lambda: topics() == 2, 30)
    admin = AdminClient(cluster.client())
    admin.delete_topics(["doomed"])["doomed"].result()
    is_deleted, has_owner = wait_for(lambda: topics() == 1, 30), (store / "owner").exists()
    count, status = cluster.readable("kept"), attempt(BINARY, "status", "--bootstrap-server", server).returncode
    cluster.kill(1)
    store.rename(cluster.home / "mounted")
    store.mkdir()
    cluster.spawn(1)
    refuses = cluster[1].wait() == 2 and not list(store.iterdir())
finish(
    is_deleted and has_owner and (count, status) == (50, 0) and refuses,
    f"deleted: {is_deleted}, owner: {has_owner}; {count} of 50 records; status {status}; refuses without the mount: {refuses}",
)
