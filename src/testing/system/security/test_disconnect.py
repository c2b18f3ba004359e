"""`coreline user disconnect` at the listeners that are not those of Kafka's clients."""

import base64
import hashlib
import hmac
import socket
import struct

import pytest
import requests

from harness.nodes import SMALL_MEMORY, Cluster, until

SMALL = (SMALL_MEMORY, "coreline.cores=1", "coreline.journal.preallocate=off")


def is_served(connection):
    """Sends ApiVersions."""
    try:
        connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
        with connection.makefile("rb") as reader:
            return bool(reader.read(int.from_bytes(reader.read(4), "big")))
    except ConnectionError:
        return False


@pytest.mark.rotating
@pytest.mark.parametrize("broker", [1, 2], ids=["combined", "dedicated"])
def test_a_controller_listener_closes_the_connections(home, binary, broker):
    with Cluster(home, *SMALL, brokers=[broker], controllers=[1]) as cluster:
        cluster.format(*cluster.ids)
        cluster.start(*cluster.ids)
        with socket.create_connection(("127.0.0.1", cluster.port(1) + 1), 60) as connection:
            assert is_served(connection)
            cluster.run("user", "disconnect", "ANONYMOUS", "--dry-run")
            cluster.run("user", "disconnect", "alice")
            assert is_served(connection)
            cluster.run("user", "disconnect", "ANONYMOUS")
            assert not is_served(connection)


@pytest.mark.settings(
    "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0",
    "sasl.enabled.mechanisms=SCRAM-SHA-256",
    "coreline.http.listener=127.0.0.1:0",
    "coreline.http.proxy=true",
)
def test_sessions_and_streams_end(node):
    url = "http://" + node.http_address.removeprefix("http://")

    def log_in(name):
        browser = requests.Session()
        browser.trust_env = False
        browser.post(f"{url}/console/login", data={"user": name, "password": "secret"}, headers={"Origin": url}, timeout=60)
        return browser

    def status(browser):
        return browser.get(f"{url}/subjects", timeout=60).status_code

    node.run("topic", "create", "salaries")
    for name in "ada", "bob":
        node.run("user", "create", name, input="secret\n")
    with log_in("ada") as ada, log_in("bob") as bob, ada.get(f"{url}/topics/salaries/events", auth=("ada", "secret"), stream=True, timeout=60) as stream:
        node.run("user", "disconnect", "ada", "--dry-run")
        assert (stream.status_code, status(ada)) == (200, 200)
        node.run("user", "disconnect", "ada")
        assert (status(ada), status(bob)) == (401, 200)
        assert "has disconnected the user" in stream.text
    with log_in("ada") as again:
        assert status(again) == 200


def log_in_by_scram(connection, name, password):
    """Sends SaslHandshake 0, after which the messages of SASL have no header."""

    def ask(request):
        connection.sendall(len(request).to_bytes(4) + request)
        with connection.makefile("rb") as reader:
            return reader.read(int.from_bytes(reader.read(4)))

    ask(struct.pack(">hhihh", 17, 0, 1, -1, 13) + b"SCRAM-SHA-256")
    first = f"n={name},r=nonce"
    challenge = ask(f"n,,{first}".encode()).decode()
    fields = dict(field.split("=", 1) for field in challenge.split(","))
    key = hmac.digest(hashlib.pbkdf2_hmac("sha256", password.encode(), base64.b64decode(fields["s"]), int(fields["i"])), b"Client Key", "sha256")
    final = f"c=biws,r={fields['r']}"
    signature = hmac.digest(hashlib.sha256(key).digest(), f"{first},{challenge},{final}".encode(), "sha256")
    proof = base64.b64encode(bytes(a ^ b for a, b in zip(key, signature, strict=True))).decode()
    assert ask(f"{final},p={proof}".encode()).startswith(b"v=")


@pytest.mark.rotating
def test_a_controller_listener_closes_the_connections_of_a_deleted_user(home, binary):
    module = "org.apache.kafka.common.security.plain.PlainLoginModule required"
    secured = {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256",
        "sasl.mechanism.controller.protocol": "PLAIN",
        "listener.name.controller.plain.sasl.jaas.config": f'{module} username="node" password="example" user_node="example";',
    }
    with Cluster(home, *SMALL, secured, brokers=[1], controllers=[1]) as cluster:
        cluster.format(1)
        cluster.start(1)
        cluster.run("user", "create", "ada", input="secret\n")
        with socket.create_connection(("127.0.0.1", cluster.port(1) + 1), 60) as connection:
            log_in_by_scram(connection, "ada", "secret")
            assert is_served(connection)
            cluster.run("user", "delete", "ada")
            until("the connection is closed", lambda: not is_served(connection))
