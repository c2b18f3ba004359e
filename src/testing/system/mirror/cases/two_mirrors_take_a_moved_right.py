"""With one mirror for each application, one that was promoted must keep its ACL when that is revoked at the old cluster."""

from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, acl, has, pair

a, b = pair(*AUTH)
with a, b:
    a.begin(), b.begin(), a.create("orders", [[1]]), a.create("bills", [[1]]), acl(a, "add")
    b.command(1, "mirror", "create", "shop", "--from", a.address(1), "--topics", "orders")
    if not CONTROL:
        b.command(1, "mirror", "create", "billing", "--from", a.address(1), "--topics", "bills")
    b.command(1, "mirror", "promote", "shop", timeout=90)
    assert has(b)
    acl(a, "remove")
    lost = wait_for(lambda: not has(b), 22)
finish(not lost, f"the moved application {'has lost' if lost else 'keeps'} its right")
