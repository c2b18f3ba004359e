"""Two clusters of one node each, for the cases of mirrors."""

from harness.cases.three_nodes import ONE, Cluster

AUTH = ["super.users=User:ANONYMOUS", "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer"]


def pair(*settings):
    first, second = (Cluster(*ONE, *settings, count=1) for _ in range(2))
    second.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
    return first, second


def acl(cluster, verb, user="shop", topic="orders"):
    """Adds or removes the permission of a user to write to a topic."""
    cluster.run("acl", verb, "--allow-principal", f"User:{user}", "--operation", "Write", "--topic", topic)


def has(cluster, user="shop"):
    return f"User:{user}" in cluster.run("acl", "list")
