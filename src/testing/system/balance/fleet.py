"""The nodes of test_balance.py. Nodes 1 to 3 are controllers too, and all have addresses on the loopback interface of the namespace."""

import json
import re
import subprocess
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Any

from harness.checkers.admin import quorum_leader
from harness.faults.network import PORT, host
from harness.nodes import BINARY, SMALL_MEMORY, Cluster, attempt, run, until

VOTERS = (1, 2, 3)
ALL = (1, 2, 3, 4, 5)
# The longest that any step may take.
STEP_S = 240
DISK_BYTES = 3 << 30

eventually = partial(until, seconds=STEP_S, pause=0.2)


class Fleet(Cluster):
    """With `has_images`, each node has a file system of its own."""

    def __init__(self, home: Path, has_images: bool) -> None:
        super().__init__(home, SMALL_MEMORY, "coreline.cores=1", "min.insync.replicas=2", brokers=ALL, endpoint=lambda node: (host(node), PORT))
        self._has_images = has_images
        # All decisions that `state` has seen in the logs. `broker list` has only the last ones, and a restart empties a log.
        self.decisions: set[tuple[int, str]] = set()
        run("ip", "link", "set", "lo", "up")
        for node in ALL:
            run("ip", "address", "add", f"{host(node)}/32", "dev", "lo")

    def disk(self, node: int) -> Path:
        return self.home / f"disk{node}"

    def add(self, *nodes: int) -> None:
        """Formats and starts nodes, and waits until they serve clients."""
        for node in nodes:
            self.disk(node).mkdir()
            if self._has_images:
                image = self.home / f"disk{node}.image"
                with open(image, "wb") as file:
                    file.truncate(DISK_BYTES)
                run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", str(image))
                run("mount", "-o", "loop,noinit_itable", str(image), str(self.disk(node)))
            self[node].configure({"log.dirs": self.disk(node) / "data"})
        self.format(*nodes)
        self.start(*nodes)

    def start_again(self, node: int) -> None:
        """Waits only for this node, because others may be leaving the cluster."""
        self.spawn(node)
        eventually(f"node {node} serves", lambda: self.listed().get(node, {}).get("state") == "active")

    def restart_controller(self) -> int:
        """Kills the active controller and starts it again, once a replica is being copied."""
        eventually("a replica is being copied", lambda: self.state().get("moving", {}).get("bytes"))
        leader: int = eventually("an active controller", lambda: quorum_leader([node for node in VOTERS if node in self.running]))
        self.kill(leader)
        eventually("another active controller", lambda: quorum_leader(self.running) not in (None, leader))
        self.state()
        self.start_again(leader)
        return leader

    def launch(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen([BINARY, *words, "--bootstrap-server", self.servers], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def finish(self, command: subprocess.Popen[str]) -> str:
        """Waits for a command that must succeed, and returns its output."""
        eventually(f"{command.args!r} ends", lambda: self.state() and command.poll() is not None)
        output, errors = command.communicate()
        assert command.returncode == 0, f"{command.args!r}: {errors}"
        self.state()
        return output

    def command(self, *words: str) -> subprocess.CompletedProcess[str]:
        return attempt(BINARY, *words, "--bootstrap-server", self.servers, seconds=STEP_S)

    def state(self) -> dict[str, Any]:
        """Returns the output of `broker list`; nothing while no broker responds."""
        state: dict[str, Any] = json.loads(self.command("broker", "list", "--json").stdout or "{}")
        for log in self.home.glob("node*.log"):
            found = re.findall(r"^(\S+) .* balancer: (.*)\n", log.read_text(), re.M)
            self.decisions.update((int(datetime.fromisoformat(at).timestamp() * 1000), text) for at, text in found)
        return state

    def listed(self) -> dict[int, dict[str, Any]]:
        return {broker["id"]: broker for broker in self.state().get("brokers", [])}

    def copied_bytes(self, since_ms: float) -> int:
        """Returns the bytes of all replicas that the balancer has started to copy since a time, by their present sizes."""
        total = 0
        for time_ms, text in self.decisions:
            found = re.match(r"reassigning (\S+) from brokers (\S+) to ([\d,]+),", text)
            if found and time_ms >= since_ms:
                size = max(sum(file.stat().st_size for file in (self.disk(node) / "data" / found[1]).glob("*.log")) for node in self.running)
                total += size * len(set(found[3].split(",")) - set(found[2].split(",")))
        return total
