"""A restore must say beforehand what retention would delete at once, and must not take a time in the future for the last backup.

A plain and a tiered topic have 30 records from 2 days ago, and 10 new ones. A third topic keeps its records for 1 ms.

Expected: the plans count the old records, and name the topic that would be empty. The restore of the cluster refuses until
--keep-expired lifts that topic's retention. With --control, all records are new.
"""

import json
import re
import time

from confluent_kafka import Producer
from harness.nodes import BINARY, run
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, TIERED, after_backups, restore
from harness.cases.with_store import cli, single

DAY_MS = 86_400_000

with single(*BACKUPS, "log.retention.check.interval.ms=3600000") as cluster:
    config, now_ms, topics = cluster[1].config, int(time.time() * 1000), ["plain", "tiered"]
    cluster.begin()
    cluster.create("plain", [[1]])
    cluster.create("tiered", [[1]], **TIERED)
    cluster.create("brief", [[1]], retention_ms=1)
    producer = Producer(cluster.client())
    producer.produce("brief", b"x", timestamp=now_ms + DAY_MS // 48)
    for age_ms in [0 if CONTROL else 2 * DAY_MS] * 3 + [0]:
        for topic in topics * 10:
            producer.produce(topic, b"x", timestamp=now_ms - age_ms)
        assert producer.flush(60) == 0
        after_backups(cluster)

    def expired(topic: str, retention_ms: int) -> tuple[int, bool]:
        plan = json.loads(cluster.run("restore", "--config", config, "--topic", topic, "--as", "copy", "--set", f"retention.ms={retention_ms}", "--json"))
        return plan["partitions"][0]["expired_offsets"], "at once deletes" in " ".join(plan["advice"])

    counts = [expired(topic, retention_ms) for retention_ms in (DAY_MS, 3 * DAY_MS, -1) for topic in topics]
    assert counts == [(0, False) if CONTROL else (30, True)] * 2 + [(0, False)] * 4, counts
    into = ["--as", "copy", "--set", "retention.ms=1d", "--execute", "--bootstrap-server", cluster.servers]
    code, text = cli("restore", "--config", config, "--topic", "plain", *into)
    assert code == 0 if CONTROL else code == 1 and "add --accept-loss" in text, text
    for flags in [], ["--rehearse"]:
        text = run(BINARY, "restore", "--config", config, *flags)
        assert "deletes many or all records of brief as soon" in text and "retention.ms=604800000 at once deletes any records from before" in text, text
    code, text = cli("restore", "--config", config, "--execute", "--force")
    assert code == 1 and "add --keep-expired" in text.splitlines()[-2] and text.rstrip().endswith("--execute --force --accept-loss"), text
    restore(cluster, "--keep-expired")
    lifted = [topic for topic in ("brief", "plain") if re.search(r"(?<!\.)retention\.ms\W+-1\b", cluster.run("topic", "describe", topic))]
    assert lifted == ["brief"], lifted
    code, text = cli("restore", "--config", config, "--at", now_ms + DAY_MS)
finish(code != 0 and "in the future" in text, f"--at tomorrow: {text}")
