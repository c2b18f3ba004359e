"""A restored cluster must not give the id of a schema that is newer than its backup to another one: producers remember it.

With --empty, the backup has no `_schemas`.
"""

# tests: rotating; rotating --empty

import json
import shutil
import sys

from harness.nodes import BINARY, run
from harness.cases.three_nodes import finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import single


def register(kind):
    return json.loads(run(BINARY, "schema", "register", kind, "-", "--json", "--bootstrap-server", cluster.address(1), input=json.dumps(kind)))["id"]


with single(*BACKUPS) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    kept = None if "--empty" in sys.argv else register("int")
    after_backups(cluster, 2)
    cluster.stop(1), cluster.configure("coreline.backup.interval.ms=0"), cluster.start(1)
    lost = register("long")
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    run(BINARY, "restore", "--config", cluster[1].config, "--execute", "--force")
    cluster.start(1)
    ids = [kept, lost, register("int"), register("string"), register("double")]
finish(ids == ([1, 2, 1, 10_002, 10_003] if kept else [None, 1, 10_001, 10_002, 10_003]), f"the ids are {ids}")
