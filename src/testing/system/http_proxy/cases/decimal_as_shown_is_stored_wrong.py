"""An Avro decimal, date or timestamp that is sent by HTTP as the product itself prints it must be stored as that value, or be refused.

The console, its export and consume --decode show a decimal(10,2) as "123.45". Sent to the proxy, these 6 characters must not be
taken for the bytes of another number. In a decimal(18,2) that other number fits, so only a refusal is safe.
With --control the values are sent in Avro's JSON encoding.
"""

# tests: quick

import json
import requests
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

DECIMAL = {"type": "bytes", "logicalType": "decimal", "scale": 2}
# The type, the value as it is printed and in Avro's JSON encoding, and whether the printed one is refused.
VALUES = [
    (DECIMAL | {"precision": 10}, "123.45", "09", False),
    (DECIMAL | {"precision": 18}, "123.45", "09", True),
    ({"type": "int", "logicalType": "date"}, "2022-01-08", 19_000, False),
    ({"type": "long", "logicalType": "timestamp-millis"}, "1970-01-01T00:00:01.5Z", 1500, False),
]
with Cluster(*ONE, "coreline.http.proxy=true", count=1) as cluster:
    url = f"http://{cluster.address(1, 3)}"
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()
    wrong = []
    for number, (kind, printed, standard, is_refused) in enumerate(VALUES):
        cluster.create(topic := f"payments{number}", [[1]])
        schema = json.dumps({"type": "record", "name": "Payment", "fields": [{"name": "field", "type": kind}]})
        body = {"value_schema": schema, "records": [{"value": {"field": standard if CONTROL else printed}}]}
        status = requests.post(f"{url}/topics/{topic}", json=body, headers={"Content-Type": "application/vnd.kafka.avro.v2+json"}).status_code
        stored = cluster.run("consume", topic, "--exit", "--decode").strip()
        if (status, stored) != ((422, "") if is_refused and not CONTROL else (200, f'{{"field":"{printed}"}}')):
            wrong.append(f"{printed} got status {status}, and the topic has {stored or 'nothing'}")
    finish(not wrong, "; ".join(wrong) or f"none of {len(VALUES)} values was stored as another one")
