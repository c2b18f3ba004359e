"""The conditions of a run: its date, the versions and the machine."""

import os
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

BUILDS = {"pgo": "PGO build", "default": "default build"}


@dataclass(frozen=True)
class Conditions:
    date: str
    version: str
    # A key of BUILDS.
    build: str
    # None if Kafka was not measured.
    kafka_version: str | None
    java: str | None
    machine: str
    steal_percent: float

    def caption(self) -> str:
        return f"Coreline {self.version} ({BUILDS[self.build]}), {self.date}"

    def lines(self, command: str) -> list[str]:
        """Returns the items of a Markdown list."""
        kafka = f"; Apache Kafka {self.kafka_version} on {self.java}" if self.kafka_version else ""
        return [
            f"- **Run:** {self.date}, by `{command}`.",
            f"- **Software:** Coreline {self.version}, {BUILDS[self.build]}{kafka}.",
            f"- **Machine:** {self.machine}. CPU steal time during the run was {self.steal_percent:.1f} %.",
        ]


@dataclass(frozen=True)
class CpuTimes:
    """Clock ticks of all processors since boot."""

    steal: int
    total: int

    @classmethod
    def read(cls) -> CpuTimes:
        # user, nice, system, idle, iowait, irq, softirq, steal
        ticks = [int(field) for field in Path("/proc/stat").read_text().split()[1:9]]
        return cls(ticks[-1], sum(ticks))

    def steal_percent_since(self, before: CpuTimes) -> float:
        return 100 * (self.steal - before.steal) / (self.total - before.total)


def output_of(*command: str | Path) -> str:
    return subprocess.run([str(word) for word in command], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def file_system_of(directory: Path) -> str:
    """Names a file system. Without its journal, ext4 needs fewer flushes of the device."""
    kind, number = output_of("findmnt", "--noheadings", "--output", "FSTYPE,MAJ:MIN", "--target", directory).split()[-2:]
    task = Path("/sys/fs/ext4", Path("/sys/dev/block", number).resolve().name, "journal_task")
    return f"{kind} without a journal" if task.exists() and task.read_text().strip() == "<none>" else kind


def describe_machine(data: Path) -> str:
    """Describes the processors, the memory, the kernel, and the file system of the directory `data`."""
    processors = Path("/proc/cpuinfo").read_text()
    model = re.search(r"^model name\s*: (.*)", processors, re.MULTILINE)
    cores = f"{os.cpu_count()} {'virtual ' if ' hypervisor' in processors else ''}cores ({model[1] if model else os.uname().machine})"
    memory_gib = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    return f"{cores}, {memory_gib:.0f} GiB of memory, Linux {os.uname().release.partition('-')[0]}, {file_system_of(data)}"
