"""With one mirror for each application, the promotion of the first must not end the schemas of the second, or share its ids.

A later deletion with --delete-topics must name what the registry keeps. With --control only the first one's topic is promoted.
"""

from system.mirror.registries import clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish

old, new = clusters(2)
with old, new:
    old.begin(), new.begin(), topics(old, "shop", "billing")
    # This cluster has assigned producer ids before its first mirror, as the source has.
    register(new, "trial", "Trial"), new.run("topic", "delete", "_schemas", "--force")
    ids = {"First": register(old, "shop-key", "First")}
    new.run("mirror", "create", "shop", "--from", old.servers, "--topics", "shop"), mirrored(new, "shop", "shop", "_schemas")
    new.run("mirror", "create", "billing", "--from", old.servers, "--topics", "billing"), mirrored(new, "billing", "billing")
    new.run("mirror", "promote", "shop", *(["--topic", "shop"] if CONTROL else []))
    ids["Shop"] = register(new, "shop-value", "Shop")
    resolves(new, **ids, Billing=register(old, "billing-value", "Billing"))
    says(new, 0, "", "status")
    says(new, 0, "coreline topic delete __schemas_local_", "mirror", "delete", "billing", "--delete-topics")
    resolves(new, **ids)
finish(True, f"{ids} and the source's next id resolve")
