"""Tests what is concluded from acknowledgements."""
import unittest

from bench.cluster.acknowledgements import Acknowledgement, Span, p99_ms, seconds_until_all_write

KILLED = 100.0


def history(*acknowledged: tuple[int, float, float]) -> list[Acknowledgement]:
    return [Acknowledgement(*one) for one in acknowledged]


class UntilAllWriteTests(unittest.TestCase):
    def test_the_last_partition_of_the_last_client_counts(self) -> None:
        quick = history((0, 100.1, 100.2), (1, 100.2, 100.3), (0, 105, 105.1))
        slow = history((1, 100.1, 103.5), (0, 100.2, 100.3))
        self.assertAlmostEqual(seconds_until_all_write([quick, slow], KILLED, 2), 3.5)

    def test_records_of_before_do_not_count(self) -> None:
        self.assertIsNone(seconds_until_all_write([history((0, 99.9, 100.5))], KILLED, 1))

    def test_every_client_must_reach_every_partition(self) -> None:
        whole, half = history((0, 101, 101), (1, 101, 101)), history((0, 101, 101), (0, 102, 102))
        self.assertIsNone(seconds_until_all_write([whole, half], KILLED, 2))
        self.assertIsNone(seconds_until_all_write([whole, []], KILLED, 2))


class PercentileTests(unittest.TestCase):
    def test_one_of_a_hundred_is_slower(self) -> None:
        records = history(*((0, second, second + 0.001 * (second + 1)) for second in range(100)))
        self.assertAlmostEqual(p99_ms([records[:40], records[40:]], [Span(0, 100)]), 99)

    def test_only_records_of_that_time_count(self) -> None:
        records = history((0, 1, 9), (0, 2, 2.004), (0, 3, 9))
        self.assertAlmostEqual(p99_ms([records], [Span(2, 3)]), 4)

    def test_records_between_spans_do_not_count(self) -> None:
        records = history((0, 1, 1.002), (0, 2, 9), (0, 3, 3.004))
        self.assertAlmostEqual(p99_ms([records], [Span(1, 2), Span(3, 4)]), 4)

    def test_no_records_are_an_error(self) -> None:
        with self.assertRaisesRegex(RuntimeError, "no record"):
            p99_ms([[]], [Span(0, 1)])


if __name__ == "__main__":
    unittest.main()
