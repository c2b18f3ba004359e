"""Damages a file of one node under load, and acts as its operator until all replicas are complete and in sync again."""

import shutil
import subprocess
import time
from collections import Counter
from pathlib import Path
from random import Random
from signal import SIGTERM

from harness.checkers import replicas
from harness.checkers.admin import told
from harness.faults.advice import Action, Advice, after_exit, without_salvage
from harness.faults.damage import damage, keep_copies, kind_of, partition_of
from harness.faults.faults import NODES, FileFault, FileKind, Harm
from harness.faults.faulty_nodes import FaultyNodes
from harness.faults.network import address
from harness.nodes import BINARY, attempt, wait_for
from harness.checkers.progress import SETTLE_S, Output, why_not_whole

# One damaged file explains a failed write, a salvage and a new format, but no more exits than that.
EXITS_MAX = 3
# How long a replica that is in sync may differ: its high watermark lags, or the first read has only just found the damage.
DIFFERS_S = 10
# Of the younger of the two copies that may replace a file.
COPY_AGE_S = 6


class NotRepaired(Exception):
    """The run cannot go on, because the next fault would damage a second replica."""


class Repairs:
    """Runs the faults of files, one at a time. `intact` is the node whose files are never damaged."""

    def __init__(self, nodes: FaultyNodes, intact: int, topics: tuple[str, ...], copies: Path, say: Output) -> None:
        self.done: Counter[str] = Counter()
        self.actions: Counter[str] = Counter()
        self._nodes, self._intact, self._topics, self._copies, self._say = nodes, intact, topics, copies, say
        # By partition: the offset up to which the replicas were equal.
        self._compared: dict[str, int] = {}
        self._exits = 0

    def prepare(self, faults: list[FileFault]) -> None:
        """Takes the copies that will be a round of other faults old when these faults need them."""
        shutil.rmtree(self._copies, ignore_errors=True)
        for fault in faults:
            self._keep_copies(fault, "old")

    def run(self, fault: FileFault) -> None:
        """The cluster must be whole, and is whole again afterwards."""
        nodes, node = self._nodes, fault.node
        if self._keep_copies(fault, "recent"):
            time.sleep(COPY_AGE_S)  # The duration of the fault: the files change meanwhile.
        nodes.interrupt(fault.stopped, fault.how)
        copies = [self._copies / f"{age}-{node}" for age in ("old", "recent")]
        name, what = damage(nodes.data(node), fault.kind, fault.harm, Random(fault.seed), copies) or ("", "")
        stopped = f"{fault.how.name} for {'all nodes' if fault.stopped == NODES else f'node {node}'}"
        self._say(f"{stopped}; on node {node}, {f'{name} {what}' if name else f'no {fault.kind.value} can be {fault.harm.value}'}")
        if name:
            self.done[f"{fault.kind.value} {fault.harm.value}"] += 1
        self._exits, nodes.damaged = 0, node
        # The damaged node starts first, so that it is the first candidate in each election.
        nodes.spawn(node)
        for other in fault.stopped:
            if other != node:
                time.sleep(fault.head_start_s / 2)
                nodes.spawn(other)
        self._await_whole()
        if partition := partition_of(name):
            self._compared.pop(partition, None)
        wrong = self._compare()
        if wrong and kind_of(name) is FileKind.SEGMENT and list(wrong) == [partition]:
            self._say(f"  {wrong[str(partition)]}")
            if f"{name} is damaged at byte" in nodes[node].output():
                self._await_refetch(str(partition))
            else:
                self._copy_again(node, name)
            wrong = self._compare()
        if wrong:
            raise NotRepaired("; ".join(wrong.values()))
        self._await_whole()
        nodes.damaged = None
        for kept in (*nodes.data(node).glob("*-damaged"), *nodes.data(node).glob("*-outdated"), *nodes.data(node).glob("set-aside")):
            shutil.rmtree(kept)
        self._say("  over: all replicas are equal and in sync")

    def compare_all(self) -> list[str]:
        """Compares all replicas from their first offset, and returns the differences."""
        self._compared.clear()
        return list(self._compare().values())

    def _keep_copies(self, fault: FileFault, age: str) -> bool:
        if fault.harm is Harm.OLDER_COPY:
            keep_copies(self._nodes.data(fault.node), fault.kind, self._copies / f"{age}-{fault.node}")
        return fault.harm is Harm.OLDER_COPY

    def _await_whole(self) -> None:
        def is_whole() -> bool:
            damaged = self._nodes.damaged
            if damaged is not None and (ended := self._nodes.exit_of(damaged)):
                self._follow_advice(damaged, *ended)
            return why_not_whole() is None

        if not wait_for(is_whole, SETTLE_S):
            raise NotRepaired(f"the cluster is not whole after {SETTLE_S} s: {why_not_whole()}")

    def _follow_advice(self, node: int, code: int, message: str) -> None:
        self._say(f"  node {node} exits with code {code}: {message}")
        self._exits += 1
        advice = after_exit(code, message, str(self._nodes.data(node)))
        if advice is None or self._exits > EXITS_MAX:
            raise NotRepaired(f"node {node} exits with code {code}, and {'the advice does not help' if advice else 'without advice'}: {message}")
        self._apply(node, advice)
        self._nodes.spawn(node)

    def _apply(self, node: int, advice: Advice) -> None:
        self._note(advice.action.value)
        data = self._nodes.data(node)
        if advice.action is Action.RESTART:
            return
        if advice.action is Action.REJOIN:
            (data / "meta.properties").unlink(missing_ok=True)
            shutil.rmtree(data / "__cluster_metadata-0")
        elif advice.action is Action.REPLACE:
            shutil.rmtree(data)
        formatting = ["storage", "format", "--cluster-id", self._nodes.cluster_id, "--config", self._nodes[node].config]
        done = attempt(BINARY, *(["log", "salvage", advice.path] if advice.action is Action.SALVAGE else formatting))
        self._say(f"  {_output(done)}")
        if done.returncode != 0:
            instead = without_salvage(f"{advice.path}: {done.stderr}")
            if instead is None or instead == advice:
                raise NotRepaired(f"the command that node {node} advises fails: {_output(done)}")
            self._apply(node, instead)

    def _await_refetch(self, partition: str) -> None:
        """A node that has found a damaged segment checks it again after a minute, and then fetches the partition by itself."""
        self._note("wait until the node fetches the partition again")
        wait_for(lambda: self._compare_partition(partition) is None, SETTLE_S, pause=5)

    def _note(self, action: str) -> None:
        self._say(f"  operator: {action}")
        self.actions[action] += 1

    def _copy_again(self, node: int, segment: str) -> None:
        """Repairs a segment whose damage the node has not noticed, because startup does not read old records."""
        self._note("verify and remove the partition's directory")
        directory = (self._nodes.data(node) / segment).parent
        self._nodes.interrupt([node], SIGTERM)
        done = attempt(BINARY, "log", "verify", directory)
        if done.returncode != 1:
            self._nodes.problems.append(f"coreline log verify does not find the damage of {segment} on node {node}: {_output(done)}")
        shutil.rmtree(directory)
        self._nodes.spawn(node)
        self._await_whole()

    def _compare(self) -> dict[str, str]:
        """Compares the records that are new since the last comparison. Returns the differences by partition."""
        partitions = [name for name in told(self._intact) if name.rpartition("-")[0] in self._topics]
        if not partitions:
            raise NotRepaired(f"node {self._intact} lists no partitions")
        found = {partition: self._compare_partition(partition) for partition in partitions}
        return {partition: what for partition, what in found.items() if what is not None}

    def _compare_partition(self, partition: str) -> str | None:
        start, first_failure = self._compared.get(partition, 0), None
        while True:
            expected = replicas.read(address(self._intact), partition, start)
            wrong = f"{partition} cannot be read on node {self._intact}: {expected.error}" if expected.error else None
            for node in NODES:
                if wrong is None and node != self._intact:
                    what = replicas.difference(expected, replicas.read_to(address(node), partition, start, expected.end, 2))
                    wrong = what and f"{partition} on node {node} is not as on node {self._intact}: {what}"
            if wrong is None:
                self._compared[partition] = expected.end
                return None
            if why_not_whole() is not None:
                self._await_whole()
                first_failure = None
            first_failure = first_failure or time.monotonic()
            if time.monotonic() - first_failure > DIFFERS_S:
                return wrong
            time.sleep(0.5)  # limits the load


def _output(done: subprocess.CompletedProcess[str]) -> str:
    return " ".join(f"{done.stdout} {done.stderr}".split())
