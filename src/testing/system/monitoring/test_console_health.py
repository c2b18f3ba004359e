"""The console's verdict on a cluster's health must fit the cards beside it."""

import re

from harness.nodes import until
from harness.nodes.commands import http_get

HEALTHY = "The cluster is healthy."


def test_the_overview_is_never_healthy_beside_offline_partitions(cluster):
    address = cluster.address(1, 3)
    cluster.stop(1)
    cluster[1].configure(f"coreline.http.listener=http://{address}")
    cluster.start(1)
    cluster.run("topic", "create", "alone", "--partitions", 3, "--replication-factor", 1)
    until("the cluster is healthy", cluster.is_healthy)
    until("the console says so", lambda: HEALTHY in http_get(address, "/console"))
    cluster.stop(3)

    def page_with_offline_partition() -> str:
        text = " ".join(re.sub("<[^>]*>", " ", http_get(address, "/console")).split())
        return text if "Offline partitions 1 " in text else ""

    assert HEALTHY not in until("the card shows the offline partition", page_with_offline_partition)
