"""Two clusters that mirror each other must not return a revoked right, and must say so when one of them is gone.

An ACL is created in the east, copied to the west, and revoked in the east while the west's mirror is paused, so that the east's
mirror sees it there first. Then the west is killed, and `coreline status` in the east must fail.
"""

import time
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import finish
from harness.cases.two_clusters import AUTH, pair

east, west = pair(*AUTH)
ACL = ["--allow-principal", "User:shop", "--operation", "Write", "--topic", "east"]


def command(cluster, *words):
    return attempt(BINARY, *words, "--bootstrap-server", cluster.address(1), seconds=90)


def has_acl(cluster):
    return "User:shop" in command(cluster, "acl", "list").stdout


with east, west:
    east.begin(), west.begin()
    east.create("east", [[1]]), west.create("west", [[1]]), command(east, "acl", "add", *ACL)
    west.command(1, "mirror", "create", "m", "--from", east.servers, "--topics", "east")
    east.command(1, "mirror", "create", "m", "--from", west.servers, "--topics", "west")
    assert has_acl(west), "the ACL was not copied"
    west.command(1, "mirror", "pause", "m"), command(east, "acl", "remove", *ACL)
    time.sleep(20)
    has_returned = has_acl(east)
    west.command(1, "mirror", "resume", "m")
    is_revoked = wait_for(lambda: not has_acl(west), 30) and not has_returned
    assert command(east, "status").returncode == 0, "the status fails too early"
    west.kill(1)
    wait_for(lambda: time.sleep(5) or "records of m" in command(east, "status").stdout, 100)
    status = command(east, "status")
finish(is_revoked and status.returncode != 0, f"the right is {'revoked' if is_revoked else 'back'}; status: {status.stdout}")
