"""A trial mirror must not stop the cluster that it is created on.

The three nodes have an authorizer with allow.everyone.if.no.acl.found=true, and no ACLs yet. The source has the one ACL on the
cluster that the manual asks for: Describe, for the mirror's user. After `mirror create`, which may also refuse, the nodes must
stay ready, and the operator must be able to delete the mirror. With --control, that ACL is on a topic.
"""

import time
from harness.nodes import BINARY, attempt, run
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

AUTHORIZER = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"
old = Cluster(*ONE, AUTHORIZER, "super.users=User:ANONYMOUS", count=1)
new = Cluster(*ONE[2:], AUTHORIZER, "allow.everyone.if.no.acl.found=true")
new.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"


def error_of(*words):
    done = attempt(BINARY, *words, "--bootstrap-server", new.address(1), seconds=90)
    return done.stderr.strip() if done.returncode else ""


with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]]), new.create("mine", [[1, 2, 3]])
    resource = ["--topic", "orders"] if CONTROL else ["--cluster"]
    run(BINARY, "acl", "add", "--allow-principal", "User:mirror", "--operation", "Describe", *resource, "--bootstrap-server", old.address(1))
    is_refused = error_of("mirror", "create", "trial", "--from", old.address(1))
    time.sleep(20)
    ready, written = sum(new.health(i, "ready") == 200 for i in new.ids), new.produce("mine", [0], 10, seconds=15)
    error = "" if is_refused else error_of("mirror", "delete", "trial", "--delete-topics")
finish(ready == 3 and written == 1 and not error, f"{ready} of 3 nodes are ready; {written} of 1 records written; mirror delete: {error or 'done'}")
