"""Measures tiered storage: bench.py DIRECTORY PART…. See scripts/bench/tier.

The shard of the measured broker has the first CPU. The store and the clients share the others, where those that only make load have the lowest priority.
For `latency`, the broker's other threads have only the first CPU, too: as on a machine with a shard on each core, they compete with the shard.
"""

import json
import os
import shutil
import statistics
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from kafka.record.util import calc_crc32c
from harness.stores.mock import Mock
from harness.nodes import BINARY, Cluster, http_get, run, until
from harness.stores.stores import KEY, PREFIX, SECRET, serve

HOME = Path(sys.argv[1])
MIB = 1 << 20
SIZE = int(os.environ.get("MIB", 4096)) * MIB
RECORD = 16 << 10
DELAY = 0.05
# Bytes per second, for uploads and for downloads.
QUOTA = 20 * MIB
# Of `latency`. A round has 15 records beyond its p99. Its warm-up covers the producer's connection and the start of the transfers.
ROUNDS, ROUND_S, ROUND_WARMUP_S = 9, 1.5, 0.25
CPUS = sorted(os.sched_getaffinity(0))
OTHER_CPUS = CPUS[1:] or CPUS
COLD = {"remote.storage.enable": "true", "local.retention.ms": "1"}


def in_background(work: Callable[[], Any]) -> Any:
    """Runs `work` on a thread with the lowest priority, which the threads and processes that it starts inherit."""

    def lowered() -> Any:
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        return work()

    return ThreadPoolExecutor(1).submit(lowered)


class Measured(Cluster):
    """Node 1 is the controller and the measured broker. Node 2 is started on demand."""

    def __init__(self) -> None:
        shutil.rmtree(HOME, ignore_errors=True)
        HOME.mkdir(parents=True)
        self.store = Mock()
        settings = {
            **{f"coreline.{name}.bytes": 64 * MIB for name in ("journal", "unflushed", "cache")},
            "log.segment.bytes": 32 * MIB,
            "log.segment.delete.delay.ms": 0,
            "log.retention.ms": -1,
            "remote.log.manager.task.interval.ms": 100,
            PREFIX + "url": "s3://tiers",
            PREFIX + "endpoint": f"http://127.0.0.1:{in_background(lambda: serve(self.store.respond, None)).result()}",
            PREFIX + "access.key.id": KEY,
            PREFIX + "secret.access.key": SECRET,
        }
        super().__init__(HOME, settings, brokers=[1, 2], controllers=[1])
        for n, node in self.nodes.items():
            node.configure({"coreline.cores": f"{CPUS[(n - 1) % len(CPUS)]},", "coreline.http.listener": self.address(n, 2)})
            node.launcher = ["taskset", "-c", ",".join(map(str, CPUS))]
        self.server = self.address(1)
        self.client = {"bootstrap.servers": self.server, "log_level": 0, "reconnect.backoff.max.ms": 100}
        self.format(1, 2)
        self.start(1)
        self.admin = AdminClient(self.client)

    def bench(self, mode: str, topic: str, *options: object, launcher: Sequence[str] = ()) -> Any:
        result = HOME / f"{threading.get_ident()}.json"
        result.unlink(missing_ok=True)
        run(*launcher, BINARY, "bench", mode, "--bootstrap-server", self.server, "--topic", topic, "--json", result, *options, seconds=240)
        return json.loads(result.read_text())

    def create(self, topic: str, settings: dict[str, str], partitions: int = 1) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, replica_assignment=[[1]] * partitions, config=settings)])[topic].result(60)

    def fill(self, topic: str, size: int, record: int = RECORD, partitions: int = 1) -> None:
        self.bench("produce", topic, "--partitions", partitions, "--record-size", record, "--bytes", size, "--warmup", 0)

    def alter(self, topic: str, settings: dict[str, str]) -> None:
        entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
        [future] = self.admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)]).values()
        future.result(60)

    def offsets(self, topic: str, which: str) -> list[int]:
        lines = run("kafka-get-offsets", "--bootstrap-server", self.server, "--topic", topic, "--time", which).split()
        return [int(line.split(":")[2]) for line in lines]

    def cold_topic(self, topic: str, size: int, record: int = RECORD, partitions: int = 1) -> int:
        """Creates a topic whose records are all in the store only, and returns their size."""
        self.create(topic, {"segment.bytes": str(32 * MIB)}, partitions)
        self.fill(topic, size, record, partitions)
        self.alter(topic, COLD)
        until("all records have left the disk", lambda: self.offsets(topic, "earliest-local") == self.offsets(topic, "latest"))
        return self.metric("remotelogsizebytes", topic)

    def metric(self, name: str, topic: str) -> int:
        page = http_get(self.address(1, 2), "/metrics")
        lines = (line for line in page.splitlines() if line.startswith(f"kafka_server_brokertopicmetrics_{name}") and f'topic="{topic}"' in line)
        return sum(int(float(line.split()[-1])) for line in lines)


def show(what: str, figure: str, goal: str) -> None:
    print(f"{what}: {figure} (goal: {goal})", flush=True)


def quartiles(values: Sequence[float]) -> str:
    """Writes the median, and the range of the middle half."""
    low, middle, high = statistics.quantiles(values, method="inclusive")
    return f"{middle:.2f} ({low:.2f} to {high:.2f})"


def reads(cluster: Measured) -> None:
    store, size = cluster.store, cluster.cold_topic("long", 2 * SIZE)
    rates = []
    for store.delay in (0, DELAY):
        store.read_bytes = 0
        rates.append(size / cluster.bench("consume", "long")["seconds"] / 1e6)
    show(
        f"one consumer of {size / 1024 / MIB:.0f} GiB, 50 ms per request",
        f"{rates[1]:.0f} MB/s, {rates[1] / rates[0]:.0%} of {rates[0]:.0f} MB/s without delay",
        "at least 80%",
    )
    whole, store.read_bytes, before = store.read_bytes / size, 0, cluster.metric("bytesout", "long")
    cluster[1].run("consume", "long", "--offset", "beginning", "--max-messages", 50 * MIB // RECORD)
    time.sleep(1)
    part = store.read_bytes / (cluster.metric("bytesout", "long") - before)
    show("bytes downloaded per byte served", f"{whole:.2f} for the whole log, {part:.2f} for its first 50 MiB", "at most 1.2")
    store.delay = 0
    size = cluster.cold_topic("shared", SIZE // 8)
    store.delay, store.read_bytes = DELAY, 0
    with ThreadPoolExecutor(10) as pool:
        list(pool.map(lambda _: cluster.bench("consume", "shared"), range(10)))
    show("downloads for 10 consumers of one range", f"{store.read_bytes / size:.2f}", "1")


def partitions(cluster: Measured) -> None:
    size = cluster.cold_topic("wide", SIZE // 2, partitions=100)
    ends, positions, slowest = cluster.offsets("wide", "latest"), [0] * 100, None
    cluster.store.delay, began = DELAY, time.monotonic()
    consumer = Consumer({**cluster.client, "group.id": "bench", "enable.auto.commit": False, "fetch.queue.backoff.ms": 1})
    consumer.assign([TopicPartition("wide", partition, 0) for partition in range(100)])
    while positions != ends:
        assert time.monotonic() < began + 120, positions
        for message in consumer.consume(100, 0.1):
            assert not message.error(), message.error()
            positions[message.partition()] = message.offset() + 1
            if slowest is None and positions[message.partition()] == ends[message.partition()]:
                slowest = min(position / end for position, end in zip(positions, ends, strict=True))
    rate, waste = size / (time.monotonic() - began) / 1e6, cluster.store.read_bytes / size
    consumer.close()
    figure = f"the slowest is at {slowest:.0%} when the first ends; {rate:.0f} MB/s, {waste:.2f} bytes downloaded per byte"
    show("100 cold partitions, 50 ms per request", figure, "they advance together")


def latency(cluster: Measured) -> None:
    store = cluster.store
    cluster.cold_topic("old", SIZE // 8)
    cluster.create("live", {"remote.storage.enable": "true"})
    cluster.create("backlog", {})
    cluster.fill("backlog", SIZE * 3 // 2)

    # Even with their lowest priority, the store and the replay can keep the producer from its core until the kernel's next tick.
    launcher = ["chrt", "--fifo", "1"]
    if subprocess.run([*launcher, "true"], capture_output=True).returncode != 0:
        print("The producer may not have a real-time priority, so its own waits for a core count as latency.")
        launcher = []

    def p99() -> float:
        result = cluster.bench("produce", "live", "--rate", 1000, "--seconds", ROUND_S, "--warmup", ROUND_WARMUP_S, launcher=launcher)
        return float(dict(result["latency"]["percentiles_us"])[99]) / 1000

    def replay(is_over: threading.Event) -> None:
        while not is_over.is_set():
            with subprocess.Popen([BINARY, "bench", "consume", "--bootstrap-server", cluster.server, "--topic", "old"], stdout=subprocess.DEVNULL) as consumer:
                while consumer.poll() is None and not is_over.wait(0.02):
                    pass
                assert not consumer.returncode, "the replay failed"
                consumer.kill()

    def alone() -> float:
        """Returns the p99 once the transfers of the previous round have ended."""

        def is_at_rest() -> bool:
            before = store.written_bytes, store.read_bytes
            # Longer than an object of 8 MiB takes at the rate of the quota.
            time.sleep(0.5)
            return before == (store.written_bytes, store.read_bytes)

        until("the transfers have ended", is_at_rest)
        return p99()

    def beside_tiering() -> tuple[float, float, float, float]:
        """Returns the p99, that of a timer on the producer's core, and the rates of uploads and downloads in MB/s."""
        is_over = threading.Event()
        replaying = in_background(lambda: replay(is_over))
        cluster.alter("backlog", {"remote.storage.enable": "true", "remote.log.copy.disable": "false"})
        began, written, read = time.monotonic(), store.written_bytes, store.read_bytes
        ticker = [*(launcher and ["chrt", "--fifo", "2"]), sys.executable, "-IS", Path(__file__).with_name("ticker.py"), ROUND_WARMUP_S, ROUND_S]
        timer = ThreadPoolExecutor(1).submit(run, *ticker)
        loaded, seconds = p99(), time.monotonic() - began
        figures = loaded, float(timer.result()), (store.written_bytes - written) / seconds / 1e6, (store.read_bytes - read) / seconds / 1e6
        assert cluster.metric("remotecopylagbytes", "backlog") > 0, "the backlog was too small: increase MIB"
        cluster.alter("backlog", {"remote.log.copy.disable": "true"})
        is_over.set()
        replaying.result()
        return figures

    # On a virtual machine, memory that the mock touches for the first time stops the producer's core for milliseconds.
    store.discards_data = True
    cluster[1].launcher = ["taskset", "-c", CPUS[0]]
    for quota in (None, QUOTA):
        cluster.stop(1)
        cluster[1].configure({f"remote.log.manager.{kind}.max.bytes.per.second": quota for kind in ("copy", "fetch")})
        cluster.start(1)
        p99()
        before, loaded, timers, uploads, downloads = zip(*[(alone(), *beside_tiering()) for _ in range(ROUNDS)], strict=True)
        # Each round is compared with the seconds before it, because the speed of a machine drifts.
        ratios = [during / without for during, without in zip(loaded, before, strict=True)]
        what = f"p99 of a producer beside uploads of {statistics.median(uploads):.0f} MB/s and a replay of {statistics.median(downloads):.0f} MB/s"
        show(what, f"{quartiles(loaded)} ms, alone {quartiles(before)} ms, {quartiles(ratios)} times", "at most 2 times")
        rounds = ", ".join(f"{producer:.1f}/{timer:.1f}" for producer, timer in sorted(zip(loaded, timers, strict=True)))
        print(f"  each round's p99 of the producer/of a timer on its core, in ms: {rounds}", flush=True)


def write_history(store: Mock, key: str, count: int) -> None:
    """Replaces a manifest by one with `count` objects of 8 MiB, in the formats of src/tiering/manifest.rs. The objects are empty."""
    folder, old = key.removesuffix("manifest"), store.objects[key][0]
    for name in [name for name in store.objects if name.startswith(folder)]:
        store.delete(name)
    offsets_at = 44 + 4 + struct.unpack_from(">I", old, 44)[0]
    end, epochs = struct.unpack_from(">q8xI", old, offsets_at + 8)
    layout = struct.Struct(">qQQBqQqqQI")

    def sealed(body: bytes) -> bytes:
        return body + struct.pack(">I", calc_crc32c(body))

    def add(base: int, sequence: int, level: int, end: int, body: bytes) -> bytes:
        store.put(f"{folder}{sequence // 1024}/{base:020}-{sequence}-{0:016x}.{'page' if level else 'data'}", body)
        return layout.pack(base, sequence, 0, level, end, 8 * MIB * 256**level, 0, 0, 0, len(body))

    levels: list[list[bytes]] = [[], [], []]
    for number in range(count):
        last = end * (number + 1) // count
        levels[0].append(add(end * number // count, number, 0, last, b""))
        for level in (0, 1):
            if len(levels[level]) == 256:
                page = sealed(b"CTP1" + struct.pack(">QI", 0, 256) + b"".join(levels[level]))
                levels[level + 1].append(add(layout.unpack(levels[level][0])[0], number, level + 1, last, page))
                levels[level] = []
    entries = levels[2] + levels[1] + levels[0]
    head = old[:4] + struct.pack(">Q", count + 1) + old[12 : offsets_at + 28 + 12 * epochs]
    store.put(key, sealed(head + struct.pack(">I", len(entries)) + b"".join(entries) + struct.pack(">I", 0)))


def history(cluster: Measured) -> None:
    store = cluster.store
    cluster.cold_topic("history", 16 * 1_100_000, record=16)
    [key] = [key for key in store.objects if key.endswith("/manifest")]
    cluster.stop(1)
    for count in (100, 100_000, 1_000_000):
        write_history(store, key, count)
        orphan = f"{key.removesuffix('manifest')}{count // 1024}/{0:020}-{count}-{1:016x}.data"
        store.put(orphan, b"")
        store.deletions, times = 0, []
        for is_last in (False, False, True):
            began = time.monotonic()
            cluster[1].start()
            assert cluster.offsets("history", "earliest") == [0]
            times.append(time.monotonic() - began)
            if is_last:
                until("the broker has searched all objects for orphans", lambda orphan=orphan: orphan not in store.objects)
                assert (store.deletions, cluster.metric("remotelogsizebytes", "history")) == (1, count * 8 * MIB)
                peak = cluster[1].process_status("VmHWM") / 1024
            cluster.stop(1)
        figure = f"startup {statistics.median(times):.2f} s, peak memory {peak:.0f} MiB, manifest {len(store.objects[key][0]) / 1024:.0f} KiB"
        show(f"{count:,} remote objects", figure, "no growth")


def replica(cluster: Measured) -> None:
    def assign(replicas: list[int]) -> None:
        (HOME / "plan.json").write_text(json.dumps({"version": 1, "partitions": [{"topic": "big", "partition": 0, "replicas": replicas}]}))
        run("kafka-reassign-partitions", "--bootstrap-server", cluster.server, "--execute", "--reassignment-json-file", HOME / "plan.json")

    def until_in_sync(replicas: list[int], action: Callable[[], object]) -> float:
        began = time.monotonic()
        action()
        while sorted(cluster.admin.list_topics("big", 30).topics["big"].partitions[0].isrs) != replicas:
            assert time.monotonic() < began + 180, "the replica does not get in sync"
            time.sleep(0.01)
        return time.monotonic() - began

    def measure() -> tuple[float, float]:
        added = until_in_sync([1, 2], lambda: assign([1, 2]))
        until_in_sync([1], lambda: cluster.stop(2))
        shutil.rmtree(cluster[2].data)
        cluster.format(2)
        os.sync()
        return added, until_in_sync([1, 2], cluster[2].start)

    size = 2 * SIZE
    cluster.create("big", {})
    cluster.fill("big", size)
    cluster.start(2)
    plain = measure()
    until_in_sync([1], lambda: assign([1]))
    cluster.alter("big", {"remote.storage.enable": "true", "local.retention.bytes": str(size // 20)})
    [end] = cluster.offsets("big", "latest")
    until("95 % have left the disk", lambda: (end - cluster.offsets("big", "earliest-local")[0]) * RECORD <= size // 20 + 32 * MIB)
    until("the deleted segments are gone", lambda: not list(HOME.glob("node?/*/*.deleted")) and not list(HOME.glob("node2/big-*")))
    os.sync()
    for what, without, tiered in zip(("a new broker", "a replaced disk, including startup"), plain, measure(), strict=True):
        figure = f"{tiered:.2f} s, {without / tiered:.1f} times sooner than {without:.2f} s"
        show(f"in sync with 95 % of {size / 2**30:.1f} GiB tiered, {what}", figure, "at least 10 times")


os.sched_setaffinity(0, OTHER_CPUS)
for part in sys.argv[2:]:
    with Measured() as measured:
        {"reads": reads, "partitions": partitions, "latency": latency, "history": history, "replica": replica}[part](measured)
    measured.store.objects.clear()
