"""A Coreline cluster on 127.0.0.1 for the programs `system/*/cases/*.py`.

pytest runs them, as `system/conftest.py` describes, and so does `scripts/python PROGRAM`.
CORELINE_BIN names the binary, and CORELINE_TEST_DIR the place for data (default target/test-data).
With --control a program leaves out its fault, and must pass. With --logs it prints the nodes' warnings before its result.
"""

import atexit
import json
import os
import random
import re
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from harness import nodes
from harness.nodes import BINARY, attempt, http_get, run, until, wait_for
from harness.paths import DATA

CONTROL = "--control" in sys.argv
QUIET = {"log_level": 0, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 1000}

SETTINGS = {
    "default.replication.factor": 3,
    "min.insync.replicas": 2,
    "coreline.cores": 2,
    "offsets.topic.num.partitions": 4,
    "transaction.state.log.num.partitions": 4,
}
# For a single node.
ONE = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.preallocate=off"]


def finish(is_right, figure):
    print(("RIGHT: " if is_right else "WRONG: ") + figure)
    sys.exit(0 if is_right else 1)


def new_home():
    """Returns an empty directory that outlasts the verdict. Under pytest it stays, for the logs in the report of a failure."""
    DATA.mkdir(parents=True, exist_ok=True)
    home = Path(tempfile.mkdtemp(prefix="coreline-", dir=DATA))
    if "PYTEST_CURRENT_TEST" not in os.environ:
        atexit.register(shutil.rmtree, home, ignore_errors=True)
    return home


class Cluster(nodes.Cluster):
    """Nodes 1 to 3 are controllers and brokers, further ones only brokers. Leaving `with` kills them."""

    def __init__(self, *settings, count=3, initial_controllers=False, home=None):
        home = home or new_home()
        ids, self.mounts = range(1, count + 1), []
        super().__init__(home, SETTINGS, *settings, brokers=ids, controllers=ids[:3])
        # A count takes the first cores, so the nodes of all cases that run in parallel would be pinned to the same one.
        core = random.choice(sorted(os.sched_getaffinity(0)))
        for i in ids:
            self[i].configure({"coreline.metrics.listener": self.address(i, 2)})
            if "coreline.cores=1" in self[i].config.read_text().splitlines():
                self[i].configure(f"coreline.cores={core},")
        if initial_controllers:
            voters = {i: self.address(i, 1) for i in ids[:3]}
            self.configure({"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": ",".join(voters.values())})
            self.format_flags = ["--initial-controllers", ",".join(f"{i}@{at}:{run(BINARY, 'storage', 'random-uuid').strip()}" for i, at in voters.items())]

    def __enter__(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
        return self

    def __exit__(self, *how):
        super().__exit__(*how)
        for log in sorted(self.home.glob("*.log")) if "--logs" in sys.argv else []:
            lines = [line for line in log.read_text().splitlines() if not re.search(" INFO |::stalls|cli::start| ready on ", line)]
            print(*(f"{log.stem}: {line[:400]}" for line in lines[:40]), sep="\n")
        for mount in self.mounts:
            wait_for(lambda: attempt("umount", mount).returncode == 0, 10)

    def configure(self, *settings):
        for node in self.nodes.values():
            node.configure(*settings)

    def client(self, *ids, **more):
        servers = ",".join(map(self.address, ids or self.ids))
        return {**QUIET, "bootstrap.servers": servers, **{key.replace("_", "."): value for key, value in more.items()}}

    def begin(self, seconds=90):
        self.format(*self.ids)
        self.start(*self.ids, seconds=seconds)
        until("all nodes are ready", lambda: all(self.health(i, "ready") == 200 for i in self.ids), seconds)

    def own_disk(self, i, free_mib):
        """Gives a new node a file system of 2 GiB with this much free space, and returns its path. FILE_SYSTEM may be xfs. Needs root."""
        image, mount = self.home / f"disk{i}.image", self.home / f"disk{i}"
        mount.mkdir()
        run("truncate", "-s", "2G", image)
        run(*(["mkfs.xfs"] if os.environ.get("FILE_SYSTEM") == "xfs" else ["mkfs.ext4", "-m0"]), "-q", image)
        run("mount", "-o", "loop", image, mount)
        self.mounts.append(mount)
        run("fallocate", "-l", shutil.disk_usage(mount).free - (free_mib << 20), mount / "other-files")
        self[i].data = mount / "data"
        self[i].configure({"log.dirs": self[i].data})
        return mount

    def status(self, i):
        """Returns the exit code and the text of `coreline status`."""
        done = attempt(BINARY, "status", "--bootstrap-server", self.address(i))
        return done.returncode, done.stdout

    def restart_cold(self, i):
        """Restarts a node, so that its records are neither in its own memory nor in the page cache."""
        self.stop(i)
        self.start(i)
        until(f"node {i} is ready", lambda: self.health(i, "ready") == 200 and self.is_healthy())
        self[i].evict()

    def join(self, i, *settings):
        """Adds a broker with the one command of cluster.md, which has no file. Does not wait for it."""
        own = {"node.id": i, "listeners": f"PLAINTEXT://{self.address(i)}", "coreline.metrics.listener": self.address(i, 2)}
        node = self.nodes[i] = nodes.Node(self.home, f"node{i}", own, *settings)
        node.arguments = ["--join", self.address(1, 1), *(f"--override={line}" for line in node.config.read_text().splitlines())]
        node.spawn()

    def metric(self, i, name):
        lines = http_get(self.address(i, 2), "/metrics", 5).splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.split("{")[0].split(" ")[0] == name)

    def command(self, i, *words, timeout=30):
        """Runs a command of the binary against node i, and returns what it prints as JSON."""
        return json.loads(run(BINARY, *words, "--json", "--bootstrap-server", self.address(i), seconds=timeout))

    def create(self, topic, replicas, through=1, **config):
        """Creates a topic with one partition for each list of replicas."""
        admin, config = AdminClient(self.client(through)), {key.replace("_", "."): str(value) for key, value in config.items()}
        admin.create_topics([NewTopic(topic, len(replicas), replica_assignment=replicas, config=config)], request_timeout=15)[topic].result()

    def partitions(self, topic, through):
        """Returns (leader, in-sync replicas) for each partition; nothing if the node does not answer."""
        try:
            found = AdminClient(self.client(through)).list_topics(topic, timeout=2).topics[topic].partitions
            return [(found[p].leader, sorted(found[p].isrs)) for p in sorted(found)]
        except KafkaException:
            return []

    def group_of(self, i):
        """Returns the name of a group whose coordinator is node i."""
        admin = AdminClient(self.client())
        for name in (f"group-{n}" for n in range(50)):
            consumer = Consumer(self.client(group_id=name))
            consumer.committed([TopicPartition("orders", 0)], timeout=20)  # waits until there is a coordinator
            consumer.close()
            if admin.describe_consumer_groups([name])[name].result().coordinator.id == i:
                return name
        raise AssertionError(f"node {i} coordinates no group")

    def produce(self, topic, partitions, size, seconds=30, through=()):
        """Sends a record with acks=all for each entry of `partitions`, and returns how many were acknowledged."""
        producer, errors = Producer(self.client(*through, acks="all", message_timeout_ms=seconds * 1000, batch_num_messages=1)), []
        for partition in partitions:
            producer.produce(topic, os.urandom(size), partition=partition, on_delivery=lambda error, _: errors.append(error))
        producer.flush(seconds + 1)
        return sum(error is None for error in errors)

    def readable(self, topic, seconds=15):
        """Returns the number of records that a new consumer gets from partition 0."""
        consumer = Consumer(self.client(group_id="unused", enable_auto_commit=False, enable_partition_eof=True, check_crcs=True))
        consumer.assign([TopicPartition(topic, 0, -2)])
        count, end = 0, time.time() + seconds
        while time.time() < end and not ((record := consumer.poll(0.5)) is not None and record.error()):
            count += record is not None
        consumer.close()
        return count
