"""Tests what is told of a consumer that gets nothing."""
import json
import unittest

from harness.checkers.consumer_state import describe

STATISTICS = json.dumps({
    "brokers": {
        "GroupCoordinator": {"nodeid": -1, "state": "UP"},
        "10.99.0.2:9092/2": {"nodeid": 2, "state": "DOWN"},
        "10.99.0.1:9092/1": {"nodeid": 1, "state": "UP"},
    },
    "topics": {"t": {"partitions": {"3": {
        "fetch_state": "validate-epoch-wait", "next_offset": 7, "ls_offset": 8, "hi_offset": 9, "leader": 2, "leader_epoch": 5,
    }}}},
})


class DescribeTests(unittest.TestCase):
    def test_a_partition_is_told_with_all_brokers(self) -> None:
        expected = (
            "fetch state validate-epoch-wait, next offset 7, last stable offset 8, high watermark 9, leader 2 in epoch 5; "
            "brokers: 1 is UP, 2 is DOWN"
        )
        self.assertEqual(describe(STATISTICS, "t", 3), expected)

    def test_what_the_consumer_does_not_know_is_named(self) -> None:
        self.assertEqual(describe("", "t", 3), "it has no statistics yet")
        for topic, partition in (("t", 4), ("u", 3)):
            self.assertIn("does not know the partition", describe(STATISTICS, topic, partition))
        nothing = json.dumps({"brokers": {}, "topics": {}})
        self.assertEqual(describe(nothing, "t", 3), "it does not know the partition; brokers: none")


if __name__ == "__main__":
    unittest.main()
