"""One request of a log shipper must be stored if it is within the limit on bytes.

Fluent Bit's kafka-rest output sends each buffer of about 2 MB as one request, cannot split it, and repeats it unchanged after
any status but 200. With lines of 100 bytes, that is about 16,000 records, and with very short ones 80,000.
With --control the lines are longer.
"""

import requests
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

CHUNKS = [(400, 4000)] if CONTROL else [(100, 16_000), (10, 80_000)]
with Cluster(*ONE, "coreline.http.proxy=true", count=1) as cluster:
    url = f"http://{cluster.address(1, 3)}"
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()
    cluster.create("logs", [[1]])
    statuses = []
    for line, count in CHUNKS:
        records = [{"value": {"@timestamp": "2026-01-31T12:00:00.000000000Z", "log": f"{n:0{line}}"}} for n in range(count)]
        response = requests.post(f"{url}/topics/logs", json={"records": records}, headers={"Content-Type": "application/vnd.kafka.json.v2+json"})
        statuses.append(response.status_code)
    stored, sent = cluster.readable("logs", 60), sum(count for _, count in CHUNKS)
    finish(set(statuses) == {200} and stored == sent, f"the statuses were {statuses}, and {stored} of {sent} lines are stored")
