"""A cluster of Coreline or of Kafka in the three sites. Each site has one voter, and all nodes share the cores of BROKER_CPU."""

import os
import subprocess
from collections.abc import Mapping
from pathlib import Path

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, ClusterMetadata, NewTopic
from harness.nodes import Cluster, Failure, Node, Settings, attempt, run, until
from bench.sites.sites import SITE_OF, Sites, host

VOTERS = (1, 3, 4)
# A site that is lost sends no resets, so clients notice it only by their timeouts.
CLIENT = {
    "socket.timeout.ms": 2000,
    "socket.connection.setup.timeout.ms": 1000,
    "reconnect.backoff.max.ms": 500,
    "topic.metadata.refresh.interval.ms": 1000,
    "log_level": 0,
}
SHARED = {
    "min.insync.replicas": 2,
    "transaction.state.log.min.isr": 2,
    **{f"{topic}.replication.factor": 3 for topic in ("offsets.topic", "transaction.state.log")},
    **{f"{topic}.num.partitions": 6 for topic in ("offsets.topic", "transaction.state.log")},
    # Fast loads must not fill the disk.
    "log.retention.check.interval.ms": 1000,
}


class System(Cluster):
    """The nodes are formatted, and do not run yet."""

    title: str

    def __init__(self, home: Path, sites: Sites, *settings: Settings) -> None:
        home.mkdir()
        super().__init__(home, SHARED, *settings, brokers=list(SITE_OF), controllers=VOTERS, endpoint=lambda n: (host(n), 9092))
        self.sites, self.client = sites, {**CLIENT, "bootstrap.servers": self.servers}
        for n, node in self.nodes.items():
            node.configure({"broker.rack": SITE_OF[n]})
            node.launcher = [*sites.on(n), "taskset", "-c", os.environ["BROKER_CPU"]]
        self.format(*self.ids)
        self._admin = AdminClient(self.client)

    def start_all(self) -> None:
        self.spawn(*self.ids)
        until(f"all brokers of {self.title} serve", lambda: len(self._metadata().brokers) == len(self.ids))

    def _metadata(self) -> ClusterMetadata:
        """Returns what the cluster tells; nothing while it does not respond."""
        self.check_running()
        try:
            return self._admin.list_topics(timeout=2)
        except KafkaException:
            return ClusterMetadata()

    def create_topic(self, name: str, replicas: list[list[int]], config: Mapping[str, str] | None = None) -> None:
        """The first replica of each partition leads."""
        topic = NewTopic(name, len(replicas), replica_assignment=replicas, config=dict(config or {}))
        self._admin.create_topics([topic], request_timeout=60)[name].result()
        until(f"{name} is in sync", lambda: len(self.leaders(name)) == len(replicas) and self.is_in_sync())

    def leaders(self, topic: str) -> list[int]:
        """Returns the leader of each partition, or -1."""
        found = self._metadata().topics.get(topic)
        return [partition.leader for partition in found.partitions.values()] if found else []

    def in_sync(self, topic: str) -> set[int]:
        """Returns the nodes that are in sync in any partition of a topic."""
        found = self._metadata().topics.get(topic)
        return {node for partition in found.partitions.values() for node in partition.isrs} if found else set()

    def is_in_sync(self) -> bool:
        """Returns true if all replicas of all topics are."""
        partitions = [partition for topic in self._metadata().topics.values() for partition in topic.partitions.values()]
        return bool(partitions) and all(len(partition.isrs) == len(partition.replicas) for partition in partitions)

    def elect_uncleanly(self, through: int) -> None:
        """Asks once for leaders of all partitions that have none."""
        attempt("kafka-leader-election", "--bootstrap-server", self.address(through), "--election-type", "unclean", "--all-topic-partitions")


class Coreline(System):
    title = "Coreline"

    def __init__(self, home: Path, sites: Sites) -> None:
        # What a node plans that has one core of a machine to itself.
        memory = {"coreline.journal.bytes": 256 << 20, "coreline.unflushed.bytes": 128 << 20, "queued.max.request.bytes": 128 << 20}
        super().__init__(home, sites, {"coreline.cores": 1}, memory)

    def require_racks(self, racks: int) -> None:
        """Sets the cluster's default, which the transaction log follows, too."""
        default = ("--entity-type", "brokers", "--entity-default")
        run("kafka-configs", "--bootstrap-server", self.servers, "--alter", *default, "--add-config", f"min.insync.racks={racks}")


class KafkaNode(Node):
    # The options of Kafka's own start script, or those for a JVM that is compiled quickly instead of well.
    QUICK = ("-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")
    USUAL = ("-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent")

    def java(self, options: tuple[str, ...], *words: object) -> subprocess.Popen[bytes]:
        common = ("-Xmx1g", "-Djava.awt.headless=true", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", os.environ["KAFKA_CLASSPATH"])
        command = [str(word) for word in (*self.launcher, "setpriv", "--pdeathsig", "KILL", "java", *options, *common, *words)]
        with self.log.open("ab") as log:
            return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)

    def spawn(self) -> None:
        self.process = self.java(self.QUICK if os.environ.get("KAFKA_QUICK") == "1" else ("-Xms1g", *self.USUAL), "kafka.Kafka", self.config)
        self.pid = self.process.pid

    def format(self, cluster_id: str) -> None:
        if self.java(self.QUICK, "kafka.tools.StorageTool", "format", "-t", cluster_id, "-c", self.config).wait() != 0:
            raise Failure(f"Kafka's storage tool has failed\n{self.tail()}")


class Kafka(System):
    title = f"Kafka {os.environ.get('KAFKA_VERSION', '')}"

    def create_node(self, n: int, *settings: Settings) -> Node:
        return KafkaNode(self.home, f"node{n}", *settings)

    def format(self, *ids: int) -> None:
        for node in (self[n] for n in ids):
            assert isinstance(node, KafkaNode)
            node.format(self.cluster_id)
