"""Restarts the 3 nodes of scripts/cluster, as the manual tells operators to do it. See test_rolling.py.

restart_nodes.py SERVERS            one pass with CORELINE_BIN
restart_nodes.py SERVERS BINARY…    one pass with each binary, while `ledger` writes and checks records
"""

import os
import sys

from harness.checkers import ledger
from harness.nodes import BINARY, attempt, run, until
from harness.paths import DATA, TOP


def restart(servers: str) -> None:
    for node in 1, 2, 3:
        run(TOP / "scripts/cluster", "stop", node)
        run(TOP / "scripts/cluster", "start", node)
        until(f"the cluster is healthy after the restart of node {node}", lambda: attempt(BINARY, "status", "--bootstrap-server", servers).returncode == 0)
        print(f"node {node} has restarted with {BINARY}", file=sys.stderr)


def main(servers: str, *binaries: str) -> None:
    if not binaries:
        restart(servers)
    for binary in binaries:
        os.environ["CORELINE_BIN"] = binary
        ledger.main(servers, DATA / "ledger", [sys.executable, __file__, servers])


if __name__ == "__main__":
    main(*sys.argv[1:])
