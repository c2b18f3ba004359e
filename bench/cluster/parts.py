"""The parts of the benchmark. Each measures one cluster, and yields the names of its figures with their values."""
import signal
import time
from collections.abc import Callable, Iterator

from bench.cluster import headline
from bench.cluster import stalls
from bench.cluster.acknowledgements import History, Span, p99_ms, seconds_of, seconds_until_all_write
from bench.cluster.clusters import NODES, Cluster, eventually
from bench.cluster.loads import LARGE, LARGE_BYTES, ONE, SMALL, TWELVE, Load, Rates, at_full_speed, at_rate, prepare, probe
from bench.cluster.options import Options
from bench.cluster.report import STORAGES, Values
from bench.cluster.steal import Sample, StealWatcher, calm_parts
from bench.cluster.writers import Writer

Figures = Iterator[tuple[str, Values]]
# A cluster that needs longer to create its quiet partitions is measured with those that it has.
CREATE_S = 60
# Quiet partitions are created in topics of this size.
TOPIC_PARTITIONS = 1_000
# How long a cluster may take to come to rest.
REST_S = 60
# The same for new records, which reach the files of their partitions in the background.
WRITTEN_S = 300
# Nodes that write more than this in a second are not at rest. Kafka notes the offsets of all partitions again and again.
RESTING_MIB = 4
# Clients that go on while nodes are away, and the partitions that each of them writes to.
CLIENTS, PARTITIONS = 6, 12
# Of large records, which a node lacks that was away: with 10 MB/s, ten minutes fit on most disks.
LARGE_RATE_MAX = 400
# With fewer calm seconds than these, a percentile says little.
CALM_MIN_S = 3


def produce(cluster: Cluster, options: Options, _rates: Rates) -> Figures:
    """Large batches, as fast as it goes."""
    # First the load that makes every node lead.
    for load in (TWELVE, ONE):
        prepare(cluster, load, options.warmup_of(cluster.system))
        yield load.topic, at_full_speed(cluster, load, options.seconds)


def latency(cluster: Cluster, options: Options, rates: Rates) -> Figures:
    """Single records at a rate that no cluster finds hard."""
    prepare(cluster, SMALL, options.warmup_of(cluster.system))
    yield "latency", at_rate(cluster, SMALL, rates.choose(cluster, SMALL), 2 * options.seconds)


def quiet(cluster: Cluster, options: Options, _rates: Rates) -> Figures:
    """Nodes that have nothing to do, before and after they get partitions with a record in each."""
    yield "empty", _at_rest(cluster, options.rest)
    created, began = 0, time.monotonic()
    while created < options.partitions and time.monotonic() - began < CREATE_S:
        partitions = min(TOPIC_PARTITIONS, options.partitions - created)
        topic = f"quiet-{created}"
        cluster.create_topic(topic, partitions)
        probe(cluster, topic)
        created += partitions
    # Coreline begins half a minute after the first record.
    _until_written(cluster, 1.5 * options.rest)
    yield "quiet", {"partitions": created, **_at_rest(cluster, options.rest)}


def _until_written(cluster: Cluster, seconds: float) -> None:
    """Returns when all nodes have written next to nothing for this long."""
    end, silent_since, before = time.monotonic() + WRITTEN_S, time.monotonic(), cluster.written_mib()
    while time.monotonic() < min(end, silent_since + seconds):
        time.sleep(1)
        written = cluster.written_mib()
        if written - before > RESTING_MIB:
            silent_since = time.monotonic()
        before = written


def _at_rest(cluster: Cluster, seconds: float) -> Values:
    """Returns CPU and memory of each node, once the cluster no longer uses less and less CPU."""
    end, before = time.monotonic() + REST_S, _cpu_percent(cluster, seconds / 10)
    while sum(now := _cpu_percent(cluster, seconds / 10)) < 0.8 * sum(before) and time.monotonic() < end:
        before = now
    return {"cpu_percent": _cpu_percent(cluster, seconds), "memory_mib": cluster.memory_mib()}


def _cpu_percent(cluster: Cluster, seconds: float) -> list[float]:
    """Measures for some time how much of a core each node uses."""
    began, before = time.monotonic(), cluster.cpu_s()
    time.sleep(seconds)
    spent = time.monotonic() - began
    return [100 * (now - then) / spent for now, then in zip(cluster.cpu_s(), before)]


def failover(cluster: Cluster, options: Options, _rates: Rates) -> Figures:
    """Kills nodes while clients write to partitions on all of them."""
    topic, found = "clients", []
    cluster.create_topic(topic, PARTITIONS)
    writers = [Writer(cluster.servers, topic, PARTITIONS, rate=120, record_size=1024, linger_ms=5) for _ in range(CLIENTS)]
    # Of Kafka only one: until it is whole again, half a minute passes.
    for node in NODES[:options.kills if cluster.system == "coreline" else 1]:
        if found:
            cluster.start_node(NODES[len(found) - 1])
            eventually("all replicas are in sync", lambda: cluster.in_sync(topic) == set(NODES))
        _until_all_write(writers)
        killed = time.monotonic()
        cluster.end_node(node, signal.SIGKILL)
        found.append(_until_all_write(writers, killed))
    for writer in writers:
        writer.finish()
    yield "failover", {"seconds": found}


def _until_all_write(writers: list[Writer], since: float | None = None) -> float:
    """Returns when all clients have written to all partitions: how long after `since`, which is now by default."""
    since = time.monotonic() if since is None else since
    written = lambda: seconds_until_all_write([writer.acknowledged for writer in writers], since, PARTITIONS)
    return eventually("all clients write to all partitions", written)


def come_back(cluster: Cluster, options: Options, rates: Rates) -> Figures:
    """A node stops, and comes back while clients write at a fixed rate."""
    topic, away, others = "away", NODES[2], set(NODES[:2])
    prepare(cluster, LARGE, options.warmup_of(cluster.system))
    rate = min(rates.choose(cluster, LARGE), LARGE_RATE_MAX)
    # Only the others lead, before and after: what changes is that a node catches up. Nothing is deleted that it lacks.
    cluster.create_topic_on(topic, [[1, 2, 3], [2, 1, 3]] * (PARTITIONS // 2), {"retention.bytes": "-1"})
    writers = [Writer(cluster.servers, topic, PARTITIONS, rate / CLIENTS, LARGE_BYTES, linger_ms=0) for _ in range(CLIENTS)]
    _until_all_write(writers)
    steal, before = StealWatcher(), time.monotonic()
    time.sleep(options.seconds)
    stopped = time.monotonic()
    cluster.end_node(away, signal.SIGTERM)
    eventually("the node has left the in-sync replicas", lambda: cluster.in_sync(topic) == others)
    time.sleep(max(stopped + options.away - time.monotonic(), 0))
    started = time.monotonic()
    cluster.start_node(away)
    eventually("the node has caught up", lambda: cluster.in_sync(topic) == set(NODES))
    caught_up = time.monotonic()
    for writer in writers:
        writer.finish()
    histories, samples = [writer.acknowledged for writer in writers], steal.finish()
    yield "return", {
        "rate": rate,
        "away_s": options.away,
        "seconds": caught_up - started,
        **_percentiles("before", histories, Span(before, stopped), samples),
        **_percentiles("meanwhile", histories, Span(started, caught_up), samples),
    }


def _percentiles(name: str, histories: list[History], span: Span, samples: list[Sample]) -> Values:
    """Returns the p99 of a span, and that of its calm seconds. If these are too few, all seconds count in their place."""
    calm = calm_parts(samples, span)
    counted = calm if seconds_of(calm) >= CALM_MIN_S else [span]
    return {
        f"{name}_p99_ms": p99_ms(histories, [span]),
        f"{name}_calm_p99_ms": p99_ms(histories, counted),
        f"{name}_calm_s": seconds_of(calm),
    }


def _headline(part: str) -> Callable[[Cluster, Options, Rates], Figures]:
    return lambda cluster, options, _rates: ((f"{part} {name}", values) for name, values in headline.measure(cluster, options))


# In the order in which they run: `failover` and `stalls` leave a node behind that has ended.
PARTS: dict[str, Callable[[Cluster, Options, Rates], Figures]] = {
    "quiet": quiet, "produce": produce, "latency": latency, "return": come_back, "failover": failover,
    "stalls": lambda cluster, options, _rates: stalls.measure(cluster, options),
    **{part: _headline(part) for part in STORAGES},
}
# Parts that need to know what each cluster can take.
AT_A_RATE: dict[str, Load] = {"latency": SMALL, "return": LARGE}
