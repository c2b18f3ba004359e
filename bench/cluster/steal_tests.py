"""Tests which seconds count as calm."""
import unittest

from bench.cluster.acknowledgements import Span
from bench.cluster.steal import Sample, calm_parts

# The host takes 5 %, 6 % and nothing.
SAMPLES = [Sample(0, 500, 1000), Sample(1, 510, 1200), Sample(2, 522, 1400), Sample(3, 522, 1600)]


class CalmTests(unittest.TestCase):
    def test_a_second_with_much_steal_is_left_out(self) -> None:
        self.assertEqual(calm_parts(SAMPLES, Span(0, 3)), [Span(0, 1), Span(2, 3)])

    def test_parts_end_with_the_span(self) -> None:
        self.assertEqual(calm_parts(SAMPLES, Span(0.5, 2.25)), [Span(0.5, 1), Span(2, 2.25)])
        self.assertEqual(calm_parts(SAMPLES, Span(1, 2)), [])


if __name__ == "__main__":
    unittest.main()
