"""Reads the audit log of a cluster, and checks each event against the OCSF schema.

The schema is that of the OCSF project (Apache-2.0), as the Python package ocsf-json-schema ships it.
"""

import functools
import json
import os
import socket
import struct

from jsonschema import Draft202012Validator
from ocsf_json_schema import OcsfJsonSchemaEmbedded, get_ocsf_schema
from harness.cases.three_nodes import BINARY, run, wait_for

TOPIC = "__coreline_audit"
USERS = {"admin": "admin-secret", "alice": "alice-secret"}
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


@functools.cache
def validator(version, class_uid):
    schema = OcsfJsonSchemaEmbedded(get_ocsf_schema(version=version))
    name = schema.lookup_class_name_from_uid(class_uid=class_uid) if class_uid else "base_event"
    return Draft202012Validator(schema.get_class_schema(class_name=name, profiles=[]))


def read(server, *flags):
    return [json.loads(line) for line in run(BINARY, "audit", "--json", "--limit=1000000", *flags, "--bootstrap-server", server).splitlines()]


def validate(events):
    # A flood has thousands of events that differ only in their texts.
    for event in {(*summary(event)[:4], *event): event for event in events}.values() if len(events) > 1000 else events:
        validator(event["metadata"]["version"], event["class_uid"]).validate(event)
        assert event["type_uid"] == 100 * event["class_uid"] + event["activity_id"], event


def summary(event):
    """Returns the kind, the user, the operation, the message and the resource of an event."""
    user = event.get("user") or event.get("actor", {}).get("user", {})
    operation = event.get("api", {}).get("operation") or event.get("auth_protocol")
    return event["metadata"]["event_code"], user.get("name"), operation, event["message"], event.get("resources", [{}])[0].get("name")


def find(server, *wanted, seconds=20):
    """Waits for events with this summary, in which None stands for anything."""
    return wait_for(lambda: [e for e in read(server) if all(w in (None, s) for w, s in zip(wanted, summary(e)))], seconds)


def secure(cluster):
    """Gives each broker an HTTP listener at its port + 3, and one for `USERS` at its port + 4. Commands then run as admin."""
    users = " ".join(f'user_{name}="{password}"' for name, password in USERS.items())
    for i, node in cluster.nodes.items():
        listeners = next(line for line in node.config.read_text().splitlines() if line.startswith("listeners="))
        node.configure(
            f"{listeners},USERS://{cluster.address(i, 4)}",
            f"coreline.http.listener=http://{cluster.address(i, 3)}",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT",
            "inter.broker.listener.name=PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256",
            f"listener.name.users.plain.sasl.jaas.config={PLAIN} {users};",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS;User:admin",
            "delegation.token.secret.key=token-secret",
            "coreline.http.proxy=true",
        )
    file = cluster.home / "admin.properties"
    file.write_text(f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username="admin" password="{USERS["admin"]}";\n')
    cluster.begin()
    os.environ["CORELINE_COMMAND_CONFIG"] = str(file)
    return file


def client(server, user, password=None):
    login = {"sasl.username": user, "sasl.password": password or USERS[user]}
    return {"bootstrap.servers": server, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "log_level": 0, **login}


def text(value):
    return struct.pack(">h", len(value.encode())) + value.encode()


class Raw:
    """A connection for requests without tagged fields that no client sends."""

    def __init__(self, server, user):
        host, port = server.split(":")
        self.file = socket.create_connection((host, int(port)), 60).makefile("rwb")
        token = f"\0{user}\0{USERS[user]}".encode()
        self.ask(17, 1, text("PLAIN"))
        self.ask(36, 0, struct.pack(">i", len(token)) + token)

    def ask(self, key, version, body, client_id="raw"):
        request = struct.pack(">hhi", key, version, 0) + text(client_id) + body
        self.file.write(struct.pack(">i", len(request)) + request)
        self.file.flush()
        return self.file.read(struct.unpack(">i", self.file.read(4))[0])[4:]
