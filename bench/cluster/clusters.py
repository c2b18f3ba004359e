"""Clusters of three nodes on this machine, by scripts/cluster and scripts/kafka. All nodes of a cluster share the cores of BROKER_CPU."""
import os
import shutil
import signal
import subprocess
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import ClassVar

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ClusterMetadata, NewTopic

from bench.cluster.interrupts import INTERRUPTS
from harness.nodes import reserve_ports, until

NODES = (1, 2, 3)
TOP = Path(__file__).resolve().parents[2]
BROKER_CPU = os.environ["BROKER_CPU"]
MEMORY = Path(os.environ.get("MEMORY_DIR", "/dev/shm"))
# The longest time that anything may take which a part waits for.
PATIENCE_S = 300
# Fast loads must not fill the disk.
RETENTION = (
    "log.retention.bytes=268435456", "log.segment.bytes=268435456",
    "log.retention.check.interval.ms=5000", "log.segment.delete.delay.ms=1000",
)

eventually = partial(until, seconds=PATIENCE_S)


def process_of(pid_file: Path) -> int | None:
    """Returns the process of a node; None if it has ended. Another program may have its number by now."""
    try:
        pid = int(pid_file.read_text())
        command = Path(f"/proc/{pid}/cmdline").read_bytes()
    except (FileNotFoundError, ProcessLookupError, ValueError):
        return None
    config = pid_file.parent / "server.properties"
    return pid if any(os.fsencode(path) in command for path in (config, config.resolve())) else None


def cpu_s_of(task: Path) -> float:
    """Returns the CPU seconds of a process or thread, by its directory in /proc."""
    # The name of the command may hold blanks and parentheses. The fields after it begin with the state.
    fields = (task / "stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def end_process(pid_file: Path, how: signal.Signals) -> None:
    """Ends the process of a node, and returns when it is gone."""
    pid = process_of(pid_file)
    if pid is not None:
        os.kill(pid, how)
        eventually(f"the end of process {pid} after {how.name}", lambda: process_of(pid_file) is None)
    pid_file.unlink(missing_ok=True)


def run_script(*command: str, **environment: str) -> None:
    """Runs a script that starts nodes. It has a session of its own: an interrupt of this program is not for the script."""
    subprocess.run(
        command, cwd=TOP, env={**os.environ, **environment}, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=True, start_new_session=True
    )


class Cluster(ABC):
    """Three nodes that are controllers and brokers, with new directories. That of a cluster in memory is a link."""

    system: ClassVar[str]
    title: ClassVar[str]
    # Each cluster of the system has a directory in this one. The patterns find the pid files of all nodes.
    home: ClassVar[Path]
    pid_files: ClassVar[tuple[str, ...]]
    _numbers: ClassVar[Iterator[int]] = count(1)

    def __init__(self, retention: tuple[str, ...] = RETENTION, in_memory: bool = False) -> None:
        self._retention = retention
        self.directory = self.home / str(next(self._numbers))
        if in_memory:
            self.home.mkdir(parents=True, exist_ok=True)
            self.directory.symlink_to(tempfile.mkdtemp(prefix="bench-cluster-", dir=MEMORY.resolve()))
        # Kafka needs 6 in a row, and the controllers of scripts/cluster listen 1000 higher.
        self.port = reserve_ports(6, 1000)
        # Kinds of loads that this cluster is warmed up for.
        self.warm_for: set[str] = set()
        self.servers = ",".join(f"127.0.0.1:{self.port_of(node)}" for node in NODES)
        self._admin = AdminClient({"bootstrap.servers": self.servers, "log_level": 0, "reconnect.backoff.max.ms": 500})

    @abstractmethod
    def port_of(self, node: int) -> int:
        """Returns the port for clients."""

    @abstractmethod
    def pid_file(self, node: int) -> Path:
        """Returns the file with the process id. server.properties is beside it."""

    @abstractmethod
    def _start_new(self) -> None:
        """Makes the directories of all nodes, and starts them."""

    @abstractmethod
    def _start_again(self, node: int) -> None:
        """Starts a node with the data that it has."""

    def start(self) -> None:
        """Starts all nodes, and returns when they know each other."""
        with INTERRUPTS.deferred():
            self._start_new()
        eventually(f"three brokers of {self.title}", lambda: self.brokers() == set(NODES))

    def start_node(self, node: int) -> None:
        """Starts a node that has ended."""
        with INTERRUPTS.deferred():
            self._start_again(node)

    def end_node(self, node: int, how: signal.Signals) -> None:
        """Ends a node, and returns when its process is gone."""
        end_process(self.pid_file(node), how)

    def signal_node(self, node: int, how: signal.Signals) -> None:
        """Sends a signal that does not end the node."""
        os.kill(self._pids()[NODES.index(node)], how)

    @classmethod
    def end_all(cls) -> None:
        """Ends the nodes of all clusters of this system, also those of a run that was killed."""
        for pattern in cls.pid_files:
            for pid_file in cls.home.glob(pattern):
                end_process(pid_file, signal.SIGKILL)

    @classmethod
    def free_memory(cls) -> None:
        """Removes the clusters in memory, whose nodes must have ended. Only their logs stay, in the place of the link."""
        for link in [path for path in cls.home.glob("*") if path.is_symlink()]:
            target = link.resolve()
            link.unlink()
            if target.exists():
                shutil.copytree(target, link, ignore=shutil.ignore_patterns("data"))
                shutil.rmtree(target)

    def _metadata(self, topic: str | None = None) -> ClusterMetadata:
        """Returns what the cluster tells; nothing while it does not answer."""
        try:
            return self._admin.list_topics(topic, timeout=5)
        except KafkaException:
            return ClusterMetadata()

    def brokers(self) -> set[int]:
        """Returns the nodes that serve clients."""
        return set(self._metadata().brokers)

    def in_sync(self, topic: str) -> set[int]:
        """Returns the nodes whose replicas of a topic are all in sync; none while the cluster does not answer."""
        found = self._metadata(topic).topics.get(topic)
        partitions = found.partitions.values() if found else ()
        return set.intersection(*(set(partition.isrs) for partition in partitions)) if partitions else set()

    def create_topic(self, name: str, partitions: int) -> None:
        """Creates a topic with three replicas of each partition."""
        self._create(NewTopic(name, partitions, len(NODES)))

    def create_topic_on(self, name: str, replicas: list[list[int]], config: dict[str, str]) -> None:
        """Creates a topic whose replicas are on certain nodes. The first of each partition leads."""
        self._create(NewTopic(name, len(replicas), replica_assignment=replicas, config=config))

    def _create(self, topic: NewTopic) -> None:
        self._admin.create_topics([topic])[topic.topic].result()

    def _pids(self) -> list[int]:
        pids = [process_of(self.pid_file(node)) for node in NODES]
        ended = [node for node, pid in zip(NODES, pids) if pid is None]
        if ended:
            raise RuntimeError(f"nodes {ended} of {self.title} have ended by themselves")
        return [pid for pid in pids if pid is not None]

    def cpu_s(self) -> list[float]:
        """Returns the CPU seconds that each node has used since its start."""
        return [cpu_s_of(Path(f"/proc/{pid}")) for pid in self._pids()]

    def _threads(self) -> list[Path]:
        return [thread for pid in self._pids() for thread in Path(f"/proc/{pid}/task").iterdir()]

    def compiler_s(self) -> float:
        """Returns the CPU seconds that the JIT compilers of all nodes have used."""
        total = 0.0
        for thread in self._threads():
            with suppress(FileNotFoundError, ProcessLookupError):
                total += cpu_s_of(thread) if "Compiler" in (thread / "comm").read_text() else 0
        return total

    @contextmanager
    def on_all_cores(self) -> Iterator[None]:
        """Lends the nodes the cores of the load, too."""
        def pin(cpus: set[int]) -> None:
            for thread in self._threads():
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), cpus)
        own = os.sched_getaffinity(self._pids()[0])
        pin(own | os.sched_getaffinity(0))
        yield
        pin(own)

    def memory_mib(self) -> list[float]:
        """Returns the resident memory of each node."""
        def resident(pid: int) -> float:
            lines = Path(f"/proc/{pid}/status").read_text().splitlines()
            return next(int(line.split()[1]) / 1024 for line in lines if line.startswith("VmRSS:"))
        return [resident(pid) for pid in self._pids()]

    def written_mib(self) -> float:
        """Returns how much all nodes together have written to the disk since their start."""
        def written(pid: int) -> float:
            lines = Path(f"/proc/{pid}/io").read_text().splitlines()
            return next(int(line.split()[1]) / 2**20 for line in lines if line.startswith("write_bytes:"))
        return sum(written(pid) for pid in self._pids())


class Coreline(Cluster):
    """By scripts/cluster."""

    system, title = "coreline", "Coreline"
    home = Path(os.environ["CORELINE_DATA"])
    pid_files = ("*/coreline-cluster/node-*/pid",)
    # What a node plans that has one core of this size of machine to itself; scripts/cluster sets less.
    settings = (
        "coreline.journal.bytes=268435456", "coreline.unflushed.bytes=134217728", "queued.max.request.bytes=134217728",
    )

    def port_of(self, node: int) -> int:
        return self.port + node - 1

    def pid_file(self, node: int) -> Path:
        return self.directory / "coreline-cluster" / f"node-{node}" / "pid"

    def _start_new(self) -> None:
        self._script(str(len(NODES)), *self._retention, *self.settings)

    def _start_again(self, node: int) -> None:
        self._script("start", str(node))

    def _script(self, *arguments: str) -> None:
        run_script("taskset", "-c", BROKER_CPU, "scripts/cluster", *arguments, CORELINE_TEST_DIR=str(self.directory), PORT=str(self.port))


class Kafka(Cluster):
    """By scripts/kafka, with Kafka's defaults."""

    system, title = "kafka", f"Kafka {os.environ.get('KAFKA_VERSION', '')}"
    home = Path(os.environ["KAFKA_HOME_DIR"]) / "bench-cluster"
    pid_files = ("*/broker.pid", "*/node-*/broker.pid")

    def port_of(self, node: int) -> int:
        return self.port + 2 * (node - 1)

    def pid_file(self, node: int) -> Path:
        return (self.directory if node == 1 else self.directory / f"node-{node}") / "broker.pid"

    def _start_new(self) -> None:
        self._script("format", str(self.port), *self._retention, "default.replication.factor=3", "min.insync.replicas=2")
        for node in NODES:
            self._start_again(node)

    def _start_again(self, node: int) -> None:
        self._script("run", str(node))
        # The script does not wait until its shell has become the node.
        eventually(f"the process of node {node} of Kafka", lambda: process_of(self.pid_file(node)), seconds=30)

    def _script(self, *arguments: str) -> None:
        name = str(self.directory.relative_to(self.home.parent))
        run_script("scripts/kafka", *arguments, KAFKA_NODE=name, KAFKA_NODES=str(len(NODES)), KAFKA_CPUS=BROKER_CPU)
