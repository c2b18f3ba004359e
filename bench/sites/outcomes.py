"""What producers were told about their transactions, compared with what a consumer reads. No I/O."""

from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import pairwise


class Outcome(Enum):
    COMMITTED = "committed"
    ABORTED = "aborted"
    # The commit was requested, and has not succeeded as far as the producer knows.
    UNKNOWN = "unknown"


@dataclass(frozen=True)
class Transaction:
    producer: int
    records: Sequence[bytes]
    outcome: Outcome
    # In seconds of a monotonic clock.
    begun: float
    ended: float


@dataclass(frozen=True)
class Damage:
    """Numbers of records."""

    committed: int
    lost: int
    duplicated: int
    aborted_but_visible: int

    @classmethod
    def of(cls, transactions: Iterable[Transaction], visible: Iterable[bytes]) -> Damage:
        seen = Counter(visible)
        records: dict[Outcome, list[bytes]] = {outcome: [] for outcome in Outcome}
        for transaction in transactions:
            records[transaction.outcome] += transaction.records
        return cls(
            committed=len(records[Outcome.COMMITTED]),
            lost=sum(record not in seen for record in records[Outcome.COMMITTED]),
            duplicated=seen.total() - len(seen),
            aborted_but_visible=sum(record in seen for record in records[Outcome.ABORTED]),
        )

    @property
    def is_harmless(self) -> bool:
        """A run without a committed record has shown nothing."""
        return self.committed > 0 and not (self.lost or self.duplicated or self.aborted_but_visible)


def latency(transactions: Iterable[Transaction], start: float, end: float) -> str:
    """Describes the commits that have completed in a period."""
    ms = sorted((each.ended - each.begun) * 1000 for each in transactions if each.outcome is Outcome.COMMITTED and start <= each.ended < end)
    return f"{ms[len(ms) // 2]:,.0f} / {ms[len(ms) * 99 // 100]:,.0f} ms ({len(ms):,})" if ms else "no commits"


def longest_pause(transactions: Sequence[Transaction], producers: int, start: float, end: float) -> float:
    """Returns the longest time within a period in which one of the producers has committed nothing."""
    commits = [each for each in transactions if each.outcome is Outcome.COMMITTED and start <= each.ended < end]
    times = ([start, *sorted(each.ended for each in commits if each.producer == producer), end] for producer in range(producers))
    return max(later - earlier for own in times for earlier, later in pairwise(own))
