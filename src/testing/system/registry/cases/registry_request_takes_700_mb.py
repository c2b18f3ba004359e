"""Requests to the schema registry within its limit of 8 MiB must not take the node's memory.

A user whose only permission is to read one topic looks up a schema 4 times at once. Each body has 8 MB of small JSON objects
as its metadata, and is to be refused. The node may grow by 1 GiB, as in a container, and must still serve afterwards.
With --control the metadata are one string of the same size.
"""

import resource
import subprocess
from concurrent.futures import ThreadPoolExecutor
import requests
from harness.nodes import BINARY, run
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

with Cluster(*ONE, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS", count=1) as cluster:
    url, server = f"http://{cluster.address(1, 3)}", f"--bootstrap-server={cluster.address(1)}"
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()
    subprocess.run([BINARY, "user", "create", "reader", server], input="secret\n", text=True, check=True, capture_output=True)
    run(BINARY, "acl", "add", "--allow-principal", "User:reader", "--operation", "Read", "--topic", "orders", server)
    node = cluster[1]

    def look_up(metadata):
        try:
            body = '{"schema": "\\"int\\"", "metadata": ' + metadata + "}"
            return requests.post(f"{url}/subjects/orders-value", data=body, auth=("reader", "secret"), timeout=90).status_code
        except requests.RequestException:
            return None

    assert look_up("null") == 404
    cap = (node.process_status("VmData") << 10) + (1 << 30)
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (cap, cap))
    resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
    metadata = '"' + "a" * 8_000_000 + '"' if CONTROL else "[" + '{"a":0},' * 1_000_000 + "0]"
    with ThreadPoolExecutor(4) as pool:
        statuses = list(pool.map(look_up, [metadata] * 4))
    if look_up("null") != 404:
        finish(False, f"4 lookups of a reader ended the node (exit status {node.wait(30)}); their statuses were {statuses}")
    finish(None not in statuses, f"the statuses were {statuses}, and the node's peak memory was {node.process_status('VmHWM') >> 10} MiB")
