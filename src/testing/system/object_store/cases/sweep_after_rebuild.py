"""A sweep that was planned before the manifest was lost must not delete objects that the rebuilt manifest names."""

# tests: rotating; long=1 root seaweedfs

import time

from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_store import cli, data, single, status

with single() as c:
    c.begin()
    c.create("t", [[1]], remote_storage_enable="true", local_retention_ms=500, retention_ms=-1, file_delete_delay_ms=8000)
    time.sleep(10)
    for n in 1, 2:
        assert c.produce("t", [0] * 50, 100) == 50
        assert wait_for(lambda: len(data(c)) >= n, 20)
        time.sleep(1.5)
    a = AdminClient(c.client())
    [f.result() for f in a.delete_records([TopicPartition("t", 0, 50)]).values()]
    time.sleep(1.5)
    if not CONTROL:
        next(c.store.rglob("manifest")).unlink()
    assert c.produce("t", [0] * 50, 100) == 50
    time.sleep(12)
    n, v, s = c.readable("t", 10), cli("tier", "verify", "--config", c[1].config), status(c)
    print(v, s)
finish(n >= 100 and v[0] == 0, f"{n} records readable of the 100 that were not deleted; verify {v[0]}; status {s[0]}")
