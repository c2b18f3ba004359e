"""The driver of scripts/bench/validation, which describes and checks the options. All systems run throughout, and take turns in each row."""

import argparse
import os
import signal
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.reads.figures import HEADER, Measurement, table
from bench.reads.rows import Backlog, Meter, read
from bench.reads.systems import SMALL, Coreline, Kafka, Options, System
from bench.validation.loads import CODECS, PARTITIONS, Workload
from harness.nodes import run
from harness.paths import DATA

PLAIN, COMPRESSED, LIGHT = "plain", "compressed", "light"
# librdkafka's default for batch.size.
LARGE = 1_000_000
LIGHT_RATE = 1000

type Row = Callable[[System], Measurement]


class Earlier(Coreline):
    """Another binary of Coreline, which is named by its version."""

    def __init__(self, home: Path, options: Options, binary: str) -> None:
        super().__init__(home, 1, options)
        self[1].binary = os.path.abspath(binary)
        self.name = run(self[1].binary, "--version").split()[1]

    def format(self, *ids: int) -> None:
        run(self[1].binary, "storage", "format", "--cluster-id", self.cluster_id, "--config", self[1].config)


def parse_options() -> tuple[Options, int, float]:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--systems", type=str.split, required=True)
    for name in "runs", "mib", "warmup", "broker-cpu", "load-cpu", "within", "light-seconds":
        parser.add_argument(f"--{name}", type=int, required=True)
    given = vars(parser.parse_args())
    within_s, light_s = given.pop("within"), given.pop("light_seconds")
    return Options(**given, only="", tls=False, settings=[]), within_s, light_s


def write(workload: Workload, system: System) -> Measurement:
    """It is timed until the last acknowledgement, and charged until the records are on the device."""
    meter, load_s = Meter(system, f"a produce, {workload.codec}"), time.process_time()
    size = workload.write(system.port(1), lambda sent: sent < system.backlog_bytes)
    seconds, load_s = meter.elapsed(), time.process_time() - load_s
    system.settle()
    measured = meter.stop(size, seconds)
    limits = {
        "the load took over 90 % of its core": load_s > 0.9 * seconds,
        "the JIT took over 10 % of the CPU time": measured.used.jit_s > measured.used.servers_s / 10,
    }
    return replace(measured, caveat="; ".join(text for text, applies in limits.items() if applies))


def beside_flood(flood: Workload, seconds: float, system: System) -> Measurement:
    flags = "--seconds", seconds, "--rate", LIGHT_RATE
    alone = system.load(LIGHT, *flags).result()
    meter, light = Meter(system, f"b gzip batches of 1 MB, beside {LIGHT_RATE:,} records/s"), system.load(LIGHT, *flags)
    size = flood.write(system.port(1), lambda _: light.is_running())
    elapsed = meter.elapsed()
    system.settle()
    return replace(meter.stop(size, elapsed), more={"light producer's p99, ms": light.result().p99_ms, "its p99 alone, ms": alone.p99_ms})


def cold_read(system: System) -> Measurement:
    system.make_cold()
    return read(system, Backlog(PLAIN, PARTITIONS, SMALL), "c cold read", is_cold=True)


def warm_up(system: System, workloads: list[Workload], seconds: int) -> None:
    """Runs the loads of all rows at least once. Kafka does so on both cores."""
    end = time.monotonic() + seconds
    for topic in PLAIN, COMPRESSED:
        system.create(topic, PARTITIONS)
    while True:
        for workload in workloads:
            workload.write(system.port(1), lambda sent: sent < system.backlog_bytes // 8)
        system.group(PLAIN, PARTITIONS, SMALL).read(lambda group: group.is_at_end or group.size > system.backlog_bytes // 8)
        system.load(LIGHT, "--seconds", 1, "--rate", 5 * LIGHT_RATE).wait()
        if time.monotonic() >= end:
            break
    system.pin()
    system.delete(PLAIN, COMPRESSED)


def one_run(systems: list[System], rows: list[Row]) -> Iterator[Measurement]:
    for system in systems:
        for topic in PLAIN, COMPRESSED:
            system.create(topic, PARTITIONS)
    yield from (row(system) for row in rows for system in systems)
    for system in systems:
        system.delete(PLAIN, COMPRESSED)


def start(stack: ExitStack, name: str, options: Options) -> System:
    home = Path(stack.enter_context(TemporaryDirectory(prefix="bench-validation-", dir=DATA)))
    made = Earlier(home, options, os.environ["CORELINE_OLD_BIN"]) if name == "earlier" else (Kafka if name == "kafka" else Coreline)(home, 1, options)
    system = stack.enter_context(made)
    system.launch()
    system.create(LIGHT, 1)
    return system


def main() -> None:
    (options, within_s, light_s), began = parse_options(), time.monotonic()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    os.sched_setaffinity(0, {options.load_cpu})
    DATA.mkdir(parents=True, exist_ok=True)
    workloads = [Workload(PLAIN if codec == "none" else COMPRESSED, codec, SMALL, 4 * PARTITIONS, PARTITIONS) for codec in CODECS]
    flood = Workload(COMPRESSED, "gzip", LARGE, 4, 1)
    rows: list[Row] = [*(partial(write, workload) for workload in workloads), partial(beside_flood, flood, light_s), cold_read]
    measurements, runs, run_s = [], 0, 0.0
    with ExitStack() as stack:
        systems = [start(stack, name, options) for name in options.systems]
        for system in systems:
            warm_up(system, [*workloads, flood], options.warmup if isinstance(system, Kafka) else 0)
        print(HEADER, file=sys.stderr)
        while runs == 0 or runs < options.runs and time.monotonic() + run_s < began + within_s:
            run_began = time.monotonic()
            for measured in one_run(systems, rows):
                print(measured.line(), file=sys.stderr)
                measurements.append(measured)
            runs, run_s = runs + 1, max(run_s, time.monotonic() - run_began)
    print(f"took {time.monotonic() - began:.0f} s\n", file=sys.stderr)
    ratios = ", ".join(f"{workload.codec} {workload.ratio:.1f}" for workload in workloads[1:])
    print(f"Per uncompressed byte, {options.mib:,} MiB for each codec, medians of {runs}. Compression ratios: {ratios}.\n")
    print(table(measurements, runs, [system.name for system in systems if isinstance(system, Earlier)]))


if __name__ == "__main__":
    main()
