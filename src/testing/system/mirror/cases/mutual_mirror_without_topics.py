"""Between two clusters that mirror each other, a revoked ACL must stay revoked while one of them has no topic of its own.

The pause only makes the race of the two rounds certain.
"""

from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, acl, has, pair

a, b = pair(*AUTH)
with a, b:
    a.begin(), b.begin(), a.create("east.orders", [[1]]), acl(a, "add")
    if CONTROL:
        b.create("west.orders", [[1]])
    b.command(1, "mirror", "create", "east", "--from", a.address(1), "--topics", "east.*")
    a.command(1, "mirror", "create", "west", "--from", b.address(1), "--topics", "west.*")
    b.command(1, "mirror", "pause", "east")
    acl(a, "remove")
    wait_for(lambda: has(a), 20)
    b.command(1, "mirror", "resume", "east")
    wait_for(lambda: not has(b), 20)
    back = has(a), has(b)
finish(not any(back), f"the revoked right exists (east, west): {back}")
