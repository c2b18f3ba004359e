"""Restarts 3 nodes one after the other, while Kafka Streams (exactly_once_v2) and Kafka Connect work with them.

Neither may log an error or lose a record, and the output of Streams must be the model's. After each pass, all replicas of one more
topic must have every record that was acknowledged since the first pass.

With CORELINE_OLD_BIN, the nodes begin with that binary, then all get the new one, and then the old one again.
"""

import os
import subprocess
from pathlib import Path

import pytest

from harness import clients
from harness.nodes import reserve_ports
from harness.paths import TESTING


@pytest.mark.jvm
@pytest.mark.long(minutes=3)
def test_rolling_restart(programs, home, binary):
    old = os.environ.get("CORELINE_OLD_BIN")
    first, *later = map(os.path.abspath, [old, binary, old] if old else [binary, binary])
    # Those of the nodes and of Connect's worker.
    port = reserve_ports(4, 1000)
    servers = ",".join(f"127.0.0.1:{port + n}" for n in range(3))
    streams = clients.java("Streams", "-Dstreams.replicas=3")
    env = {"CLASSPATH": clients.jars() / "*", "REPLICAS": 3, "WITHIN_S": 3600}
    try:
        programs.run("scripts/cluster", 3, env={"CORELINE_BIN": first, "PORT": port})
        connect = programs.spawn(TESTING / "system/conformance/connect.py", servers, servers, port + 3, home, "restarts", env=env, stdin=subprocess.PIPE)
        programs.run(*streams, "restarts", servers, home, Path(__file__).with_name("restart_nodes.py"), servers, *later)
        # Connect goes on until its standard input ends.
        connect.stdin.close()
        assert connect.wait() == 0
        programs.run("scripts/cluster", "remove")
    finally:
        # The nodes of scripts/cluster outlive it. First end the programs that could start them again.
        programs.close()
        if (home / "coreline-cluster/nodes").exists():
            programs.run("scripts/cluster", "kill", 1, 2, 3)
