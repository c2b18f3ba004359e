"""`coreline setting set` must not confirm a setting that does nothing.

An operator runs `setting set retention.ms=365d`, with the topic's name for log.retention.ms.

Expected: the command fails, and names the broker's key.
With --control, the key is log.retention.ms, and the value is echoed in words.
"""

# tests: quick
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish

with Cluster(*ONE, "coreline.journal.bytes=16777216", count=1) as cluster:
    cluster.begin()
    done = attempt(BINARY, "setting", "set", "log." * CONTROL + "retention.ms=365d", "--bootstrap-server", cluster.servers)
    assert cluster.run("setting", "set", "log.retention.bytes=50Gi") == "set log.retention.bytes for all brokers: 50.0 GiB (53687091200 bytes)\n"
if CONTROL:
    finish(done.returncode == 0 and done.stdout.endswith(": 365 days\n") and not done.stderr, done.stdout)
finish(done.returncode == 1 and "log.retention.ms" in done.stderr, f"the command exits with {done.returncode}: {done.stderr}")
