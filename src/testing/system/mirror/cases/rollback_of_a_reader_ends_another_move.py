"""`sink` reads what `payments` writes. Both move, and `sink` is rolled back as migration.md says. `payments` must stay as it is.

`sink` is stopped at the end of its input when `payments` moves. With --control, it has a backlog.
"""

from system.mirror.move_steps import await_round, commit, fill, holds, must, right
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, pair

old, new = pair(*AUTH)
with old, new:
    old.begin(), new.begin(), fill(old, "paid"), fill(old, "report"), commit(old, "sink", paid=90 if CONTROL else 100)
    for user, operation, kind, name in (
        ("payments", "Write", "topic", "paid"),
        ("intern", "Read", "topic", "paid"),
        ("sink", "Read", "topic", "paid"),
        ("sink", "Read", "group", "sink"),
        ("sink", "Write", "topic", "report"),
    ):
        right(old, "add", user, operation, kind, name)
    must(new, "create", "m", "--from", old.address(1))
    must(new, "promote", "m", "--topic", "paid"), must(new, "promote", "m", "--group", "sink", "--topic", "report")
    right(old, "remove", "payments", "Write", "topic", "paid"), right(new, "remove", "intern", "Read", "topic", "paid")
    said = must(new, "alter", "m", "--forget-group", "sink")
    await_round(old, new)
    is_kept, is_back = holds(new, "payments", "paid"), holds(new, "intern", "paid")
finish(is_kept and not is_back, f"payments keeps its right: {is_kept}; a revoked one is back: {is_back}; alter said {said!r}")
