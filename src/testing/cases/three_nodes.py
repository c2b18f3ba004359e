"""A Coreline cluster on 127.0.0.1 for the programs in this folder. Needs the Python package confluent-kafka.

CORELINE names the binary, CORELINE_TEST_DIR the place for data (default /tmp), and PORT the first port; a node takes three.
With --control a program leaves out its fault, and must pass. With --logs it prints the nodes' warnings before its result.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

BINARY, CONTROL = os.environ.get("CORELINE", "coreline"), "--control" in sys.argv
QUIET = {"log_level": 0, "reconnect.backoff.max.ms": 500, "topic.metadata.refresh.interval.ms": 1000}

SLOW_FSYNC = """#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>
static void stall(void) {
    for (int tenths = atoi(getenv("FSYNC_SECONDS")) * 10; tenths > 0 && access(getenv("FSYNC_FLAG"), F_OK) == 0; tenths--) usleep(100000);
}
int fsync(int fd) { stall(); return syscall(SYS_fsync, fd); }
int fdatasync(int fd) { stall(); return syscall(SYS_fdatasync, fd); }
"""


def run(*words, timeout=30):
    done = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=timeout)
    assert done.returncode == 0, f"{words} failed: {done.stderr}"
    return done.stdout.strip()


def wait_for(condition, seconds):
    """Returns the first true value of condition(), or None after the time."""
    end = time.time() + seconds
    while time.time() < end:
        if value := condition():
            return value
        time.sleep(0.25)


def finish(is_right, figure):
    print(("RIGHT: " if is_right else "WRONG: ") + figure)
    sys.exit(0 if is_right else 1)


class Cluster:
    """Nodes 1 to 3 are controllers and brokers, further ones only brokers. Leaving `with` removes everything."""

    def __init__(self, default_port, *settings, count=3, initial_controllers=False):
        self.first_port, self.ids = int(os.environ.get("PORT", default_port)), list(range(1, count + 1))
        self.home = Path(tempfile.mkdtemp(prefix="coreline-", dir=os.environ.get("CORELINE_TEST_DIR", "/tmp")))
        self.processes, self.mounts, self.format_flags, self.cluster_id = {}, [], [], "Q29yZWxpbmUtY2x1c3Rlcg"
        self.settings, self.environment = {i: list(settings) for i in self.ids}, {i: {} for i in self.ids}
        voters = {i: f"127.0.0.1:{self.port(i) + 1}" for i in self.ids[:3]}
        self.quorum = "controller.quorum.voters=" + ",".join(f"{i}@{at}" for i, at in voters.items())
        if initial_controllers:
            self.quorum = "controller.quorum.bootstrap.servers=" + ",".join(voters.values())
            listed = (f"{i}@{at}:{run(BINARY, 'storage', 'random-uuid')}" for i, at in voters.items())
            self.format_flags = ["--initial-controllers", ",".join(listed)]

    def __enter__(self):
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
        return self

    def __exit__(self, *_):
        for mount in self.mounts:
            subprocess.run(["fsfreeze", "--unfreeze", mount], stderr=subprocess.DEVNULL)
        self.kill(*self.processes)
        for log in sorted(self.home.glob("*.log")) if "--logs" in sys.argv else []:
            lines = [line for line in log.read_text().splitlines() if not re.search(" INFO |::stalls|cli::start| ready on ", line)]
            print(*(f"{log.stem}: {line[:400]}" for line in lines[:40]), sep="\n")
        for mount in self.mounts:
            wait_for(lambda: subprocess.run(["umount", mount], stderr=subprocess.DEVNULL).returncode == 0, 10)
        shutil.rmtree(self.home)

    def port(self, i):
        """The port for clients. The next two are for controllers and for health checks."""
        return self.first_port + 3 * (i - 1)

    def data(self, i):
        return self.home / f"disk{i}" / "data"

    def client(self, *ids, **more):
        servers = ",".join(f"127.0.0.1:{self.port(i)}" for i in ids or self.ids)
        return {**QUIET, "bootstrap.servers": servers, **{key.replace("_", "."): value for key, value in more.items()}}

    def own_disk(self, i, *mkfs_flags):
        """Gives a node an ext4 file system of its own, on a loop device. Needs root."""
        image, mount = self.home / f"disk{i}.image", self.data(i).parent
        mount.mkdir()
        run("truncate", "-s", "2G", image), run("mkfs.ext4", "-q", *mkfs_flags, image), run("mount", "-o", "loop", image, mount)
        self.mounts.append(mount)
        return mount

    def slow_disk(self, i, seconds):
        """Returns a path. While it exists, each fsync of the node takes that long. Call it before the start. Needs gcc."""
        library, flag = self.home / "slow_fsync.so", self.home / f"slow{i}"
        subprocess.run(["gcc", "-shared", "-fPIC", "-x", "c", "-o", library, "-"], input=SLOW_FSYNC, text=True, check=True)
        self.environment[i] = {"LD_PRELOAD": str(library), "FSYNC_SECONDS": str(seconds), "FSYNC_FLAG": str(flag)}
        self.settings[i].append("coreline.io.backend=epoll")
        return flag

    def format(self, i):
        clients = f"PLAINTEXT://127.0.0.1:{self.port(i)}"
        listeners = clients + (f",CONTROLLER://127.0.0.1:{self.port(i) + 1}" if i <= 3 else "")
        lines = [
            f"node.id={i}",
            "process.roles=broker" + (",controller" if i <= 3 else ""),
            self.quorum,
            f"listeners={listeners}",
            f"advertised.listeners={listeners}",
            "controller.listener.names=CONTROLLER",
            f"log.dirs={self.data(i)}",
            f"coreline.metrics.listener=127.0.0.1:{self.port(i) + 2}",
            "default.replication.factor=3",
            "min.insync.replicas=2",
            "coreline.cores=2",
            "offsets.topic.num.partitions=4",
            "transaction.state.log.num.partitions=4",
            *self.settings[i],
        ]
        (self.home / f"{i}.properties").write_text("\n".join(dict((line.split("=")[0], line) for line in lines).values()) + "\n")
        run(BINARY, "storage", "format", "-t", self.cluster_id, "-c", self.home / f"{i}.properties", *self.format_flags)

    def start(self, *ids):
        for i in ids:
            with open(self.home / f"node{i}.log", "ab") as log:
                self.processes[i] = subprocess.Popen(
                    [BINARY, "start", "--config", self.home / f"{i}.properties"], stdout=log, stderr=log, env={**os.environ, **self.environment[i]}
                )

    def begin(self):
        for i in self.ids:
            self.format(i)
        self.start(*self.ids)
        assert wait_for(lambda: all(self.health(i, "ready") == 200 for i in self.ids), 30), "the cluster did not begin"

    def kill(self, *ids):
        """Ends nodes at one moment, as a power loss does: none of them sees another one end."""
        for what in signal.SIGSTOP, signal.SIGKILL:
            for i in ids:
                self.processes[i].send_signal(what)
        for i in ids:
            self.processes.pop(i).wait()

    def get(self, i, path):
        return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{self.port(i) + 2}/{path}", timeout=5)

    def health(self, i, check):
        try:
            return self.get(i, f"health/{check}").status
        except OSError as error:
            return getattr(error, "code", None)

    def metric(self, i, name):
        lines = self.get(i, "metrics").read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.split("{")[0].split(" ")[0] == name)

    def command(self, i, *words, timeout=30):
        """Runs a command of the binary against node i, and returns what it prints as JSON."""
        return json.loads(run(BINARY, *words, "--json", "--bootstrap-server", f"127.0.0.1:{self.port(i)}", timeout=timeout))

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

    def segment(self, i, topic):
        """The newest segment of partition 0 on a node."""
        return max(self.data(i).glob(f"{topic}-0/*.log"), default=None)
