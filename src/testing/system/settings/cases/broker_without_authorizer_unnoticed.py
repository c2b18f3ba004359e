"""One broker without an authorizer must not open a cluster's topics unnoticed.

Node 3 restarts with a file that lacks authorizer.class.name, and so does the new broker 4.

Expected: `coreline status` fails and names node 3 with the key. Once the cluster has an ACL, both brokers refuse to start and name the key.
With --control, all files have the setting.
"""

# tests: rotating
from harness.cases.three_nodes import CONTROL, Cluster, finish, until, wait_for
from harness.cases.three_nodes import SETTINGS as COMMON

KEY = "authorizer.class.name"
SETTINGS = {KEY: "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:ANONYMOUS"}
SMALL = ["coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.journal.preallocate=off"]
MISTAKE = {} if CONTROL else {KEY: None}


def is_refused(i):
    until(f"node {i} starts or exits", lambda: not cluster[i].is_running() or " ready on " in cluster[i].output())
    return not cluster[i].is_running() and cluster[i].wait() != 0 and KEY in cluster[i].output().partition("\ncoreline: ")[2]


def is_named():
    code, text = cluster.status(1)
    return code == 1 and f"{KEY} is not set here" in text and "not set on broker 3" in text


with Cluster(*SMALL, SETTINGS) as cluster:
    cluster.begin()
    cluster.stop(3)
    cluster[3].configure(MISTAKE)
    cluster.start(3)
    named = not wait_for(cluster.is_healthy, 60) if CONTROL else wait_for(is_named, 60)
    cluster.stop(3)
    cluster[3].configure(SETTINGS)
    cluster.start(3)
    cluster.run("acl", "add", "--allow-principal", "User:admin", "--operation", "Read", "--topic", "salaries")
    cluster.stop(3)
    cluster[3].configure(MISTAKE)
    cluster.spawn(3)
    refused = [is_refused(3)]
    cluster.join(4, COMMON, *SMALL, SETTINGS, MISTAKE)
    refused.append(is_refused(4))
finish([named, *refused] == [not CONTROL] * 3, f"status fails and names node 3: {named}; the cluster refuses nodes 3 and 4: {refused}")
