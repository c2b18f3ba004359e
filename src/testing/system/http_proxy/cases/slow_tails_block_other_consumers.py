"""Clients that read an event stream slowly must not stop the node's other HTTP consumers, nor its other streams.

255 clients replay a topic as server-sent events, each at 2.5 KB/s, as over a poor mobile link. The manual allows 256 streams.
A consumer and a further stream, which read at once whatever they get, must still receive the 10 records of their own topic.
The unread events must stay within 75 % of the buffer for responses. With --control the 255 clients do not connect.
"""

# tests: long=3
# It takes 2 to 4 minutes, until the node is ahead of 255 streams.

import socket
import threading
import time
import requests
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

V2, CLIENTS = {"Content-Type": "application/vnd.kafka.v2+json"}, 0 if CONTROL else 255
with Cluster(*ONE, "offsets.topic.replication.factor=1", "coreline.http.proxy=true", count=1) as cluster:
    url = f"http://{cluster.address(1, 3)}"
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()
    done, refused, got = threading.Event(), 0, 0

    def produce(topic, count):
        records = {"records": [{"value": "x" * 1000}] * count}
        requests.post(f"{url}/topics/{topic}", json=records, headers={"Content-Type": "application/vnd.kafka.json.v2+json"}).raise_for_status()

    def tail():
        with socket.socket() as link:
            link.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
            # With the large segments of loopback, the node's socket would take megabytes before any event stays unread.
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
            link.connect(("127.0.0.1", cluster.port(1) + 3))
            link.sendall(b"GET /topics/history/events?from=earliest&format=json HTTP/1.1\r\nHost: localhost\r\n\r\n")
            while not done.wait(1) and link.recv(2_500):
                pass

    # Each page fetches whole batches. With large ones, a slow node would not get ahead of its clients.
    for _ in range(400):
        produce("history", 20)
    produce("orders", 10)
    instance = requests.post(f"{url}/consumers/billing", json={"format": "json", "auto.offset.reset": "earliest"}, headers=V2).json()["base_uri"]
    requests.post(f"{instance}/subscription", json={"topics": ["orders"]}, headers=V2).raise_for_status()
    for _ in range(CLIENTS):
        threading.Thread(target=tail, daemon=True).start()

    def unread_now():
        metrics = requests.get(f"{url}/metrics").text.splitlines()
        return sum(int(line.split()[1]) for line in metrics if line.startswith('coreline_http_proxy_usage{limit="event_bytes"}'))

    # The buffers of the sockets fill first, which takes long on a slow machine.
    unread, has_grown, end = 0, time.time(), time.time() + 180
    while time.time() < min(has_grown + 30, end):
        if (now := unread_now()) > unread:
            unread, has_grown = now, time.time()
        time.sleep(1)
    reads, end = 0, time.time() + 30
    while time.time() < end:
        response, reads = requests.get(f"{instance}/records?timeout=200"), reads + 1
        refused, got = refused + (response.status_code == 429), got + (len(response.json()) if response.ok else 0)
        time.sleep(0.3)
    events = requests.get(f"{url}/topics/orders/events?from=earliest&limit=10", timeout=30).text.count("data: ")
    unread = max(unread, unread_now())
    done.set()
    finish(
        (got, events, refused) == (10, 10, 0) and (CONTROL or 0 < unread <= 48 << 20),
        f"beside {CLIENTS} slow streams with at most {unread >> 20} MiB unread, {refused} of {reads} reads got 429, and {got} records and {events} events of 10 arrived",
    )
