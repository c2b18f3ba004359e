"""A broker whose retention was lowered with kafka-configs must start again when its disk is replaced."""

import shutil

from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from three_nodes import CONTROL, Cluster, finish, wait_for

with Cluster(26000, "coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000") as c:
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
    shutil.rmtree(c.data(3))
    c.format(3)
    c.start(3)
    wait_for(lambda: c.processes[3].poll() is not None or c.health(3, "ready") == 200, 40)
    code = c.processes[3].poll()
    if code is not None:
        c.processes.pop(3)
        print((c.home / "node3.log").read_text().splitlines()[-1])
        print("remove:", alter(AlterConfigOpType.DELETE, None))
    finish(code is None, f"the replacement exited with {code}")
