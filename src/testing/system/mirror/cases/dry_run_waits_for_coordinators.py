"""The source's coordinator is loading for 3 seconds. `promote --dry-run` must wait for it, as the promotion does.

A proxy puts COORDINATOR_LOAD_IN_PROGRESS into the responses to ListGroups. With --control, it does not.
"""

import socket
import struct
import threading
import time
from contextlib import suppress

from system.mirror.move_steps import commit, committed, fill, mirror, must
from system.mirror.narrow_source import LIST_GROUPS, receive, send
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

LOADING = struct.pack(">h", 14)
loads_until = 0.0


def serve(near: socket.socket) -> None:
    with suppress(OSError), near, socket.create_connection(("127.0.0.1", old.port(1) + 3)) as far:
        while True:
            send(far, request := receive(near))
            response, (key, version) = receive(far), struct.unpack_from(">hh", request)
            if key == LIST_GROUPS and time.monotonic() < loads_until:
                assert version >= 3
                # The header and the throttle time, the error code, and no groups.
                response = response[:9] + LOADING + b"\1\0"
            send(near, response)


def accept(server: socket.socket) -> None:
    while True:
        threading.Thread(target=serve, args=(server.accept()[0],), daemon=True).start()


old, new = pair()
with old, new:
    old.configure(
        f"listeners=PLAINTEXT://{old.address(1)},CONTROLLER://{old.address(1, 1)},FAR://{old.address(1, 3)}",
        f"advertised.listeners=PLAINTEXT://{old.address(1)},FAR://{old.address(1, 4)}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,FAR:PLAINTEXT",
    )
    threading.Thread(target=accept, args=(socket.create_server(("127.0.0.1", old.port(1) + 4)),), daemon=True).start()
    old.begin(90), new.begin(90), fill(old, "orders"), commit(old, "billing", orders=60)
    must(new, "create", "m", "--from", old.address(1, 4), "--no-acls")
    until("the topic is copied", lambda: new.readable("orders", 3) == 100, 60)
    until("the offset is copied", lambda: committed(new, "billing", "orders") == 60, 60)
    wrong = []
    for application in [], ["--group", "billing", "--topic", "orders"]:
        loads_until = 0 if CONTROL else time.monotonic() + 3
        done = mirror(new, "promote", "m", *application, "--dry-run")
        said = done.stdout + done.stderr
        wrong += [said] * (done.returncode != 0 or "COORDINATOR_LOAD_IN_PROGRESS" in said or "billing" not in said)
finish(not wrong, f"{len(wrong)} of 2 dry runs gave up {wrong}")
