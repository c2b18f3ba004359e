"""Judges what the clients of a cluster saw: what was acknowledged is there, once, in order and whole.

`check` is a pure function. It knows nothing of the faults, and nothing of how many replicas a partition has.
"""
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum

# What the metadata tell of a partition that nobody leads, and how the words begin about one whose replicas lag behind.
NO_LEADER = "no leader"
BEHIND = "behind"


class Outcome(Enum):
    """What a client knows of a change that it asked for."""

    DONE = "done"
    NOT_DONE = "not done"
    UNKNOWN = "unknown"


@dataclass
class Write:
    """A record that a producer sent. Its value is unique."""

    producer: str
    partition: str
    value: str
    outcome: Outcome = Outcome.UNKNOWN
    # Where the acknowledgement says that it is; None if it does not say that.
    offset: int | None = None
    transaction: str | None = None


@dataclass
class Read:
    """What a reader got of one partition: offsets and values, in its order."""

    reader: str
    partition: str
    records: list[tuple[int, str]]


@dataclass
class History:
    """All that clients did and saw, until after the last fault."""

    # Those of each producer in the order in which it sent them.
    writes: list[Write]
    transactions: dict[str, Outcome]
    # Each partition was read to its end, by more than one reader, with read_committed.
    reads: list[Read]
    # DONE: the topic must exist. NOT_DONE: it must not.
    topics: dict[str, Outcome]
    # What each node tells of brokers, topics and partitions, by their names; nothing if it does not answer.
    told: dict[int, dict[str, str]]
    # The nodes that have led the metadata quorum.
    led: set[int]


class Kind(Enum):
    """What can be wrong."""

    LOST = "lost"
    TORN = "torn transaction"
    ABORTED = "aborted record read"
    DOUBLED = "doubled"
    NEVER_SENT = "never sent"
    OUT_OF_ORDER = "out of order"
    MOVED = "not where it was acknowledged"
    CHANGED = "two values at one offset"
    READ_AGAIN = "read again"
    SKIPPED = "skipped"
    NOT_READ = "not read to the end"
    TOPIC_LOST = "lost topic"
    TOPIC_BACK = "deleted topic"
    DIFFERS = "nodes tell different things"
    LEADERLESS = "no leader"
    NOT_IN_SYNC = "replicas are not in sync"
    SILENT = "no answer"
    NEVER_LED = "never led the quorum"


@dataclass
class Violation:
    """Something that must not be. `place` is a partition, a topic or a node."""

    kind: Kind
    place: str
    offset: int | None = None
    value: str | None = None
    why: str = ""

    def __str__(self) -> str:
        offset = "" if self.offset is None else f" offset {self.offset}"
        value = "" if self.value is None else f" value {self.value!r}"
        return f"{self.kind.value}: {self.place}{offset}{value}{self.why and ': '}{self.why}"


# The value at each offset of each partition.
Logs = dict[str, dict[int, str]]
# The first offset of each value, by partition and value.
Places = dict[tuple[str, str], int]


def check(history: History) -> list[Violation]:
    """Returns everything that is wrong with a history."""
    logs = _logs(history.reads)
    places: Places = {}
    for partition, log in logs.items():
        for offset, value in log.items():
            places.setdefault((partition, value), offset)
    return [
        *_check_reads(history.reads, logs),
        *_check_values(history.writes, logs, places),
        *_check_order(history.writes, places),
        *_check_outcomes(history, places),
        *_check_topics(history),
        *_check_nodes(history),
    ]


def _logs(reads: list[Read]) -> Logs:
    """Puts together what all readers got. Where they differ, the first one counts."""
    logs: Logs = {}
    for read in reads:
        log = logs.setdefault(read.partition, {})
        for offset, value in read.records:
            log.setdefault(offset, value)
    return {partition: dict(sorted(log.items())) for partition, log in logs.items()}


def _check_reads(reads: list[Read], logs: Logs) -> Iterator[Violation]:
    """Each reader goes forward without a gap, and sees what the others see."""
    for read in reads:
        log, last = logs[read.partition], -1
        for offset, value in read.records:
            if offset <= last:
                yield Violation(Kind.READ_AGAIN, read.partition, offset, value, f"the {read.reader} had reached offset {last}")
            if value != log[offset]:
                yield Violation(Kind.CHANGED, read.partition, offset, value, f"the {read.reader} got it, another one got {log[offset]!r}")
            last = max(last, offset)
        got = {offset for offset, _ in read.records}
        missing = [offset for offset in log if offset not in got]
        for offset in missing:
            if offset < last:
                yield Violation(Kind.SKIPPED, read.partition, offset, log[offset], f"the {read.reader} did not get it")
        rest = [offset for offset in missing if offset > last]
        if rest:
            why = f"the {read.reader} got nothing from here on, another one {len(rest)} records"
            yield Violation(Kind.NOT_READ, read.partition, rest[0], log[rest[0]], why)


def _check_values(writes: list[Write], logs: Logs, places: Places) -> Iterator[Violation]:
    """What can be read was sent to that partition, and is there once."""
    sent = {(write.partition, write.value) for write in writes}
    for partition, log in logs.items():
        for offset, value in log.items():
            first = places[partition, value]
            if (partition, value) not in sent:
                yield Violation(Kind.NEVER_SENT, partition, offset, value)
            elif first != offset:
                yield Violation(Kind.DOUBLED, partition, offset, value, f"it is at offset {first}, too")


def _check_order(writes: list[Write], places: Places) -> Iterator[Violation]:
    """The records of a producer are in each partition in the order in which it sent them."""
    furthest: dict[tuple[str, str], int] = {}
    for write in writes:
        place = places.get((write.partition, write.value))
        if place is None:
            continue
        before = furthest.get((write.producer, write.partition), -1)
        if place < before:
            yield Violation(Kind.OUT_OF_ORDER, write.partition, place, write.value, f"it was sent after the record at offset {before}")
        furthest[write.producer, write.partition] = max(place, before)


def _check_outcomes(history: History, places: Places) -> Iterator[Violation]:
    """What was acknowledged or committed is there, and what was aborted is not. Of a transaction there is all or nothing."""
    partly = {write.transaction for write in history.writes if (write.partition, write.value) in places}
    for write in history.writes:
        outcome, is_partly_there = write.outcome, False
        if write.transaction is not None:
            outcome, is_partly_there = history.transactions[write.transaction], write.transaction in partly
        place = places.get((write.partition, write.value))
        if place is not None:
            if outcome is Outcome.NOT_DONE:
                yield Violation(Kind.ABORTED, write.partition, place, write.value)
            elif write.offset not in (None, place):
                yield Violation(Kind.MOVED, write.partition, place, write.value, f"acknowledged at offset {write.offset}")
        elif is_partly_there and outcome is not Outcome.NOT_DONE:
            why = f"it is missing, and other records of {write.transaction!r} are there"
            yield Violation(Kind.TORN, write.partition, write.offset, write.value, why)
        elif outcome is Outcome.DONE:
            yield Violation(Kind.LOST, write.partition, write.offset, write.value)


def _check_topics(history: History) -> Iterator[Violation]:
    """Topics are there if they were made, and gone if they were deleted."""
    known = {name for told in history.told.values() for name in told}
    for topic, outcome in history.topics.items():
        is_known = f"topic {topic}" in known
        if outcome is Outcome.DONE and not is_known:
            yield Violation(Kind.TOPIC_LOST, topic)
        elif outcome is Outcome.NOT_DONE and is_known:
            yield Violation(Kind.TOPIC_BACK, topic, why="a node tells it")


def _check_nodes(history: History) -> Iterator[Violation]:
    """All nodes answer, tell the same, and have led. Every partition has a leader, and all its replicas are in sync."""
    answers = {node: told for node, told in history.told.items() if told}
    for name in sorted({name for told in answers.values() for name in told}):
        values = {node: told.get(name, "nothing") for node, told in answers.items()}
        if len(set(values.values())) > 1:
            yield Violation(Kind.DIFFERS, name, why="; ".join(f"node {node}: {value}" for node, value in values.items()))
        elif NO_LEADER in values.values():
            yield Violation(Kind.LEADERLESS, name)
        elif any(value.startswith(BEHIND) for value in values.values()):
            yield Violation(Kind.NOT_IN_SYNC, name, why="; ".join(set(values.values())))
    for node in history.told:
        if node not in answers:
            yield Violation(Kind.SILENT, f"node {node}")
        if node not in history.led:
            yield Violation(Kind.NEVER_LED, f"node {node}")
