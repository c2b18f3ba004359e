"""Loads of `coreline bench`, and what they cost all nodes of a cluster together."""
import json
import os
import subprocess
import time
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass

from bench.cluster.clusters import Cluster
from bench.cluster.report import Values

# Of one core.
COMPILER_SHARE_MAX = 0.1
COMPILING_MAX_S = 900
BINARY = os.environ["CORELINE_BIN"]
# The slowest load at a rate: even a short one has some records then.
RATE_MIN = 20


@dataclass(frozen=True)
class Load:
    """What producers send. By default records of 1 KiB in batches of 128 KiB."""

    topic: str
    partitions: int
    # A JVM compiles the same code for all loads of one kind.
    kind: str = "batches"
    arguments: tuple[str, ...] = ()


ONE = Load("one", 1)
TWELVE = Load("twelve", 12)
# At full speed, each request has one record, as most have at a low rate. So many connections keep all nodes busy.
_SINGLE = ("--batch-bytes", "1", "--request-bytes", "1", "--connections", "8")
SMALL = Load("hundred", 100, "single records", _SINGLE)
LARGE_BYTES = 25_600
LARGE = Load("large", 12, "single records", (*_SINGLE, "--record-size", str(LARGE_BYTES)))


def probe(cluster: Cluster, topic: str) -> None:
    """Returns when each partition of a topic has acknowledged a record."""
    subprocess.run([BINARY, "bench", "probe", "--bootstrap-server", cluster.servers, "--topic", topic], stdout=subprocess.DEVNULL, check=True)


def run_load(cluster: Cluster, mode: str, load: Load, seconds: float, *arguments: str) -> dict:
    """Runs a load in a mode of `coreline bench`, and returns its result as `--json` writes it."""
    file = cluster.directory / "load.json"
    file.unlink(missing_ok=True)
    command = [BINARY, "bench", mode, "--bootstrap-server", cluster.servers, "--topic", load.topic, "--seconds", str(seconds), "--json", str(file)]
    subprocess.run([*command, *load.arguments, *arguments], stdout=subprocess.DEVNULL, check=True)
    result = json.loads(file.read_text())
    if not result["records"]:
        raise RuntimeError(f"{cluster.title} acknowledged nothing in {load.topic} within {seconds} s")
    return result


def at_full_speed(cluster: Cluster, load: Load, seconds: float) -> Values:
    """Returns speed and cost of a load."""
    before = sum(cluster.cpu_s())
    result = run_load(cluster, "produce", load, seconds, "--warmup", "0")
    cpu_s = sum(cluster.cpu_s()) - before
    return {
        "records_per_s": result["records"] / result["seconds"],
        "mb_per_s": result["bytes"] / 1e6 / result["seconds"],
        "cpu_s_per_gib": cpu_s / (result["bytes"] / 2**30),
    }


def at_rate(cluster: Cluster, load: Load, rate: int, seconds: float) -> Values:
    """Returns the latencies of a load, from the moment when a record was to be sent."""
    result = run_load(cluster, "produce", load, seconds, "--warmup", "1", "--rate", str(rate))
    return {"rate": rate, **{f"p{percent:g}_ms": us / 1000 for percent, us in result["latency"]["percentiles_us"]}}


def warm_up(cluster: Cluster, work: Callable[[float], object], warmup_s: float) -> None:
    """Repeats `work`, which takes its duration, for `warmup_s` at least, and until the JIT compilers are nearly idle.

    A steady cost does not show that: the compilers of 3 JVMs take a steady third of their core for many minutes.
    """
    began, is_done = time.monotonic(), warmup_s == 0
    with cluster.on_all_cores() if cluster.compiler_s() else nullcontext():
        while not is_done:
            since, before = time.monotonic(), cluster.compiler_s()
            if since - began > warmup_s + COMPILING_MAX_S:
                raise RuntimeError(f"{cluster.title} still compiles after {since - began:.0f} s of warm-up")
            work(warmup_s / 4)
            now = time.monotonic()
            is_done = now - began >= warmup_s and cluster.compiler_s() - before < COMPILER_SHARE_MAX * (now - since)


def prepare(cluster: Cluster, load: Load, warmup_s: float) -> None:
    """Creates the topic of a load, and warms the cluster up with it. One that has had a load of the same kind needs 25 % of `warmup_s`."""
    cluster.create_topic(load.topic, load.partitions)
    probe(cluster, load.topic)
    if load.kind in cluster.warm_for:
        warmup_s /= 4
    cluster.warm_for.add(load.kind)
    warm_up(cluster, lambda seconds: at_full_speed(cluster, load, seconds), warmup_s)


class Rates:
    """Chooses the rate of each load: a quarter of what the slowest cluster can take, the same for all clusters."""

    def __init__(self, seconds: float) -> None:
        self._seconds = seconds
        self._limits: dict[Load, float] = {}
        self._chosen: dict[Load, int] = {}

    def measure(self, cluster: Cluster, load: Load) -> None:
        """Finds out what a cluster can take that is prepared for the load."""
        limit = at_full_speed(cluster, load, self._seconds)["records_per_s"]
        self._limits[load] = min(limit, self._limits.get(load, limit))

    def choose(self, cluster: Cluster, load: Load) -> int:
        """Returns the rate. The first call measures this cluster, too; from then on the rate stays."""
        if load not in self._chosen:
            self.measure(cluster, load)
            self._chosen[load] = max(round(self._limits[load] / 4), RATE_MIN)
        return self._chosen[load]
