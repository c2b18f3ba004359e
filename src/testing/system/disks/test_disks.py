"""Real nodes with several disks. The loop devices, mounts and sockets end with the test's namespaces."""

from pathlib import Path

import pytest

from harness import clients, tools

HERE = Path(__file__).parent

pytestmark = [pytest.mark.root, pytest.mark.long(minutes=3)]


def run_part(programs, home, part):
    tools.apt("ip=iproute2", "mkfs.ext4=e2fsprogs", "xfs_io=xfsprogs")
    programs.run("unshare", "--net", "--mount", HERE / "main.py", home, part)


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_failing_disk(programs, home, file_system):
    """3 nodes under load, while a disk of one is frozen, filled, shut down, removed and replaced: nothing may be lost."""
    run_part(programs, home, file_system)


@pytest.mark.alone
def test_slow_disk(programs, home):
    """The p99 on one disk of a node, while each fsync of the other takes 40 ms."""
    tools.apt("cc=gcc")
    if not Path("/usr/include/fuse3/fuse.h").exists():
        tools.apt("libfuse3-dev")
    programs.run("cc", "-O2", "-Wall", "-o", home / "slow-file", HERE / "slow_file.c", "-lfuse3")
    run_part(programs, home, "slow")


@pytest.mark.jvm
def test_tools(programs, home):
    """Kafka's tools must print the same for Coreline and for Kafka with 2 log directories. KAFKA_JARS may name another Kafka."""
    # The namespace has no network to fetch them.
    programs.env["KAFKA_JARS"] = clients.jars()
    run_part(programs, home, "tools")
