"""One run of each row. The backlogs stay for the rows that follow; every other topic is deleted by the row that created it.

Writes are timed until their acknowledgement, and charged until they are on the device. For 10 s after a topic's first records, Coreline
has light clients, and so a window for writes, as it always has where groups commit offsets.
"""

import math
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import replace
from signal import SIGTERM
from typing import NamedTuple

from bench.reads.clients import JavaConsumers, LightProducer
from bench.reads.figures import Measurement
from bench.reads.systems import LARGE, SMALL, Coreline, System
from harness.nodes import Failure, until


class Backlog(NamedTuple):
    topic: str
    partitions: int
    batch_bytes: int

    def __str__(self) -> str:
        return f"{self.partitions} partition{'s' * (self.partitions > 1)}"


ONE, HUNDRED = Backlog("one", 1, LARGE), Backlog("hundred", 100, SMALL)
GROUPS = 4
# Of groups that read at once, each starts when the one before it has read this share of the backlog.
LEAD = 1 / 16


class Meter:
    """Counts from its creation until `stop`."""

    def __init__(self, system: System, row: str) -> None:
        self._system, self._row, self._before, self.began = system, row, system.counters(), time.monotonic()

    def elapsed(self) -> float:
        return time.monotonic() - self.began

    def stop(self, size: int, seconds: float = 0, cold_bytes: int = 0) -> Measurement:
        return Measurement(self._system.name, self._row, size, seconds or self.elapsed(), self._system.counters().since(self._before), cold_bytes)


def write(system: System, backlog: Backlog, row: str = "") -> Measurement:
    if backlog.topic not in system.topics:
        system.create(backlog.topic, backlog.partitions)
    meter = Meter(system, f"{row}, {backlog}, {backlog.batch_bytes >> 10} KiB batches")
    done = system.load(backlog.topic, "--bytes", system.backlog_bytes, "--batch-bytes", backlog.batch_bytes).result()
    caveat = "a replica fell out of sync" * (system.in_sync(backlog.topic) != system.ids)
    system.settle()
    return replace(meter.stop(done.size, done.seconds), caveat=caveat)


def write_missing(system: System, *backlogs: Backlog) -> None:
    for backlog in backlogs:
        if backlog.topic not in system.topics:
            write(system, backlog)


def read(system: System, backlog: Backlog, row: str, is_cold: bool = False) -> Measurement:
    group = system.group(backlog.topic, backlog.partitions)
    meter = Meter(system, f"{row}, {backlog}")
    if group.read() < system.backlog_bytes:
        raise Failure(f"read {group.size} bytes of {backlog.topic}, expected at least {system.backlog_bytes}")
    return meter.stop(group.size, cold_bytes=group.size * is_cold)


def recent(system: System) -> Iterator[Measurement]:
    if system.topics:
        # Each run begins with an empty cache, as the first one does.
        system.delete(*system.topics)
        system.make_cold()
    for backlog in ONE, HUNDRED:
        yield write(system, backlog, "a write")
        time.sleep(3)
        yield read(system, backlog, "a read 3 s later")
        if "b" in system.options.only:
            yield read(system, backlog, "b read by a second group")


def cold(system: System) -> Iterator[Measurement]:
    write_missing(system, ONE, HUNDRED)
    system.make_cold()
    for backlog in ONE, HUNDRED:
        yield read(system, backlog, "c cold", is_cold=True)
    system.make_cold()
    groups = [system.group(HUNDRED.topic, HUNDRED.partitions) for _ in range(GROUPS)]
    meter = Meter(system, f"c cold, {HUNDRED}, {GROUPS} groups")
    with ThreadPoolExecutor(GROUPS) as pool:
        reads = []
        for group in groups:
            reads.append(pool.submit(group.read))
            until("a group has its lead", lambda: group.size >= LEAD * system.backlog_bytes or reads[-1].done(), pause=0.005)
        size = sum(one.result() for one in reads)
    yield meter.stop(size, cold_bytes=size // GROUPS)


def cold_with_java(system: System) -> Iterator[Measurement]:
    write_missing(system, ONE, HUNDRED)
    if not system.java:
        system.java = JavaConsumers(system.servers)
        # These passes compile the consumer.
        for backlog in 2 * (ONE, HUNDRED):
            system.java.read(backlog.topic, backlog.partitions)
    for groups, backlogs in (1, [ONE, HUNDRED]), (GROUPS, [HUNDRED]):
        system.make_cold()
        for backlog in backlogs:
            meter = Meter(system, f"h cold, Java, {backlog}" + f", {groups} groups" * (groups > 1))
            done = system.java.read(backlog.topic, backlog.partitions, groups, int(LEAD * system.backlog_bytes))
            yield meter.stop(done.size, done.seconds, done.size // groups)


def tail(system: System) -> Iterator[Measurement]:
    """The figures are per byte written."""
    system.create("tail", 12)
    groups, written = [system.group("tail", 12) for _ in range(GROUPS)], math.inf
    meter = Meter(system, f"d write, 12 partitions, {GROUPS} groups follow")
    with ThreadPoolExecutor(GROUPS) as pool:
        reads, size = [pool.submit(group.read, lambda group: group.is_at_end and group.size >= written) for group in groups], 0
        try:
            size = system.load("tail", "--bytes", system.backlog_bytes, "--batch-bytes", SMALL).result().size
        finally:
            written = size
        lag = max(size - min(group.size for group in groups), 0)
        for one in reads:
            one.result()
    seconds = meter.elapsed()
    system.settle()
    yield replace(meter.stop(size, seconds), more={"final lag, MiB": lag / 2**20})
    system.delete("tail")


def read_beside(system: System, name: str, seconds: float, *flags: object) -> Measurement:
    """Reads the backlog repeatedly while a producer runs. The costs include those of the writes."""
    alone = system.load("live", "--seconds", seconds, *flags).result()
    system.settle()
    idle, load, size = system.device_bytes("write"), system.load("live", "--seconds", seconds, *flags), 0
    until("the producer writes", lambda: system.device_bytes("write") > idle + 50_000 or not load.is_running(), pause=0.01)
    meter = Meter(system, f"g cold, beside {name}")
    while load.is_running() and meter.elapsed() < seconds - 0.1:
        system[1].evict(ONE.topic)
        size += system.group(ONE.topic, 1).read(lambda group: group.is_at_end or meter.elapsed() >= seconds - 0.1)
    elapsed, beside = meter.elapsed(), load.result()
    measured = meter.stop(size, elapsed, max(size, 1))
    measured.more = {"producer's p99, ms": beside.p99_ms, "its p99 alone, ms": alone.p99_ms}
    if "--rate" not in flags:
        measured.more |= {"producer's MB/s": beside.size / 1e6 / beside.seconds, "its MB/s alone": alone.size / 1e6 / alone.seconds}
    if system.small_cache_bytes:
        measured.caveat = f"coreline.cache.bytes={system.small_cache_bytes}, so that repeated reads are cold"
    system.settle()
    return measured


def beside_producers(system: System) -> Iterator[Measurement]:
    """Coreline's own cache cannot be dropped between passes. If it keeps the backlog, it is limited to 3 % of that from then on."""
    seconds = min(max(system.options.mib // 128, 2), 8)
    write_missing(system, ONE)
    system.create("live", 100)
    system.make_cold(system.small_cache_bytes)
    light = [(f"{rate:,} records/s", seconds, "--rate", rate) for rate in (1000, 5000)]
    for load in *light, ("producers at full speed", seconds / 2, "--batch-bytes", SMALL):
        yield (measured := read_beside(system, *load))
        if not measured.is_valid and isinstance(system, Coreline) and not system.small_cache_bytes:
            system.small_cache_bytes = max(system.backlog_bytes // 32, 1 << 20)
            system.delete("live")
            system.create("live", 100)
            system.make_cold(system.small_cache_bytes)
            yield read_beside(system, *load)
    system.delete("live")
    if system.small_cache_bytes:
        system.make_cold()


def replicated(system: System) -> Iterator[Measurement]:
    for backlog in HUNDRED, Backlog("twelve", 12, LARGE):
        yield write(system, backlog, "e 3 replicas")
        system.delete(backlog.topic)


def catch_up(system: System) -> Iterator[Measurement]:
    """Counts from the first bytes in the replica's segments until it has 90 %, which leaves out its startup, and Kafka's writeback."""

    def stored() -> int:
        return sum(path.stat().st_size for path in system[3].data.glob("missed-*/*.log"))

    system.create("light", 12, leaders=[1, 2])
    for rate in 0, 250:
        system.create("missed", 12, leaders=[1, 2])
        system[3].end(SIGTERM)
        until("node 3 has left the ISR", lambda: system.in_sync("missed") == system.in_sync("light") == [1, 2])
        write(system, Backlog("missed", 12, SMALL))
        with ExitStack() as stack:
            producer = stack.enter_context(closing(LightProducer(system.address(1), "light", 12, rate))) if rate else None
            system.spawn(3)
            until("node 3 has its first bytes", lambda: stored() > 500_000, pause=0.02)
            system.pin()
            first, meter = stored(), Meter(system, "f catch-up" + f", beside {rate} records/s" * bool(rate))
            until("node 3 has 90 % of the backlog", lambda: stored() >= 0.9 * system.backlog_bytes, 600, pause=0.02)
            measured = meter.stop(stored() - first)
        if producer:
            measured.more["producer's p99, ms"] = producer.p99_ms(meter.began, measured.seconds)
        yield measured
        until("node 3 is in sync", lambda: system.in_sync("missed") == system.in_sync("light") == system.ids)
        system.delete("missed")
        system.settle()
    system.delete("light")


# By the number of nodes, and by the letters of the rows.
PARTS = {1: {"ab": recent, "c": cold, "h": cold_with_java, "d": tail, "g": beside_producers}, 3: {"e": replicated, "f": catch_up}}
