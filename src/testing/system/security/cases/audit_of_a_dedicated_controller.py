"""A change through a dedicated controller must be in the audit log, also if brokers require SASL and controllers do not.

The controller then needs the settings of the inter-broker listener. With --control the change goes through the broker.
"""

import os

from harness import nodes
from system.security.audit_events import PLAIN, find, read, validate
from harness.cases.three_nodes import CONTROL, ONE, finish, new_home, run, until

JAAS = f'{PLAIN} username="node" password="node-secret"'
SETTINGS = {
    "coreline.audit.enable": "true",
    "listener.security.protocol.map": "INSIDE:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "inter.broker.listener.name": "INSIDE",
    "sasl.enabled.mechanisms": "PLAIN",
    "sasl.mechanism.inter.broker.protocol": "PLAIN",
    "listener.name.inside.plain.sasl.jaas.config": f'{JAAS} user_node="node-secret";',
}

with nodes.Cluster(new_home(), *ONE, SETTINGS, brokers=[1], controllers=[2], protocol="INSIDE") as cluster:
    cluster.format(1, 2)
    cluster.spawn(1, 2)
    cluster[1].await_ready()
    login, plain = cluster.home / "login.properties", cluster.home / "plain.properties"
    login.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={JAAS};\n")
    plain.write_text("security.protocol=PLAINTEXT\n")
    os.environ["CORELINE_COMMAND_CONFIG"] = str(login)
    through = ("--bootstrap-server", cluster.address(1), login) if CONTROL else ("--bootstrap-controller", cluster.address(2, 1), plain)
    change = "--alter --entity-type brokers --entity-default --add-config log.retention.ms=1"
    run("kafka-configs", *change.split(), *through[:2], "--command-config", through[2])
    until("the log exists", lambda: nodes.attempt(nodes.BINARY, "audit", "--bootstrap-server", cluster.address(1)).returncode == 0)
    found = [event["unmapped"] for event in find(cluster.address(1), "change", None, None, "settings changed")]
    validate(read(cluster.address(1)))
    finish(found == [{"cluster_id": cluster.cluster_id, "node_id": 1 if CONTROL else 2, "details": "log.retention.ms=1"}], f"the events are {found}")
