"""The parts of test_balance.py.

    main.py PART DIRECTORY

Must run as root, in a network namespace and a mount namespace of its own.
"""

import json
import os
import sys
import time
import traceback
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.cluster.acknowledgements import Span, p99_ms
from system.balance.fleet import Fleet, eventually
from harness.nodes import run
from harness.checkers.progress import Output
from system.balance.workload import Workload
from bench.cluster.writers import Writer

PART, HOME = sys.argv[1], Path(sys.argv[2])
AUTOMATIC = ["coreline.cluster.balance=on", "coreline.cluster.balance.interval.ms=2000", "coreline.cluster.balance.repair.ms=20000"]
MIB = 1 << 20

say = Output(HOME / "output")


def fill(fleet: Fleet, mib: int) -> None:
    """Writes 3 topics whose partitions have different sizes."""
    for topic, partitions, part in (("large", 12, 0.5), ("medium", 24, 0.4), ("small", 24, 0.1)):
        fleet.run("topic", "create", topic, "--partitions", str(partitions), "--replication-factor", "3")
        fleet.run("bench", "produce", "--topic", topic, "--partitions", str(partitions), "--warmup", "0", "--bytes", str(int(mib * part * MIB)))


def configure(fleet: Fleet, settings: list[str]) -> None:
    """Changes settings of all brokers at run time."""
    change = ["--alter", "--entity-type", "brokers", "--entity-default", "--add-config", ",".join(settings)]
    run("kafka-configs", "--bootstrap-server", fleet.servers, *change)


def throttle(fleet: Fleet) -> None:
    """Makes moves last long enough for a kill in their middle."""
    for topic in ("large", "medium"):
        fleet.run("topic", "alter", topic, "--config", "follower.replication.throttled.replicas=*")
    configure(fleet, [f"follower.replication.throttled.rate={15 * MIB}"])


@contextmanager
def moving(fleet: Fleet, what: str, minimum: float) -> Iterator[None]:
    """Checks and prints how many bytes a step has copied, beside the least that would do."""
    begun = time.time()
    yield
    copied = fleet.copied_bytes(begun * 1000)
    say(f"{what}: {copied / MIB:.0f} MiB copied in {time.time() - begun:.0f} s, {copied / minimum:.2f} times the minimum")
    assert 0.8 * minimum <= copied <= 1.2 * minimum


def scale() -> None:
    fleet = Fleet(HOME, has_images=True)
    fleet.add(1, 2, 3)
    fill(fleet, 600)
    throttle(fleet)
    workload = Workload(fleet)
    refused = fleet.command("broker", "decommission", "3")
    assert refused.returncode == 1 and "but only 2 brokers would remain" in refused.stderr, refused
    fleet.add(4, 5)
    eventually("status proposes moves", lambda: "coreline.cluster.balance=on would make" in fleet.command("status").stdout)
    with moving(fleet, "3 to 5 brokers", minimum=sum(broker["bytes"] for broker in fleet.listed().values()) * 2 / 5):
        command = fleet.launch("cluster", "balance")
        say(f"killed node {fleet.restart_controller()}, the active controller")
        print(fleet.finish(command))
    leaders = [broker["leaders"] for broker in fleet.listed().values()]
    assert max(leaders) - min(leaders) <= 4, leaders
    assert json.loads(fleet.run("cluster", "balance", "--dry-run", "--json"))["planned"]["bytes"] == 0

    fleet.run("broker", "maintenance", "2", "on")
    assert fleet.listed()[2]["leaders"] == 0
    assert "min.insync.replicas is 2" in fleet.command("broker", "maintenance", "1", "on").stderr
    fleet.kill(2)
    fleet.start_again(2)
    eventually("all replicas are in sync", fleet.is_healthy)
    assert fleet.listed()[2]["leaders"] == 0
    say(fleet.run("broker", "maintenance", "2", "off").splitlines()[-1])
    assert fleet.listed()[2]["leaders"] > 0

    with moving(fleet, "5 to 3 brokers", minimum=fleet.listed()[4]["bytes"] + fleet.listed()[5]["bytes"]):
        commands = [fleet.launch("broker", "decommission", node) for node in "45"]
        say(f"killed node {fleet.restart_controller()}, the active controller")
        for command in commands:
            fleet.finish(command)
    assert list(fleet.listed()) == [1, 2, 3]
    fleet.kill(4)
    fleet.kill(5)
    say(workload.check())


def lost() -> None:
    fleet = Fleet(HOME, has_images=True)
    fleet.add(1, 2, 3, 4, 5)
    fill(fleet, 600)
    throttle(fleet)
    workload = Workload(fleet)
    configure(fleet, AUTOMATIC)
    eventually("the cluster is at rest", lambda: fleet.is_healthy() and not fleet.state()["balancing"])
    with moving(fleet, "repair", minimum=fleet.listed()[5]["bytes"]):
        fleet.kill(5)
        eventually("the repair begins", lambda: fleet.state() and any("broker 5 is gone" in text for _, text in fleet.decisions))
        say(f"killed node {fleet.restart_controller()}, the active controller")
        eventually("broker 5 has no replicas", lambda: fleet.listed().get(5, {}).get("replicas") == 0)
    fleet.run("broker", "decommission", "5")
    eventually("the cluster is healthy", fleet.is_healthy)
    say(workload.check())


def disk() -> None:
    fleet = Fleet(HOME, has_images=True)
    fleet.add(1, 2, 3, 4)
    fill(fleet, 800)
    throttle(fleet)
    workload = Workload(fleet)
    configure(fleet, AUTOMATIC)
    eventually("the cluster is at rest", lambda: fleet.is_healthy() and not fleet.state()["balancing"])
    usage = lambda broker: broker["bytes"] / (broker["bytes"] + broker["free_bytes"])
    before = fleet.listed()[4]
    capacity = before["bytes"] / 0.88
    with moving(fleet, "relief", minimum=before["bytes"] - 0.7 * capacity):
        with open(fleet.disk(4) / "filler", "wb") as filler:
            os.posix_fallocate(filler.fileno(), 0, int(before["bytes"] + before["free_bytes"] - capacity))
        say(f"killed node {fleet.restart_controller()}, the active controller")
        eventually("the disk is relieved", lambda: (state := fleet.state()) and not state["moving"]["count"] and usage(state["brokers"][3]) < 0.8)
    say(f"the disk of broker 4 is {usage(fleet.listed()[4]):.0%} full, instead of 88%")
    say(workload.check())


def latency() -> None:
    fleet = Fleet(HOME, has_images=False)
    fleet.add(1, 2, 3)
    fill(fleet, 800)
    fleet.run("topic", "create", "timed", "--partitions", "12", "--replication-factor", "3")
    fleet.add(4, 5)
    writers = [Writer(fleet.servers, "timed", 12, rate=100, record_size=1024, linger_ms=0) for _ in range(2)]
    # The measurement: 10 s to settle, and 20 s without moves.
    time.sleep(30)
    begun = time.monotonic()
    fleet.run("cluster", "balance")
    ended = time.monotonic()
    for writer in writers:
        writer.finish()
    before, during = (p99_ms([writer.acknowledged for writer in writers], [span]) for span in (Span(begun - 20, begun), Span(begun, ended)))
    copied = sum(fleet.listed()[node]["bytes"] for node in (4, 5)) / MIB
    say(f"p99: {before:.1f} ms before, {during:.1f} ms while {copied:.0f} MiB were copied in {ended - begun:.0f} s: {during / before:.2f} times")


if __name__ == "__main__":
    code = 1
    try:
        {"scale": scale, "lost": lost, "disk": disk, "latency": latency}[PART]()
        code = 0
    except Exception:
        say(f"{PART} FAILED:\n{traceback.format_exc()}The logs of the nodes are {HOME}/node*.log")
    # At once: the nodes end with this process, and a client that waits for one would keep it.
    os._exit(code)
