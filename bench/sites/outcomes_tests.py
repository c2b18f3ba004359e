import unittest

from bench.sites.outcomes import Damage, Outcome, Transaction, latency, longest_pause

TRANSACTIONS = [
    Transaction(0, [b"a", b"b"], Outcome.COMMITTED, 0.9, 1),
    Transaction(1, [b"c"], Outcome.COMMITTED, 1.7, 2),
    Transaction(1, [b"d"], Outcome.ABORTED, 2, 5),
    Transaction(0, [b"e"], Outcome.UNKNOWN, 1, 6),
]


class Outcomes(unittest.TestCase):
    def test_each_kind_of_damage_is_counted(self) -> None:
        for visible, counts in [("abc", (0, 0, 0)), ("abce", (0, 0, 0)), ("a", (2, 0, 0)), ("abcee", (0, 1, 0)), ("abcd", (0, 0, 1))]:
            damage = Damage.of(TRANSACTIONS, [letter.encode() for letter in visible])
            self.assertEqual((damage, damage.is_harmless), (Damage(3, *counts), not any(counts)), visible)
        self.assertFalse(Damage.of([], []).is_harmless)

    def test_only_commits_end_a_pause(self) -> None:
        self.assertEqual(longest_pause(TRANSACTIONS, 2, 0, 10), 9)
        self.assertEqual(longest_pause(TRANSACTIONS, 3, 0, 10), 10)
        self.assertEqual([latency(TRANSACTIONS, start, 10) for start in (1.5, 3)], ["300 / 300 ms (1)", "no commits"])
