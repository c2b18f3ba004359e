"""Runs Kafka's own tools against Coreline and against Kafka, each with 2 log directories, and compares what they print."""

import difflib
import json
import os
import re
from contextlib import ExitStack
from pathlib import Path

from system.disks.machine import PATIENCE_S, Nodes, eventually
from harness.nodes import attempt, reserve_ports, run

KAFKA = Path(__file__).resolve().parents[4] / "scripts" / "kafka"
REASSIGN = "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"


class Observer:
    def __init__(self, address: str, root: Path) -> None:
        self._address, self._root = address, root
        self.lines: list[str] = []

    def _tool(self, name: str, *arguments: str | Path) -> str:
        done = attempt(KAFKA, "tool", name, "--bootstrap-server", self._address, *arguments, seconds=PATIENCE_S)
        # Only the class of an exception: the sentence beside an error code is each broker's own.
        errors = sorted(set(re.findall(r"errors\.(\w+Exception)", done.stdout + done.stderr)))
        return (f"exit code {done.returncode}: {errors}" if done.returncode else done.stdout).replace(str(self._root), "")

    def _note(self, name: str, *arguments: str | Path) -> None:
        self.lines += self._tool(name, *arguments).splitlines()

    def _replicas(self, topic: str) -> list[tuple[str, list[str]]]:
        [broker] = json.loads(self._tool("log-dirs", "--describe", "--topic-list", topic).splitlines()[-1])["brokers"]
        return sorted((one["logDir"], [f"future: {found['isFuture']}" for found in one["partitions"]]) for one in broker["logDirs"])

    def _note_replicas(self, topic: str, count: int) -> None:
        eventually("the replicas exist", lambda: sum(len(found) for _, found in self._replicas(topic)) == count)
        self.lines.append(f"{topic}: {self._replicas(topic)}")

    def _move(self, topic: str, directory: str) -> Path:
        plan = self._root / "plan.json"
        partition = {"topic": topic, "partition": 0, "replicas": [1], "log_dirs": [str(self._root / directory)]}
        plan.write_text(json.dumps({"version": 1, "partitions": [partition]}))
        self._note(REASSIGN, "--reassignment-json-file", plan, "--execute", "--replica-alter-log-dirs-throttle", "1000000", "--timeout", "2000")
        return plan

    def _cordon(self, *change: str) -> None:
        self._note("configs", "--alter", "--entity-type", "brokers", "--entity-name", "1", *change)

    def _finish(self, plan: Path) -> None:
        eventually("the move ends", lambda: "successfully" in self._tool(REASSIGN, "--reassignment-json-file", plan, "--verify", "--preserve-throttles"))
        self._note(REASSIGN, "--reassignment-json-file", plan, "--verify")

    def observe(self, can_cordon: bool) -> list[str]:
        self._note("topics", "--create", "--topic", "spread", "--partitions", "4")
        self._note_replicas("spread", 4)
        self._note("topics", "--create", "--topic", "t")
        # Either directory may have got the replica.
        self._finish(self._move("t", "b"))
        del self.lines[2:]
        self._move("t", "c")
        self._finish(self._move("t", "a"))
        self._note_replicas("t", 1)
        if can_cordon:
            self._cordon("--add-config", f"cordoned.log.dirs={self._root / 'c'}")
            self._cordon("--add-config", f"cordoned.log.dirs={self._root / 'b'}")
            self._note("topics", "--create", "--topic", "later", "--partitions", "3")
            self._note_replicas("later", 3)
            self._move("t", "b")
            self._cordon("--delete-config", "cordoned.log.dirs")
            self._finish(self._move("t", "b"))
            self._note_replicas("t", 1)
        return self.lines


def compare(stack: ExitStack, home: Path) -> None:
    ours, theirs = home / "coreline", home / "kafka"
    nodes, port = Nodes(stack, home, [ours / "a", ours / "b"]), reserve_ports(2)
    os.environ.update(KAFKA_NODE=str(home / "kafka-node"), KAFKA_QUICK="1")
    stack.callback(attempt, KAFKA, "stop")
    run(KAFKA, "start", port, f"log.dirs={theirs / 'a'},{theirs / 'b'}")
    version = run(KAFKA, "version").strip()
    can_cordon = [int(part) for part in version.split(".")[:2]] >= [4, 3]
    expected, found = Observer(f"127.0.0.1:{port}", theirs).observe(can_cordon), Observer(nodes.servers, ours).observe(can_cordon)
    if expected != found:
        raise RuntimeError("\n".join(difflib.unified_diff(expected, found, "Kafka", "Coreline", lineterm="", n=20)))
    print(f"Kafka's tools print the same {len(found)} lines for Kafka {version} and for Coreline", flush=True)
