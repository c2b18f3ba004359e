"""A share group must not skip the jobs of a topic that was deleted and restored from a backup.

3 jobs are dead and 5 wait. The group has the default `latest`, and its worker runs during the restore, which needs --force.

Expected: exactly the 5 jobs arrive. With --control, the worker starts after the restore.
"""

# tests: rotating; rotating jvm --java

from harness.nodes import BINARY, attempt, until
from system.share_groups.queue_steps import add_jobs, make_letters, new_worker, set_up_group, work, work_once
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import single

with single(*BACKUPS) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]])
    set_up_group(cluster)
    work_once(cluster, 1, seconds=8)
    make_letters(cluster, 3)
    add_jobs(cluster, [0] * 5)
    after_backups(cluster, 2)
    cluster.run("topic", "delete", "jobs")
    if not CONTROL:
        worker = new_worker(cluster)
        until("the group has a member", lambda: not len(worker.poll(0.2)) and "Stable" in cluster.run("group", "list", "--json"))
    restore = ("restore", "--config", cluster[1].config, "--topic", "jobs", "--as", "jobs", "--execute")
    if not CONTROL:
        refused = attempt(BINARY, *restore, "--bootstrap-server", cluster.address(1))
        assert refused.returncode == 1 and "has members that subscribe to jobs" in refused.stderr, refused
    cluster.run(*restore, *["--force"] * (not CONTROL))
    if CONTROL:
        worker = new_worker(cluster)
    offsets = work(worker, 5, seconds=60)
    worker.close()
finish(sorted(offsets) == [3, 4, 5, 6, 7], f"the jobs {offsets} arrive")
