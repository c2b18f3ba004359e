"""Purged records leave the store and stay out of an export, although they share packs with records that are still needed.

Expected: after each kind of purge, no object has the purged values. The kept backups are intact, and the other records are
restored. With --control, nothing is purged, and the values stay.
"""

# tests: rotating; long=1 root seaweedfs

import contextlib

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import delete_before, read, restore, write
from harness.cases.with_store import single
from harness.nodes import BINARY, run


def has(store, value):
    for path in store.rglob("*-*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError):
            if value.encode() in path.read_bytes():
                return True
    return False


with single("coreline.backup.interval.ms=60000", "coreline.backup.delete.delay.ms=0", "auto.create.topics.enable=false") as cluster:
    config, export, topics = cluster[1].config, cluster.home / "export", ("customers", "clicks", "orders")
    back_up = lambda times: [cluster.command(1, "backup", "create")["time_ms"] for _ in range(times)][-1]
    cluster.begin()
    for topic in topics:
        cluster.create(topic, [[1]])
        write(cluster, topic, [f"a value of {topic}"])
    back_up(2)
    cluster.run("topic", "delete", "customers")
    delete_before(cluster, "clicks", 1)
    after = back_up(2)
    export.mkdir()
    run(BINARY, "backup", "export", "--config", config, "--to", f"file://{export}")
    found = [[has(export, f"a value of {topic}") for topic in topics]]
    for flags in ["--topic", "customers"], ["--before", str(after)]:
        if not CONTROL:
            run(BINARY, "backup", "purge", "--config", config, *flags)
        back_up(2)
        found.append([has(cluster.store, f"a value of {topic}") for topic in topics])
        run(BINARY, "backup", "verify", "--config", config)
    restore(cluster)
    assert read(cluster, "orders") == ["a value of orders"]
expected = [[True] * 3] * 2 if CONTROL else [[False, True, True], [False, False, True]]
finish(found == [[False, False, True], *expected], f"the export, and the store after each purge, have the values of {topics}: {found}")
