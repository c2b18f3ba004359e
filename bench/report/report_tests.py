"""Tests the tables, the figure, and the replacement of blocks."""

import unittest
from unittest import mock
from dataclasses import replace
from pathlib import Path
from xml.etree import ElementTree

from bench.report import single_node
from bench.report import stalled_node
from bench.report import three_nodes
from bench.report.conditions import Conditions
from bench.report.latency_figure import BOTTOM, LEFT, RIGHT, TOP, Curve, Panel, figure
from bench.report.markdown import has_block, number, with_block

REPOSITORY = Path(__file__).resolve().parents[2]
CONDITIONS = Conditions("2030-01-02", "1.2.3", "pgo", "4.4.0", "openjdk 17", "2 cores", 0.5)


def results(count=100_000):
    """Every workload on every system. All values of the Nth system are N times those of the first."""
    return [
        {
            "label": f"{system}: {workload}",
            "workload": {"seconds": 40.0, "warmup": 60.0},
            "seconds": 2.0,
            "records": 100_000,
            "bytes": 2**31,
            "broker_cpu_seconds": 5.0 * factor,
            "broker_rss_bytes": 30 * 2**20 * factor,
            "first_answer_seconds": 0.3 * factor,
            "latency": {
                "count": count,
                "max_us": 20_000 * factor,
                "curve_us": [[0.0, 100 * factor], [75.0, 1_000 * factor]],
                "percentiles_us": [[50.0, 900 * factor], [99.0, 2_000 * factor], [99.9, 4_000 * factor], [99.99, 8_000 * factor]],
            },
        }
        for factor, system in enumerate(["coreline", "kafka", "kafka flushed"], 1)
        for workload in single_node.TITLES
    ]


def cluster_results(count=100_000, without=None):
    """3 runs. The Nth figure of a part has N times the latencies of the first."""
    p50_ms = {("coreline", "on-disk"): (1, 90, 2), ("kafka", "on-disk"): (5, 6, 7), ("coreline", "in-memory"): (0.1,) * 3, ("kafka", "in-memory"): (0.3,) * 3}
    load = {"rate": 5000, "partitions": 12, "seconds": 22, "count": count, "cpu_percent": 50}
    figures = [
        {
            "system": system,
            "name": f"{part} {name}",
            "values": {**load, **{f"p{percent}_ms": factor * step * ms for step, percent in enumerate((50, 99, 99.9, 99.99), 1)}},
        }
        for (system, part), runs in p50_ms.items()
        for ms in runs
        for factor, name in enumerate(["own produce", "own end_to_end", "java produce", "java end_to_end"], 1)
        if name != without
    ]
    return three_nodes.Results(CONDITIONS, figures, {"on-disk": "xfs", "in-memory": "tmpfs"})


class ThreeNodesTests(unittest.TestCase):
    def test_each_table_has_the_medians_of_its_part_and_names_the_file_system(self):
        disk_caption, disk, memory_caption, memory, conditions = cluster_results().section().split("\n\n")
        self.assertIn("(xfs)", disk_caption)
        self.assertIn("| `coreline bench` | produce | Coreline | 2.0 | 4.0 | 6.0 | 8.0 | 50 % |\n| | | Kafka 4.4.0 | 6.0 | 12 | 18 | 24 | 50 % |\n", disk)
        self.assertIn("(tmpfs), which shows the cost of the software alone", memory_caption)
        self.assertIn("| Java's clients | produce | Coreline | 0.30 | 0.60 | 0.90 | 1.2 | 50 % |", memory)
        self.assertIn("Medians of 3 runs of 22 s", conditions)

    def test_a_percentile_needs_ten_records_beyond_it(self):
        self.assertIn("| 2.0 | 4.0 | 6.0 | – | 50 % |", cluster_results(count=99_999).section())

    def test_an_incomplete_run_is_an_error(self):
        with self.assertRaisesRegex(ValueError, "coreline: on-disk java produce"):
            cluster_results(without="java produce").section()

    def test_a_saturated_core_is_an_error(self):
        with mock.patch.object(three_nodes, "CPU_PERCENT_MAX", 49), self.assertRaisesRegex(ValueError, "used 50 % .* lower --rate"):
            cluster_results().section()


class ReportTests(unittest.TestCase):
    def test_numbers_have_two_significant_digits(self):
        self.assertEqual([number(value) for value in (0.0123, 0.9, 5, 9.94, 9.96, 1234.4)], ["0.012", "0.90", "5.0", "9.9", "10", "1,234"])

    def test_each_system_has_its_own_column(self):
        lines = single_node.Results(CONDITIONS, results()).section("").splitlines()
        for line in [
            "| workload | measure | Coreline, fsync | Kafka 4.4.0, page cache | Kafka 4.4.0, fsync |",
            "| 5,000 records/s over 100 partitions | p50 latency | 0.90 ms | 1.8 ms | 2.7 ms |",
            "| | p99.99 latency | 8.0 ms | 16 ms | 24 ms |",
            "| | CPU time per request | 50 µs | 100 µs | 150 µs |",
            "| | CPU time per GiB | 2.5 s | 5.0 s | 7.5 s |",
            "| Consume the first backlog | throughput | 1,074 MB/s | 1,074 MB/s | – |",
            "| | resident memory | 30 MiB | 60 MiB | 90 MiB |",
        ]:
            self.assertIn(line, lines)

    def test_a_percentile_needs_ten_records_beyond_it(self):
        short = single_node.Results(CONDITIONS, results(count=99_999))
        self.assertIn("| | p99.99 latency | – | – | – |", short.section(""))
        self.assertEqual(short.panels()[0].curves[0].points, [(50, 0.9), (75, 1), (99, 2), (99.9, 4)])

    def test_an_incomplete_run_is_an_error(self):
        with self.assertRaisesRegex(ValueError, "kafka flushed: exec to first answer"):
            single_node.Results(CONDITIONS, results()[:-1]).section("")

    def test_both_axes_are_logarithmic(self):
        curve = Curve("a < b", [(50, 0.1), (99, 1), (99.99, 10**1.5)])
        drawn = ElementTree.fromstring(figure([Panel("title", [curve])], "caption")).findall("{*}polyline")[-1]
        points = [tuple(round(float(value)) for value in point.split(",")) for point in drawn.get("points").split()]
        # p99 is at log(50) / log(5,000) of the width, and the latency axis has 3 decades.
        width, decade = RIGHT - LEFT, (BOTTOM - TOP) / 3
        self.assertEqual(points, [(LEFT, BOTTOM), (round(LEFT + 0.4593 * width), round(BOTTOM - decade)), (RIGHT, round(BOTTOM - 2.5 * decade))])

    def test_the_stall_table_has_kafka_only_if_it_was_measured(self):
        values = {"fault_s": 40, "follower_slowest_s": 0.3, "follower_settled_p99_ms": 4, "leader_slowest_s": 1.5, "leader_settled_p99_ms": 6}
        figures = [
            {"system": system, "name": name, "values": {key: factor * value for key, value in values.items()}}
            for system, factor in (("coreline", 1), ("kafka", 10))
            for name in stalled_node.FAULTS
        ]
        alone = stalled_node.section(replace(CONDITIONS, kafka_version=None), figures)
        self.assertIn("| Its disk hangs for 40 s | follower | 0.30 s | 4.0 ms |\n| | leader | 1.5 s | 6.0 ms |\n", alone)
        self.assertIn("| | leader | 1.5 s | 15 s | 6.0 ms | 60 ms |\n", stalled_node.section(CONDITIONS, figures))

    def test_only_the_marked_block_is_replaced(self):
        page = "before\n<!-- begin a: generated by scripts/bench/report -->\n\n{}\n\n<!-- end a -->\nafter\n"
        self.assertEqual(with_block(page.format("old"), "a", "new"), page.format("new"))
        with self.assertRaises(ValueError):
            with_block(page, "b", "new")

    def test_the_manual_has_the_markers_and_the_benchmark_has_the_labels(self):
        manual, script = ((REPOSITORY / path).read_text() for path in ("src/docs/performance.md", "scripts/bench/kafka"))
        self.assertTrue(all(has_block(manual, name) for name in ("single-node", "stalls")))
        for label in single_node.TITLES:
            self.assertIn(f'load "{label}"', script)


if __name__ == "__main__":
    unittest.main()
