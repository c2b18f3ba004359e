"""Turns the figures of `headline.py` into tables."""

from __future__ import annotations

from report import Figure, Values, medians, short

PARTITIONS = 12
# The parts, and the captions of their tables.
STORAGES = {
    "on-disk": "With the data on the disk ({}). Coreline acknowledges after an fsync on each replica, and Kafka from the page cache:",
    "in-memory": "With the data in memory ({}), which shows the cost of the software alone:",
}
# The names of the figures of a part: who sends the load, and which latency it is.
LOADS = {
    "own produce": ("`coreline bench`", "produce"),
    "own end_to_end": ("`coreline bench`", "end to end"),
    "java produce": ("Java's clients", "produce"),
    "java end_to_end": ("Java's clients", "end to end"),
}
PERCENTILES = (50, 99, 99.9, 99.99)
# A percentile is reported only if at least this many records lie beyond it.
TAIL_RECORDS_MIN = 10


def _cells(found: Values) -> list[str]:
    def latency(percent: float) -> str:
        is_supported = round(found["count"] * (100 - percent) / 100, 6) >= TAIL_RECORDS_MIN
        return f"{short(found[f'p{percent:g}_ms'])} ms" if is_supported else "–"

    return [*map(latency, PERCENTILES), f"{found['cpu_percent']:.0f} %"]


def headline_table(figures: list[Figure], part: str, systems: dict[str, str], file_system: str) -> str:
    """Returns the caption and the table of a part, with the medians of all runs. `systems` has the titles."""
    rows = [["client", "latency", "broker", *(f"p{percent:g}" for percent in PERCENTILES), "CPU of the 3 nodes"], ["---"] * 3 + ["---:"] * 5]
    for name, words in LOADS.items():
        for place, (system, title) in enumerate(systems.items()):
            runs = [one.values for one in figures if (one.name, one.system) == (f"{part} {name}", system)]
            rows.append([*(("", "") if place else words), title, *_cells(medians(runs))])
    lines = ("|" + "".join(f" {cell} |" if cell else " |" for cell in row) for row in rows)
    return "\n".join([STORAGES[part].format(file_system), "", *lines])
