"""Runs the parts of scripts/bench/sites on each system in turn, and prints their tables."""

import argparse
import shutil
import signal
import sys
from collections import defaultdict
from pathlib import Path

from bench.sites import site_loss
from bench.sites import throughput
from bench.sites.sites import Sites
from bench.sites.systems import Coreline, Kafka, System

TITLES = {
    "spread": "Site a is lost; the replicas are in sites a, b and c",
    "lopsided": "Site b is cut off, and then site a is lost; the replicas are in sites a, a and b",
    "throughput": "One partition with a replica in each site",
}
# By part and by system: the rows.
Tables = dict[str, dict[str, dict[str, str]]]


def measure(system: System, options: argparse.Namespace, tables: Tables) -> list[str]:
    """Adds the figures of a system to the tables. Returns the parts in which it has damaged records."""
    is_coreline, damaged = isinstance(system, Coreline), []
    system.sites.delay(options.delay)
    system.start_all()
    if isinstance(system, Coreline) and options.racks > 1:
        system.require_racks(options.racks)
    # Only a JVM needs all of the warm-up.
    warmup = options.warmup / 10 if is_coreline else options.warmup
    cases = {"spread": lambda: site_loss.spread(system, warmup, options.seconds), "lopsided": lambda: site_loss.lopsided(system, options.seconds)}
    for part in (part for part in cases if part in options.only):
        print(f"{system.title}: {part}", file=sys.stderr, flush=True)
        result = cases[part]()
        tables[part][system.title] = result.rows
        damaged += [part] * (not result.damage.is_harmless)
    if is_coreline and "throughput" in options.only:
        print(f"{system.title}: throughput", file=sys.stderr, flush=True)
        tables["throughput"][system.title] = throughput.measure(system, options.delay, options.seconds * 0.6)
    return damaged


def print_tables(tables: Tables) -> None:
    for part, systems in tables.items():
        print(f"\n### {TITLES[part]}\n\n| | {' | '.join(systems)} |\n| --- |{' ---: |' * len(systems)}")
        for row in next(iter(systems.values())):
            print(f"| {row} | {' | '.join(rows[row] for rows in systems.values())} |")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("home", type=Path)
    for name in ("seconds", "warmup", "delay", "racks"):
        parser.add_argument(f"--{name}", type=int, required=True)
    parser.add_argument("--only", type=lambda text: text.split(","), required=True)
    parser.add_argument("--systems", type=str.split, required=True)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    sites, damaged = Sites(options.home), []
    tables: Tables = defaultdict(dict)
    print(f"{options.delay} ms in each direction between the sites; Coreline has min.insync.racks={options.racks}.", flush=True)
    try:
        for name in options.systems:
            if name == "kafka" and options.only == ["throughput"]:
                continue
            with (Coreline if name == "coreline" else Kafka)(options.home / name, sites) as system:
                found = measure(system, options, tables)
            if name == "coreline" and found:
                damaged = found
            else:
                shutil.rmtree(system.home)
    finally:
        print_tables(tables)
    if damaged:
        sys.exit(f"Coreline has lost, duplicated or exposed records in: {', '.join(damaged)}. Its files are in {options.home / 'coreline'}")


if __name__ == "__main__":
    main()
