"""After a promoted mirror was deleted, the old cluster must get its ACLs when it becomes the standby."""

from confluent_kafka.admin import AdminClient
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import AUTH, acl, has, pair

a, b = pair(*AUTH)
with a, b:
    a.begin(), b.begin(), a.create("orders", [[1]]), acl(a, "add")
    b.command(1, "mirror", "create", "move", "--from", a.address(1))
    b.command(1, "mirror", "promote", "move", timeout=90)
    if not CONTROL:
        b.command(1, "mirror", "delete", "move")
    admin = AdminClient(a.client())
    admin.delete_topics(["orders"])["orders"].result()
    acl(a, "remove")
    acl(b, "remove"), acl(b, "add")  # granted anew, by the cluster in use
    said = a.command(1, "mirror", "create", "standby", "--from", b.address(1))
    said = said, a.command(1, "mirror", "promote", "standby", timeout=90)
    ok = has(a)
finish(ok, f"after the fail-over the application {'has' if ok else 'lacks'} its right; {said}")
