"""The restore drill: 3 nodes under load with transactions, groups and schemas lose all disks, and the same clients go on after `coreline restore`.

The store `s3` is SeaweedFS. WEED may name its binary.
"""

from pathlib import Path

import pytest

from harness.stores.emulators import environment_for

HERE = Path(__file__).parent


def test_restore(programs, home):
    programs.run(HERE / "drill.py", home, "directory", "short")


@pytest.mark.long(minutes=3)
@pytest.mark.parametrize("store", ["directory", "s3"])
def test_restore_to_other_numbers_of_nodes(programs, home, store):
    """The old cluster still runs during these restores."""
    programs.run(HERE / "drill.py", home, store, "long", env=environment_for(store))


@pytest.mark.long(minutes=3)
@pytest.mark.parametrize("store", ["directory", "s3"])
def test_recovery_drill(programs, home, store):
    """Follows src/docs/recovery-drill.md."""
    programs.run(HERE / "undo_drill.py", home, store, env=environment_for(store))
