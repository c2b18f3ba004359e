"""A short pack is restored only with --accept-loss, and an export does not fall back to an earlier backup by itself.

Expected: the restore has all records but those in the lost end of the pack. Without the newest index, the export refuses, and names
the backup that --backup exports. With --control, the store is intact.
"""

import shutil

from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import read, write
from harness.cases.with_store import cli, single, up
from harness.nodes import BINARY, run

with single("coreline.backup.interval.ms=600000", "auto.create.topics.enable=false") as cluster:
    config, export, topics = cluster[1].config, cluster.home / "export", ("clicks", "orders")
    cluster.begin()
    # Otherwise the first backup could come between the two values, which then share no pack.
    cluster.run("backup", "create")
    for topic in topics:
        cluster.create(topic, [[1]])
        write(cluster, topic, [f"a value of {topic}"])
    earlier, newest = (cluster.command(1, "backup", "create")["name"] for _ in range(2))
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)

    index = next(cluster.store.rglob(newest))
    if not CONTROL:
        index.rename(cluster.home / "index")
    export.mkdir()
    code, text = cli("backup", "export", "--config", config, "--to", f"file://{export}")
    assert code == 0 if CONTROL else code == 1 and f"add --backup {earlier}" in text and not any(export.rglob("head")), text

    if not CONTROL:
        (cluster.home / "index").rename(index)
        (pack,) = (path for path in cluster.store.rglob("*-*") if path.is_file() and b"a value of" in path.read_bytes())
        whole = pack.read_bytes()
        pack.write_bytes(whole[: whole.rindex(b"a value of")])
        code, text = cli("restore", "--config", config, "--execute", "--force")
        assert code == 1 and "add --accept-loss" in text, text
    run(BINARY, "restore", "--config", config, "--execute", "--force", "--accept-loss")
    assert up(cluster)
    found = [value for topic in topics for value in read(cluster, topic)]
finish(len(found) == (2 if CONTROL else 1), f"the restored topics have {found}")
