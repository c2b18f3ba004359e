"""A node must go on serving while nobody reads its log.

In a container, standard error is a pipe of 64 KiB. Docker's log drivers stop reading it while their destination is down, as
does a full or hung disk for logs. Here the reader pauses, and ordinary changes of a topic's settings fill the pipe.

Expected: records are still acknowledged. Dropped lines are counted, and the last ones get out at the exit.
With --control, the log is read.
"""

# tests: quick
import subprocess
import threading
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, finish, wait_for

DROPPED = "coreline_log_messages_dropped_total"

with Cluster(*ONE, count=1) as cluster:
    cluster.format(1)
    node = cluster[1].process = subprocess.Popen(
        ["setpriv", "--pdeathsig", "KILL", BINARY, "start", "--config", cluster[1].config], stdout=subprocess.DEVNULL, stderr=subprocess.PIPE
    )
    if CONTROL:
        threading.Thread(target=node.stderr.read, daemon=True).start()
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    cluster.create("orders", [[1]])
    assert cluster.produce("orders", [0] * 10, 100) == 10
    admin, lines = AdminClient(cluster.client(client_id="x" * 2000)), 0
    try:
        while lines < 4000 and (lines % 100 or not cluster.metric(1, DROPPED)):
            entry = ConfigEntry("retention.ms", str(10**9 + lines), incremental_operation=AlterConfigOpType.SET)
            topic = ConfigResource("topic", "orders", incremental_configs=[entry])
            admin.incremental_alter_configs([topic], request_timeout=10)[topic].result()
            lines += 1
    except KafkaException:
        pass
    count, live = cluster.produce("orders", [0] * 10, 100, seconds=15), cluster.health(1, "live")
    if not CONTROL:
        assert cluster.metric(1, DROPPED) > 0
        cluster.stop(1)
        assert len(node.stderr.read()) > 512 << 10, "the queued lines are written, although nobody has read the pipe"
finish(count == 10, f"after {lines} logged changes, {count} of 10 records are acknowledged, and /health/live answers {live}")
