"""From nothing to an authenticated record and a backup, on 3 machines with the default ports. test_cluster_init.py runs it in a namespace."""

import sys
from contextlib import closing
from pathlib import Path

from harness.cases.founded import Founded
from harness.faults.faults import NODES
from harness.faults.network import Network, host

home = Path(sys.argv[1])
network, store = Network(home / "network"), home / "store"
store.mkdir()
with closing(Founded(home)) as cluster:
    cluster.init([host(i) for i in NODES], "--racks", "a,b,c", "--backup", f"file://{store}", "--set", "coreline.backup.interval.ms=1s")
    for node in [cluster.spawn(i, network.on(i)) for i in NODES]:
        node.await_ready()
    cluster.check_record_and_backup()
    print(cluster.run("status", "--production"))
