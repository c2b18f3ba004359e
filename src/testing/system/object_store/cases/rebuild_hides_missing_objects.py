"""After a rebuild of the manifest, consumers stop at offsets whose object is gone, until `tier accept-loss` gives them up."""

# tests: rotating

from harness.cases.three_nodes import finish
from harness.cases.with_store import cli, data, single, status, up
from harness.nodes import until

with single() as cluster:
    accept = ("tier", "accept-loss", "--config", cluster[1].config, "--topic", "t")
    cluster.begin()
    cluster.create("t", [[1]], remote_storage_enable="true", local_retention_ms=100, retention_ms=-1)
    for count in 1, 2, 3:
        assert cluster.produce("t", [0], 100) == 1
        until("the record is uploaded", lambda count=count: len(data(cluster)) == count)
    until("the second record has left the disk", lambda: all(int(file.stem) >= 2 for file in cluster[1].data.glob("t-0/*.log")))
    cluster.stop(1)
    data(cluster)[1].unlink()
    next(cluster.store.rglob("manifest")).unlink()
    assert up(cluster)
    until("status names the offsets", lambda: "offsets 1 to 1" in status(cluster)[1])
    assert "would skip the offsets 1 to 1" in cli(*accept, "--dry-run")[1]
    assert cli("tier", "verify", "--config", cluster[1].config)[0] == 1
    assert "t-0 skip the offsets 1 to 1" in cli(*accept)[1]
    until("the cluster is healthy", lambda: status(cluster)[0] == 0)
    found = cluster.readable("t")
finish(found == 2, f"{found} of the 2 remaining records can be read")
