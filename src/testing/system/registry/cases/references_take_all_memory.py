"""A short schema that refers to large ones must not take the node's memory.

One request of 40 KB refers to the same JSON Schema of 700 KB under 500 names. The node may grow by 2 GiB, as in a container, and
must still serve afterwards. With --control the request has one reference.
"""

import resource

import requests
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish


with Cluster(*ONE, count=1) as cluster:
    url = f"http://{cluster.address(1, 3)}"
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()
    node = cluster[1]

    def register(subject, schema, references=()):
        try:
            body = {"schemaType": "JSON", "schema": schema, "references": list(references)}
            return requests.post(f"{url}/subjects/{subject}/versions", json=body, timeout=90).status_code
        except requests.RequestException:
            return None

    assert register("large", '{"examples":[' + '{"a":0},' * 90_000 + "0]}") == 200
    size = node.process_status("VmData") << 10
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (size + (2 << 30),) * 2)
    resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
    status = register("short", "{}", ({"name": f"{n}.json", "subject": "large", "version": 1} for n in range(1 if CONTROL else 500)))
    if register("other", "{}") != 200:
        finish(False, f"one request ended the node (exit status {node.wait(30)})")
    finish(status == (200 if CONTROL else 413), f"the status was {status}")
