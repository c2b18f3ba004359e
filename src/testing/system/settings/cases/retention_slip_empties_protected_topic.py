"""A forgotten unit must not empty a topic, and no tool may empty a protected one.

An operator means 30 days, and sets `retention.ms=30` or `log.retention.ms=30`. The node's file keeps records for 10 days.

Expected: the commands count the records, and print the command with --accept-loss. For a protected topic, neither that flag nor
kafka-configs helps, also at a value between Kafka's default and that of the file. With --control, the value is 30 days, and nothing is said.
"""

from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish

DAY_MS = 86_400_000
VALUE = 30 * DAY_MS if CONTROL else 30
OF_TOPIC, OF_CLUSTER = f"topic alter orders --config retention.ms={VALUE}", f"setting set log.retention.ms={VALUE}"
KAFKA = "kafka-configs --alter --entity-type"


def check(line: str, code: int, *texts: str) -> None:
    done = attempt(*([] if line.startswith(KAFKA) else [BINARY]), *line.split(), "--bootstrap-server", cluster.servers)
    assert done.returncode == (0 if CONTROL else code) and all((text in done.stdout + done.stderr) != CONTROL for text in texts), done


with Cluster(*ONE, "log.retention.hours=240", count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1], [1]], coreline_deletion_protection="true")
    assert cluster.produce("orders", [0, 1] * 50, 100) == 100
    for line in OF_TOPIC, OF_CLUSTER:
        check(f"{line} --accept-loss", 1, "up to 100 records", "is protected")
    for value in VALUE, max(VALUE, 8 * DAY_MS):
        check(f"{KAFKA} topics --entity-name orders --add-config retention.ms={value}", 1, "is protected")
        check(f"{KAFKA} brokers --entity-default --add-config log.retention.ms={value}", 1, "is protected")
    cluster.run("topic", "alter", "orders", "--delete-config", "coreline.deletion.protection")
    for line in OF_TOPIC, OF_CLUSTER, f"{OF_CLUSTER} --broker 1":
        check(line, 1, "up to 100 records", f"{cluster.servers}' --accept-loss")
    configs = cluster.command(1, "topic", "describe", "orders")[0]["configs"]
    check(f"{OF_TOPIC} --accept-loss", 0, "up to 100 records")
finish(("retention.ms" in configs) == CONTROL, f"after the refusals, the topic has {configs}")
