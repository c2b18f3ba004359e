"""The checks after the load has ended. Each returns what is wrong."""

import json
import shutil
import time
from collections import Counter
from typing import Any

from system.all_features.applications import is_poison
from harness.checkers.checker import History, Read, Write, check
from harness.checkers.clients import PLAIN, Reader, finish
from system.all_features.deployment import RACKS, Deployment
from harness.nodes import must, wait_for
from harness.checkers.progress import SETTLE_S
from system.all_features.topics import DEAD_LETTERS, JOBS, LEDGERS, MIRROR, MIRRORED, MIRRORED_LEDGERS, TRIMMED, UNCLEAN, WORKERS
from harness.checkers.verdicts import queue_violations, unclean_violations
from system.all_features.workload import Workload


class Audit:
    def __init__(self, deployment: Deployment, workload: Workload, checks: Counter[str]) -> None:
        self._deployment, self._workload, self._checks = deployment, workload, checks
        # Values of the topic with unclean elections that were written around one.
        self.at_risk: set[str] = set()

    def _consume(self, topic: str) -> list[Read]:
        reads: dict[int, Read] = {}
        lines = self._deployment.do("consume", topic, "--offset", "beginning", "--exit", "--json", "--isolation-level", "read_uncommitted")
        for record in map(json.loads, lines.splitlines()):
            read = reads.setdefault(record["partition"], Read("command", f"{topic}-{record['partition']}", []))
            read.records.append((record["offset"], (record["value"] or "").partition("|")[0]))
        return list(reads.values())

    def _values(self, topic: str) -> list[str]:
        return [value for read in self._consume(topic) for _, value in read.records]

    def _kept_writes(self) -> list[Write]:
        """Returns the records of the ledgers that DeleteRecords has not removed."""
        first_kept, kept = {write.partition: write for write in self._workload.first_kept.values()}, []
        for write in (write for writer in self._workload.ledger_writers() for write in writer.writes):
            if first_kept.get(write.partition, write) is write:
                first_kept.pop(write.partition, None)
                kept.append(write)
        return kept

    def ledgers(self) -> list[str]:
        """Reads both clusters from the beginning. All readers and groups must have got the acknowledged records, at the same offsets."""
        workload, standby = self._workload, {"bootstrap.servers": self._deployment.standby.address(1)}
        readers = [Reader("last reader", topic, workload.starts(topic)).using(workload.user) for topic in LEDGERS]
        readers += [Reader("reader of the mirror", topic).using(standby) for topic in MIRRORED_LEDGERS]
        finish(readers)
        reads = [read for reader in (*readers, *workload.readers) for read in reader.reads]
        # It begins at the log start offset, so it would get records that DeleteRecords has failed to remove.
        reads += self._consume(TRIMMED)
        for group in workload.groups:
            reads += [Read(f"group {group.name}", f"{PLAIN}-{partition}", sorted(values.items())) for partition, values in group.values.items()]
        self._checks["records read"] += sum(len(read.records) for read in reads)
        history = History(self._kept_writes(), workload.transactions(), reads, topics={}, told={}, led=set())
        return [*(problem for reader in readers for problem in reader.problems), *map(str, check(history))]

    def unclean(self) -> list[str]:
        return unclean_violations(self._workload.unclean.writes, self.at_risk, self._consume(UNCLEAN))

    def await_empty_queue(self) -> None:
        def is_empty() -> bool:
            offsets = self._deployment.ask("group", "describe", WORKERS)
            return bool(offsets) and all(each["lag"] == 0 for each in offsets)

        self._deployment.wait("the share group has no lag", is_empty)

    def queue(self) -> list[str]:
        self.await_empty_queue()
        jobs, stored = {write.value for write in self._workload.jobs.writes}, self._values(JOBS)
        wrong = queue_violations(jobs, self._workload.queue.finished, set(filter(is_poison, jobs)), set(self._values(DEAD_LETTERS)))
        return wrong + [f"{JOBS} has {len(stored)} records, and not each of the {len(jobs)} jobs once"] * (sorted(stored) != sorted(jobs))

    def offsets(self) -> list[str]:
        """Both clusters have the offsets that the groups have committed."""

        def differences() -> list[str]:
            wrong = []
            for group in self._workload.groups:
                for name, run in ("main", self._deployment.on_main), ("standby", self._deployment.on_standby):
                    found = {each["partition"]: each["offset"] for each in json.loads(run("group", "describe", group.name, "--json").stdout or "[]")}
                    wrong += [f"group {group.name} has committed {group.committed}, and the {name} cluster has {found}"] * (found != group.committed)
            return wrong

        return [] if wait_for(lambda: not differences(), SETTLE_S, pause=1) else differences()

    def mirror(self) -> list[str]:
        verify = ["mirror", "verify", MIRROR, "--source-config", self._deployment.credentials(MIRROR)]
        done, topics = self._deployment.on_standby(*verify), must(self._deployment.on_standby("topic", "list")).split()
        return [f"the mirror lacks {topic}" for topic in MIRRORED if topic not in topics] + [done.stdout + done.stderr] * (done.returncode != 0)

    def tiering(self) -> list[str]:
        """The store is intact, and the readers have had to use it."""
        config = self._deployment.main[1].config
        done, status = self._deployment.run("tier", "verify", "--config", config), self._tier_status()
        unused = not any(partition["local_start_offset"] > partition["log_start_offset"] for partition in status["partitions"])
        return [done.stdout + done.stderr] * (done.returncode != 0) + ["no record is only in the object store"] * unused

    def _tier_status(self) -> Any:
        return json.loads(self._deployment.await_success(lambda: self._deployment.run("tier", "status", "--config", self._deployment.main[1].config, "--json")))

    def metadata(self) -> list[object]:
        """Returns what a restore must bring back besides records."""
        topics = [(topic["name"], topic["id"], len(topic["partitions"]), topic["configs"]) for topic in self._deployment.ask("topic", "describe")]
        return [topics, *(self._deployment.do(kind, "list") for kind in ("user", "acl"))]

    def await_backup(self) -> None:
        now_ms = time.time() * 1000
        self._deployment.wait("there is a new backup", lambda: ((self._tier_status()["backup"] or {}).get("time_ms") or 0) > now_ms)

    def files(self) -> list[str]:
        """Shuts all nodes down."""
        deployment = self._deployment
        deployment.standby.stop(1)
        deployment.main.stop(*RACKS)
        results = [deployment.run("log", "verify", path) for path in (deployment.standby[1].data, *(deployment.disks(node)[0] for node in RACKS))]
        return [f"{done.args[-1]}: {done.stdout}{done.stderr}" for done in results if done.returncode != 0]

    def restore(self) -> None:
        """Takes all disks from the stopped nodes, and starts them from the backup."""
        deployment, brokers = self._deployment, ",".join(f"{node}:{rack}" for node, rack in RACKS.items())
        # Moved and copied instead of deleted, as evidence for a failed run.
        shutil.copytree(deployment.store.path, deployment.home / "store-before-restore")
        for node in RACKS:
            deployment.main[node].data.rename(deployment.main.home / f"node{node}-before-restore")
        plan = ["restore", "--config", deployment.main[1].config, "--brokers", brokers, "--json"]
        deployment.wait("the old cluster counts as dead", lambda: not json.loads(must(deployment.run(*plan)))["warning"])
        # The shutdown may have left a partial backup, and the restore then needs a choice. The plan is that of the complete one.
        chosen = ["--backup", json.loads(must(deployment.run(*plan)))["backup"]]
        for node in RACKS:
            must(deployment.run("restore", "--config", deployment.main[node].config, "--brokers", brokers, *chosen, "--execute"))
        deployment.standby.spawn(1)
        deployment.main.start(*RACKS, seconds=SETTLE_S)
        deployment.await_health()
