"""Each fuzz target for a minute. libFuzzer takes a new seed each time, and goes on from the inputs of earlier runs."""

import pytest

from harness.paths import TOP

SLICES = 6


def minutes():
    """The first slice makes the instrumented build, which can share nothing with the others."""
    return 4 if any(TOP.glob("target/fuzz/*/release/examples/fuzz")) else 44


@pytest.mark.first
@pytest.mark.computing
@pytest.mark.long(minutes=minutes)
@pytest.mark.parametrize("part", range(SLICES))
def test_fuzz(programs, part):
    programs.run("scripts/fuzz", 60, env={"SLICE": part, "SLICES": SLICES})
