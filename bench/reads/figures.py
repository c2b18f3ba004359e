"""Measurements, and the table of their medians.

CPU seconds are per GiB: of the server processes; of their core; and of the machine without the clients, which includes the interrupts
and the writeback on the clients' core. The last two need a quiet machine. `read` and `written` are device bytes for a byte of the row,
and `faults` are page faults for a MiB. JIT is the part of Kafka's CPU seconds that its compilers took.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from statistics import median
from typing import NamedTuple

COLD_SHARE_MIN = 0.95
HEADER = f"{'':59}  MB/s servers    core machine  read written faults"


class Counters(NamedTuple):
    servers_s: float
    core_s: float
    machine_s: float
    jit_s: float
    read_bytes: float
    written_bytes: float
    faults: float

    def since(self, earlier: Counters) -> Counters:
        return Counters(*(now - then for now, then in zip(self, earlier)))


@dataclass
class Measurement:
    system: str
    row: str
    size: int
    seconds: float
    used: Counters
    # The bytes that must come from the device. Those that several groups read count once.
    cold_bytes: int = 0
    more: dict[str, float] = field(default_factory=dict)
    # A condition that the reader of the table must know.
    caveat: str = ""

    @property
    def is_valid(self) -> bool:
        return self.used.read_bytes >= COLD_SHARE_MIN * self.cold_bytes

    @property
    def per_byte(self) -> Counters:
        return Counters(*(value / max(self.size, 1) for value in self.used))

    def figures(self) -> dict[str, float]:
        device = {"device bytes per byte": self.per_byte.read_bytes} if self.cold_bytes else {}
        return {"MB/s": self.size / 1e6 / self.seconds, "CPU s/GiB": self.per_byte.servers_s * 2**30, **device, **self.more}

    def line(self) -> str:
        cost = self.per_byte
        notes = ["NOT COLD, not counted" * (not self.is_valid), f"JIT {cost.jit_s * 2**30:.2f}" * (cost.jit_s > cost.servers_s / 20), self.caveat]
        notes += [f"{name}: {number(value)}" for name, value in self.more.items()]
        cpu = "".join(f"{seconds * 2**30:8.2f}" for seconds in (cost.servers_s, cost.core_s, cost.machine_s))
        device = f"{cost.read_bytes:6.2f}{cost.written_bytes:8.2f}{cost.faults * 2**20:7.0f}"
        return f"{self.system:9}{self.row:50}{self.figures()['MB/s']:6.0f}{cpu}{device}  {'; '.join(filter(None, notes))}"


def number(value: float) -> str:
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def table(measurements: list[Measurement], runs: int, others: Sequence[str] = ()) -> str:
    """`others` names further systems, whose columns follow Kafka's."""
    header = ["row", "figure", "Coreline", "Kafka", *others, "Coreline / Kafka"]
    lines = [f"| {' | '.join(header)} |", "| --- " * len(header) + "|"]
    for row in sorted(dict.fromkeys(one.row for one in measurements), key=lambda row: row[0]):
        of_row = [one for one in measurements if one.row == row]
        for figure in of_row[0].figures():
            cells, medians = [], {}
            for system in "coreline", "kafka", *others:
                own = [one for one in of_row if one.system == system]
                if values := [one.figures()[figure] for one in own if one.is_valid]:
                    medians[system] = median(values)
                    cells.append(number(medians[system]) + f" ({len(values)} of {runs} runs)" * (len(values) < runs))
                else:
                    cells.append("not cold" if own else "–")
            ratio = f"{medians['coreline'] / medians['kafka']:.2f}" if "coreline" in medians and medians.get("kafka") else "–"
            lines.append(f"| {' | '.join([row, figure, *cells, ratio])} |")
    caveats = dict.fromkeys(f"- {one.system.title()}, {one.row}: {one.caveat}" for one in measurements if one.caveat and one.is_valid)
    return "\n".join([*lines, "", *caveats])
