"""The driver of scripts/bench/leader-changes: leader_changes.py ROUNDS BROKER_CPU LOAD_CPU

A producer sends one record with acks=1 each millisecond, and waits for its response. If a node refuses it, the producer tries the other
nodes at once, so that no backoff of a client hides the broker's time. The pause is the longest time between two acknowledgements.
Without a change, it shows the noise of the machine. The nodes are shut down in turn, so some are the active controller, too.
"""

import os
import signal
import sys
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import cycle, islice, pairwise
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from threading import Event
from typing import NamedTuple

from bench.producing import ProduceConnection, encode_batch, encode_request
from bench.reads.systems import Coreline, Options
from confluent_kafka import ElectionType, KafkaException, TopicPartition
from harness.nodes import Failure, until
from harness.paths import DATA

TOPIC = "orders"
INTERVAL_S = 0.001
# The records before and after a change.
MARGIN = 100


class Acknowledgement(NamedTuple):
    at: float
    node: int
    offset: int


class SteadyProducer:
    def __init__(self, cluster: Coreline, partition: int) -> None:
        self.acknowledged: list[Acknowledgement] = []
        self.ending = Event()
        self._cluster, self._request = cluster, encode_request(TOPIC, {partition: encode_batch([os.urandom(100)])[0]}, 1)
        self._connections: dict[int, ProduceConnection] = {}

    def run(self) -> None:
        leader = 1
        while not self.ending.wait(INTERVAL_S):
            for node in sorted(self._cluster.ids, key=lambda node: node != leader):
                if (offset := self._write(node)) is not None:
                    self.acknowledged.append(Acknowledgement(time.monotonic(), node, offset))
                    leader = node
                    break
        for connection in self._connections.values():
            connection.close()

    def _write(self, node: int) -> int | None:
        try:
            if node not in self._connections:
                self._connections[node] = ProduceConnection(self._cluster.port(node), TOPIC)
            self._connections[node].send(self._request)
            (result,) = self._connections[node].receive()
        except ConnectionError:
            if connection := self._connections.pop(node, None):
                connection.close()
            return None
        return None if result.error else result.base_offset


class Cluster(Coreline):
    def elect(self, partition: int) -> None:
        with suppress(KafkaException):
            self._admin.elect_leaders(ElectionType.PREFERRED, [TopicPartition(TOPIC, partition)]).result()

    def pause_ms(self, partition: int, change: Callable[[], object], leaders: set[int]) -> float:
        """Repeats `change` until one of `leaders` acknowledges the records."""
        producer = SteadyProducer(self, partition)

        def write_some() -> None:
            goal = len(producer.acknowledged) + MARGIN
            until("the producer writes", lambda: len(producer.acknowledged) >= goal or writing.done(), pause=0.02)

        def has_changed() -> bool:
            change()
            write_some()
            return writing.done() or producer.acknowledged[-1].node in leaders

        with ThreadPoolExecutor(1) as pool:
            writing = pool.submit(producer.run)
            try:
                write_some()
                until(f"one of the nodes {leaders} leads", has_changed, 30)
            finally:
                producer.ending.set()
            writing.result()
        pairs = list(pairwise(producer.acknowledged))
        if reused := [later for earlier, later in pairs if later.offset <= earlier.offset]:
            raise Failure(f"acknowledged records are lost: node {reused[0].node} has assigned offset {reused[0].offset} again")
        return 1000 * max(later.at - earlier.at for earlier, later in pairs)


def one_round(cluster: Cluster, node: int) -> dict[str, float]:
    """Takes a node's partition from it, and gives it back."""
    partition = node - 1
    unchanged_ms = cluster.pause_ms(partition, lambda: None, {node})
    shutdown_ms = cluster.pause_ms(partition, lambda: cluster.stop(*{node} & set(cluster.running)), set(cluster.ids) - {node})
    cluster[node].start()
    until(f"node {node} is in sync", lambda: cluster.in_sync(TOPIC) == cluster.ids, pause=0.05)
    election_ms = cluster.pause_ms(partition, lambda: cluster.elect(partition), {node})
    return {"Controlled shutdown": shutdown_ms, "Preferred election": election_ms, "None": unchanged_ms}


def main(rounds: int, broker_cpu: int, load_cpu: int) -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    os.sched_setaffinity(0, {load_cpu})
    DATA.mkdir(parents=True, exist_ok=True)
    # A new node would fill its journal with zeros during the first rounds.
    settings = ["auto.leader.rebalance.enable=false", f"coreline.journal.bytes={16 << 20}"]
    options = Options(systems=[], only="", runs=1, mib=0, warmup=0, broker_cpu=broker_cpu, load_cpu=load_cpu, tls=False, settings=settings)
    pauses_ms: defaultdict[str, list[float]] = defaultdict(list)
    with TemporaryDirectory(prefix="bench-leader-changes-", dir=DATA) as home, Cluster(Path(home), 3, options) as cluster:
        cluster.launch()
        cluster.create(TOPIC, len(cluster.ids))
        for node in islice(cycle(cluster.ids), rounds):
            for change, pause_ms in one_round(cluster, node).items():
                print(f"node {node}, {change.lower()}: {pause_ms:.1f} ms", file=sys.stderr)
                pauses_ms[change].append(pause_ms)
    print(f"| change of leader | pause: p50 of {rounds} | maximum |\n| --- | ---: | ---: |")
    for change, values in pauses_ms.items():
        print(f"| {change} | {median(values):,.1f} ms | {max(values):,.1f} ms |")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
