"""A cluster from `coreline cluster init`, used as production.md describes it."""

import json
import os
import shutil
import subprocess
from collections.abc import Sequence
from itertools import count
from pathlib import Path
from typing import Any

from harness.nodes import BINARY, Node, attempt, must, run, until

SMALL = [
    "coreline.test.shards=1",
    "coreline.journal.bytes=16MiB",
    "coreline.journal.preallocate=off",
    "offsets.topic.num.partitions=2",
]


class Founded:
    """Has the command's files in `home/prod`, and the copy of each node's folder in `home/machine-ID`."""

    def __init__(self, home: Path) -> None:
        self.home, self.directory = home, home / "prod"
        self.nodes: dict[int, Node] = {}
        # The result of the last `cluster init`.
        self.described: dict[str, Any] = {}

    def init(self, addresses: Sequence[str], *flags: object) -> None:
        small = [f"--set={setting}" for setting in SMALL]
        self.described = json.loads(run(BINARY, "cluster", "init", self.directory, "--nodes", ",".join(addresses), *small, *flags, "--json"))

    def folder(self, i: int) -> Path:
        return self.home / f"machine-{i}"

    def spawn(self, i: int, launcher: Sequence[object] = ()) -> Node:
        """Copies the folder if that is missing, and starts the node."""
        if not self.folder(i).exists():
            shutil.copytree(self.directory / f"node-{i}", self.folder(i))
        node = self.nodes.setdefault(i, Node(self.home, f"node{i}", is_new=False))
        node.arguments, node.launcher = ("--config", self.folder(i) / "server.properties"), launcher
        node.spawn()
        return node

    def start(self, *ids: int) -> None:
        for node in [self.spawn(i) for i in ids]:
            node.await_ready()

    def attempt(self, *words: object, input: str = "", user: Path | None = None) -> subprocess.CompletedProcess[str]:
        """Runs a command, for which one variable selects the cluster."""
        env = {name: value for name, value in os.environ.items() if name != "CORELINE_BOOTSTRAP_SERVER"}
        env["CORELINE_COMMAND_CONFIG"] = str(user or self.directory / "admin.properties")
        return attempt(*([] if str(words[0]).startswith("kafka-") else [BINARY]), *words, input=input, env=env)

    def run(self, *words: object, input: str = "", user: Path | None = None) -> str:
        return must(self.attempt(*words, input=input, user=user))

    def findings(self) -> dict[str, list[dict[str, str]]]:
        """Returns the points of `status --production` that fail."""
        done = self.attempt("status", "--production", "--json")
        points = json.loads(done.stdout).get("production", {}).get("points", [{"name": "reachable", "passed": False, "findings": []}])
        failed = {point["name"]: point["findings"] for point in points if not point["passed"]}
        assert done.returncode == (1 if failed else 0), done.stdout + done.stderr
        return failed

    def await_production(self, *failing: str) -> None:
        """Waits until exactly these points fail."""
        until(f"status --production fails only for {failing}", lambda: set(self.findings()) == set(failing), pause=0.5)

    def check_record_and_backup(self) -> None:
        """A new user writes and reads a record, which others may not read and which gets into a backup."""
        until("3 brokers are active", lambda: not {"reachable", "nodes", "health"} & set(self.findings()), pause=0.5)
        self.run("topic", "create", "orders")
        self.run("user", "create", "alice", input='p"ss\\word\n')
        self.run("acl", "add", "--allow-principal", "User:alice", "--producer", "--consumer", "--topic", "orders", "--group", "*")
        alice = self.home / "alice.properties"
        alice.write_text(
            f"metadata.broker.list={self.described['nodes'][1]['address']}\nsecurity.protocol=sasl_ssl\nssl.ca.location={self.directory}/ca.pem\n"
            'sasl.mechanisms=SCRAM-SHA-512\nsasl.username=alice\nsasl.password=p"ss\\\\word\n'
        )
        until("alice sees her topic", lambda: "orders" in self.attempt("topic", "list", user=alice).stdout)
        self.run("produce", "orders", "--acks", "all", input="first-record\n", user=alice)
        assert self.run("consume", "orders", "--exit", user=alice) == "first-record\n"
        assert "AUTHORIZATION_FAILED" in self.attempt("topic", "create", "others", user=alice).stderr
        names = (f"copy-{number}" for number in count())
        until("a backup has the record", lambda: self.restored("orders", next(names)) == "first-record\n", pause=1)
        self.await_production()

    def restored(self, topic: str, name: str) -> str:
        """Returns the records of a topic in the newest backup."""
        done = self.attempt("restore", "--config", self.folder(1) / "server.properties", "--topic", topic, "--as", name, "--execute")
        return self.attempt("consume", name, "--exit").stdout if done.returncode == 0 else ""

    def close(self) -> None:
        for node in self.nodes.values():
            node.end()
