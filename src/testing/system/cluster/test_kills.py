"""A node is killed with SIGKILL under load, again and again.

Environment: KILL_SEED (of an earlier run), KILLS (replaces a test's number of kills), SHARDS (all cores).
"""

import os
import time
from pathlib import Path

import pytest

from harness import clients
from harness.nodes import reserve_ports

SHARDS = os.environ.get("SHARDS", len(os.sched_getaffinity(0)))


@pytest.mark.parametrize("kills", [5, pytest.param(100, marks=pytest.mark.long(minutes=4))])
def test_producers(programs, home, kills):
    """No acknowledged record is lost, and with idempotence none is duplicated."""
    programs.run(Path(__file__).with_name("kill.py"), os.environ.get("KILLS", kills), home, SHARDS)


@pytest.mark.jvm
@pytest.mark.long(minutes=5)
@pytest.mark.parametrize(("protocol", "kills"), [("classic", 20), ("streams", 9)])
def test_streams(programs, home, binary, protocol, kills):
    """Kafka Streams with exactly_once_v2 must produce the model's output, while the application, the node and both are killed in turn."""
    port, seed = reserve_ports(), os.environ.get("KILL_SEED", int(time.time()))
    settings = [f"listeners=PLAINTEXT://127.0.0.1:{port}", f"log.dirs={home}/broker", f"coreline.cores={SHARDS}"]
    # The members of a Streams group get these from the broker. A killed application keeps its tasks until its sessions expire.
    settings += [f"group.streams.{limit}{each}" for limit in ("", "min.") for each in ("session.timeout.ms=6000", "heartbeat.interval.ms=500")]
    start = [binary, "start", *(f"--override={setting}" for setting in settings)]
    programs.run(*clients.java("Streams", f"-Dstreams.protocol={protocol}"), "kill", os.environ.get("KILLS", kills), home, port, seed, *start)
