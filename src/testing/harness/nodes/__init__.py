"""Real nodes and clusters for tests and benchmarks. It needs only the standard library and setpriv of util-linux.

CORELINE_BIN names the binary. `shell.sh` gives scripts the same binary, the same ports and the commands of `control.py`, and puts this
package on PYTHONPATH.

`start` returns when each running broker lists all running brokers as unfenced. `coreline status` is not enough, because
a new cluster is healthy without a broker that has not registered yet. `spawn` does not wait, for nodes that may refuse
to start. `kill` and `stop` fail if the node has already exited, and `stop` also requires exit code 0. Node 2 has
`node2.properties` and `node2.log` in `home`.
"""

from .cluster import Cluster
from .commands import BINARY, Failure, attempt, http_get, must, run, until, wait_for
from .node import SMALL_MEMORY, Node, Settings
from .ports import reserve_ports, try_reserve

__all__ = [
    "BINARY",
    "SMALL_MEMORY",
    "Cluster",
    "Failure",
    "Node",
    "Settings",
    "attempt",
    "http_get",
    "must",
    "reserve_ports",
    "run",
    "try_reserve",
    "until",
    "wait_for",
]
