"""Ports of 127.0.0.1 that no other test takes, also while the node that uses one is down.

Nodes must know each other's ports before any is open, so the kernel cannot choose them. A process reserves a port by binding an
abstract Unix socket that is named after it. The kernel grants a name to one process of a network namespace, and frees it when
that process ends. `src/testing/start/harness.rs` uses the same names.

    ports.py PID COUNT [DISTANCE]    prints the result of `reserve_ports`, and keeps the reservation while the process PID exists
"""

import os
import random
import socket
import sys
import time
from collections.abc import Iterable
from contextlib import ExitStack

# Below the ephemeral range, from which outgoing connections get their ports.
PORTS = range(12_000, 20_000)
_held = ExitStack()


def try_reserve(ports: Iterable[int]) -> bool:
    """Reserves all of these ports until this process ends, or none if one of them is reserved or in use."""
    with ExitStack() as names:
        try:
            for port in ports:
                names.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)).bind(f"\0coreline-test-port-{port}")
                socket.create_server(("127.0.0.1", port)).close()
        except OSError:
            return False
        _held.push(names.pop_all())
    return True


def reserve_ports(count: int = 1, distance: int = 0) -> int:
    """Returns the first of `count` ports in a row. With a `distance`, as many that are so much higher are reserved, too."""
    offsets = {*range(count), *range(distance, distance + count)}
    for first in random.sample(PORTS, 1000):
        if try_reserve(first + offset for offset in offsets):
            return first
    raise OSError(f"found no {count} free ports in a row on 127.0.0.1 between {PORTS.start} and {PORTS.stop}")


if __name__ == "__main__":
    owner, *arguments = map(int, sys.argv[1:])
    print(reserve_ports(*arguments), flush=True)
    if os.fork() == 0:
        # The caller reads the output to its end.
        os.closerange(0, 3)
        while os.path.exists(f"/proc/{owner}"):
            time.sleep(0.5)
