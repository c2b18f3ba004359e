"""`coreline setting set` must not confirm a setting that does nothing.

An operator runs `setting set retention.ms=365d`, with the topic's name for log.retention.ms.

Expected: the command names the broker's key. It fails on a terminal and in a strict cluster, and warns in a script for another cluster.
With --control, the key is log.retention.ms, and the value is echoed in words.
"""

# tests: quick
import os
import subprocess

from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish

with Cluster(*ONE, "coreline.journal.bytes=16777216", count=1) as cluster:
    cluster.begin()
    command = [BINARY, "setting", "set", "log." * CONTROL + "retention.ms=365d", "--bootstrap-server", cluster.servers]
    _, terminal = os.openpty()
    on_terminal = subprocess.run(command, stdout=terminal, stderr=terminal, timeout=60).returncode
    in_script = attempt(*command)
    cluster.run("setting", "set", "coreline.strict.enable=true")
    strict = attempt(*command)
    assert cluster.run("setting", "set", "log.retention.bytes=50Gi") == "set log.retention.bytes for all brokers: 50.0 GiB (53687091200 bytes)\n"
codes = [on_terminal, in_script.returncode, strict.returncode]
if CONTROL:
    finish(codes == [0, 0, 0] and strict.stdout.endswith(": 365 days\n") and not strict.stderr, strict.stdout)
is_named = all("log.retention.ms" in done.stderr for done in (in_script, strict)) and "no effect" in in_script.stdout
finish(codes == [1, 0, 1] and is_named, f"the exit codes on a terminal, in a script and in a strict cluster are {codes}: {strict.stderr}")
