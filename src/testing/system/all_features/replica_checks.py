"""Reads each replica, leader or not, and compares it with the others or with what was acknowledged."""

import time
from collections import Counter

from harness.checkers import replicas
from system.all_features.deployment import Deployment
from harness.checkers.records import Record, committed
from system.all_features.topics import COMPACTED_TRANSACTIONS, DELETE_RETENTION_S, SETTINGS, TABLE, TIERING
from harness.checkers.verdicts import table_violations, transaction_violations
from system.all_features.workload import Workload


def read_compacted(server: str, partition: str) -> list[Record] | None:
    """Returns None after an error, or if the read took so long that it may have missed a tombstone."""
    began, replica = time.monotonic(), replicas.read(server, partition, 0, keep=bytes)
    return list(committed(replica)) if replica.error is None and time.monotonic() - began < DELETE_RETENTION_S else None


class ReplicaChecks:
    """A difference may pass, because followers lag and replicas move. So each comparison is repeated for a while."""

    def __init__(self, deployment: Deployment, workload: Workload, checks: Counter[str]) -> None:
        self._deployment, self._workload, self._checks = deployment, workload, checks
        # By partition and node: the offset up to which it was equal to the others.
        self._compared: dict[str, dict[int, int]] = {}

    def run(self, is_whole_log: bool) -> None:
        """Raises `Failure` for a difference that lasts."""
        if is_whole_log:
            self._compared.clear()
        equal, differences = set[str](), list[str]()

        def are_equal() -> bool:
            differences.clear()
            for topic in self._deployment.ask("topic", "describe", *SETTINGS):
                for partition in topic["partitions"]:
                    name = f"{topic['name']}-{partition['partition']}"
                    if name in equal:
                        continue
                    if found := self._compare(topic["name"], partition["partition"], partition["replicas"]):
                        differences.append(f"{name}: {found}")
                    else:
                        equal.add(name)
                        self._checks["replicas"] += len(partition["replicas"])
            return not differences

        self._deployment.wait("all replicas are equal", are_equal, lambda: "; ".join(differences))

    def _compare(self, topic: str, index: int, nodes: list[int]) -> str | None:
        if topic in (TABLE, COMPACTED_TRANSACTIONS):
            return next(filter(None, (self._compare_with_ledger(topic, index, node) for node in nodes)), None)
        name = f"{topic}-{index}"
        first, *others = servers = [self._deployment.main.address(node) for node in nodes]
        # Followers do not read from the object store.
        starts = [replicas.local_start(server, name) if SETTINGS[topic] is TIERING else 0 for server in servers]
        if None in starts:
            return f"the first offsets on the nodes {nodes} are {starts}"
        start = max(min(self._compared.get(name, {}).get(node, 0) for node in nodes), *(start or 0 for start in starts))
        expected = replicas.read(first, name, start)
        if expected.error:
            return f"it cannot be read from offset {start} on node {nodes[0]}: {expected.error}"
        for node, server in zip(nodes[1:], others):
            replica = replicas.read_to(server, name, start, expected.end, 2)
            # If all records are only in the store, the error shows that a replica has not reached their end.
            if found := replicas.difference(expected, replica) or replica.error:
                return f"on node {node}, compared with node {nodes[0]} from offset {start}, {found}"
        self._compared[name] = dict.fromkeys(nodes, expected.end)
        return None

    def _compare_with_ledger(self, topic: str, index: int, node: int) -> str | None:
        """Each replica is compacted at its own pace. So each is compared with what its writer knows."""
        table, transactions, server = self._workload.table, self._workload.transactions(), self._deployment.main.address(node)
        acknowledged = {key: value for key, value, partition in table.acknowledged[:] if partition == index}
        log = read_compacted(server, f"{topic}-{index}")
        if log is None:
            return f"it cannot be read on node {node}"
        if topic == TABLE:
            wrong = table_violations(acknowledged, dict(table.sent), log)
        else:
            writes = [write for writer in self._workload.transactional for write in writer.writes[:] if write.partition == f"{topic}-{index}"]
            wrong = transaction_violations(writes, transactions, log)
        return f"on node {node}, {len(wrong)} violations: {wrong[:3]}" if wrong else None
