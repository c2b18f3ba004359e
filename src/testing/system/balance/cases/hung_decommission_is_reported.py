"""A decommissioning that hangs must show in `coreline status` with what it waits for, and end when that passes.

Broker 4 joins with one command and takes over the retention of the others, so `status` names no difference. Broker 3 is then
decommissioned, but the only directory of broker 4 is cordoned. With --control it is not.
"""

import json
import time
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, Cluster, finish

COMMON = ["coreline.cores=1", "coreline.journal.preallocate=off", "coreline.stall.threshold.ms=10000"]


def status(*flags):
    return attempt(BINARY, "status", *flags, "--bootstrap-server", cluster.address(1))


def set_on_4(key, value):
    entry = ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET if value else AlterConfigOpType.DELETE)
    admin = AdminClient(cluster.client(4))
    next(iter(admin.incremental_alter_configs([ConfigResource("broker", "4", incremental_configs=[entry])]).values())).result()


with Cluster("log.retention.hours=-1", *COMMON) as cluster:
    cluster.begin()
    cluster.create("orders", [[1, 2, 3]] * 2)
    # The harness gives these to the others, and a broker that joins does not take them over.
    cluster.join(4, *COMMON, "offsets.topic.num.partitions=4", "transaction.state.log.num.partitions=4")
    assert wait_for(lambda: cluster.health(4, "ready") == 200, 30)
    assert json.loads(status("--json").stdout)["settings"] == {"differences": [], "overridden": [], "not_compared": []}
    set_on_4("log.retention.ms", "3600000")
    assert wait_for(lambda: "log.retention.ms differs: -1 on brokers 1, 2, 3; 3600000 on broker 4" in status().stdout, 10)
    assert status().returncode == 0, "a rolling change waits for a healthy cluster"
    if not CONTROL:
        set_on_4("cordoned.log.dirs", "*")
    cluster.command(1, "broker", "decommission", 3, "--allow-two-voters", "--no-wait")
    time.sleep(66)
    hung = status()
    set_on_4("cordoned.log.dirs", None)
    ends = wait_for(lambda: time.sleep(2) or status().returncode == 0, 40)
is_reported = hung.returncode == 1 and "decommissioning of broker 3" in hung.stdout
finish(is_reported != CONTROL and ends, hung.stdout)
