"""A password that comes by HTTP behind many wrong ones from its address must get no result, like the wrong ones before it.

A wrong password takes a hash, and the password of a user who has logged in recently takes none. If attempts counted only after their
check, the right one would overtake any number of guesses, and their sender could hang up on the rest. With --control there are no guesses.
"""

import base64
import http.client

from group_members import PASSWORD, create_user, secured
from nodes import until
from three_nodes import CONTROL, finish

GUESSES = 0 if CONTROL else 150


def connect(source):
    connection = http.client.HTTPConnection("127.0.0.1", cluster.port(1) + 4, timeout=60, source_address=(source, 0))
    connection.connect()
    return connection


def send(connection, password):
    connection.request("GET", "/subjects", headers={"Authorization": "Basic " + base64.b64encode(f"alice:{password}".encode()).decode()})
    return connection


with secured("coreline.failed.authentication.interval.ms=60000") as cluster:
    cluster.begin(90)
    create_user(cluster, "alice")
    until("alice logs in", lambda: send(connect("127.0.0.1"), PASSWORD).getresponse().status == 200)
    *guesses, last = [connect("127.0.0.2") for _ in range(GUESSES + 1)]
    for number, connection in enumerate(guesses):
        send(connection, f"wrong-{number}")
    status = send(last, PASSWORD).getresponse().status
    for connection in guesses:
        connection.close()
    # The first password of a user takes a hash, too, and must not stay charged.
    for name in (f"user{number}" for number in range(25)):
        create_user(cluster, name)
        connection = connect("127.0.0.3")
        connection.request("GET", "/subjects", headers={"Authorization": "Basic " + base64.b64encode(f"{name}:{PASSWORD}".encode()).decode()})
        assert connection.getresponse().status == 200, name
    elsewhere = send(connect("127.0.0.1"), PASSWORD).getresponse().status
    finish((status, elsewhere) == (200 if CONTROL else 429, 200), f"status {status} behind {GUESSES} guesses, and {elsewhere} from another address")
