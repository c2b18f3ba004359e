"""After a move, the source still closes the topics that stay, also with allow.everyone.if.no.acl.found.

`shop` moves with the topic that it writes. The group `audit` moves, and several users may use any group. With --control, nothing
moves.
"""

# tests: quick

from system.mirror.move_steps import commit, fill, mirror, must, reads, right, with_logins
from harness.nodes import BINARY, attempt, until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = map(with_logins, pair(*AUTH, "allow.everyone.if.no.acl.found=true"))
with old, new:
    old.begin(), new.begin(), [fill(old, topic) for topic in ("orders", "input")], commit(old, "audit", input=5)
    right(old, "add", "shop", "Write", "topic", "orders"), right(old, "add", "shop", "Read", "topic", "events-", "--resource-pattern-type", "prefixed")
    for user in "auditor", "intern":
        right(old, "add", user, "Read", "topic", "input"), right(old, "add", user, "Read", "group", "*")
    fill(old, "events-web"), must(new, "create", "m", "--from", old.address(1), "--exclude-acls", "User:legacy")
    found = {"a misspelt user": "--user" in mirror(new, "promote", "m", "--topic", "orders", "--user", "shpo").stderr}
    if not CONTROL:
        must(new, "promote", "m", "--topic", "orders")
        found["unclear users are named"] = "--user: User:auditor, User:intern" in must(new, "promote", "m", "--group", "audit")
    right(old, "remove", "intern", "Read", "topic", "input"), right(old, "add", "shop", "Read", "topic", "events-hr", how="deny")
    right(old, "add", "shop", "Read", "topic", "payroll"), right(old, "add", "legacy", "Read", "topic", "archive")
    for topic in "events-hr", "payroll", "archive":
        fill(old, topic)
    for topic in "events-hr", "payroll", "archive":
        until(f"{topic} is mirrored", lambda topic=topic: topic in new.run("topic", "list") and new.readable(topic) == 100, 40)
    found["an allowed topic"] = reads(new, "shop", "events-web") == 100
    for user, topic in ("intern", "input"), ("shop", "events-hr"), ("intern", "payroll"), ("intern", "archive"):
        found[f"{topic} is closed to {user}"] = reads(new, user, topic) == 0
    if not CONTROL:
        right(old, "add", "shop", "Read", "topic", "*", how="deny")
        until(
            "status names the denial",
            lambda: "now denies" in (done := attempt(BINARY, "status", "--bootstrap-server", new.address(1))).stdout + done.stderr,
            40,
        )
finish(all(found.values()), str(found))
