"""The jobs that wait in a share group must not vanish in a migration without a word.

A share group has finished its first jobs, and 50 more are waiting when its workers are stopped for the move. After `promote`,
the workers must get those 50, or `promote` must have refused or named the group. With --control, the workers stay at the source.
"""

import os
import shutil
import subprocess
from three_nodes import BINARY, CONTROL, Cluster, finish, wait_for

PORT = int(os.environ.pop("PORT", 22300))
ONE = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.preallocate=off"]
old, new = Cluster(PORT, *ONE, count=1), Cluster(PORT + 5, *ONE, count=1)
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"


def work(cluster):
    """Returns how many jobs a worker gets in 10 s. It has the default settings of Kafka's share consumers."""
    command = [
        "timeout",
        "-s",
        "INT",
        "10",
        old.home / "kafka-console-share-consumer",
        "--topic",
        "jobs",
        "--group",
        "workers",
        "--bootstrap-server",
        f"127.0.0.1:{cluster.port(1)}",
    ]
    return subprocess.run(command, capture_output=True).stdout.count(b"job")


def add_jobs(count):
    subprocess.run([BINARY, "produce", "jobs", "--bootstrap-server", f"127.0.0.1:{PORT}"], input=b"job\n" * count, check=True, capture_output=True)


with old, new:
    old.begin(), new.begin()
    old.create("jobs", [[1]]), (old.home / "kafka-console-share-consumer").symlink_to(os.path.abspath(shutil.which(BINARY)))
    assert wait_for(lambda: add_jobs(5) or work(old), 45), "the group did not begin"
    new.command(1, "mirror", "create", "move", "--from", f"127.0.0.1:{PORT}")
    add_jobs(50)
    done = subprocess.run([BINARY, "mirror", "promote", "move", "--bootstrap-server", f"127.0.0.1:{PORT + 5}"], capture_output=True, text=True)
    said, jobs = (done.stdout + done.stderr).strip(), work(old if CONTROL else new) + work(old if CONTROL else new)
finish(jobs >= 50 or "workers" in said, f"the workers got {jobs} of 50 waiting jobs; promote said: {said}")
