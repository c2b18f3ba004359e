"""Finds the seconds in which the host of a virtual machine took processor time from it ("steal").

A node that is woken waits for the host then, and latencies grow tenfold whatever the cluster does.
"""
import threading
import time
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from bench.cluster.acknowledgements import Span

# In a calm second, the host takes at most this share of the time of all processors.
CALM_SHARE = 0.05


class Sample(NamedTuple):
    """The counters of /proc/stat at a moment of `time.monotonic`."""

    at: float
    stolen: int
    total: int


def calm_parts(samples: Sequence[Sample], span: Span) -> list[Span]:
    """Returns the parts of a span in which the host took little, from one sample to the next."""
    parts = []
    for first, last in zip(samples, samples[1:]):
        part = Span(max(first.at, span.begin), min(last.at, span.end))
        if part.begin < part.end and last.stolen - first.stolen <= CALM_SHARE * (last.total - first.total):
            parts.append(part)
    return parts


class StealWatcher(threading.Thread):
    """Takes a sample each second."""

    def __init__(self) -> None:
        super().__init__(daemon=True)
        self._samples: list[Sample] = []
        self._stopped = threading.Event()
        self.start()

    def run(self) -> None:
        self._sample()
        while not self._stopped.wait(1):
            self._sample()
        self._sample()

    def _sample(self) -> None:
        # user, nice, system, idle, iowait, irq, softirq, steal
        ticks = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
        self._samples.append(Sample(time.monotonic(), ticks[-1], sum(ticks)))

    def finish(self) -> list[Sample]:
        """Returns all samples."""
        self._stopped.set()
        self.join()
        return self._samples
