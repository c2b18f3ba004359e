"""first -> middle -> last, where the first has no schemas yet and the last is below the feature level at first.

The last cluster must say that it cannot read the middle's schemas. After its upgrade, all 3 register, and all ids resolve there. No
lookup may create a topic of the registry. With --control the last cluster begins at the level.
"""

from confluent_kafka import Producer
from system.mirror.registries import clusters, expect, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

first, middle, last = clusters(3, "num.partitions=3")
last.format_flags = [] if CONTROL else ["--feature", "coreline.format.version=0"]
with first, middle, last:
    first.begin(), middle.begin(), last.begin(), topics(first, "orders")
    middle.run("mirror", "create", "m", "--from", first.servers)
    for name in "_schemas", f"__schemas_local_1_101_{middle.cluster_id}":
        expect(Producer(middle.client()).list_topics(name, timeout=10).topics[name].error, f"a lookup has created {name}")
    ids = {"OfMiddle": register(middle, "moved-value", "OfMiddle")}
    last.run("mirror", "create", "m", "--from", middle.servers)
    if not CONTROL:
        says(last, 1, "coreline feature upgrade", "status"), says(last, 1, "coreline feature upgrade", "mirror", "promote", "m")
        last.run("feature", "upgrade", "coreline.format.version=1")
    ids |= {"OfLast": register(last, "trial-value", "OfLast"), "OfFirst": register(first, "orders-value", "OfFirst")}
    ids["Again"] = register(middle, "again-value", "Again")
    resolves(last, **ids), says(last, 0, "", "status")
    last.run("mirror", "promote", "m"), last.run("mirror", "delete", "m"), last.stop(1), last.start(1)
    resolves(last, **ids, Promoted=register(last, "promoted-value", "Promoted"))
finish(True, f"{ids} resolve on the last cluster")
