"""The processes of the nodes: starts them, ends them as a fault wants it, and notes when one ends by itself."""
from __future__ import annotations

import os
import struct
import subprocess
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from signal import SIGCONT, SIGKILL, SIGSTOP, SIGTERM, Signals

from disks import FREE_INODES, Disk
from faults import HUNG_MS, NODES, CoreFault, HardwareFault, NodeFault
from network import COMMAND_S, Network, address, host, run

CONTROLLER_PORT = 9093
# How long a process may take to end.
END_S = 60
# How long a node with a hung disk gets to shut down. It may be unable to, and the disk cannot recover while the test waits.
HUNG_END_S = 10


class Nodes:
    """Three nodes that are controllers and brokers, with new directories.

    Only for the main thread: a process ends together with the thread that has started it, so that none is left behind.
    """

    def __init__(self, home: Path, binary: str, cores: str, network: Network, seconds: int) -> None:
        self.problems: list[str] = []
        self._home, self._binary, self._network = home, binary, network
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._tracer: subprocess.Popen[bytes] | None = None
        self._disks: dict[int, Disk] = {}
        self._slow_ms: dict[int, int] = {}
        # Where the output of each node's last process begins in its log.
        self._log_starts: dict[int, int] = {}
        # Its exits are expected, and left to `exit_of`.
        self.damaged: int | None = None
        self._cluster_id = run(binary, "storage", "random-uuid").strip()
        voters = ",".join(f"{node}@{host(node)}:{CONTROLLER_PORT}" for node in NODES)
        for node in NODES:
            self._directory(node).mkdir()
            self._disks[node] = Disk(self._directory(node) / "disk", seconds)
            settings = [
                f"node.id={node}",
                "process.roles=broker,controller",
                f"listeners=PLAINTEXT://{address(node)},CONTROLLER://{host(node)}:{CONTROLLER_PORT}",
                "controller.listener.names=CONTROLLER",
                f"controller.quorum.voters={voters}",
                f"log.dirs={self.data(node)}",
                f"coreline.cores={cores}",
                # Each node would plan with the memory of the whole machine.
                *(f"coreline.{part}.bytes=67108864" for part in ("journal", "unflushed", "cache")),
                "queued.max.request.bytes=67108864",
                # For the internal topics. With 1, the last in-sync replica would be the only candidate, even with an empty disk.
                "min.insync.replicas=2",
                # The smallest size, so that segments roll during the faults.
                "log.segment.bytes=1048576",
            ]
            self._settings(node).write_text("\n".join(settings) + "\n")
            self._hardware(node).touch()
            self._set_hardware(HardwareFault(node))
            if (done := self.format(node)).returncode != 0:
                raise RuntimeError(f"node {node} cannot be formatted: {done.stderr}")

    def format(self, node: int) -> subprocess.CompletedProcess[str]:
        return self.command("storage", "format", "--cluster-id", self._cluster_id, "--config", str(self._settings(node)))

    def command(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Runs a command of the binary that may fail."""
        return subprocess.run([self._binary, *words], capture_output=True, text=True, timeout=COMMAND_S)

    def reset_inodes(self, for_repairs: bool = False) -> None:
        """A repair needs more free inodes, because it may keep the damaged files beside a new copy."""
        for disk in self._disks.values():
            disk.leave_inodes(FREE_INODES + (disk.used_inodes() if for_repairs else 0))

    def data(self, node: int) -> Path:
        return self._disks[node].path / "data"

    def _directory(self, node: int) -> Path:
        return self._home / f"node-{node}"

    def _settings(self, node: int) -> Path:
        return self._directory(node) / "server.properties"

    def _hardware(self, node: int) -> Path:
        """Returns the file that tells `hardware.c` what is wrong."""
        return self._directory(node) / "hardware"

    def _set_hardware(self, fault: HardwareFault) -> None:
        self._slow_ms[fault.node] = fault.slow_ms
        # Never shorter: the process has the file in its memory.
        with open(self._hardware(fault.node), "r+b") as file:
            file.write(struct.pack("=qq", fault.slow_ms, fault.ahead_s))

    def log(self, node: int) -> Path:
        return self._directory(node) / "log"

    def start(self, nodes: Iterable[int]) -> None:
        """Starts those that do not run, and does not wait for them."""
        self.look()
        for node in nodes:
            if node in self._processes:
                continue
            command = [*self._network.on(node), "setpriv", "--pdeathsig", "KILL", self._binary, "start", "--config", str(self._settings(node))]
            faulty = {**os.environ, "LD_PRELOAD": str(self._home / "hardware.so"), "FAULTS": str(self._hardware(node))}
            with open(self.log(node), "ab") as log:
                self._log_starts[node] = log.tell()
                # A session of its own: an interrupt of the test is not for the node.
                self._processes[node] = subprocess.Popen(
                    command, env=faulty, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
                )

    def stop(self, nodes: Iterable[int], how: Signals) -> None:
        """Ends nodes at the same time, and waits for them. After SIGTERM, that must be a clean stop."""
        self.look()
        ending = {node: self._processes.pop(node) for node in nodes if node in self._processes}
        for process in ending.values():
            process.send_signal(how)
        for node, process in ending.items():
            is_hung = self._slow_ms[node] == HUNG_MS
            try:
                code = process.wait(HUNG_END_S if is_hung else END_S)
            except subprocess.TimeoutExpired:
                if not is_hung:
                    self.problems.append(f"node {node} did not end within {END_S} s after {how.name}: see {self.log(node)}")
                process.kill()
                process.wait(END_S)
                continue
            # A process that has only just begun ends by the signal itself.
            if how == SIGTERM and code not in (0, -SIGTERM):
                self.problems.append(f"node {node} stopped with exit code {code}: see {self.log(node)}")

    def kill(self) -> None:
        self._resume_core()
        self.stop(NODES, SIGKILL)

    def transactions(self, topic: str) -> str:
        """Returns what the nodes tell of all transactions, and of those open in a topic that no coordinator will end."""
        told = []
        for question in (["list"], ["find-hanging", "--topic", topic, "--older-than", "0"]):
            try:
                told.append(run(self._binary, "transaction", *question, "--bootstrap-server", ",".join(map(address, NODES))))
            except (RuntimeError, subprocess.TimeoutExpired) as error:
                told.append(f"{error}\n")
        return "".join(told).rstrip()

    def look(self) -> None:
        """Notes which nodes have ended by themselves."""
        for node, process in list(self._processes.items()):
            code = process.poll()
            if code is not None and node != self.damaged:
                del self._processes[node]
                self.problems.append(f"node {node} ended by itself with exit code {code}: {self._last_line(node)}")

    def exit_of(self, node: int) -> tuple[int, str] | None:
        """Returns the exit code and the last line of the damaged node, once, if it has ended by itself."""
        self.look()
        code = self._processes[node].poll()
        if code is None:
            return None
        del self._processes[node]
        return code, self._last_line(node)

    def output(self, node: int) -> str:
        """Returns what the last process of a node has logged."""
        with open(self.log(node), "rb") as log:
            log.seek(self._log_starts[node])
            return log.read().decode(errors="replace")

    def _last_line(self, node: int) -> str:
        return self.output(node).rstrip().rpartition("\n")[2]

    def _signal(self, nodes: Iterable[int], what: Signals) -> None:
        for node in nodes:
            if node in self._processes:
                self._processes[node].send_signal(what)

    def _stop_core(self, fault: CoreFault) -> None:
        """Does nothing if the node has no shards yet."""
        process = self._processes.get(fault.node)
        shards: dict[frozenset[int], int] = {}
        for thread in sorted(map(int, os.listdir(f"/proc/{process.pid}/task"))) if process else ():
            # The helper threads of a shard may have its name and its core, but start later.
            with suppress(FileNotFoundError, ProcessLookupError):
                if Path(f"/proc/{thread}/comm").read_text().startswith("coreline-shard"):
                    shards.setdefault(frozenset(os.sched_getaffinity(thread)), thread)
        if shards:
            thread = list(shards.values())[fault.core % len(shards)]
            self._tracer = subprocess.Popen([sys.executable, Path(__file__).with_name("stop_thread.py"), str(thread)], stdin=subprocess.PIPE,
                                            stdout=subprocess.DEVNULL)

    def _resume_core(self) -> None:
        tracer, self._tracer = self._tracer, None
        if tracer is not None:
            tracer.communicate(timeout=END_S)
            if tracer.returncode != 0:
                self.problems.append(f"a core could not be stopped: ptrace failed with {os.strerror(tracer.returncode)}")

    def begin(self, fault: NodeFault | CoreFault | HardwareFault) -> None:
        if isinstance(fault, HardwareFault) and fault.no_inodes:
            self._disks[fault.node].leave_inodes(0)
        elif isinstance(fault, HardwareFault):
            self._set_hardware(fault)
        elif isinstance(fault, CoreFault):
            self._stop_core(fault)
        elif fault.how == SIGSTOP:
            self._signal(fault.nodes, fault.how)
        else:
            self.stop(fault.nodes, fault.how)

    def end(self, fault: NodeFault | CoreFault | HardwareFault) -> None:
        if isinstance(fault, HardwareFault) and fault.no_inodes:
            self._disks[fault.node].leave_inodes(FREE_INODES)
        elif isinstance(fault, HardwareFault):
            self._set_hardware(HardwareFault(fault.node))
        elif isinstance(fault, CoreFault):
            self._resume_core()
        elif fault.how == SIGSTOP:
            self._signal(fault.nodes, SIGCONT)
        else:
            self.start(fault.nodes)
