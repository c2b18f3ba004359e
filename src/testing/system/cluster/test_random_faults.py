"""3 nodes and real clients, while links, nodes, disks, files and clocks fail at random: nothing acknowledged may be lost, duplicated or torn.

Without netem, links are cut, but never slow, late or lossy. The network and the loop devices end with the test's namespaces. Environment:

    FAULT_SECONDS   for how long rounds of faults begin (120); the last round and the checks take a few minutes more
    SEED            repeats the faults of an earlier run, which has printed its seed
    SHARDS          cores of each node (at most 2)
    RATE            records per second of each producer (200). Lower it for long runs: the checker keeps every record in memory
"""

import os
import random
from pathlib import Path

import pytest

from harness import tools
from harness.nodes import attempt
from harness.paths import TESTING

SECONDS = int(os.environ.get("FAULT_SECONDS", 120))


@pytest.mark.root
@pytest.mark.alone
@pytest.mark.long(minutes=5 + SECONDS / 60)
@pytest.mark.parametrize("netem", [1, 0], ids=["netem", "only-cuts"])
def test_random_faults(programs, home, netem):
    tools.apt("tc=iproute2", "cc=gcc", "mkfs.ext4=e2fsprogs")
    defaults = {"SEED": random.randrange(1 << 15), "SHARDS": min(2, len(os.sched_getaffinity(0))), "RATE": 200}
    env = {name: os.environ.get(name, value) for name, value in defaults.items()} | {"NETEM": netem}
    if netem and (tried := attempt(*"unshare --net tc qdisc add dev lo root netem delay 1ms".split())).returncode:
        pytest.skip(f"needs the kernel module sch_netem (in linux-modules-extra or kernel-modules-extra): {tried.stderr}")
    programs.run("cc", "-O2", "-shared", "-fPIC", "-o", home / "hardware.so", TESTING / "harness/faults/hardware.c", "-ldl")
    programs.run("unshare", "--net", "--mount", Path(__file__).with_name("random_faults.py"), SECONDS, home, env=env)
