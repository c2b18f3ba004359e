"""Four nodes in three sites, and a machine of clients that is near all of them.

Each node has a network namespace with one TUN device, and `relay` connects the devices. The clients are in the namespace of this
process, which must be one that nothing else uses: scripts/bench/sites makes it, and all others end with it.
"""

import fcntl
import json
import os
import socket
import struct
import subprocess
import sys
from itertools import permutations
from pathlib import Path

from harness.nodes import Failure, run

SITE_OF = {1: "a", 2: "a", 3: "b", 4: "c"}
CLIENTS = 100
# From linux/if_tun.h: IFF_TUN and IFF_NO_PI.
TUNSETIFF, PLAIN_PACKETS = 0x400454CA, 0x1001
# Large packets spare the relay. The kernel's default buffers would limit a connection to 4 MiB in a round trip.
MTU, TCP_BUFFERS = 65000, f"4096 131072 {32 << 20}"


def host(machine: int) -> str:
    return f"10.99.0.{machine}"


def nodes_in(site: str) -> list[int]:
    return [node for node, its in SITE_OF.items() if its == site]


class Sites:
    """Makes the network, with files for its namespaces in a directory. At first, the sites are connected without a delay."""

    def __init__(self, home: Path) -> None:
        if any(not name.startswith("lo") for _, name in socket.if_nameindex()):
            raise Failure("expected a network namespace without devices: start this program with scripts/bench/sites")
        self._home, self._delay_s = home, 0.0
        self._cut: set[str] = set()
        self._devices = {machine: self._connect(machine) for machine in (*SITE_OF, CLIENTS)}
        devices = list(self._devices.values())
        command = [sys.executable, "-B", str(Path(__file__).with_name("relay.py")), *map(str, devices)]
        self._relay = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=devices, text=True, start_new_session=True)
        self._apply()

    def _connect(self, machine: int) -> int:
        """Gives a machine its namespace and its device. Returns the descriptor of the device's other end."""
        name, device = f"tun{machine}", os.open("/dev/net/tun", os.O_RDWR)
        fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", name.encode(), PLAIN_PACKETS))
        if machine != CLIENTS:
            self._namespace(machine).touch()
            run("unshare", f"--net={self._namespace(machine)}", "true")
            run("ip", "link", "set", name, "netns", self._namespace(machine))
        there = self.on(machine)
        run(*there, "ip", "link", "set", "lo", "up")
        run(*there, "ip", "address", "add", f"{host(machine)}/24", "dev", name)
        run(*there, "ip", "link", "set", name, "mtu", MTU, "txqueuelen", 10000, "up")
        run(*there, "tee", "/proc/sys/net/ipv4/tcp_rmem", "/proc/sys/net/ipv4/tcp_wmem", input=TCP_BUFFERS)
        return device

    def _namespace(self, node: int) -> Path:
        return self._home / f"namespace-{node}"

    def on(self, machine: int) -> list[str]:
        """Returns the words before a command that is to run on a machine."""
        return [] if machine == CLIENTS else ["nsenter", f"--net={self._namespace(machine)}"]

    def delay(self, ms: float) -> None:
        """Sets the time that a packet takes from one site to another."""
        self._delay_s = ms / 1000
        self._apply()

    def cut_off(self, *sites: str) -> None:
        """Drops all packets between these sites and the rest, including the clients. The other sites are connected."""
        self._cut = set(sites)
        self._apply()

    def _apply(self) -> None:
        routes = []
        for sender, receiver in permutations(self._devices, 2):
            sites = {SITE_OF.get(sender), SITE_OF.get(receiver)}
            if len(sites) == 1 or not sites & self._cut:
                is_far = len(sites - {None}) == 2
                routes.append((self._devices[sender], receiver, self._devices[receiver], self._delay_s if is_far else 0))
        assert self._relay.stdin and self._relay.stdout
        print(json.dumps(routes), file=self._relay.stdin, flush=True)
        if not self._relay.stdout.readline():
            raise Failure("the relay between the sites has ended")
