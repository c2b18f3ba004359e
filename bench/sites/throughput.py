"""The throughput of one partition with a replica in each site, with and without the delay between the sites."""

import json

from harness.nodes import BINARY, run, until
from bench.sites.systems import System

TOPIC = "throughput"
# Requests of almost 1 MiB, which is the most that a topic accepts by default.
BATCH_BYTES = 1_040_000
IN_FLIGHT = (4, 32)
# BBR sizes its window by the shortest round trip of the last 10 s, so it is slow for that long after the delay is turned on.
WARMUP_SECONDS = 12
RETENTION = {"retention.bytes": str(128 << 20), "segment.bytes": str(128 << 20), "file.delete.delay.ms": "0"}


def measure(system: System, delay_ms: float, seconds: float) -> dict[str, str]:
    system.create_topic(TOPIC, [[1, 3, 4]], RETENTION)
    rows = {}
    for in_flight in IN_FLIGHT:
        near, far = (_megabytes_per_second(system, delay, in_flight, seconds) for delay in (0, delay_ms))
        rows[f"{in_flight} MiB in flight, without the delay"] = f"{near:,.0f} MB/s"
        rows[f"{in_flight} MiB in flight, with it"] = f"{far:,.0f} MB/s ({far / near * 100:.0f} %)"
        # A follower that has left the ISR makes the rest faster.
        if not system.is_in_sync():
            rows[f"{in_flight} MiB in flight, with it"] += ", not in sync"
    return rows


def _megabytes_per_second(system: System, delay_ms: float, in_flight: int, seconds: float) -> float:
    until("all replicas are in sync", system.is_in_sync)
    system.sites.delay(delay_ms)
    results = system.home / "throughput.jsonl"
    load = ("--topic", TOPIC, "--batch-bytes", BATCH_BYTES, "--in-flight", in_flight, "--warmup", WARMUP_SECONDS, "--seconds", max(1, round(seconds)))
    run(BINARY, "bench", "produce", "--bootstrap-server", system.address(1), *load, "--json", results)
    result = json.loads(results.read_text().splitlines()[-1])
    return float(result["bytes"] / 1e6 / result["seconds"])
