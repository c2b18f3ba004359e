"""The source and the target of a drill in `test_drills.py`."""

import shlex
import subprocess
from collections.abc import Callable
from pathlib import Path

from harness.clients import KAFKA
from harness.nodes import BINARY, Failure, attempt, must, reserve_ports, wait_for
from harness.paths import TOP
from harness.programs import Programs

# So that a drill does not wait for Kafka's defaults.
QUICK = ["group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3", "log.cleaner.backoff.ms=500"]


def await_text(text: str, ask: Callable[[], subprocess.CompletedProcess[str]]) -> None:
    """Repeats a command until it prints the text, whatever its exit code."""
    found = ""

    def has_text() -> bool:
        nonlocal found
        done = ask()
        found = done.stdout + done.stderr
        return text in found

    if not wait_for(has_text, 180, pause=0.5):
        raise Failure(f"expected {text!r}, found: {found}")


class Site:
    """Nodes of Coreline or of Kafka, with 10 ports. A `command` is one of our binary, and is split at blanks; `more` words are not."""

    def __init__(self, programs: Programs, home: Path) -> None:
        self._programs, self._home, self._port = programs, home, reserve_ports(10, 1000)
        self._script: list[str] = []
        self.address = self.listener(0)
        self.first_node = home / "coreline-cluster/node-1"

    def listener(self, offset: int) -> str:
        return f"127.0.0.1:{self._port + offset}"

    def start_coreline(self, count: int, *settings: str) -> None:
        self._script, self._restart = ["env", f"CORELINE_TEST_DIR={self._home}", f"PORT={self._port}", str(TOP / "scripts/cluster")], "start"
        self.control(count, *QUICK, *settings)

    def start_kafka(self, count: int, *settings: str, users: str = "") -> None:
        variables = [f"KAFKA_NODE={self._home}", f"KAFKA_NODES={count}", f"SCRAM_USERS={users}", "KAFKA_QUICK=1", "KAFKA_HEAP=384m"]
        self._script, self._restart = ["env", *variables, str(KAFKA)], "run"
        self.control("start", self._port, *QUICK, *settings)

    def control(self, *words: object) -> None:
        """Runs scripts/cluster or scripts/kafka."""
        self._programs.run(*self._script, *words)

    def kill_command(self, node: int) -> str:
        return f"{shlex.join(self._script)} kill {node}"

    def restart_command(self, node: int) -> str:
        # The node must not keep the pipe of the caller open.
        return f"{shlex.join(self._script)} {self._restart} {node} > /dev/null 2>&1"

    def close(self) -> None:
        if self._script:
            self.control("stop")

    def _attempt(self, command: str, *more: object, input: str = "") -> subprocess.CompletedProcess[str]:
        return attempt(BINARY, *command.split(), *more, "--bootstrap-server", self.address, input=input)

    def run(self, command: str, *more: object, input: str = "") -> str:
        return must(self._attempt(command, *more, input=input))

    def awaits(self, text: str, command: str, *more: object) -> None:
        await_text(text, lambda: self._attempt(command, *more))

    def refuses(self, text: str, command: str, *more: object) -> None:
        done = self._attempt(command, *more)
        if done.returncode == 0 or text not in done.stdout + done.stderr:
            raise Failure(f"expected {command} to fail with {text!r}, found exit code {done.returncode}: {done.stdout}{done.stderr}")
