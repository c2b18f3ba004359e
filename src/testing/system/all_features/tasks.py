"""What happens to the clusters, one thing at a time: faults, and the tasks of the manual. Each begins with a healthy cluster."""

import json
import re
import subprocess
import time
from collections.abc import Callable
from random import Random
from signal import SIGCONT, SIGSTOP
from typing import Any

from harness.checkers.checker import Outcome
from system.all_features.deployment import BROKER_ONLY, RACKS, Deployment
from harness.nodes import wait_for
from harness.checkers.progress import Output
from system.all_features.replica_checks import read_compacted
from system.all_features.topics import COMPACTED_TRANSACTIONS, JOBS, PARTITIONS, TABLE, TRIMMED, UNCLEAN
from system.all_features.workload import Workload

JOB_PARTITIONS_MAX = 16
MOVED_AT_ONCE = 8
# By then, the balancer must have given a broker that has returned half of its share. It normally takes 30 s.
SHARE_S = 150
# Their partitions can move to other brokers and disks, but stay on the cores of their coordinators.
INTERNAL = ("__consumer_offsets", "__transaction_state")


def replacement(partition: dict[str, Any], new: int) -> dict[str, Any]:
    """Returns a reassignment to a new preferred leader. It replaces a broker of its rack if there is one, so the racks stay as they are."""
    old = next((node for node in partition["replicas"] if RACKS[node] == RACKS[new]), partition["replicas"][0])
    return {"topic": partition["topic"], "partition": partition["partition"], "replicas": [new, *(node for node in partition["replicas"] if node != old)]}


class Tasks:
    def __init__(self, deployment: Deployment, workload: Workload, chance: Random, say: Output) -> None:
        self._deployment, self._nodes, self._workload, self._chance, self._say = deployment, deployment.main, workload, chance, say
        # Violations after which the run can go on.
        self.problems: list[str] = []
        faults = [self.kill, self.kill_controller, self.kill_all, self.kill_standby, self.restart, self.pause, self.store_outage, self.long_absence]
        manual = [self.reassign, self.move_to_disk, self.move_to_core, self.maintenance, self.decommission, self.add_partition, self.delete_records]
        self.by_name: dict[str, Callable[[], None]] = {task.__name__: task for task in (*faults, self.unclean_election, *manual)}

    def _node(self) -> int:
        node = self._chance.choice(list(RACKS))
        self._say(f"  node {node}")
        return node

    def _last(self, seconds_max: float) -> None:
        """Lets a fault last. Short ones end before the cluster reacts, long ones after it."""
        wait_for(self._nodes.check_running, self._chance.uniform(0, seconds_max))

    def _partitions(self, *topics: str) -> dict[str, dict[str, Any]]:
        described = self._deployment.ask("topic", "describe", *topics)
        return {f"{topic['name']}-{each['partition']}": {**each, "topic": topic["name"]} for topic in described for each in topic["partitions"]}

    def _await_rest(self) -> None:
        self._deployment.wait("no replica moves", lambda: self._deployment.ask("broker", "list")["moving"]["count"] == 0)

    def _some_partitions(self, *internal_topics: str) -> list[dict[str, Any]]:
        """Returns partitions that the balancer is not moving."""
        self._await_rest()
        topics = {*(topic for topic in self._deployment.do("topic", "list").split() if topic not in INTERNAL), *internal_topics}
        chosen = self._chance.sample(sorted(self._partitions(*sorted(topics)).items()), MOVED_AT_ONCE)
        self._say(f"  {', '.join(name for name, _ in chosen)}")
        return [partition for _, partition in chosen]

    def _broker(self, node: int) -> dict[str, Any]:
        return next((broker for broker in self._deployment.ask("broker", "list")["brokers"] if broker["id"] == node), {})

    def _crash(self, *nodes: int) -> None:
        self._nodes.kill(*nodes)
        self._last(20)
        self._nodes.spawn(*nodes)

    def kill(self) -> None:
        self._crash(self._node())

    def kill_controller(self) -> None:
        described = self._deployment.await_success(lambda: self._deployment.on_main("status"))
        leader = int(re.findall(r"node (\d+) is active", described)[0])
        self._say(f"  node {leader}")
        self._crash(leader)

    def kill_all(self) -> None:
        self._crash(*RACKS)

    def kill_standby(self) -> None:
        self._deployment.standby.kill(1)
        self._last(60)
        self._deployment.standby.spawn(1)

    def restart(self) -> None:
        self._nodes.stop(node := self._node())
        self._last(10)
        self._nodes.spawn(node)

    def pause(self) -> None:
        node = self._nodes[self._node()]
        node.signal(SIGSTOP)
        self._last(25)
        node.signal(SIGCONT)

    def store_outage(self) -> None:
        """Lasts until `coreline status` reports it. Meanwhile all clients must be served."""
        self._deployment.store.set_down(True)
        self._workload.await_progress()

        def is_reported() -> bool:
            status = self._deployment.on_main("status")
            return status.returncode == 1 and re.search(r"the (tiering|backup) job", status.stdout) is not None

        self._deployment.wait("coreline status reports the outage of the store", is_reported)
        self._last(60)
        self._deployment.store.set_down(False)

    def long_absence(self) -> None:
        """A node returns with keys that were deleted meanwhile, and whose tombstones have expired."""
        node, acknowledged = self._node(), self._workload.table.acknowledged
        old = {key for key, _, _ in acknowledged[:]}
        outdated = [name for name, each in self._partitions(TABLE, COMPACTED_TRANSACTIONS).items() if node in each["replicas"]]
        self._nodes.kill(node)
        since = len(acknowledged)
        self._deployment.wait(f"the replicas of node {node} are replaced", lambda: self._broker(node)["replicas"] == 0)
        deleted = {key for key, value, _ in acknowledged[since:] if value is None and key in old}

        def have_expired() -> bool:
            leaders = {name: self._nodes.address(partition["leader"]) for name, partition in self._partitions(TABLE).items()}
            logs = [read_compacted(leader, name) for name, leader in leaders.items()]
            return all(log is not None and not deleted & {record.key for record in log} for log in logs)

        self._deployment.wait("the tombstones expire", have_expired)
        self._say(f"  its replicas are replaced, and {len(deleted)} tombstones of its keys have expired")
        self._bring_back(node)
        # The balancer need not choose the partitions of which the node has outdated files.
        self._await_rest()
        now = self._partitions(TABLE, COMPACTED_TRANSACTIONS)
        if plan := [replacement(now[name], node) for name in outdated if node not in now[name]["replicas"]]:
            self._reassign(plan)

    def _bring_back(self, node: int) -> None:
        def has_share() -> bool:
            counts = {broker["id"]: broker["replicas"] for broker in self._deployment.ask("broker", "list")["brokers"]}
            return bool(counts[node] >= sum(counts.values()) / len(counts) / 2)

        self._nodes.spawn(node)
        self._deployment.wait(f"node {node} is active", lambda: self._broker(node).get("state") == "active")
        self._deployment.await_health()
        if not wait_for(has_share, SHARE_S, pause=2):
            self.problems.append(f"{SHARE_S} s after its return, the balancer has given node {node} only {self._broker(node)['replicas']} replicas")
        # The command joins an automatic run that is in progress, and then asks to be repeated.
        self._deployment.wait(f"node {node} has its share", lambda: self._deployment.on_main("cluster", "balance").returncode == 0 and has_share())

    def unclean_election(self) -> None:
        """The only replica that is in sync fails, and the other one returns first. One of them is no voter, so the quorum stays."""
        writer = self._workload.unclean
        candidates = [each for each in self._partitions(UNCLEAN).values() if BROKER_ONLY in each["replicas"] and len(each["replicas"]) == 2]
        if not candidates:
            self._say(f"  left out: node {BROKER_ONLY} has no replica of the topic")
            return
        partition = self._chance.choice(candidates)
        index, (other,) = partition["partition"], set(partition["replicas"]) - {BROKER_ONLY}
        self._say(f"  {UNCLEAN}-{index} on nodes {BROKER_ONLY} and {other}")

        def await_records() -> None:
            goal = writer.acknowledged(index) + 3
            self._deployment.wait(f"{UNCLEAN}-{index} takes records", lambda: writer.acknowledged(index) >= goal)

        self._nodes.kill(BROKER_ONLY)
        await_records()
        self._nodes.kill(other)
        self._nodes.spawn(BROKER_ONLY)
        await_records()
        self._nodes.spawn(other)

    def _reassign(self, plan: list[dict[str, Any]]) -> None:
        file, began_ms = self._deployment.home / "reassignment.json", time.time() * 1000
        file.write_text(json.dumps({"version": 1, "partitions": plan}))
        self._deployment.do("kafka-reassign-partitions", "--execute", "--additional", "--reassignment-json-file", file)

        def verify() -> str:
            return self._deployment.on_main("kafka-reassign-partitions", "--verify", "--reassignment-json-file", file).stdout

        def is_complete() -> bool:
            # The balancer may move a replica again before the operator has seen it arrive.
            moved = [decision["text"] for decision in self._deployment.ask("broker", "list")["decisions"] if decision["time_ms"] > began_ms]
            lines = [line for line in verify().splitlines() if re.search(r"\S-\d+", line) and not line.startswith("Clearing")]
            pending = [re.findall(r"\S+-\d+", line)[0] for line in lines if "completed" not in line]
            return len(lines) >= len(plan) and all(any(f"{name} " in text for text in moved) for name in pending)

        self._deployment.wait("the reassignment is complete", is_complete, verify)

    def reassign(self) -> None:
        partitions = self._some_partitions(*INTERNAL)
        self._reassign([replacement(each, self._chance.choice([node for node in RACKS if node not in each["replicas"]])) for each in partitions])

    def move_to_disk(self) -> None:
        plan = []
        for each in self._some_partitions(*INTERNAL):
            name = f"{each['topic']}-{each['partition']}"
            others = [next((str(disk) for disk in self._deployment.disks(node) if not (disk / name).exists()), "any") for node in each["replicas"]]
            plan.append({"topic": each["topic"], "partition": each["partition"], "replicas": each["replicas"], "log_dirs": others})
        self._reassign(plan)

    def _move_to_other_core(self, topic: str, index: int) -> None:
        def attempt() -> subprocess.CompletedProcess[str]:
            # The command moves the replica of the broker that it is sent to.
            broker = self._nodes.address(self._chance.choice(self._partitions(topic)[f"{topic}-{index}"]["replicas"]))
            move = ["partition", "move", "--bootstrap-server", broker, "--topic", topic, "--partition", index, "--to-core"]
            done = self._deployment.run(*move, 0)
            return self._deployment.run(*move, 1) if "is already on core" in done.stderr else done

        # The manual says to retry a move that has timed out.
        self._deployment.await_success(attempt)

    def move_to_core(self) -> None:
        for each in self._some_partitions():
            self._move_to_other_core(each["topic"], each["partition"])

    def maintenance(self) -> None:
        node = self._node()
        # It is refused while a slow disk has left another replica out of sync.
        self._deployment.await_success(lambda: self._deployment.on_main("broker", "maintenance", node, "on"))
        self._nodes.stop(node)
        self._last(60)
        self._nodes.spawn(node)
        self._deployment.do("broker", "maintenance", node, "off")

    def decommission(self) -> None:
        self._deployment.do("broker", "decommission", BROKER_ONLY)
        self._nodes.stop(BROKER_ONLY)
        self._workload.await_progress()
        self._deployment.do("broker", "recommission", BROKER_ONLY)
        self._bring_back(BROKER_ONLY)

    def add_partition(self) -> None:
        index = len(self._partitions(JOBS))
        if index < JOB_PARTITIONS_MAX:
            self._deployment.do("topic", "alter", JOBS, "--partitions", index + 1)
            self._deployment.wait(f"the share group works on {JOBS}-{index}", lambda: index in self._workload.queue.partitions)

    def delete_records(self) -> None:
        for partition in PARTITIONS:
            start = self._workload.starts(TRIMMED)[partition]
            writes = [write for write in self._workload.plain[TRIMMED].writes if write.partition == f"{TRIMMED}-{partition}"]
            first = self._chance.choice([write for write in writes if write.outcome is Outcome.DONE and (write.offset or 0) >= start])
            self._deployment.do("topic", "delete-records", TRIMMED, "--partition", partition, "--before", first.offset or 0)
            if first.offset:
                self._workload.first_kept[partition] = first
