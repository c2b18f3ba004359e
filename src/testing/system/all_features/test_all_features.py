"""4 nodes with all features on and a mirror, under faults and an operator's tasks, and then restored from their backup.

Environment: MINUTES (for how long new faults and tasks begin), SEED (of an earlier run), TASKS (only these, separated by blanks).
"""

import os
from pathlib import Path

import pytest

from harness import clients

# An hour does not fit into the default time budget.
MINUTES = [float(os.environ["MINUTES"])] if "MINUTES" in os.environ else [10, 60]


@pytest.mark.jvm
@pytest.mark.alone
@pytest.mark.parametrize("minutes", [pytest.param(n, marks=pytest.mark.long(minutes=n + 8)) for n in MINUTES])
def test_all_features(programs, minutes):
    flags = ["--minutes", minutes]
    if seed := os.environ.get("SEED"):
        flags += ["--seed", seed]
    if tasks := os.environ.get("TASKS"):
        flags += ["--tasks", *tasks.split()]
    programs.run(Path(__file__).with_name("main.py"), *flags, env={"CLASSPATH": clients.classpath("StreamsLoad")})
