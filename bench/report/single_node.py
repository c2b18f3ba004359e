"""Turns the results of `scripts/bench/kafka --only headline` into tables and curves."""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from bench.report.conditions import Conditions
from bench.report.latency_figure import Curve, Panel
from bench.report.markdown import number, table

# One line of `coreline bench --json`.
Result = dict[str, Any]

# The labels of scripts/bench/kafka, which have the form "system: workload".
CORELINE, KAFKA, KAFKA_FSYNC = "coreline", "kafka", "kafka flushed"
STARTUP, BUSY, LIGHT = "exec to first answer", "5,000/s over 100 partitions", "500/s, 1 partition"
BATCHES, LARGE_BATCHES = "1 KiB, 1 partition, 128 KiB batches", "1 KiB, 1 partition, batches of 1 MB"
BESIDE_HEAVY, HEAVY = "light beside heavy", "heavy beside light"
COLD_READ, WARM_READ = "consume 1 KiB", "consume 1 KiB, the next time"
TITLES = {
    BUSY: "5,000 records/s over 100 partitions",
    LIGHT: "500 records/s to 1 partition",
    BESIDE_HEAVY: "1,000 records/s beside 4 producers at full speed",
    HEAVY: "Those 4 producers",
    BATCHES: "Produce in 128 KiB batches",
    LARGE_BATCHES: "Produce in 1 MB batches",
    COLD_READ: "Consume the first backlog",
    WARM_READ: "Consume the second backlog",
    STARTUP: "Startup without data",
}
NOT_MEASURED = {(KAFKA_FSYNC, COLD_READ), (KAFKA_FSYNC, WARM_READ)}
# A percentile is reported only if at least this many records lie beyond it.
TAIL_RECORDS_MIN = 10


def has_tail(records: float, percent: float) -> bool:
    return round(records * (100 - percent) / 100, 6) >= TAIL_RECORDS_MIN


def is_supported(result: Result, percent: float) -> bool:
    return has_tail(result["latency"]["count"], percent)


class Measure(NamedTuple):
    name: str
    unit: str
    # None if the run was too short for this value.
    value: Callable[[Result], float | None]


def percentile(percent: float) -> Measure:
    return Measure(f"p{percent:g} latency", "ms", lambda r: dict(r["latency"]["percentiles_us"])[percent] / 1000 if is_supported(r, percent) else None)


P50, P99, P999, P9999 = (percentile(percent) for percent in (50, 99, 99.9, 99.99))
MAXIMUM = Measure("maximum latency", "ms", lambda r: r["latency"]["max_us"] / 1000)
# A broker that cannot keep up shows a lower rate, and its latencies then grow with the length of the run.
RATE = Measure("acknowledged rate", "records/s", lambda r: r["records"] / r["seconds"])
CPU_PER_RECORD = Measure("CPU time per record", "µs", lambda r: 1e6 * r["broker_cpu_seconds"] / r["records"])
# At the lower rate, the load generator sends each record in a request of its own.
CPU_PER_REQUEST = CPU_PER_RECORD._replace(name="CPU time per request")
THROUGHPUT = Measure("throughput", "MB/s", lambda r: r["bytes"] / 1e6 / r["seconds"])
CPU_PER_GIB = Measure("CPU time per GiB", "s", lambda r: r["broker_cpu_seconds"] / (r["bytes"] / 2**30))
MEMORY = Measure("resident memory", "MiB", lambda r: r["broker_rss_bytes"] / 2**20)
FIRST_RESPONSE = Measure("time to first response", "s", lambda r: r["first_answer_seconds"])

Rows = dict[str, list[Measure]]
ALL_ROWS: Rows = {
    BUSY: [P50, P99, P999, P9999, MAXIMUM, RATE, CPU_PER_RECORD, MEMORY],
    LIGHT: [P50, P99, P999, CPU_PER_REQUEST],
    BESIDE_HEAVY: [P50, P99],
    HEAVY: [THROUGHPUT],
    **{workload: [THROUGHPUT, CPU_PER_GIB] for workload in (BATCHES, LARGE_BATCHES, COLD_READ, WARM_READ)},
    STARTUP: [FIRST_RESPONSE, MEMORY],
}


class Results:
    def __init__(self, conditions: Conditions, results: list[Result]) -> None:
        self._conditions = conditions
        self._by_label = {result["label"]: result for result in results}
        kafka = f"Kafka {conditions.kafka_version}"
        self._systems = {CORELINE: "Coreline, fsync", KAFKA: f"{kafka}, page cache", KAFKA_FSYNC: f"{kafka}, fsync"}

    def _result(self, system: str, workload: str) -> Result:
        label = f"{system}: {workload}"
        if label not in self._by_label:
            raise ValueError(f'cannot write the table: the run has no result "{label}"')
        return self._by_label[label]

    def _cell(self, system: str, workload: str, measure: Measure) -> str:
        value = None if (system, workload) in NOT_MEASURED else measure.value(self._result(system, workload))
        return "–" if value is None else f"{number(value)} {measure.unit}"

    def _table(self, rows: Rows) -> str:
        lines = [
            [TITLES[workload], measure.name, *(self._cell(system, workload, measure) for system in self._systems)]
            for workload, measures in rows.items()
            for measure in measures
        ]
        return table(["workload", "measure", *self._systems.values()], lines, text_columns=2)

    def _durations(self) -> str:
        busy, light, full = (self._result(CORELINE, workload)["workload"] for workload in (BUSY, LIGHT, BATCHES))
        backlog_gib = self._result(CORELINE, COLD_READ)["bytes"] / 2**30
        return (
            f"- **Durations:** {busy['seconds']:g} s at 5,000 records/s after {busy['warmup']:g} s of warm-up, {light['seconds']:g} s at 500 records/s,"
            f" and {full['seconds']:g} s for each of the other produce workloads. Each backlog has {backlog_gib:.2g} GiB."
        )

    def section(self, notes: str) -> str:
        """Returns the block of the manual. `notes` are those of scripts/bench/kafka."""
        conditions = [*self._conditions.lines("scripts/bench/report single-node"), describe_disk(notes), self._durations()]
        return "\n\n".join(["![Produce latency by percentile, for Coreline and Kafka](figures/latency.svg)", self._table(ALL_ROWS), "\n".join(conditions)])

    def panels(self) -> list[Panel]:
        return [Panel(TITLES[workload], [self._curve(system, workload) for system in self._systems]) for workload in (BUSY, LIGHT)]

    def _curve(self, system: str, workload: str) -> Curve:
        result = self._result(system, workload)
        # The curve passes through the percentiles of the table.
        points = sorted({**dict(result["latency"]["curve_us"]), **dict(result["latency"]["percentiles_us"])}.items())
        return Curve(self._systems[system], [(percent, us / 1000) for percent, us in points if percent >= 50 and is_supported(result, percent)])


def describe_disk(notes: str) -> str:
    growing = re.search(r"1 MiB at a time to a growing file: (\d+) MB/s", notes)
    small = re.search(r"1 × 4 KiB at a time over old blocks: \d+ MB/s, (\d+) µs each", notes)
    if growing is None or small is None:
        return "- **Disk:** not measured, because `fio` was missing or failed."
    return f"- **Disk:** with an fsync after each write, `fio` appended 1 MiB blocks at {int(growing[1]):,} MB/s, and overwrote 4 KiB in {int(small[1]):,} µs."
