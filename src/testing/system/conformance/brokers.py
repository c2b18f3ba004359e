"""Coreline and Apache Kafka side by side, with the same settings."""

import os
import secrets
import sys
from dataclasses import dataclass
from pathlib import Path

from harness import clients, tools
from harness.clients import KAFKA
from harness.nodes import Failure, reserve_ports
from harness.paths import TESTING, TOP
from harness.programs import Programs

HERE = Path(__file__).parent
NODES = str(TESTING / "harness/nodes/control.py")
SHARDS = int(os.environ.get("SHARDS", len(os.sched_getaffinity(0))))
SETTINGS = [
    "group.initial.rebalance.delay.ms=0",
    "log.retention.check.interval.ms=1000",
    # share_probe.py waits for locks to expire.
    "group.share.min.record.lock.duration.ms=1000",
    "group.streams.min.heartbeat.interval.ms=100",
]
# With these, what Kafka assigns does not depend on the time.
ASSIGNORS = [f"group.{kind}.{end}" for kind in ("consumer", "share", "streams") for end in ("assignment.interval.ms=0", "assignor.offload.enable=false")]


def environment(home: Path) -> dict[str, object]:
    """Returns what the programs of this folder need to run a single node of either broker in `home`."""
    kafka = {"KAFKA": KAFKA, "KAFKA_NODE": home / "kafka", "KAFKA_JARS": clients.jars(), "KAFKA_QUICK": 1}
    return {**kafka, "NODES": NODES, "CORELINE_HOME": home / "coreline", "PYTHON": sys.executable, "CLUSTER": 1, "KAFKA_NODES": 1, "SECURE": 0}


@dataclass
class Broker:
    name: str
    # The program that runs its nodes.
    script: str
    # Of the first node.
    data: Path
    port: int

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"


class Brokers:
    """`count` nodes of each. All that `programs` starts from now on has the settings of their clients."""

    def __init__(self, programs: Programs, home: Path, count: int = 1, is_secure: bool = False) -> None:
        self.programs, self.home, self.count, self.is_secure = programs, home, count, is_secure
        self.ours = Broker("coreline", NODES, home / "coreline/node-1/data", reserve_ports(6 + SHARDS))
        self.theirs = Broker("kafka", str(KAFKA), home / "kafka/data", reserve_ports(6))
        self.links, self._security = home / "links", home / "security"
        programs.env |= {
            **environment(home),
            "CLUSTER": count,
            "KAFKA_NODES": count,
            "KAFKA_HEAP": os.environ.get("KAFKA_HEAP", "1g" if count == 1 else "512m"),
        }
        programs.run(TOP / "scripts/install-links", self.links)
        self._settings = SETTINGS + (self._secure() if is_secure else [])
        if count > 1:
            # Only Coreline would give topics more replicas by default.
            self._settings.append("default.replication.factor=1")

    def _secure(self) -> list[str]:
        """Gives clients the settings for TLS and SCRAM, and returns those of the brokers."""
        tools.apt("openssl=openssl")
        prepare, password = HERE / "secure/prepare.sh", secrets.token_urlsafe(18)
        self.programs.run(prepare, self._security, password)
        self.programs.env |= {
            "SECURE": 1,
            "PROTOCOL": "SASL_SSL",
            "SCRAM_USERS": " ".join(f"SCRAM-SHA-256=[name={user},password={password}]" for user in ("node", "admin", "client")),
            "SECURE_USER": "client",
            "SECURE_PASSWORD": password,
            "SECURE_CA": self._security / "ca.pem",
            "PATH": f"{self._security}/bin:{os.environ['PATH']}",
            "PYTHONPATH": f"{HERE}/secure:{os.environ['PYTHONPATH']}",
            "NODE_OPTIONS": f'--require "{clients.NODE}/secure.js"',
            "KCAT_CONFIG": self._security / "kcat.conf",
            "CORELINE_COMMAND_CONFIG": self._security / "client.properties",
        }
        return self.programs.output(prepare, "settings", self._security, password).splitlines()

    def start(self, *settings: str) -> None:
        core_port = [f"coreline.core.port={self.ours.port + 1}"] if os.environ.get("CORE_PORTS") == "1" else []
        self.programs.run(NODES, "start", self.ours.port, *self._settings, *settings, f"coreline.cores={SHARDS}", *core_port)
        self.programs.run(KAFKA, "start", self.theirs.port, *self._settings, *settings, "log.initial.task.delay.ms=500", *ASSIGNORS)
        if self.is_secure:
            rule = "--add --allow-principal User:client --operation All --cluster --topic * --group * --transactional-id *".split()
            for broker in self.ours, self.theirs:
                self.programs.run(KAFKA, "tool", "acls", "--bootstrap-server", broker.address, "--command-config", self._security / "admin.properties", *rule)

    def stop(self) -> None:
        """Fails unless each of our nodes shuts down cleanly."""
        self.programs.run(KAFKA, "stop")
        # A shutdown has a time limit. Behind what others have written, it could leave files padded, which Kafka's dump-log cannot read.
        self.programs.run("sync", "-f", self.home)
        self.programs.run(NODES, "stop")

    def _directories(self) -> list[Path]:
        return [self.home / f"coreline/node-{n + 1}/data" for n in range(self.count)]

    def compare_files(self) -> None:
        """Runs Kafka's reader and ours over every file that our nodes have written."""
        for data in self._directories():
            self.programs.run(KAFKA, "with-tools", HERE / "files.sh", data, env={"WORK": data.parent})

    def compare_replicas(self) -> None:
        """Kafka's reader must find the same in the files of each replica that replicas.py has written."""
        dumps = set()
        for data in self._directories():
            files = sorted(str(path.relative_to(data)) for topic in ("rp-a", "rp-strict") for path in data.glob(f"{topic}-[0-9]*/*.log"))
            with (dump := data.with_name("replicas.dump")).open("wb") as output:
                self.programs.run(KAFKA, "tool", "dump-log", "--deep-iteration", "--files", ",".join(files), cwd=data, stdout=output)
            dumps.add(dump.read_bytes())
        if len(dumps) != 1 or b"isvalid: true" not in dumps.pop():
            raise Failure(f"these differ, or are empty: {self.home}/coreline/node-*/replicas.dump")
