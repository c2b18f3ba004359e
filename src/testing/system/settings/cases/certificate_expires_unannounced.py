"""A certificate that expires tomorrow must be announced. `coreline tls init` gives all nodes certificates that end in the same second.

Expected: `coreline status` and the log name it, a metric has the time of its expiry, and `coreline tls renew` ends that.
With --control, the certificate has 730 days left, and only the metric mentions it.
"""

import time

from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, finish, run, wait_for
from harness.nodes import reserve_ports


def is_in_status():
    code, text = cluster.status(1)
    assert code == 0, text
    return "certificate CN=127.0.0.1" in text


with Cluster(*ONE, "coreline.journal.bytes=16777216", count=1) as cluster:
    days, keys = 730 if CONTROL else 1, cluster.home / "keys"
    run(BINARY, "tls", "init", keys, "--host", "127.0.0.1", "--days", days)
    listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SSL://127.0.0.1:{reserve_ports()}"
    cluster.configure(
        {"listeners": listeners, "advertised.listeners": listeners, "ssl.keystore.type": "PEM", "ssl.keystore.location": keys / "127.0.0.1.pem"},
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL",
    )
    cluster.begin()
    left = round((wait_for(lambda: cluster.metric(1, "coreline_certificate_expiry_timestamp_seconds"), 60) - time.time()) / 86400)
    places = [wait_for(is_in_status, 0 if CONTROL else 60), "certificate CN=127.0.0.1" in cluster[1].output()]
    run(BINARY, "tls", "renew", keys)
    is_over = wait_for(lambda: not is_in_status(), 60)
finish(left == days and places == [not CONTROL] * 2 and is_over, f"days left by the metric: {left}; in status and log: {places}; renewed: {is_over}")
