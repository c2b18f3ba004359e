"""`coreline user disconnect` at the listeners that are not those of Kafka's clients."""

import socket
import struct

import pytest
import requests

from harness.nodes import SMALL_MEMORY, Cluster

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
