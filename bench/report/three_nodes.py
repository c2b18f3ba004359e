"""Turns the results of `scripts/bench/cluster --headline` into tables."""

from statistics import median
from typing import Any

from bench.report.conditions import Conditions
from bench.report.markdown import number, table
from bench.report.single_node import has_tail

# A figure has the name "PART CLIENT LATENCY".
ON_DISK, IN_MEMORY = "on-disk", "in-memory"
CLIENTS = {"own": "`coreline bench`", "java": "Java's clients"}
LATENCIES = {"produce": "produce", "end_to_end": "end to end"}
PERCENTILES = (50, 99, 99.9, 99.99)
# Above this use of the nodes' shared core, latency is mostly the wait for that core.
CPU_PERCENT_MAX = 85


class Results:
    def __init__(self, conditions: Conditions, figures: list[dict[str, Any]], file_systems: dict[str, str]) -> None:
        """`file_systems` has the name of the file system of each part."""
        self._conditions, self._figures, self._file_systems = conditions, figures, file_systems
        self._systems = {"coreline": "Coreline", "kafka": f"Kafka {conditions.kafka_version}"}

    def _runs(self, system: str, name: str) -> list[dict[str, float]]:
        runs = [figure["values"] for figure in self._figures if (figure["system"], figure["name"]) == (system, name)]
        if not runs:
            raise ValueError(f'cannot write the table: the run has no result "{system}: {name}"')
        if (used := median(run["cpu_percent"] for run in runs)) > CPU_PERCENT_MAX:
            raise ValueError(f'cannot write the table: "{system}: {name}" used {used:.0f} % of the core, expected at most {CPU_PERCENT_MAX} %; lower --rate')
        return runs

    def _latency(self, system: str, name: str, percent: float) -> str:
        runs = self._runs(system, name)
        return number(median(run[f"p{percent:g}_ms"] for run in runs)) if all(has_tail(run["count"], percent) for run in runs) else "–"

    def _table(self, part: str) -> str:
        rows = []
        for client, sender in CLIENTS.items():
            for latency, words in LATENCIES.items():
                name = f"{part} {client} {latency}"
                for place, (system, title) in enumerate(self._systems.items()):
                    latencies = [self._latency(system, name, percent) for percent in PERCENTILES]
                    cpu_percent = median(run["cpu_percent"] for run in self._runs(system, name))
                    rows.append([sender, "" if place else words, title, *latencies, f"{cpu_percent:.0f} %"])
        return table(["client", "latency", "broker", *(f"p{percent:g}, ms" for percent in PERCENTILES), "CPU of the 3 nodes"], rows, text_columns=3)

    def _load(self) -> str:
        found = self._figures[0]["values"]
        return f"{found['rate']:,} records/s of 1 KiB over {found['partitions']} partitions"

    def _repeats(self) -> str:
        # A benchmark that was interrupted has fewer runs of the figure that is measured last.
        runs = len(self._runs("coreline", f"{IN_MEMORY} java end_to_end"))
        return "One run" if runs == 1 else f"Medians of {runs} runs"

    def section(self) -> str:
        """Returns the tables and their conditions as Markdown."""
        blocks = [
            f"With the data on the disk ({self._file_systems[ON_DISK]}):",
            self._table(ON_DISK),
            f"With the data in memory ({self._file_systems[IN_MEMORY]}), which shows the cost of the software alone:",
            self._table(IN_MEMORY),
        ]
        seconds = " and ".join(f"{self._runs('coreline', f'{ON_DISK} {client} produce')[0]['seconds']} s for {name}" for client, name in CLIENTS.items())
        load = (
            f"- **Load:** {self._load()}, with 3 replicas and `acks=all`. {self._repeats()} of {seconds}."
            " The 3 nodes share 1 core, and the clients share another. Java's clients have their defaults, except `linger.ms=0`."
        )
        return "\n\n".join([*blocks, "\n".join([load, *self._conditions.lines("scripts/bench/report three-nodes")])])
