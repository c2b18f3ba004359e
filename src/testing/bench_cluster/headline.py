"""Produce and end-to-end latency at a fixed rate, with `coreline bench` and with Kafka's Java clients."""

from __future__ import annotations

import json
import math
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from clusters import TOP, Cluster
from loads import SMALL, Load, prepare, run_load
from options import Options
from report import Values

PARTITIONS = 12
WARMING = Load("headline", PARTITIONS, SMALL.kind, SMALL.arguments)
MEASURED = Load(WARMING.topic, PARTITIONS)


class CpuShare:
    """The share of one core that all nodes have used since this was created."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster, self._began, self._before = cluster, time.monotonic(), sum(cluster.cpu_s())

    def percent(self) -> float:
        return 100 * (sum(self._cluster.cpu_s()) - self._before) / (time.monotonic() - self._began)


def _values(latency: dict[str, Any], cpu_percent: float) -> Values:
    return {"count": latency["count"], "cpu_percent": cpu_percent, **{f"p{percent:g}_ms": us / 1000 for percent, us in latency["percentiles_us"]}}


def measure(cluster: Cluster, options: Options) -> Iterator[tuple[str, Values]]:
    """Yields the figures by the names of `report.HEADLINE_LOADS`."""
    seconds = math.ceil(options.records / options.rate)
    for name, values in _latencies(cluster, options, seconds):
        yield name, {"rate": options.rate, "partitions": PARTITIONS, "seconds": seconds, **values}


def _latencies(cluster: Cluster, options: Options, seconds: int) -> Iterator[tuple[str, Values]]:
    warmup_s, rate = options.warmup_of(cluster.system), ("--rate", str(options.rate))
    prepare(cluster, WARMING, warmup_s)
    # That load has no consumer, so a JVM has not compiled the code for one yet.
    run_load(cluster, "both", MEASURED, max(warmup_s / 2, 1), "--warmup", "0", *rate)
    for name, mode in ("own produce", "produce"), ("own end_to_end", "both"):
        cpu = CpuShare(cluster)
        result = run_load(cluster, mode, MEASURED, seconds, "--warmup", "1", *rate)
        yield name, _values(result["latency"], cpu.percent())
    # The clients' own JVM needs the same warm-up for both systems.
    yield from _with_java(cluster, options.rate, max(options.warmup // 3, 1), seconds)


def _with_java(cluster: Cluster, rate: int, warmup_s: int, seconds: int) -> Iterator[tuple[str, Values]]:
    jars = subprocess.run([TOP / "scripts/kafka", "classpath"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    # The heap is touched at the start, so that no record waits for a page fault.
    java = ["java", "-Xms512m", "-Xmx512m", "-XX:+AlwaysPreTouch", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", jars]
    command = [*java, str(Path(__file__).with_name("Latency.java")), cluster.servers, MEASURED.topic, str(rate), str(warmup_s), str(seconds)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as clients:
        try:
            assert clients.stdout is not None
            clients.stdout.readline()
            cpu = CpuShare(cluster)
            line = clients.stdout.readline()
            cpu_percent = cpu.percent()
        finally:
            clients.kill()
    if not line:
        raise RuntimeError(f"Java's clients failed on {cluster.title}")
    for name, latency in json.loads(line).items():
        yield f"java {name}", _values(latency, cpu_percent)
