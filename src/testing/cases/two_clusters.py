"""Two clusters of one node each, for the programs in mirror/."""

import os

from three_nodes import BINARY, Cluster, run
from with_store import ONE

PORT = int(os.environ.pop("PORT", 27000))
AUTH = ["super.users=User:ANONYMOUS", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"]


def pair(*settings):
    first, second = (Cluster(port, *ONE, *settings, count=1) for port in (PORT, PORT + 5))
    second.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
    return first, second


def at(cluster):
    return f"127.0.0.1:{cluster.port(1)}"


def acl(cluster, verb, user="shop", topic="orders"):
    """Adds or removes the permission of a user to write to a topic."""
    run(BINARY, "acl", verb, "--allow-principal", f"User:{user}", "--operation", "Write", "--topic", topic, "--bootstrap-server", at(cluster))


def has(cluster, user="shop"):
    return f"User:{user}" in run(BINARY, "acl", "list", "--bootstrap-server", at(cluster))
