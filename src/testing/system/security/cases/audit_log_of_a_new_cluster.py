"""A new cluster gets its feature levels when its last controller has registered. Nobody is asked for an upgrade meanwhile.

Dedicated controllers begin to audit before that. The log must then get the events of all nodes. With --control, they are brokers, too.
"""

from harness import nodes
from system.security.audit_events import read
from harness.nodes import BINARY, attempt, until
from harness.cases.three_nodes import CONTROL, ONE, finish, new_home

BROKERS = [1, 2, 3] if CONTROL else [4]

with nodes.Cluster(new_home(), *ONE, "coreline.audit.enable=true", brokers=BROKERS, controllers=[1, 2, 3]) as cluster:
    cluster.format(*cluster.ids)
    cluster.start(*cluster.ids)
    until("the log exists", lambda: attempt(BINARY, "audit", "--bootstrap-server", cluster.servers).returncode == 0)
    until("all nodes have written", lambda: {event["unmapped"]["node_id"] for event in read(cluster.servers)} == set(cluster.ids))
    lines = [line for node in cluster.nodes.values() for line in node.output().splitlines() if "last ran a release" in line]
    finish(not lines, f"{len(lines)} lines ask for an upgrade {lines[:1]}")
