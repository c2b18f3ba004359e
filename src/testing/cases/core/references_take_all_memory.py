"""A short schema that refers to large ones must not take the node's memory.

One request of 40 KB refers to the same JSON Schema of 700 KB under 500 names. The node may grow by 2 GiB, as in a container, and
must still serve afterwards. With --control the request has one reference.
"""

import resource

import requests
from three_nodes import CONTROL, Cluster, finish

SETTINGS = ["default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.preallocate=off"]

with Cluster(25150, *SETTINGS, count=1) as cluster:
    url = f"http://127.0.0.1:{cluster.port(1) + 3}"
    cluster.settings[1].append(f"coreline.http.listener={url}")
    cluster.begin()
    node = cluster.processes[1]

    def register(subject, schema, references=()):
        try:
            body = {"schemaType": "JSON", "schema": schema, "references": list(references)}
            return requests.post(f"{url}/subjects/{subject}/versions", json=body, timeout=90).status_code
        except requests.RequestException:
            return None

    assert register("large", '{"examples":[' + '{"a":0},' * 90_000 + "0]}") == 200
    size = next(int(line.split()[1]) << 10 for line in open(f"/proc/{node.pid}/status") if line.startswith("VmData"))
    resource.prlimit(node.pid, resource.RLIMIT_DATA, (size + (2 << 30),) * 2)
    resource.prlimit(node.pid, resource.RLIMIT_CORE, (0, 0))
    status = register("short", "{}", ({"name": f"{n}.json", "subject": "large", "version": 1} for n in range(1 if CONTROL else 500)))
    if register("other", "{}") != 200:
        finish(False, f"one request ended the node (exit status {node.wait(30)})")
    finish(status == (200 if CONTROL else 413), f"the status was {status}")
