"""Several nodes that know each other."""

import re
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from signal import SIGKILL, SIGSTOP, SIGTERM
from typing import Self

from .commands import BINARY, PATIENCE_S, attempt, http_get, run, until
from .node import Node, Settings
from .ports import reserve_ports

PORTS_PER_NODE = 5


class Cluster:
    """Writes the files of the nodes `NAME1`, `NAME2`, … to `home`. `cluster[2]` is node 2.

    The nodes listen on reserved ports of 127.0.0.1, unless `endpoint` gives each a host and a port for clients. Leaving `with` kills
    them, and after an error prints the ends of their logs.
    """

    def __init__(
        self,
        home: Path,
        *settings: Settings,
        brokers: Sequence[int] = (1, 2, 3),
        controllers: Sequence[int] = (1, 2, 3),
        name: str = "node",
        protocol: str = "PLAINTEXT",
        endpoint: Callable[[int], tuple[str, int]] | None = None,
    ) -> None:
        self.home, self._name, self.brokers, self.ids = home, name, brokers, sorted({*brokers, *controllers})
        self.cluster_id = "Q29yZWxpbmUtY2x1c3Rlcg"
        self.format_flags: Sequence[str] = ()
        self.nodes: dict[int, Node] = {}
        self._endpoint = endpoint or (lambda _: ("127.0.0.1", reserve_ports(PORTS_PER_NODE)))
        self._endpoints: dict[int, tuple[str, int]] = {}
        self.servers = ",".join(map(self.address, brokers))
        voters = ",".join(f"{n}@{self.address(n, 1)}" for n in controllers)
        for n in self.ids:
            roles = [("broker", f"{protocol}://{self.address(n)}")] * (n in brokers) + [("controller", f"CONTROLLER://{self.address(n, 1)}")] * (
                n in controllers
            )
            quorum = {"process.roles": ",".join(role for role, _ in roles), "controller.listener.names": "CONTROLLER", "controller.quorum.voters": voters}
            own = {"node.id": n, "listeners": ",".join(listener for _, listener in roles), **(quorum if controllers else {})}
            self.nodes[n] = self.create_node(n, own, *settings)

    def create_node(self, n: int, *settings: Settings) -> Node:
        return Node(self.home, f"{self._name}{n}", *settings)

    def __getitem__(self, n: int) -> Node:
        return self.nodes[n]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        self.close()
        if error is not None and not isinstance(error, SystemExit):
            print(*(node.tail() for node in self.nodes.values()), sep="\n", file=sys.stderr, flush=True)

    def port(self, n: int) -> int:
        """Returns a node's port for clients. The next one is for its controller, and the 3 after that are left to the test."""
        if n not in self._endpoints:
            self._endpoints[n] = self._endpoint(n)
        return self._endpoints[n][1]

    def address(self, n: int, offset: int = 0) -> str:
        port = self.port(n) + offset
        return f"{self._endpoints[n][0]}:{port}"

    @property
    def running(self) -> list[int]:
        """The nodes that were started and not ended by the test. They may have ended by themselves."""
        return [n for n, node in self.nodes.items() if node.process]

    def format(self, *ids: int) -> None:
        for n in ids:
            run(BINARY, "storage", "format", "--cluster-id", self.cluster_id, "--config", self[n].config, *self.format_flags)

    def spawn(self, *ids: int) -> None:
        for n in ids:
            self[n].spawn()

    def start(self, *ids: int, seconds: float = PATIENCE_S) -> None:
        """Starts nodes, and waits until each running broker knows all the others as registered and unfenced.

        Neither ready lines nor `coreline status` show that: a new cluster is healthy without a broker that has not registered yet.
        """
        self.spawn(*ids)
        for n in self.running:
            self[n].await_ready(seconds)
        expected = {n for n in self.running if n in self.brokers}
        for n in expected:
            until(f"node {n} lists the brokers {sorted(expected)} as unfenced", lambda: expected <= self._unfenced(n), seconds)

    def _unfenced(self, through: int) -> set[int]:
        self.check_running()
        listed = attempt("kafka-cluster", "list-endpoints", "--bootstrap-server", self.address(through)).stdout
        return {int(n) for n in re.findall(r"^(\d+) .* unfenced ", listed, re.M)}

    def health(self, n: int, check: str) -> int | None:
        """Returns the status of a health check, if the node responds. The test must give it a listener on `address(n, 2)`."""
        try:
            http_get(self.address(n, 2), f"/health/{check}", 5)
        except OSError as error:
            return getattr(error, "code", None)
        return 200

    def is_healthy(self) -> bool:
        self.check_running()
        return attempt(BINARY, "status", "--bootstrap-server", self.servers).returncode == 0

    def run(self, *words: object, input: str = "", seconds: float = PATIENCE_S) -> str:
        """Runs a command of the binary against the cluster. It must succeed."""
        return run(BINARY, *words, "--bootstrap-server", self.servers, input=input, seconds=seconds)

    def check_running(self) -> None:
        """Fails if a node has ended by itself."""
        for n in self.running:
            self[n].check_running()

    def kill(self, *ids: int) -> None:
        """Ends running nodes at one moment, as a power loss does: none of them sees another one end."""
        for n in ids:
            self[n].check_running()
        for what in SIGSTOP, SIGKILL:
            for n in ids:
                self[n].signal(what)
        for n in ids:
            self[n].wait()

    def stop(self, *ids: int) -> None:
        """Shuts running nodes down at the same time, which must succeed."""
        for n in ids:
            self[n].check_running()
            self[n].signal(SIGTERM)
        for n in ids:
            self[n].await_shutdown()

    def close(self) -> None:
        for node in self.nodes.values():
            node.end()
