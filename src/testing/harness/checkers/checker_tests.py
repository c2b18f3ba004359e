"""Breaks a history without faults in one way after the other. The checker must find each, and nothing else."""
import unittest
from collections.abc import Callable

from harness.checkers.checker import BEHIND, NO_LEADER, History, Kind, Outcome, Read, Violation, Write, check

DONE, NOT_DONE, UNKNOWN = Outcome.DONE, Outcome.NOT_DONE, Outcome.UNKNOWN


def healthy() -> History:
    """Returns a history without faults. Markers of transactions have offsets, too, which no reader sees."""
    writes = [
        Write("a", "n-0", "a0", DONE, 0),
        Write("a", "n-0", "a1", DONE, 1),
        Write("a", "n-0", "a2"),
        Write("a", "n-0", "a3", DONE, 2),
        Write("b", "n-1", "b0", DONE),
        Write("b", "n-1", "b1", DONE),
        Write("t", "x-0", "committed 0", DONE, 0, "committed"),
        Write("t", "x-1", "committed 1", DONE, 0, "committed"),
        Write("t", "x-0", "aborted 0", DONE, 2, "aborted"),
        Write("t", "x-0", "whole 0", DONE, 4, "whole"),
        Write("t", "x-1", "whole 1", DONE, 2, "whole"),
        Write("t", "x-0", "absent 0", DONE, 6, "absent"),
    ]
    logs = {
        "n-0": {0: "a0", 1: "a1", 2: "a3"},
        "n-1": {0: "b0", 1: "b1"},
        "x-0": {0: "committed 0", 4: "whole 0"},
        "x-1": {0: "committed 1", 2: "whole 1"},
    }
    return History(
        writes=writes,
        transactions={"committed": DONE, "aborted": NOT_DONE, "whole": UNKNOWN, "absent": UNKNOWN},
        reads=[Read(reader, partition, list(log.items())) for reader in ("first", "second") for partition, log in logs.items()],
        topics={"kept": DONE, "deleted": NOT_DONE, "perhaps": UNKNOWN},
        told={node: {"topic kept": "id 7", "kept-0": "leader 1"} for node in (1, 2, 3)},
        led={1, 2, 3},
    )


Break = Callable[[History], None]


def put(partition: str, offset: int, value: str | None, *readers: str) -> Break:
    """Puts a value at an offset, or removes what is there, for these readers; by default for all."""
    def change(history: History) -> None:
        for read in history.reads:
            if read.partition == partition and (not readers or read.reader in readers):
                log = {at: other for at, other in read.records if at != offset}
                if value is not None:
                    log[offset] = value
                read.records = sorted(log.items())
    return change


def tell(name: str, value: str | None, *nodes: int) -> Break:
    """Lets these nodes tell something of a topic or partition, or not know it."""
    def change(history: History) -> None:
        for node in nodes:
            history.told[node].pop(name, None)
            if value is not None:
                history.told[node][name] = value
    return change


def swap(history: History) -> None:
    put("n-1", 0, "b1")(history)
    put("n-1", 1, "b0")(history)


def acknowledge_elsewhere(history: History) -> None:
    history.writes[1].offset = 7


def read_again(history: History) -> None:
    history.reads[0].records.insert(2, (1, "a1"))


BROKEN: list[tuple[Violation, Break]] = [
    (Violation(Kind.LOST, "n-0", 2, "a3"), put("n-0", 2, None)),
    (Violation(Kind.TORN, "x-1", 0, "committed 1"), put("x-1", 0, None)),
    (Violation(Kind.TORN, "x-0", 4, "whole 0"), put("x-0", 4, None)),
    (Violation(Kind.ABORTED, "x-0", 2, "aborted 0"), put("x-0", 2, "aborted 0")),
    (Violation(Kind.DOUBLED, "n-0", 5, "a1"), put("n-0", 5, "a1")),
    (Violation(Kind.NEVER_SENT, "n-0", 5, "b0"), put("n-0", 5, "b0")),
    (Violation(Kind.OUT_OF_ORDER, "n-1", 0, "b1"), swap),
    (Violation(Kind.MOVED, "n-0", 1, "a1"), acknowledge_elsewhere),
    (Violation(Kind.CHANGED, "n-0", 1, "other"), put("n-0", 1, "other", "second")),
    (Violation(Kind.READ_AGAIN, "n-0", 1, "a1"), read_again),
    (Violation(Kind.SKIPPED, "n-0", 1, "a1"), put("n-0", 1, None, "first")),
    (Violation(Kind.NOT_READ, "n-0", 2, "a3"), put("n-0", 2, None, "second")),
    (Violation(Kind.TOPIC_LOST, "kept"), tell("topic kept", None, 1, 2, 3)),
    (Violation(Kind.TOPIC_BACK, "deleted"), tell("topic deleted", "id 8", 1, 2, 3)),
    (Violation(Kind.DIFFERS, "kept-0"), tell("kept-0", "leader 2", 3)),
    (Violation(Kind.DIFFERS, "topic kept"), tell("topic kept", None, 2)),
    (Violation(Kind.LEADERLESS, "kept-0"), tell("kept-0", NO_LEADER, 1, 2, 3)),
    (Violation(Kind.NOT_IN_SYNC, "kept-0"), tell("kept-0", f"{BEHIND}, leader 1, in sync [1, 2]", 1, 2, 3)),
    (Violation(Kind.SILENT, "node 2"), lambda history: history.told[2].clear()),
    (Violation(Kind.NEVER_LED, "node 3"), lambda history: history.led.remove(3)),
]


def places(violations: list[Violation]) -> list[tuple[Kind, str, int | None, str | None]]:
    """Returns what must be exact. The explanations are free text."""
    return [(found.kind, found.place, found.offset, found.value) for found in violations]


class CheckerTests(unittest.TestCase):
    def test_a_healthy_history_has_no_violation(self) -> None:
        self.assertEqual(check(healthy()), [])

    def test_each_violation_is_found_once(self) -> None:
        for expected, change in BROKEN:
            with self.subTest(str(expected)):
                history = healthy()
                change(history)
                self.assertEqual(places(check(history)), places([expected]))
        self.assertEqual({expected.kind for expected, _ in BROKEN}, set(Kind), "each kind has an example")

    def test_a_committed_transaction_that_is_gone_is_lost(self) -> None:
        history = healthy()
        put("x-0", 0, None)(history)
        put("x-1", 0, None)(history)
        self.assertEqual([found.kind for found in check(history)], [Kind.LOST, Kind.LOST])

    def test_a_violation_names_partition_offset_and_value(self) -> None:
        self.assertEqual(str(Violation(Kind.LOST, "n-0", 2, "a3")), "lost: n-0 offset 2 value 'a3'")
        self.assertEqual(str(Violation(Kind.DIFFERS, "n-0", why="node 1: x")), "nodes tell different things: n-0: node 1: x")


if __name__ == "__main__":
    unittest.main()
