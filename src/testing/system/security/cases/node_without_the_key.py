"""A node whose file has lost its encryption key must not start. With another key, it cannot check SCRAM passwords, and by HTTP it must say so
with 503, not call a right one wrong.

The node then gets the key back as an old key, which turns encryption off. It is the last node to do so, and must log that credentials
are stored in plain form. With --control, it keeps the key.
"""

import requests
from harness.nodes import until, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

KEY, OLD, VALUE = "coreline.credential.encryption.key", "coreline.credential.encryption.old.keys", "k" * 40


def ask(user: str, password: str) -> requests.Response:
    return requests.get(f"http://{cluster.address(1, 4)}/subjects", auth=(user, password), timeout=60)


def restart(settings: dict[str, str | None]) -> None:
    node.configure({} if CONTROL else settings)
    cluster.stop(1), cluster.start(1)


with Cluster(*ONE, f"{KEY}={VALUE}", "sasl.enabled.mechanisms=SCRAM-SHA-256", count=1) as cluster:
    node = cluster[1]
    listeners = f"PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SASL_PLAINTEXT://{cluster.address(1, 3)}"
    node.configure({"listeners": listeners, "coreline.http.listener": cluster.address(1, 4)})
    cluster.begin(90)
    cluster.run("user", "create", "ada", input="secret")
    until("the cluster has its key", lambda: "are encrypted with key" in node.output())
    if not CONTROL:
        cluster.stop(1)
        node.configure({KEY: None})
        node.spawn()
        assert node.wait() == 2 and f"lacks {KEY}" in node.output() and "plain form" not in node.output()
        node.configure({KEY: VALUE})
        cluster.start(1)
    restart({KEY: "o" * 40})
    right, unknown = ask("ada", "secret"), ask("eve", "secret")
    is_told = right.ok if CONTROL else right.status_code == 503 and "lacks the key" in right.text
    # The cluster has changed to the other key by now, and changes back.
    restart({KEY: VALUE})
    until("the cluster has its key again", lambda: "are encrypted with key" in node.output())
    restart({KEY: None, OLD: VALUE})
    is_logged = wait_for(lambda: "credentials are stored in plain form" in node.output(), 0 if CONTROL else 30)
    restart({OLD: None})
    finish(
        is_told and unknown.status_code == 401 and is_logged != CONTROL and ask("ada", "secret").ok and "plain form" not in node.output(),
        f"without the key, a user gets {right.status_code} and an unknown one {unknown.status_code}; the end of encryption is logged: {is_logged}",
    )
