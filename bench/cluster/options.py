"""What scripts/bench/cluster was asked for."""
from dataclasses import dataclass


@dataclass(frozen=True)
class Options:
    """Durations are in seconds."""

    # The parts to run, and the systems to run them on.
    only: list[str]
    systems: list[str]
    # How often everything is measured.
    runs: int
    # Of each measurement under load.
    seconds: int
    # Of each kind of load before Kafka is measured.
    warmup: int
    # How long a node is away before it comes back.
    away: int
    # Of each measurement of nodes at rest.
    rest: int
    # How many quiet partitions there are.
    partitions: int
    # How many of Coreline's nodes are killed, one after the other.
    kills: int
    # Records per second of the headline's loads, and how many Java's clients and `coreline bench` measure.
    rate: int
    records: int
    own_records: int

    @classmethod
    def read(cls, words: list[str]) -> Options:
        """Reads words such as `runs=1`."""
        given = dict(word.split("=", 1) for word in words)
        only, systems = given.pop("only").split(","), given.pop("systems").split()
        return cls(only=only, systems=systems, **{name: int(value) for name, value in given.items()})

    def warmup_of(self, system: str) -> float:
        """Returns how long a system gets each kind of load before it is measured. Only a JVM needs all of that."""
        return self.warmup if system == "kafka" else self.warmup / 10
