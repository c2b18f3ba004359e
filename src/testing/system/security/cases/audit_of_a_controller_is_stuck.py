"""A dedicated controller lacks the credentials for the brokers' listener, so it cannot write its audit events.

`coreline status` must name it and fail, and must pass once the controller has them. With --control, it has them from the start.
"""

import os

from harness import nodes
from system.security.audit_events import PLAIN
from harness.nodes import BINARY, attempt, until, wait_for
from harness.cases.three_nodes import CONTROL, ONE, finish, new_home

JAAS = f'{PLAIN} username="node" password="node-secret"'
INSIDE = {
    "listener.security.protocol.map": "INSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "INSIDE",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.inside.plain.sasl.jaas.config": f'{JAAS} user_node="node-secret";',
}


def report() -> list[str]:
    return [line.strip() for line in attempt(BINARY, "status", "--bootstrap-server", cluster.servers).stdout.splitlines() if "audit job" in line]


with nodes.Cluster(new_home(), *ONE, "coreline.audit.enable=true", brokers=[1], controllers=[2], protocol="INSIDE") as cluster:
    cluster[1].configure(INSIDE), cluster[2].configure(INSIDE if CONTROL else {})
    login = cluster.home / "login.properties"
    login.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={JAAS};\n")
    os.environ["CORELINE_COMMAND_CONFIG"] = str(login)
    cluster.format(1, 2)
    cluster.spawn(1, 2)
    cluster[1].await_ready()
    if CONTROL:
        finish(wait_for(cluster.is_healthy, 60) and not report(), "the status passes")
    until("the controller gives a warning", lambda: "failed to write audit events" in cluster[2].output(), pause=1)
    found = wait_for(report, 30, pause=2)
    is_reported = len(found) == 1 and "for controller 2 is stuck" in found[0] and "inter.broker.listener.name" in found[0] and not cluster.is_healthy()
    cluster[2].configure(INSIDE)
    cluster[2].stop(), cluster[2].start()
    until("the status passes again", cluster.is_healthy, 90, pause=2)
    finish(is_reported, f"the status has said {found}")
