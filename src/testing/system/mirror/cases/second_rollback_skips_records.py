"""Two applications are rolled back one after the other, each with its own topics and groups, as migration.md says.

`payments` writes `out` in transactions, and `sink` reads it. `sink` must then get what it has not read. With --control, one
command has both applications. The group `workers` has no offsets.
"""

import json

from confluent_kafka import Producer
from system.mirror.move_steps import commit, fill, must
from system.mirror.rollback import copy
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
with old, new:
    old.begin(), new.begin(), [fill(old, topic, 5) for topic in ("out", "lines")], commit(old, "sink", out=5)
    must(new, "create", "old", "--from", old.address(1))
    must(new, "promote", "old", "--group", "sink", "--topic", "lines"), must(new, "promote", "old", "--topic", "out")
    producer = Producer(new.client(transactional_id="payments"))
    producer.init_transactions(30)
    for n in range(10):
        producer.begin_transaction(), producer.produce("out", f"p{n}".encode(), partition=0), producer.commit_transaction(30)
    records = [json.loads(line) for line in new.run("consume", "out", "--exit", "--json", "--isolation-level", "read_uncommitted").splitlines()]
    commit(new, "sink", out=next(r["offset"] for r in records if r["value"] == "p3") + 1)
    codes = [copy(new, "out lines", "sink")] if CONTROL else [copy(new, "out", ""), copy(new, "lines", "workers sink")]
    read = old.run("consume", "out", "--exit", "--group", "sink", "--dry-run").split()
finish(
    not any(codes) and read == [f"p{n}" for n in range(4, 10)], f"sink has read up to p3 here, and at the source gets {read}; the commands ended with {codes}"
)
