"""An idempotent producer of librdkafka must keep its epoch while one leader after the other is paused until it is replaced.

With a new epoch, it sends all that is not acknowledged again, and what had arrived is stored twice. --control: no node is paused.
"""

# tests: long=4

import itertools
import logging
import signal
import threading

from confluent_kafka import ElectionType, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.nodes import until

PARTITIONS, PAUSES = 240, 9


class EpochCounter(logging.Handler):
    count = 0

    def emit(self, record: logging.LogRecord) -> None:
        self.count += "bumped epoch" in record.getMessage()


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off") as cluster:
    cluster.begin()
    cluster.create("orders", [[(p + n) % 3 + 1 for n in range(3)] for p in range(PARTITIONS)])
    acknowledged: list[str] = []
    stop, log, epochs = threading.Event(), logging.Logger("producer"), EpochCounter()
    log.addHandler(epochs)
    producer = Producer(cluster.client(enable_idempotence=True, debug="eos", logger=log) | {"log_level": 7})

    def application() -> None:
        for n in itertools.takewhile(lambda _: not stop.wait(0.001), itertools.count()):
            producer.produce("orders", str(n), partition=n % PARTITIONS, on_delivery=lambda error, sent: error or acknowledged.append(sent.value().decode()))
            producer.poll(0)

    def leads(node: int, through: int) -> bool:
        partitions = cluster.partitions("orders", through)
        return not partitions or any(leader == node for leader, _ in partitions)

    thread = threading.Thread(target=application, daemon=True)
    thread.start()
    admin = AdminClient(cluster.client())
    for node in itertools.islice(itertools.cycle(cluster.ids), PAUSES):
        count = len(acknowledged)
        until("records are written", lambda: len(acknowledged) > count + 1000)
        if not CONTROL:
            cluster[node].signal(signal.SIGSTOP)
            until("other brokers lead", lambda: not leads(node, node % 3 + 1))
            cluster[node].signal(signal.SIGCONT)
            until("all replicas are in sync", cluster.is_healthy)
            admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition("orders", p) for p in range(PARTITIONS)]).exception()
    stop.set()
    thread.join()
    assert producer.flush(60) == 0
    stored = cluster.run("consume", "orders", "--exit").split()
finish(
    sorted(stored) == sorted(acknowledged) and not epochs.count,
    f"{len(acknowledged)} records are acknowledged, {len(stored)} stored; {epochs.count} new epochs",
)
