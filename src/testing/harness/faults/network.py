"""A network of three nodes and a machine of clients, whose links fail on request.

Every node has a network namespace of its own, and a virtual cable to each other machine. The clients are in the namespace
of this process, which must be one that nothing else uses: test_random_faults.py makes it, and all others end with it.
"""
from itertools import combinations, permutations
from pathlib import Path

from harness.faults.faults import CLIENTS, CUT, MACHINES, NODES, LinkFault
from harness.nodes import run

PORT = 9092
# No machine has this hardware address.
NOBODY = "02:00:00:00:00:00"


def host(machine: int) -> str:
    return f"10.99.0.{100 if machine == CLIENTS else machine}"


def address(node: int) -> str:
    """Returns where a node serves clients."""
    return f"{host(node)}:{PORT}"


def _hardware_address(machine: int, other: int) -> str:
    """Returns the address of a machine's end of the cable to another one."""
    return f"02:00:00:00:{machine + 1:02x}:{other + 1:02x}"


class Network:
    """Makes the network, with files for its namespaces in a directory."""

    def __init__(self, home: Path) -> None:
        self._home = home
        home.mkdir()
        for node in NODES:
            self._namespace(node).touch()
            run("unshare", f"--net={self._namespace(node)}", "true")
        for one, other in combinations(MACHINES, 2):  # only the first one may be the clients
            near = [f"to-{other}", "address", _hardware_address(one, other)]
            far = [f"to-{one}", "address", _hardware_address(other, one), "netns", str(self._namespace(other))]
            self._run(one, "ip", "link", "add", *near, "type", "veth", "peer", "name", *far)
        for machine in MACHINES:
            self._run(machine, "ip", "link", "set", "lo", "up")
        for machine, other in permutations(MACHINES, 2):
            cable = f"to-{other}"
            self._run(machine, "ip", "address", "add", host(machine), "peer", host(other), "dev", cable)
            self._run(machine, "ip", "link", "set", cable, "up")
            self._send_to(machine, other, _hardware_address(other, machine))

    def _namespace(self, node: int) -> Path:
        return self._home / f"node-{node}"

    def on(self, machine: int) -> list[str]:
        """Returns the words before a command that is to run on a machine."""
        return [] if machine == CLIENTS else ["nsenter", f"--net={self._namespace(machine)}"]

    def _run(self, machine: int, *words: str) -> None:
        run(*self.on(machine), *words)

    def _send_to(self, machine: int, other: int, hardware_address: str) -> None:
        """Sets where packets go. Nobody asks for hardware addresses: a link that is cut one way would fail both ways soon."""
        self._run(machine, "ip", "neighbour", "replace", host(other), "lladdr", hardware_address, "dev", f"to-{other}", "nud", "permanent")

    def begin(self, fault: LinkFault) -> None:
        for machine, other in fault.links:
            if fault.how == CUT:
                self._send_to(machine, other, NOBODY)
            else:
                self._run(machine, "tc", "qdisc", "replace", "dev", f"to-{other}", "root", "netem", *fault.how.split())

    def end(self, fault: LinkFault) -> None:
        for machine, other in fault.links:
            if fault.how == CUT:
                self._send_to(machine, other, _hardware_address(other, machine))
            else:
                self._run(machine, "tc", "qdisc", "del", "dev", f"to-{other}", "root")
