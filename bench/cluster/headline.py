"""Produce and end-to-end latency at a fixed rate, with `coreline bench` and with Kafka's Java clients."""

import json
import math
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from bench.cluster.clusters import TOP, Cluster
from bench.cluster.loads import Load, probe, run_load, warm_up
from bench.cluster.options import Options
from bench.cluster.report import Values

PARTITIONS = 12
MEASURED = Load("headline", PARTITIONS)
# A JVM compiles a method after a number of calls.
WARMUP_RATE_MIN = 1000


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
    _prepare(cluster, options)
    load = {"rate": options.rate, "partitions": PARTITIONS}
    seconds = math.ceil(options.own_records / options.rate)
    for name, mode in ("own produce", "produce"), ("own end_to_end", "both"):
        cpu = CpuShare(cluster)
        result = run_load(cluster, mode, MEASURED, seconds, "--warmup", "1", "--rate", str(options.rate))
        yield name, {**load, "seconds": seconds, **_values(result["latency"], cpu.percent())}
    seconds = math.ceil(options.records / options.rate)
    # The clients' own JVM needs the same warm-up for both systems.
    for name, values in _with_java(cluster, options.rate, max(options.warmup // 3, 1), seconds):
        yield name, {**load, "seconds": seconds, **values}


def _prepare(cluster: Cluster, options: Options) -> None:
    """Warms the cluster up with both clients, because their requests take different paths through a JVM."""
    rate = max(options.rate, WARMUP_RATE_MIN)

    def both_clients(seconds: float) -> None:
        list(_with_java(cluster, rate, 1, math.ceil(seconds / 2)))
        run_load(cluster, "both", MEASURED, seconds, "--warmup", "0", "--rate", str(rate))

    cluster.create_topic(MEASURED.topic, PARTITIONS)
    probe(cluster, MEASURED.topic)
    warm_up(cluster, both_clients, options.warmup_of(cluster.system))


def _with_java(cluster: Cluster, rate: int, warmup_s: int, seconds: int) -> Iterator[tuple[str, Values]]:
    jars = subprocess.run([TOP / "scripts/kafka", "classpath"], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()
    # The heap is touched at the start, so that no record waits for a page fault. The optimising compiler would hold the clients' core for minutes.
    java = ["java", "-Xms512m", "-Xmx512m", "-XX:+AlwaysPreTouch", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", jars]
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
