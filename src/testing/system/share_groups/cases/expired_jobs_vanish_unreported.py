"""Jobs that retention deletes before any worker has seen them must be counted and logged, even if no worker ever returns.

The node restarts after the last worker has left, so nothing of the group is in memory when 100 jobs expire.

Expected: the scrape that sees the backlog fall reports the 100 jobs as dropped, once. With --control, nothing expires.
"""

import re

from harness.nodes import http_get, until
from system.share_groups.queue_steps import EARLIEST, add_jobs, set_up_group, work_once
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

with Cluster(*ONE, "log.retention.check.interval.ms=500", count=1) as cluster:

    def dropped() -> int:
        found = re.search(r'coreline_share_records_total{.*event="dropped".*} (\d+)', http_get(cluster.address(1, 2), "/metrics"))
        return int(found[1]) if found else 0

    cluster.begin()
    cluster.create("jobs", [[1]])
    set_up_group(cluster, EARLIEST)
    add_jobs(cluster, [0])
    assert work_once(cluster, 1) == [0]
    cluster.stop(1)
    cluster.start(1)
    add_jobs(cluster, [0] * 100)
    if not CONTROL:
        cluster.run("topic", "alter", "jobs", "--config", "retention.ms=1000", "--accept-loss")
        until("the jobs are counted", dropped)
        cluster.run("topic", "alter", "jobs", "--config", "retention.ms=-1")
    add_jobs(cluster, [0])
    done, counted = len(work_once(cluster, 101 if CONTROL else 1)), dropped()
    logged = sum(map(int, re.findall(r"WARN.*drops records.*workers.*records=(\d+)", cluster[1].output())))
finish(done + counted == 101 and logged == counted, f"of 101 jobs, {done} are delivered, {counted} counted and {logged} logged")
