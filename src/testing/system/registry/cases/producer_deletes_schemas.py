"""A user who may only produce to a topic must not be able to make its stored records unreadable.

Write on a topic allows to register its schemas. Deleting them needs Delete, and changing or evading their compatibility level needs
AlterConfigs. A subject that belongs to no topic has permissions of its own, which ACLs for all topics do not give.
"""

# tests: rotating jvm

from system.security.group_members import User, secured
from harness.cases.three_nodes import finish

STRING, NUMBER, SUBJECT = {"schema": '"string"'}, {"schema": '"int"'}, "/subjects/orders-value"
with secured() as cluster:
    cluster.begin()
    for user, operation, *resource in [
        ("checkout", "Write", "orders"),
        ("architect", "AlterConfigs", "orders"),
        ("owner", "Delete", "orders"),
        ("everywhere", "Write", "*"),
        ("modeller", "Write", "_schemas:com.example.", "--resource-pattern-type", "prefixed"),
    ]:
        cluster.run("acl", "add", "--allow-principal", f"User:{user}", "--operation", operation, "--topic", *resource)
    cluster.run("acl", "add", "--deny-principal", "User:everywhere", "--topic", "_schemas")
    steps = [
        ("checkout", "POST", f"{SUBJECT}/versions", STRING, 200),
        ("checkout", "DELETE", SUBJECT, None, 403),
        ("checkout", "DELETE", f"{SUBJECT}?permanent=true", None, 403),
        ("checkout", "DELETE", f"{SUBJECT}/versions/1", None, 403),
        ("checkout", "PUT", "/config/orders-value", {"compatibility": "NONE"}, 403),
        ("checkout", "POST", f"{SUBJECT}/versions?force=true", NUMBER, 403),
        ("checkout", "POST", f"{SUBJECT}/versions", NUMBER, 409),
        ("checkout", "GET", "/schemas/ids/1", None, 200),
        ("architect", "PUT", "/config/orders-value", {"compatibility": "NONE"}, 200),
        ("architect", "DELETE", SUBJECT, None, 403),
        ("owner", "DELETE", SUBJECT, None, 200),
        ("modeller", "POST", "/subjects/com.example.Order/versions", STRING, 200),
        ("modeller", "POST", "/subjects/org.example.Order/versions", STRING, 403),
        ("modeller", "DELETE", "/subjects/com.example.Order", None, 403),
        ("everywhere", "POST", "/subjects/com.example.Order/versions", STRING, 403),
    ]
    wrong = [(*step, found) for *step, body, expected in steps if (found := User(cluster, step[0]).http(*step[1:], json=body).status_code) != expected]
finish(not wrong, f"{len(wrong)} of {len(steps)} requests got another status: {wrong}")
