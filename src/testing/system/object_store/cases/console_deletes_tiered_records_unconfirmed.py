"""The console must ask for a typed confirmation before a change of settings that deletes records.

It does so for retention.ms. Switching tiered storage off deletes all uploaded records, so the form, sent without a
confirmation, must leave the records as they are. With --control the form shortens the retention instead.
"""

# tests: rotating; long=1 root seaweedfs

import time
import requests
from confluent_kafka import Consumer, TopicPartition
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "coreline.http.console.actions=on", "remote.log.manager.task.interval.ms=500", "log.retention.check.interval.ms=500", count=1) as cluster:
    url, store = f"http://{cluster.address(1, 3)}", attach_store(cluster)
    cluster[1].configure(f"coreline.http.listener={url}")
    cluster.begin()
    cluster.create("orders", [[1]], remote_storage_enable="true", local_retention_ms=1000, segment_ms=1000)
    for _ in range(10):
        assert cluster.produce("orders", [0] * 10, 1000) == 10
        time.sleep(1.5)
    uploaded = lambda: sum(path.stat().st_size for path in store.rglob("*") if path.is_file())
    assert wait_for(lambda: uploaded() > 50_000, 60), "the records were not uploaded"
    time.sleep(10)
    settings = "retention.ms=1000" if CONTROL else "remote.storage.enable=false\nremote.log.delete.on.disable=true"
    form = {"topic": "orders", "settings": settings, "step": "apply"}
    status = requests.post(f"{url}/console/actions/configure-topic", data=form, allow_redirects=False).status_code
    time.sleep(10)
    start, end = Consumer(cluster.client(group_id="unused")).get_watermark_offsets(TopicPartition("orders", 0), timeout=20)
    finish(end - start == 100, f"the form without a confirmation got {status}, and {end - start} of 100 records remain")
