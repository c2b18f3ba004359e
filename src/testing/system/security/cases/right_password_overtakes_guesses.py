"""A password that comes by HTTP behind many wrong ones from its address must get no result, like the wrong ones before it.

A wrong password takes a hash, and the password of a user who has logged in recently takes none. If attempts counted only after their
check, the right one would overtake any number of guesses, and their sender could hang up on the rest. With --control there are no guesses.
"""

# tests: rotating jvm

import base64
import http.client

from system.security.group_members import PASSWORD, create_user, secured
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish

GUESSES = 0 if CONTROL else 100


def connect(source):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.port(1) + 4, timeout=60, source_address=(source, 0))
    connection.connect()
    return connection


def send(connection, password, user="alice"):
    connection.request("GET", "/subjects", headers={"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()})
    return connection


def log_in(source, user="alice"):
    return send(connect(source), PASSWORD, user).getresponse().status


def behind_guesses(source):
    guesses = [send(connect(source), f"wrong-{number}") for number in range(GUESSES)]
    # The node takes requests that are ready together in any order, so this one separates the guesses from the right password.
    assert log_in("127.0.0.1") == 200, "another address is affected"
    status = log_in(source)
    for connection in guesses:
        connection.close()
    return status


with secured("coreline.failed.authentication.interval.ms=60000") as cluster:
    cluster.begin(90)
    create_user(cluster, "alice")
    until("alice logs in", lambda: log_in("127.0.0.1") == 200)
    statuses = [behind_guesses(f"127.0.0.{number}") for number in range(2, 7)]
    # The first password of a user takes a hash, too, and must not stay charged.
    for name in (f"user{number}" for number in range(25)):
        create_user(cluster, name)
        assert log_in("127.0.0.7", name) == 200, name
    finish(statuses.count(200 if CONTROL else 429) >= 4, f"the right password behind {GUESSES} guesses has got {statuses}")
