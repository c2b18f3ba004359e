"""A broker whose retention was lowered with kafka-configs must start again when its disk is replaced."""

import shutil

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000") as c:
    c.begin()
    c.create("orders", [[1, 2, 3]])
    a = AdminClient(c.client())

    def alter(op, v):
        r = ConfigResource("broker", "3", incremental_configs=[ConfigEntry("log.retention.ms", v, incremental_operation=op)])
        try:
            return list(a.incremental_alter_configs([r], request_timeout=10).values())[0].result()
        except Exception as e:
            return e

    if not CONTROL:
        print("set:", alter(AlterConfigOpType.SET, "86400000"))
    c.kill(3)
    shutil.rmtree(c[3].data)
    c.format(3)
    c.spawn(3)
    wait_for(lambda: c[3].exit_code() is not None or c.health(3, "ready") == 200, 40)
    code = c[3].exit_code()
    if code is not None:
        print(c[3].log.read_text().splitlines()[-2:])
        print("remove:", alter(AlterConfigOpType.DELETE, None))
    finish(code is None, f"the replacement exited with {code}")
