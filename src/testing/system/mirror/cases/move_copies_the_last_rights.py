"""A move takes the rights as they are at that moment, or is refused. Only an operator's command ends it.

The mirror loses the permission to read quotas, and is paused. Later it is created again. With --control, it is undisturbed.
"""

from system.mirror.move_steps import commit, fill, holds, login, mirror, must, right, with_logins
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = map(with_logins, pair(*AUTH))
with old, new:
    old.begin(), new.begin(), [fill(old, topic) for topic in ("orders", "scratch", "payroll")], commit(old, "audit", orders=5)
    quotas = lambda verb: old.run("acl", verb, "--allow-principal", "User:mirror", "--operation", "DescribeConfigs", "--cluster")
    old.run("acl", "add", "--allow-principal", "User:mirror", "--operation", "Describe", "--cluster"), quotas("add")
    right(old, "add", "mirror", "Read", "topic", "*"), right(old, "add", "mirror", "DescribeConfigs", "topic", "*")
    right(old, "add", "shop", "Write", "topic", "orders"), right(old, "add", "shop", "Read", "topic", "payroll")
    right(old, "add", "auditor", "Read", "topic", "orders"), right(old, "add", "auditor", "Read", "group", "audit")
    right(old, "add", "intern", "Read", "topic", "payroll"), right(old, "add", "mirror", "Describe", "group", "*")
    create = ["create", "m", "--from", old.address(1, 3), "--source-config", login(old, "mirror")]
    must(new, *create), must(new, "promote", "m", "--group", "audit")
    found = {}
    if not CONTROL:
        quotas("remove")
        found["no quotas"] = "last ACLs and quotas" in mirror(new, "promote", "m", "--topic", "orders").stderr
        quotas("add"), must(new, "pause", "m")
        found["paused"] = "is paused" in mirror(new, "promote", "m", "--user", "shop").stderr
        must(new, "resume", "m")
    right(old, "remove", "shop", "Read", "topic", "payroll"), must(new, "promote", "m", "--user", "shop")
    found["revoked before the move"] = not holds(new, "shop", "payroll")

    for flags in ["--topic", "orders"], ["--topic", "scratch"], ["--user", "intern"]:
        must(new, "promote", "m", *flags)
    must(new, "alter", "m", "--forget-group", "audit"), right(old, "remove", "auditor", "Read", "topic", "orders")
    right(new, "remove", "intern", "Read", "topic", "payroll"), new.run("topic", "delete", "scratch")
    must(new, "delete", "m", "--delete-topics"), must(new, *create)
    found["a forgotten user follows the source"] = not holds(new, "auditor", "orders")
    found["nothing returns"] = not holds(new, "intern", "payroll") and "scratch" not in new.run("topic", "list")
finish(all(found.values()), str(found))
