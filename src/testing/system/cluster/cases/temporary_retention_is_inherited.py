"""A retention that was lowered for each broker while disks filled up must not become the default of a broker that is added then."""

# tests: quick

import sys
import time

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000", "log.retention.check.interval.ms=1000", count=4) as c:
    c.ids = [1, 2, 3]
    c.begin()
    c.create("any", [[1, 2, 3]])
    a = AdminClient(c.client())

    def alter(op, v):
        for i in "123":
            r = ConfigResource("broker", i, incremental_configs=[ConfigEntry("log.retention.ms", v, incremental_operation=op)])
            list(a.incremental_alter_configs([r], request_timeout=10).values())[0].result()

    if not CONTROL:
        alter(AlterConfigOpType.SET, "3600000")
    c.format(4)
    c.spawn(4)
    assert wait_for(lambda: c.health(4, "ready") == 200, 40)
    alter(AlterConfigOpType.DELETE, None)
    c.create("orders", [[4, 1, 2]])
    p = Producer(c.client())
    for n in range(100):
        p.produce("orders", b"x", timestamp=int((time.time() - 86400) * 1000))
    assert p.flush(30) == 0
    time.sleep(35 if "--long" in sys.argv else 8)
    n = c.readable("orders", 30)
    finish(n == 100, f"{n} of 100 records remain; {[f.read_text() for f in c[4].data.glob('cluster-defaults*')]}")
