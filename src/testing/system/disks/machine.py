"""Disks and nodes. Everything is undone when the stack ends, in reverse order."""

import json
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from harness.nodes import Cluster, attempt, run, until

PATIENCE_S = 90
DISK_BYTES = 1 << 30
SETTINGS = {"coreline.cores": 1, "coreline.journal.bytes": 32 << 20, "log.segment.bytes": 1 << 20, "auto.leader.rebalance.enable": "false"}

eventually = partial(until, seconds=PATIENCE_S, pause=0.05)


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
        stack.callback(attempt, "umount", path)

    def mount(self) -> None:
        run("mount", "-o", "loop", self.image, self.path)


class Nodes(Cluster):
    """Starts a node for each list of log directories. All are brokers and controllers, and keep their metadata in `Node.data`."""

    def __init__(self, stack: ExitStack, home: Path, *log_dirs: list[Path]) -> None:
        ids = range(1, len(log_dirs) + 1)
        super().__init__(home, SETTINGS, brokers=ids, controllers=ids)
        for node, own in zip(self.nodes.values(), log_dirs):
            node.configure({"metadata.log.dir": node.data, "log.dirs": ",".join(map(str, own))})
        stack.enter_context(self)
        self.format(*ids)
        self.start(*ids)

    def tool(self, name: str, *arguments: str | Path) -> str:
        """Runs one of the commands that Coreline has under the names of Kafka's tools, against node 1."""
        return run(f"kafka-{name}", "--bootstrap-server", self.address(1), *arguments)

    def place(self, topic: str, replicas: list[int], directory: Path) -> None:
        """Moves the first replica of a topic's only partition to a directory."""
        plan = self.home / "plan.json"
        log_dirs = [str(directory)] + ["any"] * (len(replicas) - 1)
        plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": topic, "partition": 0, "replicas": replicas, "log_dirs": log_dirs}]}))
        self.tool("reassign-partitions", "--reassignment-json-file", plan, "--execute")
        eventually("the move ends", lambda: "completed successfully" in self.tool("reassign-partitions", "--reassignment-json-file", plan, "--verify"))
