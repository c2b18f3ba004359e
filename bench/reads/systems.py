"""A cluster of Coreline or of Kafka on one core: its topics, its caches and its counters."""

import os
import ssl
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from bench.reads.clients import Group, JavaConsumers, Load
from bench.reads.figures import Counters
from bench.sites.systems import KafkaNode
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ClusterMetadata  # type: ignore[attr-defined]
from confluent_kafka.cimpl import NewTopic
from harness.fetches import PARTITION_BYTES
from harness.nodes import Cluster, Node, Settings, run, until
from harness.paths import TESTING

TICKS = os.sysconf("SC_CLK_TCK")
# A batch is a little smaller than this, and a large one must not fall below the 128 KiB of a direct write.
SMALL, LARGE = 16 << 10, 132 << 10


@dataclass
class Options:
    """See scripts/bench/reads."""

    systems: list[str]
    only: str
    runs: int
    mib: int
    warmup: int
    broker_cpu: int
    load_cpu: int
    tls: bool
    settings: list[str]


@contextmanager
def on_cores(*cores: int) -> Iterator[None]:
    before = os.sched_getaffinity(0)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, before)


def stat_fields(task: Path) -> list[str]:
    """Returns the fields after the name of a process or thread in /proc."""
    return (task / "stat").read_text().rpartition(")")[2].split()


def cpu_seconds(task: Path) -> float:
    return sum(map(int, stat_fields(task)[11:13])) / TICKS


class System(Cluster):
    name: str

    def __init__(self, home: Path, count: int, options: Options) -> None:
        ids = range(1, count + 1)
        settings = {
            "min.insync.replicas": min(count, 2),
            "default.replication.factor": count,
            "auto.create.topics.enable": "false",
            "log.segment.delete.delay.ms": 200,
        }
        super().__init__(home, settings, brokers=ids, controllers=ids, protocol="SSL" if options.tls else "PLAINTEXT")
        self.options, self.backlog_bytes = options, options.mib << 20
        self.topics: set[str] = set()
        self.java: JavaConsumers | None = None
        # Set if repeated reads of a backlog are cold only with a cache of this size.
        self.small_cache_bytes: int | None = None
        self._loads: list[Load] = []
        self._writeback_s = 0.0
        self._tls: ssl.SSLContext | None = None
        self._client_file = home / "client.properties"
        self._client_file.touch()
        security = self._enable_tls() if options.tls else {}
        self._admin = AdminClient({"bootstrap.servers": self.address(1), "log_level": 0, "reconnect.backoff.max.ms": 200, **security})

    def _enable_tls(self) -> dict[str, str]:
        """Returns the settings for librdkafka."""
        ca, key = self.home / "tls/ca.pem", self.home / "tls/node.pem"
        run(TESTING / "system/conformance/secure/prepare.sh", "certificates", ca.parent)
        trust = ["ssl.truststore.type=PEM", f"ssl.truststore.location={ca}"]
        for node in self.nodes.values():
            node.configure(*trust, "ssl.keystore.type=PEM", f"ssl.keystore.location={key}")
            node.configure("security.inter.broker.protocol=SSL", "listener.security.protocol.map=SSL:SSL,CONTROLLER:PLAINTEXT")
        self._client_file.write_text("\n".join(["security.protocol=SSL", *trust]))
        self._tls = ssl.create_default_context(cafile=ca)
        return {"security.protocol": "SSL", "ssl.ca.location": str(ca)}

    def launch(self) -> None:
        self.format(*self.ids)
        self.spawn(*self.ids)
        until("all brokers serve", lambda: len(self._metadata().brokers) == len(self.ids))

    def begin(self) -> None:
        self.launch()
        self.create("warm", 12)
        self.warm_up()
        self.pin()
        self.delete("warm")
        self.settle(1)

    def warm_up(self) -> None:
        for batch in SMALL, LARGE:
            self.load("warm", "--bytes", self.backlog_bytes // 64, "--batch-bytes", batch).wait()
        if len(self.ids) == 1:
            self.group("warm", 12, SMALL).read()

    def pin(self) -> None:
        """Moves nodes that have started on both cores to that of the servers."""

    def settle(self, seconds: float = 0.3) -> None:
        """Returns when all records are in their segments on the device."""
        raise NotImplementedError

    def make_cold(self, cache_bytes: int | None = None) -> None:
        """Leaves no records in memory. `cache_bytes` limits the broker's own cache until the next call."""
        self.settle(1)
        self[1].evict()

    def close(self) -> None:
        for client in filter(None, (*self._loads, self.java)):
            client.close()
        del self._admin
        super().close()

    def load(self, topic: str, *flags: object, mode: str = "produce") -> Load:
        target = ("--bootstrap-server", self.address(1), "--command-config", self._client_file, "--topic", topic)
        self._loads.append(Load(self.home / f"load{len(self._loads)}.json", mode, *target, *flags))
        return self._loads[-1]

    def group(self, topic: str, partitions: int, partition_bytes: int = PARTITION_BYTES) -> Group:
        return Group(self.port(1), self._tls, topic, partitions, partition_bytes)

    def create(self, topic: str, partitions: int, leaders: Sequence[int] = ()) -> None:
        """Creates a topic on all nodes. Each partition gets a record, so that all replicas have their files."""
        leaders = leaders or self.ids
        replicas = [sorted(self.ids, key=lambda n: n != leaders[p % len(leaders)]) for p in range(partitions)]
        self._admin.create_topics([NewTopic(topic, partitions, replica_assignment=replicas)], request_timeout=60)[topic].result()
        self.topics.add(topic)
        until(f"{topic} is in sync", lambda: self.in_sync(topic) == self.ids)
        self.load(topic, mode="probe").wait()

    def delete(self, *topics: str) -> None:
        """Returns when the segments are gone, so that their removal disturbs no measurement."""
        for topic in topics:
            self._admin.delete_topics([topic], request_timeout=60)[topic].result()
            self.topics.remove(topic)
        until(f"the files of {topics} are removed", lambda: not any(any(self.home.glob(f"node?/{topic}-*")) for topic in topics))
        run("sync", "--file-system", self.home)

    def _metadata(self) -> ClusterMetadata:
        self.check_running()
        try:
            return self._admin.list_topics(timeout=2)
        except KafkaException:
            return ClusterMetadata()

    def in_sync(self, topic: str) -> list[int]:
        """Returns the nodes that are in sync in all partitions."""
        found = self._metadata().topics.get(topic)
        return [n for n in self.ids if found and found.partitions and all(n in partition.isrs for partition in found.partitions.values())]

    def device_bytes(self, direction: str) -> int:
        return sum(self[n].process_io(f"{direction}_bytes") for n in self.running)

    def threads(self) -> list[Path]:
        return [thread for n in self.running for thread in Path(f"/proc/{self[n].pid}/task").iterdir()]

    def jit_seconds(self) -> float:
        return 0

    def counters(self) -> Counters:
        processes = [Path(f"/proc/{self[n].pid}") for n in self.running]
        cores = [line.split() for line in Path("/proc/stat").read_text().splitlines() if line.startswith("cpu")]
        # User, nice, system, irq and softirq.
        busy = {fields[0]: sum(int(fields[n]) for n in (1, 2, 3, 6, 7)) / TICKS for fields in cores}
        clients = sum(os.times()[:4]) - self._writeback_s + (cpu_seconds(Path(f"/proc/{self.java.process.pid}")) if self.java else 0)
        return Counters(
            servers_s=sum(map(cpu_seconds, processes)),
            core_s=busy[f"cpu{self.options.broker_cpu}"],
            machine_s=busy["cpu"] - clients,
            jit_s=self.jit_seconds(),
            read_bytes=self.device_bytes("read"),
            written_bytes=self.device_bytes("write"),
            faults=sum(int(stat_fields(process)[7]) for process in processes),
        )


class Coreline(System):
    name = "coreline"

    def __init__(self, home: Path, count: int, options: Options) -> None:
        super().__init__(home, count, options)
        for node in self.nodes.values():
            # 3 nodes that saturate one core must not take each other for stalled.
            node.configure("coreline.cores=1", "coreline.stall.threshold.ms=10000", *options.settings)
            node.launcher = ["taskset", "-c", options.broker_cpu]

    def settle(self, seconds: float = 0.3) -> None:
        for _ in range(60):
            before = self.device_bytes("write")
            time.sleep(seconds)
            if self.device_bytes("write") - before < 200_000:
                return

    def make_cold(self, cache_bytes: int | None = None) -> None:
        self.stop(1)
        self[1].arguments = ["--config", self[1].config, *([f"--override=coreline.cache.bytes={cache_bytes}"] if cache_bytes else [])]
        self[1].start()
        for topic in self.topics:
            self.load(topic, mode="probe").wait()
        super().make_cold()


class Kafka(System):
    """It starts and warms up on both cores, to save time. It is not restarted for cold reads, and so keeps its compiled code."""

    name = "kafka"

    def create_node(self, n: int, *settings: Settings) -> Node:
        # 3 nodes that saturate one core must not take each other for dead.
        timeouts = {"broker.session.timeout.ms": 18000, "controller.quorum.fetch.timeout.ms": 10000}
        # By default, it removes no files in its first 30 s.
        return KafkaNode(self.home, f"node{n}", *settings, timeouts, "log.initial.task.delay.ms=1000")

    def format(self, *ids: int) -> None:
        for node in (self[n] for n in ids):
            assert isinstance(node, KafkaNode)
            node.launcher = ["taskset", "-c", f"{self.options.broker_cpu},{self.options.load_cpu}"]
            node.format(self.cluster_id)

    def warm_up(self) -> None:
        end = time.monotonic() + self.options.warmup
        super().warm_up()
        while time.monotonic() < end:
            self.load("warm", "--seconds", 3, "--record-size", 16, "--batch-bytes", 512, "--request-bytes", 2048).wait()
            self.load("warm", "--seconds", 2, "--record-size", 16, "--rate", 5000, mode="both").wait()
            super().warm_up()

    def pin(self) -> None:
        # The second pass finds the threads that were born during the first.
        for _ in range(2):
            for thread in self.threads():
                with suppress(ProcessLookupError):
                    os.sched_setaffinity(int(thread.name), {self.options.broker_cpu})

    def settle(self, seconds: float = 0.3) -> None:
        """Does at once, and on the servers' core, the writeback that the kernel would do later."""
        began = time.thread_time()
        with on_cores(self.options.broker_cpu):
            for path in self.home.glob("node?/*/*.log"):
                with suppress(FileNotFoundError), path.open("rb") as file:
                    os.fdatasync(file)
        self._writeback_s += time.thread_time() - began

    def jit_seconds(self) -> float:
        seconds = 0.0
        for thread in self.threads():
            with suppress(OSError):
                seconds += cpu_seconds(thread) if "Compiler" in (thread / "comm").read_text() else 0
        return seconds
