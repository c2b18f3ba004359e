"""A backup that is thinned out must bring back what was deleted after it, also tiered records.

`backup create` precedes a DeleteRecords on a tiered topic, and the cluster is later restored from that backup by its name.

Expected: all records return. With --control, the backup is still listed.
"""

import json

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import TIERED, delete_before, read, restore, write
from harness.cases.with_store import data, single
from harness.nodes import BINARY, run, until

VALUES = [f"order {number}" for number in range(20)]

with single("coreline.backup.interval.ms=60000") as cluster:
    cluster.begin()
    cluster.create("orders", [[1]], **TIERED)
    write(cluster, "orders", VALUES)
    until("the records are tiered", lambda: data(cluster))

    def back_up() -> str:
        return cluster.command(1, "backup", "create")["name"]

    def listed() -> dict[str, dict]:
        backups = json.loads(run(BINARY, "backup", "list", "--config", cluster[1].config, "--json"))["backups"]
        return {each["name"]: each for each in backups if each["state"] in ("kept", "complete")}

    def has_only_tiered_records() -> bool:
        name = back_up()
        return listed()[name]["bytes"] == 0

    until("a backup has no chunk", has_only_tiered_records)
    names = [back_up() for _ in range(3)]
    delete_before(cluster, "orders", len(VALUES))
    until("a backup is thinned out", lambda: back_up() and (CONTROL or set(names) - set(listed())))
    restore(cluster, "--backup", min(set(names) - set(listed()), default=names[0]))
    found = read(cluster, "orders")
finish(found == VALUES, f"{len(found)} of {len(VALUES)} records are restored")
