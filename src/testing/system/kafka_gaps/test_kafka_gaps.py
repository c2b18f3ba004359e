"""What a release of Kafka has and Coreline lacks: APIs and their versions, feature levels, and settings of brokers, topics and groups.

Changes of behaviour are for `conformance` to find. For another release than that of scripts/kafka, the failure lists the gaps:

    KAFKA_JARS=/path/to/kafka/libs scripts/test --long kafka_gaps
"""

from pathlib import Path

import pytest

from harness import clients
from harness.nodes import run


@pytest.mark.jvm
@pytest.mark.long(minutes=1)
@pytest.mark.settings("coreline.cores=1")
def test_all_gaps_are_known(programs, node, binary):
    # Without a subscription, the APIs of client metrics are not listed.
    run("kafka-configs", "--bootstrap-server", node.address, "--alter", "--client-metrics", "none", "--add-config", "metrics=none")
    found = "Kafka " + programs.output(clients.KAFKA, "version") + programs.output(*clients.java("Gaps"), node.address, binary)
    assert found == Path(__file__).with_name("known.txt").read_text()
    node.stop()
