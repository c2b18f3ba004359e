"""The commands of scripts/bench work, and the brokers bear their loads. No speed of a shared machine can fail these tests."""

import os

import pytest

from harness import tools
from harness.paths import TOP

# They pin their processes to cores, and share target/bench.
pytestmark = pytest.mark.alone

ROWS = "exec to first answer", "1 KiB, 1 partition", "100 B, 12 partitions", "consume 1 KiB", "5,000/s", "one at a time", "1,000/s"


@pytest.mark.long(minutes=3)
@pytest.mark.parametrize("systems", [["coreline"], pytest.param(["coreline", "kafka"], marks=pytest.mark.jvm)], ids="-".join)
def test_single_node_and_its_page(programs, systems):
    env = {"SYSTEMS": " ".join(systems), "LOAD_CPU": os.environ.get("LOAD_CPU", int(len(os.sched_getaffinity(0)) > 1)), "KAFKA_QUICK": 1}
    works = "start,produce,small,consume,rate,one,flushed"
    programs.run("scripts/bench/kafka", "--quick", "--seconds", 2, "--warmup", 1, "--volume", 32 << 20, "--only", works, env=env)
    page = (TOP / "target/bench/results.html").read_text()
    assert [(system, row) for system in systems for row in ROWS if f"{system}: {row}" not in page] == []


@pytest.mark.jvm
@pytest.mark.long(minutes=3)
@pytest.mark.parametrize("flags", [[], ["--headline"]], ids=["default", "headline"])
def test_three_nodes(programs, flags):
    programs.run("scripts/bench/cluster", *flags, "--quick")


@pytest.mark.jvm
@pytest.mark.long(minutes=5)
@pytest.mark.parametrize("flags", [[], ["--tls"]], ids=["plaintext", "tls"])
def test_reads(programs, flags):
    assert "| c cold, 100 partitions | MB/s |" in programs.output("scripts/bench/reads", *flags, "--quick")


@pytest.mark.jvm
@pytest.mark.long(minutes=2)
def test_validation(programs):
    printed = programs.output("scripts/bench/validation", "--quick")
    assert "| a produce, zstd | CPU s/GiB |" in printed and "| c cold read, 12 partitions | MB/s |" in printed


@pytest.mark.long(minutes=1)
def test_leader_changes(programs):
    assert "| Preferred election |" in programs.output("scripts/bench/leader-changes", 3)


@pytest.mark.long(minutes=3)
def test_shards(programs):
    """A node with 2, 16 and 64 shards."""
    programs.run("scripts/bench/shards")


@pytest.mark.root
@pytest.mark.long(minutes=2)
def test_flushes(programs):
    """Under ext4 and XFS, a group commit takes at most 1 flush of the device, and no write goes without one."""
    programs.run("scripts/bench/flushes")


@pytest.mark.root
@pytest.mark.jvm
@pytest.mark.long(minutes=6)
def test_sites(programs):
    """Of 3 sites with a delay between them, one is lost under transactions."""
    tools.apt("ip=iproute2")
    programs.run("scripts/bench/sites", "--quick")
