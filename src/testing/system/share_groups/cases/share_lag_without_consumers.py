"""The backlog of a share group must be in the metrics while it has no consumers: that is when an alert or an autoscaler needs it.

A worker finishes its jobs and stops. All nodes restart, and 300 more jobs arrive. Then the group's coordinator is killed.

Expected: both times, one node reports a lag of 300 and the age of the oldest job, and so does `coreline group describe`.
With --control, no node is restarted or killed.
"""

# tests: rotating; rotating jvm --java

from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster, finish, wait_for

JOBS = 300


def reporter(ids: list[int]) -> int | None:
    """Returns the node that reports the whole backlog, if no other reports any."""
    lags = {i: cluster.metric(i, "coreline_share_group_backlog_records") for i in ids}
    found = max(ids, key=lambda i: lags[i])
    has_age = cluster.metric(found, "coreline_share_group_oldest_record_age_seconds") > 0
    return found if lags[found] == sum(lags.values()) == JOBS and has_age else None


with Cluster("coreline.journal.preallocate=off") as cluster:
    cluster.begin()
    cluster.create("jobs", [[1, 2, 3], [2, 3, 1], [3, 1, 2]])
    consumer, begun = ShareConsumer(cluster.client(group_id="workers")), set[int]()
    consumer.subscribe(["jobs"])
    for _ in range(40):
        if len(begun) < 3:
            cluster.produce("jobs", range(3), 10)
            begun.update(record.partition() for record in consumer.poll(1))
    assert len(begun) == 3, "the group did not begin"
    while len(consumer.poll(2)):
        pass
    consumer.close()
    alive = list(cluster.ids)
    if not CONTROL:
        cluster.kill(*alive)
        cluster.start(*alive)
        assert wait_for(lambda: all(cluster.health(i, "ready") == 200 for i in alive), 60)
    assert cluster.produce("jobs", [0, 1, 2] * (JOBS // 3), 10) == JOBS
    coordinator = wait_for(lambda: reporter(alive), 30)
    if not coordinator:
        finish(False, f"{JOBS} jobs wait, and no node reports them")
    if not CONTROL:
        cluster.kill(coordinator)
        alive.remove(coordinator)
    if not wait_for(lambda: reporter(alive), 60):
        finish(False, f"{JOBS} jobs wait, and no node reports them after a failover")
    rows = cluster.command(alive[0], "group", "describe", "workers")
lags = [row["lag"] for row in rows if row["oldestRecordAgeMs"]]
finish(lags == [JOBS // 3] * 3, f"{JOBS} jobs wait, the metrics report them, and the partitions with an age have the lags {lags}")
