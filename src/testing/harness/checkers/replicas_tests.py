"""Tests the comparison of replicas."""

import unittest


from system.conformance.raw_probe import batch

from harness.checkers.replicas import Replica, batches, difference

EXPECTED = Replica(5, {0: b"a", 2: b"b"}, {(2, 7)})


class ReplicaTests(unittest.TestCase):
    def test_batches_are_split_and_a_partial_one_is_left_out(self):
        first, second = batch([b"a", b"b"], base=3), batch([b"c"], base=5)
        for rest in (b"", second[:20], second[:-1], bytes(100)):
            self.assertEqual(list(batches(first + second + rest)), [(3, 5, first), (5, 6, second)])

    def test_a_replica_that_was_read_later_may_have_more(self):
        self.assertIsNone(difference(EXPECTED, Replica(9, {0: b"a", 2: b"b", 5: b"c"}, {(2, 7), (5, 8)})))

    def test_each_difference_is_found(self):
        for found, words in [
            (Replica(5, {0: b"a", 2: b"x"}, {(2, 7)}), "offset 2 differs"),
            (Replica(5, {2: b"b"}, {(2, 7)}), "offset 0 differs"),
            (Replica(5, {0: b"a", 1: b"x", 2: b"b"}, {(2, 7)}), "offset 1 differs"),
            (Replica(2, {0: b"a"}, error="error code 56"), "ends at offset 2 instead of 5: error code 56"),
            (Replica(5, {0: b"a", 2: b"b"}), "transaction at offset 2"),
            (Replica(5, {0: b"a", 2: b"b"}, {(0, 7), (2, 7)}), "transaction at offset 0"),
        ]:
            self.assertIn(words, difference(EXPECTED, found) or "no difference")


if __name__ == "__main__":
    unittest.main()
