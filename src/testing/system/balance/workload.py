"""The clients of test_balance.py: idempotent and transactional producers, and a consumer group."""

from confluent_kafka import Consumer

from harness.checkers.checker import History, Outcome, Read, check
from harness.checkers.clients import CLIENT, LAST, LEADERS, PLAIN, TOPICS, Client, LastWriter, PlainWriter, Reader, TransactionalWriter
from system.balance.fleet import Fleet

# Records per second of each producer.
RATE = 50


class GroupReader(Client):
    """Reads all topics as the member of a group, and commits its offsets while the group's coordinator moves."""

    def __init__(self) -> None:
        super().__init__("group member")
        self.reads = {(topic, index): Read(self.name, f"{topic}-{index}", []) for topic in TOPICS for index in range(len(LEADERS))}

    def work(self) -> None:
        settings = {"group.id": "readers", "group.protocol": "consumer", "auto.offset.reset": "earliest", "auto.commit.interval.ms": 200}
        consumer = Consumer({**CLIENT, **settings, "isolation.level": "read_committed"})
        consumer.subscribe(list(TOPICS))
        unfinished = set(self.reads)
        while unfinished and self.left_s() > 0:
            for message in consumer.consume(500, 0.5):
                if message.error() is not None:
                    self.complain(str(message.error()))
                    continue
                at, value = (message.topic(), message.partition()), message.value().decode().partition("|")[0]
                self.reads[at].records.append((message.offset(), value))
                if value.startswith(LAST):
                    unfinished.discard(at)
        if unfinished:
            self.complain(f"did not reach the end of {sorted(unfinished)}")
        consumer.close()


class StrictWriter(TransactionalWriter):
    """A transaction that fails is a client error here: the balancer must not cause any."""

    def _insist(self, action):
        error = super()._insist(action)
        if error is not None:
            self.complain(str(error))
        return error


class Workload:
    """Runs from its creation until `check`."""

    def __init__(self, fleet: Fleet) -> None:
        for topic in TOPICS:
            fleet.run("topic", "create", topic, "--partitions", str(len(LEADERS)), "--replication-factor", "3")
        self._plain, self._group = PlainWriter("plain", PLAIN, RATE), GroupReader()
        self._transactional = [StrictWriter(f"transactional-{number}", RATE) for number in range(2)]
        for client in (self._plain, *self._transactional, self._group):
            client.start()

    def check(self) -> str:
        """Stops the clients, reads everything again, and returns a summary. Fails if anything is wrong."""
        last, readers = LastWriter("last writer"), [Reader("last reader", topic) for topic in TOPICS]
        writers = [self._plain, *self._transactional, last]
        for client in (*writers, self._group, *readers):
            client.finish()
            if client.ident is None:
                client.start()
            client.join()
        transactions = {name: outcome for writer in self._transactional for name, outcome in writer.transactions.items()}
        writes = [write for writer in writers for write in writer.writes]
        reads = [*self._group.reads.values(), *(read for reader in readers for read in reader.reads)]
        wrong = [problem for client in (*writers, self._group, *readers) for problem in client.problems]
        wrong += map(str, check(History(writes, transactions, reads, topics={}, told={}, led=set())))
        assert not wrong, f"{len(wrong)} violations: " + "\n".join(wrong[:20])
        committed = list(transactions.values()).count(Outcome.DONE)
        return f"{len(writes)} records and {committed} committed transactions: nothing lost or doubled, and no client error"
