"""A mirrored topic with tiered storage must go on following its source after a restart of either side.

The mirrored topic is tiered, and has been idle for longer than `local.retention.ms`, so its records are only in the object
store. The broker of the *source* is restarted, and gets 10 more records. The mirror must copy them, and `promote` must succeed.
With --control, the local retention is an hour.
"""

import time
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness.nodes import BINARY, attempt, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
(new.home / "bucket").mkdir()
new[1].configure(f"coreline.remote.storage.url=file://{new.home}/bucket", "remote.log.manager.task.interval.ms=1000", "log.retention.check.interval.ms=1000")
TIERED = {"remote.storage.enable": "true", "local.retention.ms": "3600000" if CONTROL else "1000"}

with old, new:
    old.begin(), new.begin()
    old.create("orders", [[1]]), old.produce("orders", [0] * 20, 100)
    new.command(1, "mirror", "create", "standby", "--from", old.address(1))
    admin, entries = AdminClient(new.client()), [ConfigEntry(*item, incremental_operation=AlterConfigOpType.SET) for item in TIERED.items()]
    [future.result() for future in admin.incremental_alter_configs([ConfigResource("topic", "orders", incremental_configs=entries)]).values()]
    assert wait_for(lambda: new.readable("orders") == 20, 30), "the first copy failed"
    time.sleep(20)
    old.kill(1), old.spawn(1)
    assert wait_for(lambda: old.health(1, "ready") == 200, 40) and old.produce("orders", [0] * 10, 100) == 10, "the source did not return"
    wait_for(lambda: new.readable("orders") == 30, 40)
    count, mirror = new.readable("orders"), new.command(1, "mirror", "describe", "standby")
    done = attempt(BINARY, "mirror", "promote", "standby", "--timeout", "10", "--bootstrap-server", new.address(1))
finish(
    count == 30 and done.returncode == 0,
    f"{count} of 30 records are mirrored; state {mirror['topics'][0]['state']}, lag {mirror['lag']}, "
    f"problems {mirror['problems']}; promote: {(done.stdout + done.stderr).strip()}",
)
