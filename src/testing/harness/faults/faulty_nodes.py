"""The processes of the nodes: starts them, ends them as a fault wants it, and notes when one ends by itself."""

import os
import struct
import subprocess
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from signal import SIGCONT, SIGSTOP, SIGTERM, Signals

from harness.faults.disks import FREE_INODES, Disk
from harness.faults.faults import HUNG_MS, NODES, CoreFault, HardwareFault, NodeFault
from harness.faults.network import PORT, Network, host
from harness.nodes import SMALL_MEMORY, Cluster, Failure

# How long a process may take to end.
END_S = 60
# How long a node with a hung disk gets to shut down. It may be unable to, and the disk cannot recover while the test waits.
HUNG_END_S = 10


class FaultyNodes(Cluster):
    """Three nodes that are controllers and brokers, each on its own machine of the network and its own disk. Only for the main thread."""

    def __init__(self, home: Path, cores: str, network: Network, seconds: int) -> None:
        settings = {
            "coreline.cores": cores,
            # For the internal topics. With 1, the last in-sync replica would be the only candidate, even with an empty disk.
            "min.insync.replicas": 2,
            # The smallest size, so that segments roll during the faults.
            "log.segment.bytes": 1 << 20,
        }
        super().__init__(home, SMALL_MEMORY, settings, endpoint=lambda node: (host(node), PORT))
        self.problems: list[str] = []
        self._tracer: subprocess.Popen[bytes] | None = None
        self._disks = {node: Disk(home / f"disk{node}", seconds) for node in NODES}
        self._slow_ms: dict[int, int] = {}
        # Its exits are expected, and left to `exit_of`.
        self.damaged: int | None = None
        for node in NODES:
            self[node].configure({"log.dirs": self.data(node)})
            self[node].launcher = network.on(node)
            self[node].environment = {"LD_PRELOAD": str(home / "hardware.so"), "FAULTS": str(self._hardware(node))}
            self._hardware(node).touch()
            self._set_hardware(HardwareFault(node))
        self.format(*NODES)

    def reset_inodes(self, for_repairs: bool = False) -> None:
        """A repair needs more free inodes, because it may keep the damaged files beside a new copy."""
        for disk in self._disks.values():
            disk.leave_inodes(FREE_INODES + (disk.used_inodes() if for_repairs else 0))

    def data(self, node: int) -> Path:
        return self._disks[node].path / "data"

    def _hardware(self, node: int) -> Path:
        """Returns the file that tells `hardware.c` what is wrong."""
        return self.home / f"hardware{node}"

    def _set_hardware(self, fault: HardwareFault) -> None:
        self._slow_ms[fault.node] = fault.slow_ms
        # Never shorter: the process has the file in its memory.
        with open(self._hardware(fault.node), "r+b") as file:
            file.write(struct.pack("=qq", fault.slow_ms, fault.ahead_s))

    def spawn(self, *nodes: int) -> None:
        """Starts those that do not run, and does not wait for them."""
        self.look()
        super().spawn(*(node for node in nodes if node not in self.running))

    def interrupt(self, nodes: Iterable[int], how: Signals) -> None:
        """Ends nodes at the same time, and waits for them. After SIGTERM, that must be a clean stop."""
        self.look()
        ending = [node for node in nodes if node in self.running]
        self._signal(ending, how)
        for node in ending:
            is_hung = self._slow_ms[node] == HUNG_MS
            try:
                code = self[node].wait(HUNG_END_S if is_hung else END_S)
            except subprocess.TimeoutExpired:
                if not is_hung:
                    self.problems.append(f"node {node} did not end within {END_S} s after {how.name}: see {self[node].log}")
                self[node].end()
                continue
            # A process that has only just begun ends by the signal itself.
            if how == SIGTERM and code not in (0, -SIGTERM):
                self.problems.append(f"node {node} stopped with exit code {code}: see {self[node].log}")

    def close(self) -> None:
        self._resume_core()
        super().close()

    def transactions(self, topic: str) -> str:
        """Returns what the nodes tell of all transactions, and of those open in a topic that no coordinator will end."""
        told = []
        for question in (["list"], ["find-hanging", "--topic", topic, "--older-than", "0"]):
            try:
                told.append(self.run("transaction", *question, seconds=END_S))
            except (Failure, subprocess.TimeoutExpired) as error:
                told.append(f"{error}\n")
        return "".join(told).rstrip()

    def look(self) -> None:
        """Notes which nodes have ended by themselves."""
        for node in self.running:
            if node != self.damaged and self[node].exit_code() is not None:
                self.problems.append(f"node {node} ended by itself with exit code {self[node].wait()}: {self._last_line(node)}")

    def exit_of(self, node: int) -> tuple[int, str] | None:
        """Returns the exit code and the last line of the damaged node, once, if it has ended by itself."""
        self.look()
        if (code := self[node].exit_code()) is None:
            return None
        self[node].wait()
        return code, self._last_line(node)

    def _last_line(self, node: int) -> str:
        return self[node].output().rstrip().rpartition("\n")[2]

    def _signal(self, nodes: Iterable[int], what: Signals) -> None:
        for node in nodes:
            self[node].signal(what)

    def _stop_core(self, fault: CoreFault) -> None:
        """Does nothing if the node has no shards yet."""
        process = self[fault.node].process
        shards: dict[frozenset[int], int] = {}
        for thread in sorted(map(int, os.listdir(f"/proc/{process.pid}/task"))) if process else ():
            # The helper threads of a shard may have its name and its core, but start later.
            with suppress(FileNotFoundError, ProcessLookupError):
                if Path(f"/proc/{thread}/comm").read_text().startswith("coreline-shard"):
                    shards.setdefault(frozenset(os.sched_getaffinity(thread)), thread)
        if shards:
            thread = list(shards.values())[fault.core % len(shards)]
            self._tracer = subprocess.Popen(
                [sys.executable, Path(__file__).with_name("stop_thread.py"), str(thread)], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL
            )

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
            self.interrupt(fault.nodes, fault.how)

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
            self.spawn(*fault.nodes)
