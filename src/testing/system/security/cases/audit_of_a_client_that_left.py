"""A schema that is deleted by a client which does not wait for the answer must be in the audit log. With --control it waits."""

import socket
import time
import requests
from system.security.audit_events import read, summary
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, wait_for

with Cluster(*ONE, "coreline.audit.enable=true", count=1) as cluster:
    at = cluster.address(1, 3)
    url = f"http://{at}"
    host, port = at.split(":")
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()

    def register(name):
        began = time.time()
        requests.post(f"{url}/subjects/{name}/versions", json={"schema": '"string"'}).raise_for_status()
        return time.time() - began

    register("first")
    names = [f"s{n:02}" for n in range(30)]
    usual = sorted(map(register, names))[15]
    for n, name in enumerate(names):
        with socket.create_connection((host, int(port))) as client:
            client.sendall(f"DELETE /subjects/{name} HTTP/1.1\r\nHost: {at}\r\n\r\n".encode())
            client.recv(999) if CONTROL else time.sleep(usual * (n + 1) / 25)
        time.sleep(0.1)

    def deleted_and_missing():
        gone = set(names) - set(requests.get(f"{url}/subjects").json())
        return gone, gone - {summary(e)[4] for e in read(cluster.address(1)) if e["message"] == "schema deleted"}

    # Changes of one node wait for each other.
    register("last")
    wait_for(lambda: not deleted_and_missing()[1], 20)
    gone, missing = deleted_and_missing()
    finish(bool(gone) and not missing, f"{len(gone)} subjects were deleted, and {len(missing)} of them have no event")
