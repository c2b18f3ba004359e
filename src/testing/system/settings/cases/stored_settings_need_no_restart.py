"""Settings of the cluster that are stored once must count on all brokers at once, whatever their files say.

No file enables backups, and all let clients create topics with 1 replica. Later, node 3 restarts without its object store.

Expected: backups begin and end without a restart, also by a reloaded file. New topics follow the stored values. Node 3 starts, and is reported.
With --control, node 3 keeps its store.
"""

# tests: rotating
import signal

from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish, until, wait_for

AGE, URL, INTERVAL = "coreline_backup_age_seconds", "coreline.remote.storage.url", "coreline.backup.interval.ms"


def await_backups(are_on):
    until(f"backups are on: {are_on}", lambda: all(0 < cluster.metric(i, AGE) < 60 if are_on else cluster.metric(i, AGE) == 0 for i in cluster.ids))


def replicas(topic):
    return len(until(f"{topic} exists", lambda: cluster.partitions(topic, 1))[0][1])


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off", "default.replication.factor=1") as cluster:
    (cluster.home / "bucket").mkdir()
    cluster.configure({URL: f"file://{cluster.home}/bucket"})
    cluster.begin()
    for interval in 1000, None:
        cluster.configure({INTERVAL: interval})
        for i in cluster.ids:
            cluster[i].signal(signal.SIGHUP)
        await_backups(bool(interval))
    for refused in [f"{INTERVAL}=1s", "--broker", 2], [f"{URL}=file:///elsewhere"], ["authorizer.class.name="]:
        assert attempt(BINARY, "setting", "set", *refused, "--bootstrap-server", cluster.servers).returncode == 1, refused
    cluster.run("setting", "set", f"{INTERVAL}=1s", "default.replication.factor=3", "offsets.topic.replication.factor=2")
    await_backups(True)
    cluster.run("produce", "automatic", input="first\n")
    cluster.run("consume", "automatic", "--group", "readers", "--exit")
    assert (replicas("automatic"), replicas("__consumer_offsets")) == (3, 2)
    cluster.run("setting", "set", "auto.create.topics.enable=false")
    until("all brokers have it", lambda: [row["value"] for row in cluster.command(1, "setting", "list", "auto.create.topics.enable")] == ["false"] * 3)
    assert cluster.produce("mistyped", [0], 10, seconds=2) == 0 and "mistyped" not in cluster.run("topic", "list")
    cluster.stop(3)
    cluster[3].configure({} if CONTROL else {URL: ""})
    cluster.start(3)
    is_right = wait_for(cluster.is_healthy if CONTROL else lambda: f"the cluster takes backups, but this broker lacks {URL}" in cluster.status(1)[1], 60)
    cluster.run("setting", "reset", INTERVAL)
    await_backups(False)
finish(is_right, "the stored settings count without a restart")
