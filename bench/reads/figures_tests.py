from bench.reads.figures import Counters, Measurement, table


def cold_read(system, seconds, device_share):
    return Measurement(system, "c", 10**9, seconds, Counters(1, 1, 1, 0, device_share * 10**9, 0, 0), cold_bytes=10**9)


def test_a_pass_from_memory_is_left_out_of_the_median():
    passes = [cold_read("coreline", 1, 0.95), cold_read("coreline", 2, 1), cold_read("coreline", 0.1, 0.94), *[cold_read("kafka", 2, 1)] * 3]
    assert "| c | MB/s | 750 (2 of 3 runs) | 500 | 1.50 |" in table(passes, 3)


def test_a_row_without_a_cold_pass_has_no_figure():
    assert "| c | MB/s | not cold | – | – |" in table([cold_read("coreline", 1, 0)], 1)


def test_a_further_system_has_a_column_and_no_part_in_the_ratio():
    passes = [cold_read("coreline", 1, 1), cold_read("kafka", 2, 1), cold_read("0.5.0", 4, 1)]
    assert "| c | MB/s | 1,000 | 500 | 250 | 2.00 |" in table(passes, 1, ["0.5.0"])
