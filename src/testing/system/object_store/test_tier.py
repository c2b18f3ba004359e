"""Tiered storage with 3 real nodes and a real client: cold reads, failover, a replaced disk, an outage of the store, retention and cleanup.

The stores `s3` (SeaweedFS), `gcs` (a mock) and `azure` (Azurite) are on loopback, behind an HTTPS proxy that delays, drops and
responds with SlowDown. WEED and AZURITE may name their programs.
"""

from pathlib import Path

import pytest

from harness import clients
from harness.nodes import SMALL_MEMORY, Cluster, reserve_ports
from harness.stores.emulators import environment_for

HERE = Path(__file__).parent
OF_BOTH = [
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=200",
    "log.retention.check.interval.ms=200",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
]
OF_KAFKA = [
    "log.initial.task.delay.ms=200",
    "remote.log.storage.manager.class.name=org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
    "remote.log.metadata.manager.listener.name=PLAINTEXT",
    *(f"rlmm.config.remote.log.metadata.topic.{name}=1" for name in ("replication.factor", "min.isr", "num.partitions")),
]


@pytest.mark.parametrize("store", ["directory", *(pytest.param(name, marks=pytest.mark.long(minutes=4)) for name in ("s3", "gcs", "azure"))])
def test_tier(programs, home, store):
    programs.run(HERE / "main.py", home, store, env=environment_for(store))


@pytest.mark.jvm
@pytest.mark.long(minutes=3)
def test_a_client_observes_the_same_on_kafka(programs, home):
    for name in "jars", "store", "kafka-store":
        (home / name).mkdir()
    with Cluster(home, SMALL_MEMORY, *OF_BOTH, f"coreline.remote.storage.url=file://{home}/store", brokers=[1], controllers=[1]) as cluster:
        cluster.format(1)
        cluster.start(1)
        on_coreline = programs.output(HERE / "compare.py", cluster.port(1))

    # LocalTieredStorage is in the test fixtures of Kafka's storage module.
    for jar in *clients.jars().glob("*.jar"), *clients.jars("tiered-storage").glob("kafka-storage-*-test-fixtures.jar"):
        (home / "jars" / jar.name).symlink_to(jar)
    port, env = reserve_ports(2), {"KAFKA_NODE": home / "kafka", "KAFKA_JARS": home / "jars", "KAFKA_QUICK": 1}
    programs.run(clients.KAFKA, "start", port, *OF_BOTH, *OF_KAFKA, f"rsm.config.dir={home}/kafka-store", env=env)
    on_kafka = programs.output(HERE / "compare.py", port)
    programs.run(clients.KAFKA, "stop", env=env)
    assert on_coreline == on_kafka
