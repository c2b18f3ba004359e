"""A migrated cluster is restored from a backup that lacks its last schema, and follows its promoted standby.

`status` must fail, and its remedy must bring that schema back. With --control the backup has the schema.
"""

import shutil

from harness.nodes import BINARY, run
from system.mirror.registries import clusters, mirrored, register, resolves, says, topics
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import attach_store

old, new, standby = clusters(3)
with old, new, standby:
    attach_store(new), new.configure(*BACKUPS), old.begin(), new.begin(), topics(old, "orders")
    ids = {"Order": register(old, "orders-value", "Order")}
    new.run("mirror", "create", "old", "--from", old.servers), mirrored(new, "old", "orders", "_schemas")
    ids["Early"] = register(new, "shop.Early", "Early")
    new.run("mirror", "promote", "old"), new.run("mirror", "delete", "old"), old.stop(1), standby.begin()
    standby.run("mirror", "create", "dr", "--from", new.servers), mirrored(standby, "dr", "orders", "_schemas")
    after_backups(new, 2), new.stop(1), new.configure("coreline.backup.interval.ms=0"), new.start(1)
    if not CONTROL:
        ids["Late"] = register(new, "shop.Late", "Late")
    resolves(standby, **ids), new.kill(1), standby.run("mirror", "promote", "dr", "--force")
    shutil.rmtree(new[1].data), run(BINARY, "restore", "--config", new[1].config, "--execute", "--force"), new.start(1)
    says(new, 0, "", "mirror", "reverse", "back", "--from", standby.servers)
    if not CONTROL:
        log = f"__schemas_local_1_{ids['Early'] // 1_000_000}_{new.cluster_id}"
        says(new, 1, f"coreline topic delete {log}", "status"), new.run("topic", "delete", log)
    resolves(new, **ids), says(new, 0, "", "status")
    new.run("mirror", "promote", "back")
    resolves(new, **ids, Next=register(new, "shop.Next", "Next"))
finish(True, f"{ids} resolve")
