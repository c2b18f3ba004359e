"""The balancer with real nodes and real clients: nothing may be lost or duplicated, and no client may get an error.

    scale     3 → 5 → 3 brokers, and maintenance       lost      a broker is permanently lost
    disk      a disk is filling up                     latency   prints producers' p99 before and during balancing

The first three kill the active controller while replicas move. The network and the loop devices end with the test's namespaces.
"""

from pathlib import Path

import pytest

from harness import tools


@pytest.mark.root
@pytest.mark.long(minutes=2)
@pytest.mark.parametrize("part", ["scale", "lost", "disk", pytest.param("latency", marks=pytest.mark.alone)])
def test_balance(programs, home, part):
    tools.apt("ip=iproute2", "mkfs.ext4=e2fsprogs")
    programs.run("unshare", "--net", "--mount", Path(__file__).with_name("main.py"), part, home)
