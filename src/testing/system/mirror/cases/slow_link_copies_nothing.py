"""A mirror over a slow link must be slow, not stuck.

The source has 16 partitions with 1 MB each, behind a link of 250 kB/s. That is also what each core gets if 48 cores share 100
Mbit/s. After 80 s, at least a quarter of the bytes that crossed the link must be in the mirror. With --control, the link has
2.5 MB/s.
"""

import socket
import threading
import time
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
RATE, crossed = 2_500_000 if CONTROL else 250_000, [0]
listeners = f"PLAINTEXT://{old.address(1)},CONTROLLER://{old.address(1, 1)},FAR://"
old[1].configure(
    f"listeners={listeners}{old.address(1, 3)}",
    f"advertised.listeners={listeners}{old.address(1, 4)}",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,FAR:PLAINTEXT",
)


def forward(source, target):
    with source:
        try:
            while data := source.recv(25_000):
                target.sendall(data)
                crossed[0] += len(data)
                time.sleep(len(data) / RATE)
            target.shutdown(socket.SHUT_RDWR)
        except OSError:
            pass


def link(server):
    while True:
        near, far = server.accept()[0], socket.create_connection(("127.0.0.1", old.port(1) + 3))
        for ends in (near, far), (far, near):
            threading.Thread(target=forward, args=ends, daemon=True).start()


with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]] * 16), old.produce("orders", list(range(16)) * 20, 50_000)
    threading.Thread(target=link, args=(socket.create_server(("127.0.0.1", old.port(1) + 4)),), daemon=True).start()
    new.command(1, "mirror", "create", "far", "--from", old.address(1, 4))
    wait_for(lambda: new.metric(1, "coreline_mirror_copied_bytes_total") >= 16e6, 80)
    copied, problems = new.metric(1, "coreline_mirror_copied_bytes_total"), new.command(1, "mirror", "describe", "far")["problems"]
finish(copied >= crossed[0] / 4, f"{crossed[0] / 1e6:.1f} MB crossed the link, and {copied / 1e6:.1f} MB were mirrored; problems: {problems}")
