"""A group that is short of memory must be able to acknowledge the records that it holds, in any pattern.

The group has 300 partitions. A worker accepts 475 of 500 jobs, and rejects every 20th.

Expected: each job is delivered once, and only the rejected ones become letters. With --control, there are 200 partitions.
"""

# tests: rotating; rotating jvm --java

from system.share_groups.queue_steps import EARLIEST, LITTLE_MEMORY, add_jobs, new_worker, open_partitions, set_up_group, work
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

PARTITIONS = 200 if CONTROL else 300

with Cluster(*ONE, LITTLE_MEMORY, "group.share.min.record.lock.duration.ms=1000", count=1) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]] * PARTITIONS)
    set_up_group(cluster, EARLIEST, "share.record.lock.duration.ms=3000", "share.delivery.count.limit=2")
    worker = new_worker(cluster)
    open_partitions(cluster, worker, PARTITIONS)
    add_jobs(cluster, [0] * 500)
    # The second part outlasts the locks.
    offsets = work(worker, 500, rejects_each=20) + work(worker, 500, seconds=8, rejects_each=20)
    worker.close()
    letters = cluster.readable("dlq.jobs")
finish(sorted(offsets) == list(range(500)) and letters == 25, f"{len(offsets)} deliveries of 500 jobs, {letters} letters for 25 rejected")
