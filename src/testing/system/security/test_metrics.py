"""Who gets the metrics that name topics and groups."""

from urllib.error import HTTPError

import pytest

from harness.cases.three_nodes import ONE, Cluster
from harness.nodes import http_get, until

ACLS = ("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
TOKEN = "0123456789abcdef"


@pytest.mark.rotating
@pytest.mark.parametrize("token", [None, TOKEN])
def test_names_need_the_token(home, binary, token):
    with Cluster(*ONE, *ACLS, {"coreline.metrics.token": token}, count=1, home=home) as cluster:
        metrics, console = cluster.address(1, 2), cluster.address(1, 4)
        cluster.configure({"coreline.http.listener": console})
        cluster.begin()
        cluster.run("produce", "merger-plans", input="a\nb\n")
        cluster.run("consume", "merger-plans", "--group", "merger-lawyers", "-n", 1)
        if token:
            for address in metrics, console:
                page = until("the group is measured", lambda at=address: "merger-lawyers" in (text := http_get(at, "/metrics", token=token)) and text)
                assert 'topic="merger-plans"' in page and "\ncoreline_names_withheld 0\n" in page
            with pytest.raises(HTTPError, match="401"):
                http_get(console, "/subjects", token=token)
        assert "withheld" not in cluster.run("status")

        for sent in "", "another-token-of-some-length":
            page = http_get(metrics, "/metrics", token=sent)
            assert "merger" not in page and "ANONYMOUS" not in page
            assert "\ncoreline_names_withheld 1\n" in page and "\ncoreline_disk_full 0\n" in page
        assert cluster.health(1, "ready") == 200
        assert "withheld from a scrape by 127.0.0.1" in cluster.run("status")
