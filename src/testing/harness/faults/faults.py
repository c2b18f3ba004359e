"""Chooses the faults of a run: a pure function of the seed, so that a run can be repeated."""
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum
from itertools import count, permutations
from random import Random
from signal import SIGKILL, SIGSTOP, SIGTERM, Signals

NODES = (1, 2, 3)
# All clients are on one more machine.
CLIENTS = 0
MACHINES = (CLIENTS, *NODES)

# Packets from the first machine to the second one.
Link = tuple[int, int]
CUT = "cut"


@dataclass(frozen=True)
class LinkFault:
    """Cuts links, or disturbs them: `how` has arguments of `tc netem` then."""

    links: tuple[Link, ...]
    how: str


@dataclass(frozen=True)
class NodeFault:
    """Sends a signal to the processes of nodes. They go on or start again when the fault is over."""

    nodes: tuple[int, ...]
    how: Signals


@dataclass(frozen=True)
class CoreFault:
    """Stops the thread of one core of a node. A node with fewer cores counts them round."""

    node: int
    core: int


@dataclass(frozen=True)
class HardwareFault:
    """Each flush of a node's disk takes longer, or its clock is ahead (behind, if negative), or its file system has no free inodes."""

    node: int
    slow_ms: int = 0
    ahead_s: int = 0
    no_inodes: bool = False


class FileKind(Enum):
    """Each file of a data directory has one of these kinds: see `damage.py`."""

    SEGMENT = "segment"
    INDEX = "index"
    PARTITION_CHECKPOINT = "checkpoint of a partition"
    JOURNAL = "journal file"
    SHARD_CHECKPOINT = "checkpoint of a shard"
    METADATA_LOG = "metadata log"
    METADATA_FILE = "metadata snapshot or meta.properties"


class Harm(Enum):
    SHORTENED = "shortened"
    CORRUPTED = "corrupted"
    REMOVED = "removed"
    OLDER_COPY = "replaced by an older copy"


@dataclass(frozen=True)
class FileFault:
    """Ends the nodes `stopped` with a signal, and damages one file of `node`, which then starts `head_start_s` before the last of the others."""

    node: int
    stopped: tuple[int, ...]
    how: Signals
    kind: FileKind
    harm: Harm
    head_start_s: float
    # Chooses the file and the position in it.
    seed: str


@dataclass(frozen=True)
class Fault:
    """What happens from one second of the run to another one."""

    begins: float
    ends: float
    words: str
    what: LinkFault | NodeFault | CoreFault | HardwareFault
    kind: str


@dataclass(frozen=True)
class Round:
    """Faults that overlap, and then faults of files. These come alone: a replica may lose data only while the others have it."""

    faults: list[Fault]
    files: list[FileFault]


@dataclass(frozen=True)
class Pace:
    """The shortest and longest pause before a fault, and how long each kind may last, in seconds."""

    pause: tuple[float, float]
    longest: dict[str, float]


CUTS = Pace((1, 4), {"cut": 16, "one way": 16, "alone": 16})
LINKS = Pace((1, 4), {**CUTS.longest, "delay": 16, "loss": 16, "rate": 16})
# A node exits when a core has been stopped for 10 s.
PROCESSES = Pace((3, 8), {"kill": 8, "pause": 30, "restart": 3, "kill all": 5, "restart all": 3, "core": 7})
HARDWARE = Pace((3, 12), {"slow disk": 20, "hung disk": 20, "no inodes": 20, "clock": 20})
# Longer than any fault.
HUNG_MS = 3_600_000

SIGNALS = {"kill": SIGKILL, "pause": SIGSTOP, "restart": SIGTERM}
ROUND_S = 120


def intact_node(seed: str) -> int:
    """Returns the node whose files are never damaged. It has the partitions with a single replica, which would not survive that."""
    return Random(f"{seed} intact").choice(NODES)


def rounds(seed: str, seconds: int, netem: bool = True) -> list[Round]:
    """Returns the rounds of a run. A full round damages each kind of file once, and 4 rounds do each harm to each kind."""
    file_faults, planned = _file_faults(seed), []
    for begins in range(0, seconds, ROUND_S):
        length = min(ROUND_S, seconds - begins)
        files = [next(file_faults) for _ in range(math.ceil(len(FileKind) * length / ROUND_S))]
        planned.append(Round(plan(f"{seed} {begins}", length, netem), files))
    return planned


def _file_faults(seed: str) -> Iterator[FileFault]:
    chance = Random(f"{seed} files")
    nodes = [node for node in NODES if node != intact_node(seed)]
    harms = {kind: chance.sample(list(Harm), len(Harm)) for kind in FileKind}
    for turn in count():
        for kind in chance.sample(list(FileKind), len(FileKind)):
            node, harm = chance.choice(nodes), harms[kind][turn % len(Harm)]
            stopped, how = chance.choice([NODES, NODES, (node,)]), chance.choice([SIGKILL, SIGKILL, SIGTERM])
            yield FileFault(node, stopped, how, kind, harm, chance.uniform(0, 3), f"{seed} {turn} {kind.name}")


def plan(seed: str, seconds: float, netem: bool = True) -> list[Fault]:
    """Returns the overlapping faults of a round in order. One of links, one of processes and one of hardware may happen at the same time."""
    links = _one_after_the_other(Random(f"{seed} links"), LINKS if netem else CUTS, _link_fault, seconds)
    processes = _one_after_the_other(Random(f"{seed} processes"), PROCESSES, _node_fault, seconds)
    hardware = _one_after_the_other(Random(f"{seed} hardware"), HARDWARE, _hardware_fault, seconds)
    return sorted([*links, *processes, *hardware], key=lambda fault: fault.begins)


def _one_after_the_other[What: LinkFault | NodeFault | CoreFault | HardwareFault](
    chance: Random, pace: Pace, choose: Callable[[Random, str], tuple[str, What]], seconds: float
) -> Iterator[Fault]:
    """Yields faults until the end of the run, when the last one is over. Each kind comes once before any comes again."""
    now = 0.0
    kinds: list[str] = []
    while True:
        kinds = kinds or chance.sample(list(pace.longest), len(pace.longest))
        kind = kinds.pop()
        words, what = choose(chance, kind)
        begins = now + chance.uniform(*pace.pause)
        now = begins + chance.uniform(1, pace.longest[kind])
        if begins >= seconds:
            return
        yield Fault(begins, min(now, seconds), words, what, kind)


def _name(machine: int) -> str:
    return "the clients" if machine == CLIENTS else f"node {machine}"


def _link_fault(chance: Random, kind: str) -> tuple[str, LinkFault]:
    one, other = chance.sample(MACHINES, 2)
    if kind == "cut":
        return f"nothing passes between {_name(one)} and {_name(other)}", LinkFault(((one, other), (other, one)), CUT)
    if kind == "one way":
        return f"nothing gets from {_name(one)} to {_name(other)}", LinkFault(((one, other),), CUT)
    node = chance.choice(NODES)
    around = tuple(link for link in permutations(MACHINES, 2) if node in link)
    if kind == "alone":
        return f"{_name(node)} is cut off from all", LinkFault(around, CUT)
    if kind == "delay":
        how = f"delay {chance.randint(20, 300)}ms 10ms"
    elif kind == "loss":
        how = f"loss {chance.randint(2, 20)}%"
    else:
        how = f"rate {chance.randint(500, 5000)}kbit limit 100"
    return f"the links of {_name(node)} have {how}", LinkFault(around, how)


def _node_fault(chance: Random, kind: str) -> tuple[str, NodeFault | CoreFault]:
    if kind == "core":
        node, core = chance.choice(NODES), chance.randrange(2)
        return f"core {core} of {_name(node)} is stopped", CoreFault(node, core)
    nodes: Sequence[int] = NODES if kind.endswith(" all") else [chance.choice(NODES)]
    how = SIGNALS[kind.split()[0]]
    return f"{how.name} for {' and '.join(map(_name, nodes))}", NodeFault(tuple(nodes), how)


def _hardware_fault(chance: Random, kind: str) -> tuple[str, HardwareFault]:
    node = chance.choice(NODES)
    if kind == "hung disk":
        return f"the disk of {_name(node)} hangs", HardwareFault(node, slow_ms=HUNG_MS)
    if kind == "no inodes":
        return f"the disk of {_name(node)} has no free inodes", HardwareFault(node, no_inodes=True)
    if kind == "slow disk":
        slow_ms = chance.choice([20, 100, 500, 6000])
        return f"each flush of {_name(node)} takes {slow_ms} ms longer", HardwareFault(node, slow_ms=slow_ms)
    # By default, a node refuses records that are an hour ahead of its clock.
    ahead_s = chance.choice([-1, 1]) * chance.randint(2, 1800)
    return f"the clock of {_name(node)} jumps by {ahead_s} s", HardwareFault(node, ahead_s=ahead_s)
