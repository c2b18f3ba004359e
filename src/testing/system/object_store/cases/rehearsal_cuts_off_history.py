"""After a rehearsal as restore.md describes it ("stop the cluster"), the real cluster must serve its records again.

A node with a tiered topic is shut down. Its backup is restored to another directory, which is then thrown away. The real node
starts again with its intact disk.

Expected: its 200 old records can be read at once. `coreline status` fails, and names the command that gives the store
back. After that command, the node takes backups, and the status is good.
With --control, only the plan is printed.
"""

# tests: rotating; long=1 root seaweedfs

import re
import subprocess
import time
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", "coreline.backup.interval.ms=1000", count=1) as cluster:
    store = attach_store(cluster)
    cluster.begin()
    cluster.create("history", [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1)
    assert cluster.produce("history", [0] * 200, 1000) == 200
    time.sleep(5)
    cluster.stop(1)
    time.sleep(4)  # 3 intervals, so --force is not needed
    rehearsal = [BINARY, "restore", "--config", cluster[1].config, "--override", f"log.dirs={cluster.home / 'rehearsal'}"]
    print("exit code of the rehearsal:", subprocess.run(rehearsal + ([] if CONTROL else ["--execute"]), capture_output=True).returncode)
    cluster.spawn(1)
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    status = lambda: attempt(BINARY, "status", "--bootstrap-server", cluster.address(1))
    counts, is_reported = [cluster.readable("history")], CONTROL
    if not CONTROL:
        is_reported = wait_for(lambda: (found := status()).returncode != 0 and "coreline tier take-over" in found.stdout, 15)
        incarnation = re.search(r"--incarnation ([0-9a-f]{16}-\d+)", cluster[1].log.read_text())[1]
        subprocess.run([BINARY, "tier", "take-over", "--config", cluster[1].config, "--incarnation", incarnation], check=True)
    assert cluster.produce("history", [0] * 10, 1000) == 10
    time.sleep(8)
    has_backups = wait_for(lambda: cluster.metric(1, "coreline_backup_age_seconds") < 5, 15)
    is_healthy = wait_for(lambda: status().returncode == 0, 15)
    counts.append(cluster.readable("history"))
finish(
    counts == [200, 210] and is_reported and has_backups and is_healthy,
    f"{counts[0]} of 200 records can be read before the store is given back, and {counts[1]} of 210 after; "
    f"reported: {bool(is_reported)}, backups: {bool(has_backups)}, healthy: {bool(is_healthy)}",
)
