"""first -> middle -> last, where the first has no schemas yet.

All 3 register, and all ids resolve on the last cluster. No lookup may create a topic of the registry.
"""

from confluent_kafka import Producer
from system.mirror.registries import clusters, expect, register, resolves, says, topics
from harness.cases.three_nodes import finish

first, middle, last = clusters(3, "num.partitions=3")
with first, middle, last:
    first.begin(), middle.begin(), last.begin(), topics(first, "orders")
    middle.run("mirror", "create", "m", "--from", first.servers)
    for name in "_schemas", f"__schemas_local_1_101_{middle.cluster_id}":
        expect(Producer(middle.client()).list_topics(name, timeout=10).topics[name].error, f"a lookup has created {name}")
    ids = {"OfMiddle": register(middle, "moved-value", "OfMiddle")}
    last.run("mirror", "create", "m", "--from", middle.servers)
    ids |= {"OfLast": register(last, "trial-value", "OfLast"), "OfFirst": register(first, "orders-value", "OfFirst")}
    ids["Again"] = register(middle, "again-value", "Again")
    resolves(last, **ids), says(last, 0, "", "status")
    last.run("mirror", "promote", "m"), last.run("mirror", "delete", "m"), last.stop(1), last.start(1)
    resolves(last, **ids, Promoted=register(last, "promoted-value", "Promoted"))
finish(True, f"{ids} resolve on the last cluster")
