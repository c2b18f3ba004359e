"""This binary must read the data of each released cluster, and offer the interfaces of the newest. `cluster.py` also records a new release."""

import fcntl
from pathlib import Path

import pytest

HERE = Path(__file__).parent
RELEASES = sorted(archive.parent.name for archive in HERE.glob("*/cluster.tar.zst"))
# Each release costs up to 25 CPU seconds, so these do not run for every commit.
OLDER = "08069890", "b1b18319", "98a750f9"


@pytest.mark.parametrize("release", [pytest.param(name, marks=[pytest.mark.rotating] if name in OLDER else []) for name in RELEASES])
def test_released(programs, release):
    # All releases have the same ports in their data, and the program waits only a limited time for them.
    with open(__file__) as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        programs.run(HERE / "cluster.py", release)


@pytest.mark.rotating
def test_an_upgrade_adopts_no_setting_of_differing_files(programs):
    with open(__file__) as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        programs.run(HERE / "cluster.py", "98a750f9", "differing")


@pytest.mark.rotating
@pytest.mark.parametrize(("release", "node_3"), [("b1b18319", "late"), ("98a750f9", "gone")])
def test_nodes_wait_for_the_required_levels_and_name_what_is_missing(programs, release, node_3):
    with open(__file__) as turn:
        fcntl.flock(turn, fcntl.LOCK_EX)
        programs.run(HERE / "cluster.py", release, node_3)
