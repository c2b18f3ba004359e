"""Tests that each verdict finds its violations, and nothing else."""

import unittest


from harness.checkers.checker import Outcome, Read, Write
from harness.checkers.records import Record
from harness.checkers.verdicts import queue_violations, table_violations, transaction_violations, unclean_violations


class VerdictTests(unittest.TestCase):
    def assert_finds(self, found: list[str], expected: str | None) -> None:
        self.assertEqual([expected is not None and expected in line for line in found], [True] if expected else [], found)

    def test_table(self) -> None:
        # The acknowledged value, the last one sent, the values in the log, and the violation.
        cases: list[tuple[bytes | None, bytes | None, list[bytes | None], str | None]] = [
            (b"2", b"2", [b"1", b"2"], None),
            (b"2", b"10", [b"9"], None),
            (b"2", None, [b"2"], None),
            (b"2", None, [], None),
            (None, None, [b"1", None], None),
            (None, None, [b"1"], "was deleted"),
            (b"2", b"2", [], "is lost"),
            (b"2", b"3", [b"1"], "instead of"),
            (b"2", b"2", [b"3"], "instead of"),
        ]
        for acknowledged, sent, values, expected in cases:
            log = [Record(offset, b"k", value) for offset, value in enumerate(values)]
            self.assert_finds(table_violations({b"k": acknowledged}, {b"k": sent}, log), expected)
        self.assert_finds(table_violations({}, {}, [Record(0, b"k", b"1")]), "never sent")

    def test_transactions(self) -> None:
        writes, log = [Write("p", "t-0", "v", transaction="p 0")], [Record(0, b"v", b"")]
        for outcome, found, expected in [
            (Outcome.DONE, log, None),
            (Outcome.DONE, [], "is lost"),
            (Outcome.NOT_DONE, [], None),
            (Outcome.NOT_DONE, log, "was aborted"),
            (Outcome.UNKNOWN, log, None),
        ]:
            self.assert_finds(transaction_violations(writes, {"p 0": outcome, "p 1": Outcome.NOT_DONE}, found), expected)
        self.assert_finds(transaction_violations(writes, {"p 0": Outcome.NOT_DONE}, log), None)

    def test_unclean_elections(self) -> None:
        writes = [Write("p", "t-0", "v", Outcome.DONE, 1)]
        for at_risk, records, expected in [
            (set(), [(0, "v"), (1, "v")], None),
            ({"v"}, [], None),
            (set(), [(0, "v")], "has lost"),
            ({"v"}, [(1, "w")], "never sent"),
        ]:
            self.assert_finds(unclean_violations(writes, at_risk, [Read("r", "t-0", records)]), expected)

    def test_queue(self) -> None:
        for finished, dead_letters, expected in [
            ("ab", "b", None),
            ("b", "b", "never finished"),
            ("abc", "b", "never sent"),
            ("ab", "", "no dead letter"),
            ("ab", "ab", "was not rejected"),
        ]:
            self.assert_finds(queue_violations({"a", "b"}, set(finished), {"b"}, set(dead_letters)), expected)
