"""Requests to the schema registry within its limit of 8 MiB must not take the node's memory.

A user whose only permission is to read one topic looks up a schema 4 times at once. Each body has 8 MB of small JSON objects
as its metadata, and is to be refused. The node may grow by 1 GiB, as in a container, and must still serve afterwards.
With --control the metadata are one string of the same size.
"""

import resource
import subprocess
from concurrent.futures import ThreadPoolExecutor
import requests
from three_nodes import BINARY, CONTROL, Cluster, finish, run

with Cluster(
    25100,
    "default.replication.factor=1",
    "min.insync.replicas=1",
    "coreline.cores=1",
    "coreline.journal.preallocate=off",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    count=1,
) as cluster:
    url, server = f"http://127.0.0.1:{cluster.port(1) + 3}", f"--bootstrap-server=127.0.0.1:{cluster.port(1)}"
    cluster.settings[1].append(f"coreline.http.listener={url}")
    cluster.begin()
    subprocess.run([BINARY, "user", "create", "reader", server], input="secret\n", text=True, check=True, capture_output=True)
    run(BINARY, "acl", "add", "--allow-principal", "User:reader", "--operation", "Read", "--topic", "orders", server)
    node = cluster.processes[1]

    def megabytes(name):
        return next(int(line.split()[1]) >> 10 for line in open(f"/proc/{node.pid}/status") if line.startswith(name))

    def look_up(metadata):
        try:
            body = '{"schema": "\\"int\\"", "metadata": ' + metadata + "}"
            return requests.post(f"{url}/subjects/orders-value", data=body, auth=("reader", "secret"), timeout=90).status_code
        except requests.RequestException:
            return None

    assert look_up("null") == 404
    cap = (megabytes("VmData") + 1024) << 20
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (cap, cap))
    resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
    metadata = '"' + "a" * 8_000_000 + '"' if CONTROL else "[" + '{"a":0},' * 1_000_000 + "0]"
    with ThreadPoolExecutor(4) as pool:
        statuses = list(pool.map(look_up, [metadata] * 4))
    if look_up("null") != 404:
        finish(False, f"4 lookups of a reader ended the node (exit status {node.wait(30)}); their statuses were {statuses}")
    finish(None not in statuses, f"the statuses were {statuses}, and the node's peak memory was {megabytes('VmHWM')} MiB")
