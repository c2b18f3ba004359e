"""The two clusters of the test and their object store: settings, processes, and the commands of an operator."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

from harness.nodes import BINARY, Failure, attempt, must, wait_for
from harness.checkers.progress import SETTLE_S
from harness.stores.stores import Directory
from harness.cases.three_nodes import ONE, Cluster
from harness.cases.two_clusters import AUTH

RACKS = {1: "east", 2: "west", 3: "east", 4: "west"}
# The only node that is not a voter.
BROKER_ONLY = 4
DISKS = 2
PASSWORD = "example-password"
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


class Deployment:
    """`main` has 4 nodes and all features. `standby` is a single node that mirrors it. Their files outlast the run."""

    def __init__(self, home: Path) -> None:
        self.home, self.store = home, Directory(home)
        for name in "main", "standby":
            (home / name).mkdir()
        self.main = Cluster(*SMALL, *QUICK, *FEATURES, self.store.settings, count=len(RACKS), home=home / "main")
        self.standby = Cluster(*SMALL, *ONE, *AUTH, count=1, home=home / "standby")
        self.standby.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
        for node, rack in RACKS.items():
            listeners = f"PLAINTEXT://{self.main.address(node)},SASL_PLAINTEXT://{self.sasl_servers(node)}"
            if node != BROKER_ONLY:
                listeners += f",CONTROLLER://{self.main.address(node, 1)}"
            self.main[node].configure({"broker.rack": rack, "log.dirs": ",".join(map(str, self.disks(node))), "listeners": listeners})

    def panics(self) -> list[str]:
        logs = [node.log for cluster in (self.main, self.standby) for node in cluster.nodes.values()]
        return [f"{log} has: {line}" for log in logs for line in log.read_text(errors="replace").splitlines() if "panicked" in line]

    def peak_rss_mib(self) -> dict[int, int]:
        """Returns the peak resident memory of each running node of the main cluster."""
        return {number: node.process_status("VmHWM") >> 10 for number, node in self.main.nodes.items() if node.is_running()}

    def disks(self, node: int) -> list[Path]:
        """The first one has the metadata."""
        return [self.main[node].data / str(disk) for disk in range(DISKS)]

    def sasl_servers(self, *nodes: int) -> str:
        return ",".join(self.main.address(node, 3) for node in nodes or RACKS)

    def client(self, user: str) -> dict[str, Any]:
        """Returns the settings of librdkafka for a user."""
        credentials = {"sasl.mechanism": "SCRAM-SHA-256", "sasl.username": user, "sasl.password": PASSWORD}
        return {"bootstrap.servers": self.sasl_servers(), "security.protocol": "SASL_PLAINTEXT", **credentials}

    def credentials(self, user: str) -> Path:
        """Returns the file with the settings of Java clients and commands for a user."""
        return self.home / f"{user}.properties"

    def begin(self, users: list[str]) -> None:
        for cluster in self.main, self.standby:
            cluster.begin(SETTLE_S)
        (self.home / "password").write_text(PASSWORD)
        for user in "operator", *users:
            must(self.run("user", "create", user, "--password-file", self.home / "password", "--bootstrap-server", self.main.address(1)))
            jaas = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{user}" password="{PASSWORD}";'
            self.credentials(user).write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={jaas}\n")
        self.await_health()

    def end(self) -> None:
        for cluster in self.main, self.standby:
            cluster.close()

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        """Runs a command of the binary, or one of its Kafka tools."""
        done = attempt(*([] if str(words[0]).startswith("kafka-") else [BINARY]), *words, seconds=COMMAND_S)
        with open(self.home / "commands.log", "a") as log:
            if done.returncode != 0 or "--json" not in words:
                print(f"$ {' '.join(map(str, words))}\n{done.stdout}{done.stderr}exit code {done.returncode}", file=log)
        return done

    def on_main(self, *words: object) -> subprocess.CompletedProcess[str]:
        return self.run(*words, "--bootstrap-server", self.sasl_servers(*self.main.running), "--command-config", self.credentials("operator"))

    def on_standby(self, *words: object) -> subprocess.CompletedProcess[str]:
        return self.run(*words, "--bootstrap-server", self.standby.address(1))

    def do(self, *words: object) -> str:
        """Runs a command on the main cluster, which must succeed at the first attempt."""
        return must(self.on_main(*words))

    def ask(self, *words: object) -> Any:
        """Returns the JSON of a command that only reads. It is repeated, because a node may just have failed."""
        return json.loads(self.await_success(lambda: self.on_main(*words, "--json")))

    def wait[Answer](self, what: str, ask: Callable[[], Answer | None], explain: Callable[[], object] = str) -> Answer:
        """Returns the first true result of `ask`."""

        def look_and_ask() -> Answer | None:
            self.main.check_running()
            self.standby.check_running()
            return ask()

        if found := wait_for(look_and_ask, SETTLE_S, pause=1):
            return found
        raise Failure(f"not within {SETTLE_S} s: {what}. {explain()}")

    def await_success(self, command: Callable[[], subprocess.CompletedProcess[str]]) -> str:
        attempts: list[subprocess.CompletedProcess[str]] = []

        def succeeds() -> bool:
            attempts.append(command())
            return attempts[-1].returncode == 0

        self.wait("a command succeeds", succeeds, lambda: must(attempts[-1]))
        return attempts[-1].stdout

    def await_health(self) -> None:
        self.await_success(lambda: self.on_main("status"))
        self.await_success(lambda: self.on_standby("status"))
