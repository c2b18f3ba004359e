"""What clients remember of the records that were acknowledged, and what follows from it."""
import math
from bisect import bisect_right
from collections.abc import Iterable, Sequence
from typing import NamedTuple


class Acknowledgement(NamedTuple):
    """Of one record. The times are those of `time.monotonic`."""

    partition: int
    # When the record was to be sent. A client that is late must not make the cluster look faster.
    due: float
    received: float


class Span(NamedTuple):
    """Some time, without its end."""

    begin: float
    end: float


# All acknowledgements of one client.
History = list[Acknowledgement]


def seconds_until_all_write(histories: Iterable[History], since: float, partitions: int) -> float | None:
    """Returns how long after `since` the last client could write to the last of its partitions; None if one still cannot.

    Only records count that were to be sent after `since`.
    """
    last = since
    for history in histories:
        first: dict[int, float] = {}
        for partition, due, received in history:
            if due >= since:
                first[partition] = min(received, first.get(partition, received))
        if len(first) < partitions:
            return None
        last = max(last, *first.values())
    return last - since


def p99_ms(histories: Iterable[History], spans: Sequence[Span]) -> float:
    """Returns the 99th percentile of the latencies of all records that were to be sent in these spans, which are in order."""
    def counts(one: Acknowledgement) -> bool:
        after = bisect_right(spans, (one.due, math.inf))
        return after > 0 and one.due < spans[after - 1].end

    latencies = sorted(one.received - one.due for history in histories for one in history if counts(one))
    if not latencies:
        raise RuntimeError(f"no record was acknowledged that was to be sent within these {seconds_of(spans):.1f} s")
    return 1000 * latencies[math.ceil(0.99 * len(latencies)) - 1]


def seconds_of(spans: Iterable[Span]) -> float:
    """Returns how long spans are together."""
    return sum(span.end - span.begin for span in spans)
