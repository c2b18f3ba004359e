"""Disks and nodes. Everything is undone when the stack ends, in reverse order."""

from __future__ import annotations

import json
import signal
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any, TypeVar

Answer = TypeVar("Answer")
PATIENCE_S = 90
DISK_BYTES = 1 << 30


def run(*command: str | Path, check: bool = True) -> str:
    done = subprocess.run([str(word) for word in command], capture_output=True, text=True, check=False, timeout=PATIENCE_S)
    if check and done.returncode != 0:
        raise RuntimeError(f"{command}: {done.stdout}{done.stderr}")
    return done.stdout


def eventually(what: str, ask: Callable[[], Answer | None]) -> Answer:
    until = time.monotonic() + PATIENCE_S
    while not (answer := ask()):
        if time.monotonic() > until:
            raise RuntimeError(f"not within {PATIENCE_S} s: {what}")
        time.sleep(0.05)
    return answer


def new_image(path: Path, file_system: str) -> Path:
    with open(path, "wb") as file:
        file.truncate(DISK_BYTES)
    options = ["-m", "0", "-E", "lazy_itable_init=0,lazy_journal_init=0"] if file_system == "ext4" else []
    run(f"mkfs.{file_system}", "-q", *options, path)
    return path


class Disk:
    """A file system on a loop device. Its mount point is the log directory."""

    def __init__(self, stack: ExitStack, path: Path, image: Path) -> None:
        self.path, self.image = path, image
        path.mkdir()
        self.mount()
        stack.callback(run, "umount", path, check=False)

    def mount(self) -> None:
        run("mount", "-o", "loop", self.image, self.path)


class Node:
    """Node `number` of `count`, each both broker and controller. It is formatted, but not started."""

    def __init__(self, stack: ExitStack, binary: Path, home: Path, number: int, count: int, log_dirs: list[Path]) -> None:
        self.binary, self.address = binary, f"127.0.0.1:{9090 + number}"
        self.config, self._log = home / f"node-{number}.properties", home / f"node-{number}.log"
        self.process: subprocess.Popen[bytes] | None = None
        settings = {
            "node.id": number,
            "process.roles": "broker,controller",
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://127.0.0.1:{9190 + number}",
            "controller.listener.names": "CONTROLLER",
            "controller.quorum.voters": ",".join(f"{other}@127.0.0.1:{9190 + other}" for other in range(1, count + 1)),
            "metadata.log.dir": home / f"metadata-{number}",
            "log.dirs": ",".join(map(str, log_dirs)),
            "coreline.cores": 1,
            "coreline.journal.bytes": 32 << 20,
            "log.segment.bytes": 1 << 20,
            "auto.leader.rebalance.enable": "false",
        }
        self.config.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
        run(binary, "storage", "format", "--config", self.config, "--cluster-id", "disk-test")
        stack.callback(self.end, signal.SIGKILL)

    def start(self) -> None:
        with open(self._log, "ab") as log:
            self.process = subprocess.Popen([self.binary, "start", "--config", self.config], stdout=subprocess.PIPE, stderr=log)

    def wait_until_ready(self) -> None:
        if not (self.process and self.process.stdout and b" ready on " in self.process.stdout.readline()):
            raise RuntimeError(f"the node did not start: see {self._log}")

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def end(self, how: signal.Signals) -> None:
        if self.process:
            self.process.send_signal(how)
            self.process.wait(PATIENCE_S)
            self.process = None

    def tool(self, name: str, *arguments: str | Path, check: bool = True) -> str:
        """Runs one of the commands that Coreline has under the names of Kafka's tools."""
        link = self.config.with_name(f"kafka-{name}")
        if not link.exists():
            link.symlink_to(self.binary)
        return run(link, "--bootstrap-server", self.address, *arguments, check=check)

    def status(self) -> Any:
        return json.loads(run(self.binary, "status", "--json", "--bootstrap-server", self.address, check=False))

    def place(self, topic: str, replicas: list[int], directory: Path) -> None:
        """Moves the first replica of a topic's only partition to a directory."""
        plan = self.config.with_name("plan.json")
        log_dirs = [str(directory)] + ["any"] * (len(replicas) - 1)
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas, "log_dirs": log_dirs}]}))
        self.tool("reassign-partitions", "--reassignment-json-file", plan, "--execute")
        eventually("the move ends", lambda: "completed successfully" in self.tool("reassign-partitions", "--reassignment-json-file", plan, "--verify"))
