"""The commands under "Copy a topic" in commands.md must copy exactly the committed records.

A topic with 3 partitions has committed and aborted records, with binary values, tombstones and headers.

Expected: the copy has the committed ones, in the same partitions. With read_uncommitted, `consume` marks the others, and those of an
open transaction. With --control, no transaction is aborted.
"""

import json
import os
import re
from collections import Counter
from pathlib import Path

from confluent_kafka import Producer
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, attempt, finish, until

MANUAL = (Path(__file__).parents[4] / "docs/commands.md").read_text()
COMMANDS = re.findall(r"### Copy a topic\n\n```sh\n(.*?)```", MANUAL, re.S)[0]


def committed(topic):
    lines = cluster.run("consume", topic, "--exit", "--json", "--isolation-level", "read_committed").splitlines()
    return sorted(({**json.loads(line), "offset": None} for line in lines), key=lambda record: record["partition"])


with Cluster(*ONE, count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]] * 3, retention_ms=-1)
    producer = Producer(cluster.client(transactional_id="shop"))
    producer.init_transactions(60)
    for is_aborted in [False] if CONTROL else [True, False]:
        producer.begin_transaction()
        for n in range(12):
            producer.produce("orders", bytes([255, n]) if n else None, f"key-{n}", partition=n % 3, headers={"aborted": str(is_aborted)}, timestamp=1000 + n)
        producer.flush(60)
        (producer.abort_transaction if is_aborted else producer.commit_transaction)(60)
    until("the markers are written", lambda: len(committed("orders")) == 12)
    script = f'coreline() {{ "{BINARY}" "$@"; }}\n{COMMANDS}'
    copied = attempt("bash", "-eo", "pipefail", "-c", script, env=os.environ | {"CORELINE_BOOTSTRAP_SERVER": cluster.servers})
    assert (copied.returncode, copied.stderr) == (0, ""), copied
    assert cluster.command(1, "topic", "describe", "copy-of-orders")[0]["configs"] == {"retention.ms": "-1"}
    is_exact = committed("copy-of-orders") == committed("orders")
    producer.begin_transaction()
    producer.produce("orders", "open", partition=0)
    producer.flush(60)
    lines = cluster.run("consume", "orders", "--exit", "--json", "--isolation-level", "read_uncommitted").splitlines()
    marks = Counter(json.loads(line).get("transaction") for line in lines)
    assert "open transaction" in attempt(BINARY, "consume", "orders", "--exit", "--json", "--bootstrap-server", cluster.servers).stderr
finish(is_exact and marks == Counter({None: 12, "aborted": 0 if CONTROL else 12, "undecided": 1}), f"the copy is exact: {is_exact}; the marks are {marks}")
