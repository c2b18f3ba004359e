"""Tests the tables."""
import unittest

from bench.cluster.report import Figure, figures_table, goals_table, medians, short

SYSTEMS = {"coreline": "Coreline", "kafka": "Kafka 4.2"}


def speed(run: int, system: str, cpu_s_per_gib: float) -> Figure:
    return Figure(run, system, "one", {"mb_per_s": 100.4, "cpu_s_per_gib": cpu_s_per_gib})


class ReportTests(unittest.TestCase):
    def test_numbers_have_two_digits(self) -> None:
        self.assertEqual([short(value) for value in (0, 0.0123, 0.98, 9.94, 9.96, 1234.5)], ["0", "0.012", "0.98", "9.9", "10", "1,234"])

    def test_nodes_have_medians_of_their_own(self) -> None:
        runs = [{"cpu": [1.0, 9.0], "rate": 5.0}, {"cpu": [3.0, 7.0], "rate": 6.0}, {"cpu": [2.0, 8.0], "rate": 1.0}]
        self.assertEqual(medians(runs), {"cpu": [2.0, 8.0], "rate": 5.0})

    def test_the_table_has_the_medians_of_what_was_measured(self) -> None:
        figures = [speed(run, "coreline", cost) for run, cost in enumerate((2.0, 9.0, 3.0))]
        _, _, *rows = figures_table(figures, SYSTEMS).splitlines()
        self.assertEqual(rows, ["| produce 1 KiB records, 1 partition | 100 MB/s, 3 CPU s/GiB | – |"])

    def test_each_run_is_compared_with_itself(self) -> None:
        # The machine was slow in the second run. The medians alone would tell 0.75.
        costs = [("coreline", (1.0, 6.0, 3.0)), ("kafka", (4.0, 20.0, 4.0))]
        figures = [speed(run, system, cost) for system, all_runs in costs for run, cost in enumerate(all_runs)]
        _, _, *rows = goals_table(figures).splitlines()
        self.assertEqual(rows, ["| CPU of producing to 1 partition, beside Kafka's | 0.33 | 0.3 | met |"])

    def test_a_missed_goal_is_named(self) -> None:
        figures = [Figure(1, "coreline", "failover", {"seconds": [0.5, 3.1, 0.4]})]
        self.assertIn("| 3 | 3.1 | MISSED |", goals_table(figures))

    def test_goals_beside_kafka_need_kafka(self) -> None:
        self.assertNotIn("producing", goals_table([speed(1, "coreline", 1.0)]))


if __name__ == "__main__":
    unittest.main()
