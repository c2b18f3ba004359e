"""Turns what was measured into tables."""
from collections.abc import Callable
from dataclasses import dataclass
from statistics import median

# What one measurement found, by name. A list has a value for each node.
Values = dict[str, float | list[float]]


@dataclass(frozen=True)
class Figure:
    """One measurement of one system."""

    run: int
    system: str
    name: str
    values: Values


def short(value: float) -> str:
    """Writes a number with two digits, or more before the point."""
    return f"{value:,.0f}" if value >= 9.95 else f"{value:.2g}"


def each(values: list[float]) -> str:
    return ", ".join(map(short, values))


def _speed(found: Values) -> str:
    return f"{short(found['mb_per_s'])} MB/s, {short(found['cpu_s_per_gib'])} CPU s/GiB"


def _latency(found: Values) -> str:
    return f"{short(found['p50_ms'])} ms; {short(found['p99_ms'])} ms; {short(found['p99.9_ms'])} ms"


def _tail(found: Values) -> str:
    return f"{_latency(found)}; {short(found['p99.99_ms'])} ms; {short(found['cpu_percent'])} %"


def _rest(found: Values) -> str:
    return f"{each(found['cpu_percent'])} %; {each(found['memory_mib'])} MiB"


def _calm(found: Values) -> str:
    return "; ".join(f"{short(found[f'{when}_calm_p99_ms'])} ms ({short(found[f'{when}_calm_s'])} s)" for when in ("before", "meanwhile"))


def _stall(role: str) -> Callable[[Values], str]:
    return lambda found: f"{short(found[f'{role}_slowest_s'])} s; {short(found[f'{role}_settled_p99_ms'])} ms"


# What stalls, and the goal for the slowest record in seconds, by the role of the node.
STALLS = {
    "pause": ("the process of a {role} is paused", {"follower": 0.5, "leader": 3.5}),
    "hang": ("the disk of a {role} hangs", {"follower": 0.5, "leader": 2}),
    "stutter": ("the disk of a {role} hangs for 400 ms of each second", {"follower": 0.5, "leader": 2}),
}

# The parts of --headline, and the figures of each. bench/report/three_nodes.py finds them by these names.
STORAGES = {"on-disk": "on the disk", "in-memory": "in memory"}
HEADLINE_LOADS = {
    "own produce": "produce", "own end_to_end": "end to end", "java produce": "produce from Java", "java end_to_end": "end to end in Java",
}

# The name of a measurement, what the table says of it, and how the table writes its values.
ROWS: list[tuple[str, str, Callable[[Values], str]]] = [
    ("one", "produce 1 KiB records, 1 partition", _speed),
    ("twelve", "produce 1 KiB records, 12 partitions", _speed),
    ("latency", "{rate:,.0f} records/s of 1 KiB over 100 partitions: p50; p99; p99.9", _latency),
    ("empty", "each node at rest, without partitions: CPU; memory", _rest),
    ("quiet", "each node at rest, with quiet partitions: CPU; memory", lambda found: f"{found['partitions']:,.0f} partitions: {_rest(found)}"),
    ("failover", "`kill -9` of one node after the other: until all clients write to all partitions", lambda found: f"{each(found['seconds'])} s"),
    (
        "return", "{rate:,.0f} records/s of 25 KB, p99: before; while a node catches up that was away for {away_s:.0f} s; how long that takes",
        lambda found: f"{short(found['before_p99_ms'])} ms; {short(found['meanwhile_p99_ms'])} ms; {short(found['seconds'])} s",
    ),
    ("return", "the same in calm seconds, in which the host of a virtual machine took at most 5 %", _calm),
    *((name, f"{words.format(role=role)}: slowest record; p99 after 5 s", _stall(role)) for name, (words, roles) in STALLS.items() for role in roles),
    *(
        (f"{part} {name}", f"{{rate:,.0f}} records/s {place}, {words}: p50; p99; p99.9; p99.99; CPU of all nodes", _tail)
        for part, place in STORAGES.items() for name, words in HEADLINE_LOADS.items()
    ),
]


@dataclass(frozen=True)
class Goal:
    """What Coreline is to reach: at most `limit`, in the figure that has this name."""

    words: str
    limit: float
    name: str
    # Of the values of Coreline and of Kafka.
    reached: Callable[[Values, Values], float]
    needs_kafka: bool = False


def _stall_goals(name: str, role: str) -> list[Goal]:
    words, limits = STALLS[name]
    return [
        Goal(f"slowest record while {words.format(role=role)}, s", limits[role], name, lambda own, _: own[f"{role}_slowest_s"]),
        Goal("its p99 after 5 s, ms", 50, name, lambda own, _: own[f"{role}_settled_p99_ms"]),
    ]


GOALS = [
    Goal("CPU of producing to 1 partition, beside Kafka's", 0.33, "one", lambda own, kafka: own["cpu_s_per_gib"] / kafka["cpu_s_per_gib"], True),
    Goal("CPU of producing to 12 partitions, beside Kafka's", 0.33, "twelve", lambda own, kafka: own["cpu_s_per_gib"] / kafka["cpu_s_per_gib"], True),
    Goal("p99 at a fixed rate, beside Kafka's", 0.5, "latency", lambda own, kafka: own["p99_ms"] / kafka["p99_ms"], True),
    Goal("CPU of a node with quiet partitions, %", 1, "quiet", lambda own, _: max(own["cpu_percent"])),
    Goal("time until all clients write again, s", 3, "failover", lambda own, _: max(own["seconds"])),
    Goal("p99 while a node catches up, beside that before", 2, "return", lambda own, _: own["meanwhile_p99_ms"] / own["before_p99_ms"]),
    Goal("the same in calm seconds", 2, "return", lambda own, _: own["meanwhile_calm_p99_ms"] / own["before_calm_p99_ms"]),
    *(goal for name, (_, roles) in STALLS.items() for role in roles for goal in _stall_goals(name, role)),
]


def medians(runs: list[Values]) -> Values:
    """Returns the median of each value; of a list, that of each node."""
    def of(values: list) -> float | list[float]:
        return [median(node) for node in zip(*values)] if isinstance(values[0], list) else median(values)
    return {name: of([run[name] for run in runs]) for name in runs[0]}


def figures_table(figures: list[Figure], systems: dict[str, str]) -> str:
    """Returns a table with the medians of all runs. `systems` has the titles of the columns."""
    lines = [f"| `scripts/bench/cluster` | {' | '.join(systems.values())} |", f"| --- |{' --- |' * len(systems)}"]
    for name, words, write in ROWS:
        found = {system: [one.values for one in figures if (one.name, one.system) == (name, system)] for system in systems}
        middle = {system: medians(runs) for system, runs in found.items() if runs}
        if middle:
            cells = [write(middle[system]) if system in middle else "–" for system in systems]
            lines.append(f"| {words.format(**next(iter(middle.values())))} | {' | '.join(cells)} |")
    return "\n".join(lines)


def goals_table(figures: list[Figure]) -> str:
    """Returns a table of the goals that were measured. Each run is compared with itself, because a machine's speed changes."""
    found = {(one.run, one.system, one.name): one.values for one in figures}
    lines = ["| goal | at most | reached | |", "| --- | --- | --- | --- |"]
    for goal in GOALS:
        pairs = [(own, found.get((run, "kafka", name), {})) for (run, system, name), own in found.items() if (system, name) == ("coreline", goal.name)]
        reached = [goal.reached(own, kafka) for own, kafka in pairs if kafka or not goal.needs_kafka]
        if reached:
            value = median(reached)
            lines.append(f"| {goal.words} | {goal.limit:g} | {short(value)} | {'met' if value <= goal.limit else 'MISSED'} |")
    return "\n".join(lines)
