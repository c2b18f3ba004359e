"""Real nodes and clusters for tests and benchmarks. It needs only the standard library and setpriv of util-linux.

CORELINE_BIN names the binary. `shell.sh` gives scripts the same binary, the same ports and the commands of `control.py`, and puts this
package on PYTHONPATH.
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
