"""The jobs that wait in a share group must not vanish in a migration without a word.

A share group has finished its first jobs, and 50 more are waiting when its workers are stopped for the move. After `promote`,
the workers must get those 50, or `promote` must have refused or named the group. With --control, the workers stay at the source.
"""

import subprocess
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()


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
        cluster.address(1),
    ]
    return subprocess.run(command, capture_output=True).stdout.count(b"job")


def add_jobs(count):
    subprocess.run([BINARY, "produce", "jobs", "--bootstrap-server", old.address(1)], input=b"job\n" * count, check=True, capture_output=True)


with old, new:
    old.begin(), new.begin()
    old.create("jobs", [[1]]), (old.home / "kafka-console-share-consumer").symlink_to(BINARY)
    assert wait_for(lambda: add_jobs(5) or work(old), 45), "the group did not begin"
    new.command(1, "mirror", "create", "move", "--from", old.address(1))
    add_jobs(50)
    done = attempt(BINARY, "mirror", "promote", "move", "--bootstrap-server", new.address(1))
    said, jobs = (done.stdout + done.stderr).strip(), work(old if CONTROL else new) + work(old if CONTROL else new)
finish(jobs >= 50 or "workers" in said, f"the workers got {jobs} of 50 waiting jobs; promote said: {said}")
