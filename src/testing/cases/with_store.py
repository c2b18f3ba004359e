"""One node with a directory as its object store, for the programs in bucket/."""

from nodes import BINARY, attempt, wait_for
from three_nodes import ONE, Cluster


def single(*settings):
    cluster = Cluster(*ONE, "remote.log.manager.task.interval.ms=500", *settings, count=1)
    cluster.store = cluster.home / "store"
    cluster.store.mkdir()
    cluster[1].configure(f"coreline.remote.storage.url=file://{cluster.store}")
    return cluster


def cli(*words):
    """Returns the exit code and all output of a command."""
    done = attempt(BINARY, *words, seconds=100)
    return done.returncode, done.stdout + done.stderr


def status(cluster):
    return cli("status", "--bootstrap-server", cluster.address(1))


def up(cluster):
    """Starts the node, and waits until it is ready or has exited."""
    cluster.spawn(1)
    return wait_for(lambda: cluster.health(1, "ready") == 200 or cluster[1].exit_code() is not None, 40)


def data(cluster):
    return sorted(cluster.store.rglob("*.data"))
