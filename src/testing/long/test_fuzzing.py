"""Each fuzz target for a minute. libFuzzer takes a new seed each time, and goes on from the inputs of earlier runs."""

import pytest

from harness.paths import TOP

SLICES = 6
# The instrumented build can share nothing with the others.
BUILD_MINUTES = 0 if any(TOP.glob("target/fuzz/*/release/examples/fuzz")) else 40


@pytest.mark.computing
@pytest.mark.long(minutes=4 + BUILD_MINUTES)
@pytest.mark.parametrize("part", range(SLICES))
def test_fuzz(programs, part):
    programs.run("scripts/fuzz", 60, env={"SLICE": part, "SLICES": SLICES})
