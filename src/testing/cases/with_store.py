"""One node with a directory as its object store, for the programs in bucket/."""

import subprocess

from three_nodes import BINARY, Cluster, wait_for

ONE = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.preallocate=off"]


def single(*settings):
    cluster = Cluster(26500, *ONE, "remote.log.manager.task.interval.ms=500", *settings, count=1)
    cluster.store = cluster.home / "store"
    cluster.store.mkdir()
    cluster.settings[1].append(f"coreline.remote.storage.url=file://{cluster.store}")
    return cluster


def cli(*words):
    """Returns the exit code and all output of a command."""
    done = subprocess.run([BINARY, *map(str, words)], capture_output=True, text=True, timeout=100)
    return done.returncode, done.stdout + done.stderr


def status(cluster):
    return cli("status", "--bootstrap-server", f"127.0.0.1:{cluster.port(1)}")


def stop(cluster):
    cluster.processes[1].terminate()
    cluster.processes.pop(1).wait()


def up(cluster):
    """Starts the node, and waits until it is ready or has exited."""
    cluster.start(1)
    return wait_for(lambda: cluster.health(1, "ready") == 200 or cluster.processes[1].poll() is not None, 40)


def data(cluster):
    return sorted(cluster.store.rglob("*.data"))
