"""Before a policy is enforced, `coreline status` must list the existing topics that violate it, and only those.

It must still pass. With --control, there is no policy, and no such line.
"""

from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

RULES = {"prefixes": "*", "excluded.prefixes": "test.", "mode": "warn", "name.pattern": r"prod\..*", "partitions": "..2", "local.retention.ms": "..1000000"}

with Cluster(*ONE, count=1) as cluster:
    cluster.begin(90)
    for name, partitions in ("prod.good", 2), ("prod.wide", 3), ("misnamed", 1):
        cluster.create(name, [[1]] * partitions, retention_ms=1000000)
    cluster.create("prod.default", [[1]]), cluster.create("test.wide", [[1]] * 3), cluster.create("orders", [[1]], retention_ms=1000000)
    # The cluster's own topics are exempt.
    cluster.group_of(1)
    cluster.run("topic", "delete", "orders")
    CONTROL or cluster.run("setting", "set", *(f"coreline.policy.p.{rule}={value}" for rule, value in RULES.items()))
    text, found = cluster.run("status"), cluster.command(1, "status")["policies"]
    if CONTROL:
        finish("policies" not in text and found == {"count": 0, "violating_topics": [], "error": None}, f"the status has {found}")
    listed = {row["topic"]: [sentence.split(": ")[-1] for sentence in row["violations"]] for row in found["violating_topics"]}
    expected = {
        "misnamed": ["the name does not match."],
        "prod.default": ["local.retention.ms is 604800000, by default."],
        "prod.wide": ["partitions is 3."],
    }
    assert "policies    1; violated by 3 topics\n" in text and "Topic 'prod.wide' violates coreline.policy.p.partitions=..2" in text, text
    cluster.run("topic", "alter", "prod.default", "--config", "retention.ms=1000")
    finish(listed == expected and "violated by 2 topics" in cluster.run("status"), f"the status lists {listed}")
