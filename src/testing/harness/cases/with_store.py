"""Nodes with an object store, for the cases. It is a directory, or with STORE=s3 a bucket of SeaweedFS."""

import atexit
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from harness.nodes import BINARY, attempt, until, wait_for
from harness.cases.three_nodes import ONE, Cluster


def attach_store(cluster):
    """Gives all nodes an empty store. Returns the directory in which the program sees and changes its objects, as files."""
    cluster.store = cluster.home / "store"
    cluster.store_url = f"file://{cluster.store}"
    if os.environ.get("STORE") == "s3":
        mount_bucket(cluster)
    cluster.store.mkdir(parents=True)
    cluster.configure(f"coreline.remote.storage.url={cluster.store_url}")
    return cluster.store


def mount_bucket(cluster):
    """The nodes use S3's protocol. Only the program uses the mount."""
    from harness.stores.stores import PREFIX, S3

    home, mount = Path(tempfile.mkdtemp(prefix="seaweedfs-", dir=cluster.home.parent)), cluster.home / "bucket"
    atexit.register(shutil.rmtree, home)
    server = S3(home)
    atexit.register(server.close)
    mount.mkdir()
    command = [os.environ["WEED"], "mount", f"-filer={server.filer}", "-filer.path=/buckets/tiers", f"-dir={mount}", f"-cacheDir={home}"]
    process = subprocess.Popen([*command, f"-localSocket={home}/mount.sock"], cwd=home, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    atexit.register(lambda: (process.kill(), process.wait()))
    until("the bucket is mounted", mount.is_mount)
    cluster.mounts.append(mount)
    cluster.configure(server.settings)
    cluster.store_url = server.settings[PREFIX + "url"]
    cluster.store = mount / cluster.store_url.removeprefix("s3://tiers/")


def single(*settings):
    cluster = Cluster(*ONE, "remote.log.manager.task.interval.ms=500", *settings, count=1)
    attach_store(cluster)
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
