"""Tests the tables of --headline."""

import unittest

from headline_table import LOADS, headline_table
from report import Figure


def rows(count):
    def figure(run, system, part, name, ms):
        values = {"count": count, "cpu_percent": 50, "p50_ms": ms, "p99_ms": 2 * ms, "p99.9_ms": 3 * ms, "p99.99_ms": 4 * ms}
        return Figure(run, system, f"{part} {name}", values)

    runs = {("coreline", "in-memory"): (1, 90, 2), ("kafka", "in-memory"): (5, 6, 7), ("coreline", "on-disk"): (99, 99, 99)}
    figures = [figure(run, system, part, name, ms) for (system, part), found in runs.items() for run, ms in enumerate(found) for name in LOADS]
    return headline_table(figures, "in-memory", {"coreline": "Coreline", "kafka": "Kafka 4.4"}, "tmpfs").splitlines()


class HeadlineTableTests(unittest.TestCase):
    def test_a_table_has_the_medians_of_its_part_and_names_the_file_system(self):
        caption, _, _, _, first, second, *others = rows(100_000)
        self.assertIn("(tmpfs)", caption)
        self.assertEqual(first, "| `coreline bench` | produce | Coreline | 2 ms | 4 ms | 6 ms | 8 ms | 50 % |")
        self.assertEqual((second, len(others)), ("| | | Kafka 4.4 | 6 ms | 12 ms | 18 ms | 24 ms | 50 % |", 6))

    def test_a_percentile_needs_10_records_beyond_it(self):
        self.assertIn("| 6 ms | – | 50 % |", rows(99_999)[4])


if __name__ == "__main__":
    unittest.main()
