"""All clients of the test together: starts them, waits for their progress, and ends them."""

import time

from system.all_features.applications import RATE, Group, GroupMember, Intruder, JobWriter, Queue, ShareWorker, TableWriter, UncleanWriter
from harness.checkers.checker import Outcome, Write
from harness.checkers.clients import PLAIN, TRANSACTIONAL, Client, LastWriter, PlainWriter, Reader, TransactionalWriter, Writer, finish
from system.all_features.deployment import Deployment
from harness.nodes import Failure
from harness.checkers.progress import Output
from system.all_features.streams_load import StreamsLoad
from system.all_features.topics import APPLICATION, COMPACTED_TRANSACTIONS, GROUPS, INTRUDER, LEDGERS, PARTITIONS, TIERED, TRIMMED

CODECS = {PLAIN: "zstd", TIERED: "lz4", TRIMMED: "gzip"}
# About 1 transaction per second.
TRANSACTIONAL_RATE = 4
# By how much each counter of `progress` must grow between two tasks.
STEPS = 3
# A longer wait for them is no violation, but is printed.
SLOW_S = 25


class Workload:
    """Runs from `start` until `stop`."""

    def __init__(self, deployment: Deployment, say: Output) -> None:
        self._deployment, self._say, self.user = deployment, say, deployment.client(APPLICATION)
        self.plain = {topic: PlainWriter(f"{topic} writer", topic, RATE).using({"compression.type": codec}) for topic, codec in CODECS.items()}
        self.transactional = [
            TransactionalWriter("transactional-tiered", TRANSACTIONAL_RATE).using({"compression.type": "snappy"}),
            TransactionalWriter("transactional-compacted", TRANSACTIONAL_RATE, COMPACTED_TRANSACTIONS),
        ]
        self.last = LastWriter("last writer", LEDGERS)
        self.table, self.jobs, self.unclean = TableWriter("table writer"), JobWriter("job writer"), UncleanWriter("unclean writer")
        # DeleteRecords could overtake a reader of its topic. Those with a rack fetch from followers.
        racks = {PLAIN: "east", TRANSACTIONAL: "west", TIERED: "", COMPACTED_TRANSACTIONS: ""}
        self.readers = [Reader(f"live reader of {topic}", topic).using({"client.rack": rack}) for topic, rack in racks.items()]
        self.groups, self.queue = [Group(name) for name in GROUPS], Queue()
        self._members = [GroupMember(f"member {n} of {each.name}", each).using({"group.protocol": GROUPS[each.name]}) for each in self.groups for n in (1, 2)]
        self._workers = [ShareWorker(f"worker {number}", self.queue) for number in (1, 2)]
        self._writers: list[Client] = [*self.plain.values(), *self.transactional, self.table, self.jobs, self.unclean]
        self._clients = [client.using(self.user) for client in (*self._writers, self.last, *self.readers, *self._members, *self._workers)]
        self.intruder, self.streams = Intruder(INTRUDER).using(deployment.client(INTRUDER)), StreamsLoad(deployment)
        self._clients += [self.intruder, self.streams]
        # By partition of the trimmed topic: the first record that DeleteRecords has left.
        self.first_kept: dict[int, Write] = {}

    def start(self) -> None:
        for client in self._clients:
            if client is not self.last:
                client.start()

    def problems(self) -> list[str]:
        return [problem for client in self._clients for problem in client.problems]

    def ledger_writers(self) -> list[Writer]:
        return [*self.plain.values(), *self.transactional, self.last]

    def transactions(self) -> dict[str, Outcome]:
        # Copies, because the writers add transactions meanwhile.
        return {name: outcome for writer in self.transactional for name, outcome in writer.transactions.copy().items()}

    def starts(self, topic: str) -> list[int]:
        """Returns the log start offsets that a topic must have."""
        kept = self.first_kept if topic == TRIMMED else {}
        return [(kept[partition].offset or 0) if partition in kept else 0 for partition in PARTITIONS]

    def progress(self) -> dict[str, int]:
        """Returns counters that grow while the clients are served."""
        writers = (*self.plain.values(), self.jobs, self.unclean)
        return {
            **{writer.name: sum(write.outcome is Outcome.DONE for write in writer.writes) for writer in writers},
            **{writer.name: list(writer.transactions.values()).count(Outcome.DONE) for writer in self.transactional},
            **{f"{read.reader}, {read.partition}": len(read.records) for reader in self.readers for read in reader.reads},
            **{f"group {group.name}, partition {partition}": group.committed.get(partition, 0) for group in self.groups for partition in PARTITIONS},
            **{f"refusals to {action}": self.intruder.refusals[action] for action in Intruder.ACTIONS},
            "table writer": len(self.table.acknowledged),
            "share group": len(self.queue.confirmed_at),
            "streams": self.streams.results,
        }

    def await_progress(self) -> None:
        before, began, slowest = self.progress(), time.monotonic(), list[str]()

        def stalled() -> list[str]:
            if ended := [client.problems for client in self._clients if client.ident is not None and not client.is_alive()]:
                raise Failure(f"a client has ended: {ended}")
            names = [name for name, number in self.progress().items() if number < before[name] + STEPS]
            slowest[:] = names or slowest
            return names

        self._deployment.wait("all clients advance", lambda: not stalled(), lambda: f"These do not: {slowest}")
        if (waited_s := time.monotonic() - began) > SLOW_S:
            self._say(f"  waited {waited_s:.0f} s for {'; '.join(slowest[:3])}")

    def compare_streams(self) -> None:
        before = self.streams.comparisons
        self.streams.compare()
        self._deployment.wait("Streams has all results", lambda: self.streams.comparisons > before or not self.streams.is_alive())

    def stop_writing(self) -> None:
        """The share group goes on, because it has no last record to wait for."""
        finish([*self._writers, self.intruder])
        finish([self.last])
        finish([*self.readers, *self._members])
        self.compare_streams()

    def stop_workers(self) -> None:
        finish(self._workers)
