"""Judges the topics and groups that `checker` cannot: those that are compacted, may lose records, or deliver them twice. All functions are pure."""

from collections.abc import Iterable, Mapping

from harness.checkers.checker import Outcome, Read, Write
from harness.checkers.records import Record

# None is a tombstone. The values of a key are numbers that grow.
Table = Mapping[bytes, bytes | None]


def table_violations(acknowledged: Table, sent: Table, log: Iterable[Record]) -> list[str]:
    """`acknowledged` is from before the log was read, and `sent` from after it. Both have the last value of each key."""
    found, wrong = {record.key: record.value for record in log}, []
    for key, oldest in acknowledged.items():
        value, newest = found.get(key), sent[key]
        if value is None:
            if newest is not None:
                wrong.append(f"{key!r} is lost")
        elif oldest is None:
            wrong.append(f"{key!r} was deleted, and has the value {value!r}")
        elif int(value) < int(oldest) or (newest is not None and int(value) > int(newest)):
            wrong.append(f"{key!r} has the value {value!r} instead of {oldest!r}")
    return wrong + [f"{key!r} was never sent" for key in found if key not in sent]


def transaction_violations(writes: Iterable[Write], transactions: Mapping[str, Outcome], log: Iterable[Record]) -> list[str]:
    """`transactions` is from before the log was read. The last one of each producer may still be open, so it is not judged."""
    found, wrong = {(record.key or b"").decode() for record in log}, []
    newest = set({name.rpartition(" ")[0]: name for name in transactions}.values())
    for write in writes:
        outcome = None if write.transaction in newest else transactions.get(write.transaction or "")
        if outcome is Outcome.DONE and write.value not in found:
            wrong.append(f"{write.value!r} was committed, and is lost")
        elif outcome is Outcome.NOT_DONE and write.value in found:
            wrong.append(f"{write.value!r} was aborted, and is read as committed")
    return wrong


def unclean_violations(writes: list[Write], at_risk: set[str], reads: Iterable[Read]) -> list[str]:
    """An unclean election may lose the values `at_risk`. A producer without idempotence may write a value twice."""
    found = {(read.partition, offset): value for read in reads for offset, value in read.records}
    sent = {(write.partition, write.value) for write in writes}
    safe = [write for write in writes if write.outcome is Outcome.DONE and write.value not in at_risk]
    return [
        *(
            f"{write.partition} has lost {write.value!r} without an unclean election"
            for write in safe
            if found.get((write.partition, write.offset or 0)) != write.value
        ),
        *(
            f"{partition} has {value!r} at offset {offset}, which was never sent"
            for (partition, offset), value in found.items()
            if (partition, value) not in sent
        ),
    ]


def queue_violations(jobs: set[str], finished: set[str], rejected: set[str], dead_letters: set[str]) -> list[str]:
    """Each job is finished at least once, and exactly the rejected ones are dead letters."""
    return [
        *(f"{job!r} was never finished" for job in sorted(jobs - finished)),
        *(f"{job!r} was delivered, but never sent" for job in sorted(finished - jobs)),
        *(f"{job!r} was rejected, and has no dead letter" for job in sorted(rejected - dead_letters)),
        *(f"{job!r} has a dead letter, but was not rejected" for job in sorted(dead_letters - rejected)),
    ]
