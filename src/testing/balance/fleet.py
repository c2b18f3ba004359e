"""The nodes of scripts/tests/balance. Nodes 1 to 3 are controllers too, and all have addresses on the loopback interface of the namespace."""

from __future__ import annotations

import json
import os
import re
import subprocess
from pathlib import Path
from typing import Any

from admin import quorum_leader
from network import address, host, run
from progress import eventually

BINARY = os.environ["CORELINE_BIN"]
VOTERS = (1, 2, 3)
ALL = (1, 2, 3, 4, 5)
SERVERS = ",".join(map(address, ALL))
# The longest that any step may take.
STEP_S = 240
DISK_BYTES = 3 << 30


def wait_for(what: str, ask: Any) -> Any:
    """Returns the first true result of a function."""
    found = eventually(ask, STEP_S)
    assert found, f"not within {STEP_S} s: {what}"
    return found


class Fleet:
    """With `has_images`, each node has a file system of its own."""

    servers = SERVERS

    def __init__(self, home: Path, has_images: bool) -> None:
        self._home, self._has_images = home, has_images
        self._cluster_id = run(BINARY, "storage", "random-uuid").strip()
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        # All decisions that `state` has seen. The cluster keeps only the last ones.
        self.decisions: set[tuple[int, str]] = set()
        run("ip", "link", "set", "lo", "up")
        for node in ALL:
            run("ip", "address", "add", f"{host(node)}/32", "dev", "lo")

    def disk(self, node: int) -> Path:
        return self._home / f"node-{node}"

    def add(self, *nodes: int) -> None:
        """Formats and starts nodes, and waits until they serve clients."""
        for node in nodes:
            self.disk(node).mkdir()
            if self._has_images:
                image = self._home / f"node-{node}.image"
                with open(image, "wb") as file:
                    file.truncate(DISK_BYTES)
                run("mkfs.ext4", "-q", "-m", "0", "-E", "lazy_journal_init=1", str(image))
                run("mount", "-o", "loop,noinit_itable", str(image), str(self.disk(node)))
            is_voter = node in VOTERS
            settings = [
                f"node.id={node}",
                f"process.roles={'broker,controller' if is_voter else 'broker'}",
                f"listeners=PLAINTEXT://{address(node)}" + (f",CONTROLLER://{host(node)}:9093" if is_voter else ""),
                "controller.listener.names=CONTROLLER",
                "controller.quorum.voters=" + ",".join(f"{voter}@{host(voter)}:9093" for voter in VOTERS),
                f"log.dirs={self.disk(node)}/data",
                "coreline.cores=1",
                *(f"coreline.{part}.bytes=67108864" for part in ("journal", "unflushed", "cache")),
                "queued.max.request.bytes=67108864",
                "min.insync.replicas=2",
            ]
            self._config(node).write_text("\n".join(settings) + "\n")
            run(BINARY, "storage", "format", "--cluster-id", self._cluster_id, "--config", str(self._config(node)))
        self.start(*nodes)

    def _config(self, node: int) -> Path:
        return self._home / f"node-{node}.properties"

    def start(self, *nodes: int) -> None:
        for node in nodes:
            with open(self._home / f"node-{node}.log", "ab") as log:
                command = ["setpriv", "--pdeathsig", "KILL", BINARY, "start", "--config", str(self._config(node))]
                self.processes[node] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        wait_for(f"nodes {nodes} serve", lambda: all(self.brokers().get(node, {}).get("state") == "active" for node in nodes))

    def kill(self, node: int) -> None:
        process = self.processes.pop(node)
        assert process.poll() is None, f"node {node} has exited with code {process.returncode}"
        process.kill()
        process.wait()

    def restart_controller(self) -> int:
        """Kills the active controller and starts it again, once a replica is being copied."""
        wait_for("a replica is being copied", lambda: self.state().get("moving", {}).get("bytes"))
        leader: int = wait_for("an active controller", lambda: quorum_leader([node for node in VOTERS if node in self.processes]))
        self.kill(leader)
        wait_for("another active controller", lambda: quorum_leader(list(self.processes)) not in (None, leader))
        self.start(leader)
        return leader

    def spawn(self, *words: str) -> subprocess.Popen[str]:
        return subprocess.Popen([BINARY, *words, "--bootstrap-server", SERVERS], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)

    def finish(self, command: subprocess.Popen[str]) -> str:
        """Waits for a command that must succeed, and returns its output."""
        wait_for(f"{command.args!r} ends", lambda: self.state() and command.poll() is not None)
        output, errors = command.communicate()
        assert command.returncode == 0, f"{command.args!r}: {errors}"
        self.state()
        return output

    def command(self, *words: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run([BINARY, *words, "--bootstrap-server", SERVERS], capture_output=True, text=True, timeout=STEP_S)

    def ok(self, *words: str) -> str:
        done = self.command(*words)
        assert done.returncode == 0, f"{words}: {done.stdout}{done.stderr}"
        return done.stdout

    def state(self) -> dict[str, Any]:
        """Returns the output of `broker list`; nothing while no broker responds."""
        state: dict[str, Any] = json.loads(self.command("broker", "list", "--json").stdout or "{}")
        self.decisions.update((decision["time_ms"], decision["text"]) for decision in state.get("decisions", []))
        return state

    def brokers(self) -> dict[int, dict[str, Any]]:
        return {broker["id"]: broker for broker in self.state().get("brokers", [])}

    def copied_bytes(self, since_ms: float) -> int:
        """Returns the bytes of all replicas that the balancer has started to copy since a time, by their present sizes."""
        total = 0
        for time_ms, text in self.decisions:
            found = re.match(r"reassigning (\S+) from brokers (\S+) to ([\d,]+),", text)
            if found and time_ms >= since_ms:
                size = max(sum(file.stat().st_size for file in (self.disk(node) / "data" / found[1]).glob("*.log")) for node in self.processes)
                total += size * len(set(found[3].split(",")) - set(found[2].split(",")))
        return total
