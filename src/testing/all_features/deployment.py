"""The two clusters of the test and their object store: settings, processes, and the commands of an operator."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from progress import SETTLE_S, eventually
from stores import Directory
from three_nodes import BINARY, Cluster
from two_clusters import AUTH
from with_store import ONE

RACKS = {1: "east", 2: "west", 3: "east", 4: "west"}
# The only node that is not a voter.
BROKER_ONLY = 4
DISKS = 2
PASSWORD = "example-password"
FIRST_PORT = 28100
# From a node's plaintext port to its SASL port, and from the first port of the main cluster to that of the standby.
SASL_PORT_DISTANCE, STANDBY_PORT_DISTANCE = 20, 15
END_S = 60
# Some commands wait until replicas have moved.
COMMAND_S = 2 * SETTLE_S

# Every node would plan with the memory of the whole machine.
SMALL = ["coreline.journal.bytes=16777216", "coreline.unflushed.bytes=16777216", "coreline.cache.bytes=4194304", "queued.max.request.bytes=67108864"]
# Background work that takes hours by default happens many times in a run.
QUICK = [
    "coreline.cluster.balance.interval.ms=10000",
    "coreline.cluster.balance.repair.ms=45000",
    "coreline.backup.delete.delay.ms=60000",
    "remote.log.manager.task.interval.ms=3000",
    "log.cleaner.backoff.ms=3000",
    "log.retention.check.interval.ms=3000",
    "log.segment.delete.delay.ms=3000",
    "log.segment.bytes=1048576",
]
FEATURES = [
    # Five nodes share one disk, so the default would find stalls all the time.
    "coreline.stall.threshold.ms=1000",
    "coreline.cluster.balance=on",
    "coreline.backup.interval.ms=10000",
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector",
    "sasl.enabled.mechanisms=SCRAM-SHA-256",
    "inter.broker.listener.name=PLAINTEXT",
    "auto.create.topics.enable=false",
    *AUTH,
    # Nodes and the comparison of replicas use the plaintext listener. All other users depend on their ACLs.
    "super.users=User:ANONYMOUS;User:operator",
]

Answer = TypeVar("Answer")


class Failure(Exception):
    """The run cannot go on."""


class Nodes(Cluster):
    """A cluster whose nodes must not end by themselves, and whose files outlast the run."""

    def address(self, node: int) -> str:
        return f"127.0.0.1:{self.port(node)}"

    def config(self, node: int) -> Path:
        return self.home / f"{node}.properties"

    def log(self, node: int) -> str:
        return (self.home / f"node{node}.log").read_text(errors="replace")

    def look(self) -> None:
        for node, process in self.processes.items():
            if (code := process.poll()) is not None:
                raise Failure(f"node {node} in {self.home} ended by itself with exit code {code}: {self.log(node).splitlines()[-1:]}")

    def crash(self, *nodes: int) -> None:
        self.look()
        self.kill(*nodes)

    def shut_down(self, *nodes: int) -> None:
        self.look()
        for node in nodes:
            self.processes[node].terminate()
        for node in nodes:
            code = self.processes[node].wait(END_S)
            del self.processes[node]
            if code != 0:
                raise Failure(f"node {node} in {self.home} shut down with exit code {code}")

    def panics(self) -> list[str]:
        return [f"node {node} in {self.home} logged: {line}" for node in self.ids for line in self.log(node).splitlines() if "panicked" in line]

    def peak_rss_mib(self) -> dict[int, int]:
        """Returns the peak resident memory of each running process."""
        statuses = {node: Path(f"/proc/{process.pid}/status").read_text() for node, process in sorted(self.processes.items())}
        return {node: int(found[1]) >> 10 for node, status in statuses.items() if (found := re.search(r"VmHWM:\s*(\d+)", status))}


class Deployment:
    """`main` has 4 nodes and all features. `standby` is a single node that mirrors it."""

    def __init__(self, home: Path) -> None:
        self.home, self.store = home, Directory(home)
        store = [f"{key}={value}" for key, value in self.store.settings.items()]
        self.main = Nodes(FIRST_PORT, *SMALL, *QUICK, *FEATURES, *store, count=len(RACKS))
        self.standby = Nodes(self.main.first_port + STANDBY_PORT_DISTANCE, *SMALL, *ONE, *AUTH, count=1)
        self.standby.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
        for name, cluster in ("main", self.main), ("standby", self.standby):
            cluster.home = cluster.home.rename(home / name)
        for node, rack in RACKS.items():
            listeners = f"PLAINTEXT://{self.main.address(node)},SASL_PLAINTEXT://{self.sasl_servers(node)}"
            if node != BROKER_ONLY:
                listeners += f",CONTROLLER://127.0.0.1:{self.main.port(node) + 1}"
            disks = ",".join(map(str, self.disks(node)))
            self.main.settings[node] += [f"broker.rack={rack}", f"log.dirs={disks}", f"listeners={listeners}", f"advertised.listeners={listeners}"]

    def disks(self, node: int) -> list[Path]:
        """The first one has the metadata."""
        return [self.main.data(node) / str(disk) for disk in range(DISKS)]

    def sasl_servers(self, *nodes: int) -> str:
        return ",".join(f"127.0.0.1:{self.main.port(node) + SASL_PORT_DISTANCE}" for node in nodes or RACKS)

    def client(self, user: str) -> dict[str, Any]:
        """Returns the settings of librdkafka for a user."""
        credentials = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": user, "sasl.password": PASSWORD}
        return {"bootstrap.servers": self.sasl_servers(), "security.protocol": "SASL_PLAINTEXT", **credentials}

    def credentials(self, user: str) -> Path:
        """Returns the file with the settings of Java clients and commands for a user."""
        return self.home / f"{user}.properties"

    def begin(self, users: list[str]) -> None:
        for cluster in self.main, self.standby:
            for node in cluster.ids:
                cluster.format(node)
            cluster.start(*cluster.ids)
        self.wait("all nodes are ready", lambda: all(each.health(node, "ready") == 200 for each in (self.main, self.standby) for node in each.ids))
        (self.home / "password").write_text(PASSWORD)
        for user in "operator", *users:
            self.must(self.run("user", "create", user, "--password-file", self.home / "password", "--bootstrap-server", self.main.address(1)))
            jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{PASSWORD}";'
            self.credentials(user).write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n")
        self.await_health()

    def end(self) -> None:
        for cluster in self.main, self.standby:
            cluster.kill(*cluster.processes)

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        """Runs a command of the binary, or one of its Kafka tools."""
        command = [self.home / "tools" / str(words[0]), *words[1:]] if str(words[0]).startswith("kafka-") else [BINARY, *words]
        done = subprocess.run(list(map(str, command)), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=COMMAND_S)
        with open(self.home / "commands.log", "a") as log:
            if done.returncode != 0 or "--json" not in words:
                print(f"$ {' '.join(map(str, words))}\n{done.stdout}{done.stderr}exit code {done.returncode}", file=log)
        return done

    def on_main(self, *words: object) -> subprocess.CompletedProcess[str]:
        return self.run(*words, "--bootstrap-server", self.sasl_servers(*sorted(self.main.processes)), "--command-config", self.credentials("operator"))

    def on_standby(self, *words: object) -> subprocess.CompletedProcess[str]:
        return self.run(*words, "--bootstrap-server", self.standby.address(1))

    @staticmethod
    def must(done: subprocess.CompletedProcess[str]) -> str:
        if done.returncode != 0:
            raise Failure(f"{' '.join(done.args)}: exit code {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def do(self, *words: object) -> str:
        """Runs a command on the main cluster, which must succeed at the first attempt."""
        return self.must(self.on_main(*words))

    def ask(self, *words: object) -> Any:
        """Returns the JSON of a command that only reads. It is repeated, because a node may just have failed."""
        return json.loads(self.await_success(lambda: self.on_main(*words, "--json")))

    def wait(self, what: str, ask: Callable[[], Answer | None], explain: Callable[[], object] = str) -> Answer:
        """Returns the first true result of `ask`."""

        def look_and_ask() -> Answer | None:
            self.main.look()
            self.standby.look()
            return ask()

        if found := eventually(look_and_ask, SETTLE_S, pause=1):
            return found
        raise Failure(f"not within {SETTLE_S} s: {what}. {explain()}")

    def await_success(self, command: Callable[[], subprocess.CompletedProcess[str]]) -> str:
        attempts: list[subprocess.CompletedProcess[str]] = []

        def succeeds() -> bool:
            attempts.append(command())
            return attempts[-1].returncode == 0

        self.wait("a command succeeds", succeeds, lambda: self.must(attempts[-1]))
        return attempts[-1].stdout

    def await_health(self) -> None:
        self.await_success(lambda: self.on_main("status"))
        self.await_success(lambda: self.on_standby("status"))
