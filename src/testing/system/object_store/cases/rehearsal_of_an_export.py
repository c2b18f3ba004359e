"""An export leaves out a purged topic. A rehearsal is restored from it, and then a tiered topic into that rehearsal.

Expected: the rehearsal reports no loss, and the restore of the topic is refused with advice that works. With --control, the topic
is not purged.
"""

# tests: rotating; long=1 root seaweedfs

from harness.nodes import BINARY, run
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import BACKUPS, TIERED, after_backups, point_in_time, read, write
from harness.cases.with_store import cli, single, up

VALUES = ["a", "b", "c"]

with single(*BACKUPS) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]], **TIERED)
    cluster.create("secrets", [[1]])
    for topic in ("orders", "secrets"):
        write(cluster, topic, VALUES)
    good = point_in_time(cluster)
    cluster.run("topic", "delete", "secrets")
    after_backups(cluster, 2)
    if not CONTROL:
        run(BINARY, "backup", "purge", "--config", cluster[1].config, "--topic", "secrets")
    export = cluster.home / "export"
    export.mkdir()
    run(BINARY, "backup", "export", "--config", cluster[1].config, "--to", f"file://{export}", "--at", good)

    with Cluster(*ONE, *BACKUPS, f"coreline.remote.storage.url=file://{export}", count=1) as rehearsal:
        config, advice = rehearsal[1].config, "--set remote.storage.enable=false"
        run(BINARY, "restore", "--config", config, "--rehearse", "--execute")
        assert up(rehearsal)
        assert ("secrets" in rehearsal.run("topic", "list")) == CONTROL
        into = ["--topic", "orders", "--as", "copy", "--bootstrap-server", rehearsal.address(1), "--execute"]
        code, output = cli("restore", "--config", config, *into)
        assert code == 1 and advice in output, output
        run(BINARY, "restore", "--config", config, *into, *advice.split())
        found = [read(rehearsal, topic) for topic in ("orders", "copy")]
finish(found == [VALUES, VALUES], f"the rehearsal has {found}")
