"""Measures clusters of three nodes, one after the other. See scripts/bench/cluster.

    main.py FILE NAME=VALUE…       writes the figures to FILE as JSON; the names are those of `Options`

Environment: BROKER_CPU, CORELINE_BIN, CORELINE_DATA, KAFKA_HOME_DIR, KAFKA_VERSION, MEMORY_DIR.
"""
import json
import os
import shutil
import subprocess
import sys
import time
from dataclasses import asdict
from pathlib import Path

from confluent_kafka import KafkaException

from bench.cluster.clusters import RETENTION, Cluster, Coreline, Kafka
from bench.cluster.interrupts import INTERRUPTS
from bench.cluster.loads import Rates, prepare
from bench.cluster.options import Options
from bench.cluster.parts import AT_A_RATE, PARTS
from bench.cluster.report import STORAGES, Figure, figures_table, goals_table

# More quiet partitions than this would slow down the other parts.
FEW_PARTITIONS = 1_000


def say(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", file=sys.stderr, flush=True)


def end_all() -> None:
    """Ends all nodes, and waits until the disk is at rest."""
    for system in (Coreline, Kafka):
        system.end_all()
        system.free_memory()
    os.sync()


def remove_data() -> None:
    for system in (Coreline, Kafka):
        shutil.rmtree(system.home, ignore_errors=True)


def start(system: type[Cluster], retention: tuple[str, ...] = RETENTION, in_memory: bool = False) -> Cluster:
    """Starts a new cluster in place of the one that runs."""
    end_all()
    say(f"{system.title}: three nodes start")
    cluster = system(retention, in_memory)
    cluster.start()
    return cluster


class Benchmark:
    """Runs the parts, and keeps their figures."""

    def __init__(self, options: Options, file: Path) -> None:
        self.figures: list[Figure] = []
        # Kafka first: it must be warm to show what it can take. Another cluster starts twice instead.
        self.systems: list[type[Cluster]] = [system for system in (Kafka, Coreline) if system.system in options.systems]
        self._options, self._file = options, file
        self._rates = Rates(options.seconds / 2)

    def run(self) -> None:
        """Measures everything as often as was asked for."""
        for system in self.systems[1:]:
            self._measure_limits(system)
        for number in range(1, self._options.runs + 1):
            for system in self.systems:
                self._measure(number, system)
            # Not earlier: new files are slow for minutes after many others were deleted.
            end_all()
            remove_data()

    def _measure_limits(self, system: type[Cluster]) -> None:
        loads = [load for part, load in AT_A_RATE.items() if part in self._options.only]
        if loads:
            cluster = start(system)
            say(f"{system.title}: what it can take")
            for load in loads:
                prepare(cluster, load, self._options.warmup_of(system.system))
                self._rates.measure(cluster, load)

    def _measure(self, number: int, system: type[Cluster]) -> None:
        parts = [name for name in PARTS if name in self._options.only]
        has_many = "quiet" in parts and self._options.partitions > FEW_PARTITIONS
        # Only fast loads need nodes that look for old records every few seconds. Nodes at rest do it as seldom as by default.
        cluster = start(system, () if has_many else RETENTION, parts[0] == "in-memory")
        for name in parts:
            say(f"{system.title}: {name}")
            for figure, values in PARTS[name](cluster, self._options, self._rates):
                self.figures.append(Figure(number, system.system, figure, values))
                self._file.write_text(json.dumps([asdict(one) for one in self.figures], indent=1) + "\n")
            # The data of the earlier parts would not fit on the small disk that `stalls` freezes.
            following = dict(zip(parts, parts[1:])).get(name)
            if following and (name == "quiet" and has_many or following in ("stalls", *STORAGES)):
                cluster = start(system, in_memory=following == "in-memory")


def main() -> None:
    INTERRUPTS.catch()
    # What a run has left behind that was killed.
    end_all()
    remove_data()
    benchmark, failure = Benchmark(Options.read(sys.argv[2:]), Path(sys.argv[1])), None
    try:
        benchmark.run()
    except (KafkaException, OSError, RuntimeError, subprocess.CalledProcessError) as error:
        failure = error
    finally:
        with INTERRUPTS.deferred():
            end_all()
            if failure is None:
                remove_data()
    if failure is not None:
        sys.exit(f"scripts/bench/cluster: {failure}\nThe logs of the nodes are in {Coreline.home} and {Kafka.home} until the next run.")
    titles = {system.system: system.title for system in reversed(benchmark.systems)}
    print(figures_table(benchmark.figures, titles), goals_table(benchmark.figures), sep="\n\n")


if __name__ == "__main__":
    main()
