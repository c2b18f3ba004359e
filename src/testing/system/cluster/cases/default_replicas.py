"""With default settings, 3 nodes keep 3 copies, also of a topic that is created while one of them is down.

No file names a replication factor or min.insync.replicas. The minimum of 2 is a default, over which a setting of the cluster wins.
"""

# tests: quick

from confluent_kafka.admin import AdminClient, ConfigResource, ConfigSource

from harness.cases.three_nodes import Cluster, finish
from harness.nodes import until


def minimum():
    admin = AdminClient(cluster.client(1))
    (described,) = admin.describe_configs([ConfigResource("topic", "orders")]).values()
    setting = described.result()["min.insync.replicas"]
    return setting.value, ConfigSource(setting.source)


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off") as cluster:
    cluster.configure({"default.replication.factor": None, "min.insync.replicas": None})
    cluster.begin()
    cluster.stop(3)
    assert cluster.produce("orders", [0] * 100, 100, through=(1, 2)) == 100
    cluster.start(3)
    until("the topic has 3 in-sync replicas", lambda: [isr for _, isr in cluster.partitions("orders", 1)] == [[1, 2, 3]])
    assert minimum() == ("2", ConfigSource.DEFAULT_CONFIG), minimum()
    cluster.run("setting", "set", "min.insync.replicas=1")
    until("the setting of the cluster wins", lambda: minimum() == ("1", ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG))
    leader, _ = until("the topic is described", lambda: cluster.partitions("orders", 1))[0]
    cluster.kill(leader)
    count = cluster.readable("orders", 25)
finish(count == 100, f"{count} of 100 acknowledged records are left after the leader is lost")
