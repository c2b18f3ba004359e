"""The deletion of a topic while a broker cannot say whether the trash has room."""

import pytest

from harness.nodes import BINARY, SMALL_MEMORY, Cluster, attempt, run


@pytest.mark.rotating
def test_a_deletion_into_the_trash_needs_a_response_of_each_running_broker(home, binary):
    with Cluster(home, SMALL_MEMORY, "coreline.cores=1", "coreline.journal.preallocate=off", controllers=(1,), brokers=(1, 2)) as cluster:
        names = ("inter.broker.listener.name=NODES", "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,NODES:PLAINTEXT,CONTROLLER:PLAINTEXT")
        cluster[1].configure(*names, f"listeners=PLAINTEXT://{cluster.address(1)},NODES://{cluster.address(1, 3)},CONTROLLER://{cluster.address(1, 1)}")
        cluster[2].configure(*names, f"listeners=PLAINTEXT://{cluster.address(2)},NODES://{cluster.address(2, 3)}")
        # Broker 2 stays unfenced, but nothing listens at the address that it tells clients.
        cluster[2].configure(f"advertised.listeners=PLAINTEXT://{cluster.address(2, 4)},NODES://{cluster.address(2, 3)}")
        cluster.format(1, 2)
        cluster.start(1, 2)
        for topic, trash_ms in ("kept", 600000), ("gone", 0):
            run(
                "kafka-topics",
                "--bootstrap-server",
                cluster.address(1),
                "--create",
                "--topic",
                topic,
                "--replica-assignment",
                1,
                "--config",
                f"coreline.topic.trash.ms={trash_ms}",
            )
        refused = attempt(BINARY, "topic", "delete", "kept", "--bootstrap-server", cluster.address(1))
        assert refused.returncode == 1 and "broker 2 has not told" in refused.stderr, refused
        cluster[1].run("topic", "delete", "gone")
