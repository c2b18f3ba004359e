"""The console while a broker hangs, and is not fenced yet."""

import re
import signal

import pytest

from harness.nodes import http_get, until


@pytest.mark.rotating
@pytest.mark.settings("coreline.http.listener=127.0.0.1:0", "broker.session.timeout.ms=60000", "offsets.topic.num.partitions=3")
def test_lists_show_what_the_other_brokers_have_answered(cluster):
    cluster.run("topic", "create", "orders", "--partitions", 1)
    for group in "a", "b", "c":
        cluster.run("group", "reset", group, "--topic", "orders", "--to-earliest", "--execute")
    console = re.findall(r" http=(\S+)", cluster[1].output())[-1]
    until("all groups are listed", lambda: http_get(console, "/console/groups").count("?group=") == 3)
    cluster[3].signal(signal.SIGSTOP)
    try:
        groups = http_get(console, "/console/groups")
        assert "The groups of broker 3 are missing" in groups and "?group=" in groups, groups
        assert "The ids of broker 3 are missing" in http_get(console, "/console/transactions")
    finally:
        cluster[3].signal(signal.SIGCONT)
