"""A share group must not silently skip the jobs of a topic that was deleted and restored from a backup.

3 jobs are dead and 5 wait. The group has the default `latest`, and its worker fetches before the operator reacts.

Expected: the plan has a command after which all 8 jobs arrive. With --control, the worker does not fetch before it.
"""

# tests: rotating; rotating jvm --java

import json
import re
import time

from harness.nodes import BINARY, run, until
from system.share_groups.queue_steps import add_jobs, make_letters, set_up_group, work_once
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import single

with single("coreline.backup.interval.ms=500", "auto.create.topics.enable=false") as cluster:
    config = cluster[1].config
    cluster.begin()
    cluster.create("jobs", [[1]])
    set_up_group(cluster)
    work_once(cluster, 1, seconds=8)
    make_letters(cluster, 3)
    add_jobs(cluster, [0] * 5)
    for _ in range(2):
        now_ms = time.time() * 1000
        until("a backup is complete", lambda: (json.loads(run(BINARY, "tier", "status", config, "--json"))["backup"] or {}).get("time_ms", 0) > now_ms)
    cluster.run("topic", "delete", "jobs")
    commands = re.findall("coreline (group reset .*)", cluster.run("restore", "--config", config, "--topic", "jobs", "--as", "jobs", "--execute"))
    offsets = [] if CONTROL else work_once(cluster, 8, seconds=3)
    for command in commands:
        cluster.run(*command.split())
    offsets += work_once(cluster, 8)
finish(set(offsets) == set(range(8)), f"{len(set(offsets))} of 8 jobs after {commands}")
