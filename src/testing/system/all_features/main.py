"""Runs clients of all features against real nodes, while faults and an operator's tasks take turns. See test_all_features.py.

The environment variable CORELINE_BIN names the binary, and CORELINE_TEST_DIR the directory of the run.

After each task of `tasks.py`, `coreline status` must succeed on both clusters, all clients must advance, and the
replicas must be equal, each within 6 minutes. At the end, everything is read again, and `mirror verify`, `tier verify`
and `log verify` must succeed. Then all 4 nodes lose their disks, and these checks are repeated after
`coreline restore`. No node may exit by itself or log a panic.
"""

import argparse
import faulthandler
import os
import random
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path

from system.all_features import topics
from system.all_features.audit import Audit
from harness.checkers.checker import Outcome
from system.all_features.deployment import RACKS, Deployment
from harness.nodes import Failure
from harness.checkers.progress import Output, run_and_exit
from system.all_features.replica_checks import ReplicaChecks
from system.all_features.tasks import Tasks
from system.all_features.workload import Workload

HOME = Path(os.environ["CORELINE_TEST_DIR"])
UNCLEAN_ELECTION = "the new leader was not in sync (unclean leader election)"
PRINTED_MAX = 40

say = Output(HOME / "output")


def counted(counts: Counter[str]) -> str:
    return ", ".join(f"{name} {number}" for name, number in sorted(counts.items())) or "none"


def shuffled(names: list[str], chance: random.Random) -> Iterator[str]:
    """Yields each name once before it repeats one, so that a run of about 15 minutes has them all."""
    while True:
        yield from chance.sample(names, len(names))


class Run:
    def __init__(self, deployment: Deployment, workload: Workload, seed: int) -> None:
        self.problems: list[str] = []
        self._deployment, self._workload, self._seed = deployment, workload, seed
        self._done, self._checks = Counter[str](), Counter[str]()
        self._replicas, self._audit = ReplicaChecks(deployment, workload, self._checks), Audit(deployment, workload, self._checks)
        self._tasks = Tasks(deployment, workload, random.Random(f"{seed} tasks"), say)
        self._peak_rss_mib: list[dict[int, int]] = []
        self._unclean_elections = self._safe_writes = 0

    def _calm(self) -> None:
        """Waits until the clusters are healthy and serve all clients, and checks the replicas."""
        self._deployment.await_health()
        self._workload.await_progress()
        writes = self._workload.unclean.writes
        # The writer has one record in flight. All before it are on both replicas once these are found equal.
        replicated = len(writes) - 1
        self._replicas.run(is_whole_log=False)
        self._deployment.await_health()
        lines = [line for node in RACKS for line in self._deployment.main[node].log.read_text(errors="replace").splitlines() if UNCLEAN_ELECTION in line]
        if len(lines) > self._unclean_elections:
            self._audit.at_risk.update(write.value for write in writes[self._safe_writes :])
        self._unclean_elections, self._safe_writes = len(lines), replicated
        self._peak_rss_mib.append(self._deployment.peak_rss_mib())

    def load(self, minutes: float, names: list[str]) -> None:
        tasks = self._tasks.by_name
        if unknown := set(names) - set(tasks):
            raise Failure(f"there are no tasks {sorted(unknown)}, only {sorted(tasks)}")
        self._workload.start()
        self._calm()
        end, told = time.monotonic() + minutes * 60, set[str]()
        for name in shuffled(names or list(tasks), random.Random(self._seed)):
            if time.monotonic() > end:
                break
            say(name)
            tasks[name]()
            self._calm()
            self._done[name] += 1
            say(f"  over; peak RSS in MiB: {self._peak_rss_mib[-1]}")
            new = [problem for problem in self.problems_under_load() if problem not in told]
            for problem in new[:3]:
                say(f"  WRONG: {problem}")
            told.update(new)

    def problems_under_load(self) -> list[str]:
        return [*self._tasks.problems, *self._workload.problems()]

    def _check(self, when: str, *checks: Callable[[], list[str]]) -> None:
        for check in checks:
            wrong = check()
            say(f"  {check.__name__}: {f'{len(wrong)} violations' if wrong else 'ok'}")
            self.problems += [f"{check.__name__} {when}: {line}" for line in wrong]
            self._checks["audits"] += 1

    def _check_contents(self, when: str) -> None:
        say(f"checks {when}")
        audit = self._audit
        self._deployment.await_health()
        self._check(when, audit.ledgers, audit.unclean, audit.queue, audit.offsets, audit.mirror, audit.tiering)
        self._replicas.run(is_whole_log=True)

    def conclude(self) -> None:
        say("the clients come to an end")
        self._workload.stop_writing()
        self._audit.await_empty_queue()
        self._workload.stop_workers()
        self._check_contents("after the load")
        self._peak_rss_mib.append(self._deployment.peak_rss_mib())
        metadata = self._audit.metadata()
        self._audit.await_backup()
        self._check("after the load", self._audit.files)
        say("all nodes lose their disks, and are restored")
        self._audit.restore()
        self._check_contents("after the restore")
        self._workload.compare_streams()
        if (restored := self._audit.metadata()) != metadata:
            self.problems.append(f"the restore has changed topics, users or ACLs from {metadata} to {restored}")
        self._check("after the restore", self._audit.files)

    def summarize(self) -> None:
        workload, outcomes = self._workload, list(self._workload.transactions().values())
        writers = (*workload.ledger_writers(), workload.jobs, workload.unclean)
        records = sum(write.outcome is Outcome.DONE for writer in writers for write in writer.writes) + len(workload.table.acknowledged)
        deleted = list(workload.table.sent.values()).count(None)
        say(f"{self._done.total()} faults and tasks: {counted(self._done)}")
        say(f"{records} records acknowledged; {outcomes.count(Outcome.DONE)} transactions committed, {outcomes.count(Outcome.NOT_DONE)} aborted")
        say(
            f"{deleted} keys deleted; {len(workload.queue.finished)} jobs in {workload.queue.deliveries} deliveries; {workload.streams.results} results of Streams"
        )
        say(f"{self._unclean_elections} unclean elections logged, which put {len(self._audit.at_risk)} of {len(workload.unclean.writes)} records at risk")
        say(f"refusals: {counted(workload.intruder.refusals)}; checks: {counted(self._checks)}")
        if self._peak_rss_mib:
            highest = max(mib for sample in self._peak_rss_mib for mib in sample.values())
            say(f"peak RSS in MiB by node: {self._peak_rss_mib[0]} at the start, {self._peak_rss_mib[-1]} at the end; the highest was {highest}")
        for note in (note for reader in workload.readers for note in reader.notes):
            say(note)


def run(deployment: Deployment, options: argparse.Namespace) -> list[str]:
    """Returns all that was wrong."""
    deployment.begin(topics.USERS)
    topics.create(deployment)
    workload = Workload(deployment, say)
    this = Run(deployment, workload, options.seed)
    try:
        this.load(options.minutes, options.tasks)
        this.conclude()
    except Exception as error:
        this.problems.insert(0, str(error) if isinstance(error, Failure) else traceback.format_exc())
        with open(HOME / "threads", "w") as threads:
            faulthandler.dump_traceback(threads)
    finally:
        problems = [*this.problems, *this.problems_under_load(), *deployment.panics()]
        workload.streams.process.kill()
    this.summarize()
    return problems


def main() -> int:
    parser = argparse.ArgumentParser()
    parser.add_argument("--minutes", type=float, default=20, help="how long new faults and tasks begin (default 20)")
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 15), help="chooses the faults and tasks")
    parser.add_argument("--tasks", nargs="+", default=[], metavar="NAME", help="only these faults and tasks")
    options = parser.parse_args()
    only = f" TASKS='{' '.join(options.tasks)}'" if options.tasks else ""
    say(f"the same faults and tasks again: MINUTES={options.minutes:g} SEED={options.seed}{only} scripts/test --long test_all_features")
    deployment = Deployment(HOME)
    try:
        problems = run(deployment, options)
    finally:
        deployment.end()
    if not problems:
        say("ok: all features have kept their promises")
        return 0
    (HOME / "violations").write_text("\n".join(problems) + "\n")
    for line in problems[:PRINTED_MAX]:
        say(line)
    say(f"FAILED: {len(problems)} violations, all of them in {HOME}/violations. The logs and the data of the nodes are beside it")
    return 1


if __name__ == "__main__":
    run_and_exit(main, say, f"in {HOME}")
