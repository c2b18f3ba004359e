"""A policy applies to every way of creating or changing a topic, and blocks neither internal topics nor the care of old ones.

The active controller is no broker, and its file lacks the brokers' defaults, as is usual.

Expected: each violation is refused with its rule. With --control, the policy only warns: nothing is refused, and the log has the rule.
"""

import socket
import struct
import warnings
from collections.abc import Callable

import requests
from confluent_kafka import ConsumerGroupTopicPartitions, KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import attach_store, cli

PREFIX = "coreline.policy.all."
RULES = ["prefixes=*", "name.pattern=[a-z.-]+", "replication.factor=2..", "min.insync.replicas=2..", "partitions=..2", "retention.ms=..86400000"]


def command(*words: object) -> str:
    return str(cli(*words, "--bootstrap-server", cluster.servers)[1])


def replace_settings() -> str:
    warnings.simplefilter("ignore", DeprecationWarning)
    try:
        next(iter(admin.alter_configs([ConfigResource("topic", "good", {"min.insync.replicas": "1"})]).values())).result()
    except KafkaException as error:
        return str(error)
    return ""


def create_automatically() -> str:
    """Metadata has no message, so the log must have the rule."""
    answer = lambda: str(admin.list_topics("Auto", timeout=20).topics["Auto"].error)
    return cluster[1].output() if "POLICY_VIOLATION" in until("the topic is decided", lambda: "LEADER_NOT" not in (text := answer()) and text) else ""


def join_streams_group() -> str:
    """Returns the response to a StreamsGroupHeartbeat whose changelog has 1 replica."""
    admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("app")])["app"].exception()  # creates the topic of the coordinators
    text = lambda value: bytes([len(value) + 1]) + value.encode()
    changelog = text("app-changelog") + struct.pack(">ih", 0, 1) + b"\1\0"
    topology = b"\1" + bytes(4) + b"\2" + text("0") + b"\2" + text("good") + b"\1\2" + changelog + b"\1\1\1\0\0"
    body = text("app") + text("thread") + bytes(10) + struct.pack(">i", 60000) + topology + b"\1\1\1" + text("instance") + b"\xff\1\1\1\0\0"
    request = struct.pack(">hhih", 88, 0, 1, -1) + b"\0" + body

    def send(n: int) -> bytes:
        with socket.create_connection(("127.0.0.1", cluster.port(n)), 30) as connection, connection.makefile("rb") as reader:
            connection.sendall(struct.pack(">i", len(request)) + request)
            return reader.read(int.from_bytes(reader.read(4), "big"))

    return repr(until("a coordinator responds", lambda: next((response for response in map(send, cluster.brokers) if response[9:11] == bytes(2)), None)))


def mirror() -> str:
    told = command("mirror", "create", "m", "--from", source.servers, "--no-acls", "--topics", "wide")
    return told + command("mirror", "describe", "m")


def by_http(path: str, **content: object) -> str:
    return str(requests.post(f"http://{cluster.address(2, 4)}{path}", timeout=60, **content).text)


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off") as cluster, Cluster(*ONE, count=1) as source:
    # Node 1 is the only controller, and the others are the brokers.
    cluster.brokers, cluster.servers, source.cluster_id = [2, 3], f"{cluster.address(2)},{cluster.address(3)}", "bmV3LWNsdXN0ZXItMDAwMQ"
    cluster.configure({"controller.quorum.voters": f"1@{cluster.address(1, 1)}", "default.replication.factor": 2})
    attach_store(cluster)
    cluster[1].configure({"process.roles": "controller", "listeners": f"CONTROLLER://{cluster.address(1, 1)}", "min.insync.replicas": None})
    for n in cluster.brokers:
        http = {"coreline.http.listener": cluster.address(n, 4), "coreline.http.console.actions": "on", "coreline.http.proxy": "true"}
        cluster[n].configure({"process.roles": "broker", "listeners": f"PLAINTEXT://{cluster.address(n)}", "log.retention.hours": 1}, http, *BACKUPS[:2])
    cluster.begin(90)
    source.begin(90)
    source.create("wide", [[1]] * 3)
    admin = AdminClient(cluster.client(2, allow_auto_create_topics=True))
    cluster.run("topic", "create", "Old", "--partitions", 3, "--replication-factor", 1, "--config", "retention.ms=-1", "--config", "coreline.topic.trash.ms=1d")
    cluster.run("setting", "set", *(PREFIX + rule for rule in RULES + ["mode=warn"] * CONTROL))
    assert "..86400000" in cluster.run("setting", "list")

    # What must work: a topic with the brokers' defaults, internal topics, and the care of the old topic.
    cluster.run("topic", "create", "good")
    assert '"id"' in until("a schema is registered", lambda: '"id"' in (text := by_http("/subjects/s/versions", json={"schema": '"int"'})) and text)
    cluster.run("topic", "alter", "Old", "--config", "retention.ms=30d", "--config", "segment.ms=1d")
    after_backups(cluster)
    cluster.run("topic", "delete", "Old")
    cluster.run("topic", "undelete", "Old")

    def undelete_as_another() -> str:
        cluster.run("topic", "delete", "Old")
        return command("topic", "undelete", "Old", "--as", "Older")

    paths: list[tuple[str, str, Callable[[], str]]] = [
        ("CreateTopics", "replication.factor=2..", lambda: command("topic", "create", "thin", "--replication-factor", 1)),
        ("auto-creation", "name.pattern", create_automatically),
        ("Streams", "replication.factor=2..", join_streams_group),
        ("CreatePartitions", "partitions=..2", lambda: command("topic", "alter", "good", "--partitions", 3)),
        ("IncrementalAlterConfigs", "retention.ms=..86400000", lambda: command("topic", "alter", "good", "--config", "retention.ms=2d")),
        ("AlterConfigs", "min.insync.replicas=2..", replace_settings),
        ("reassignment", "replication.factor=2..", lambda: command("topic", "alter", "good", "--replication-factor", 1)),
        ("mirror", "partitions=..2", mirror),
        ("restore", "partitions=..2", lambda: command("restore", "--config", cluster[2].config, "--topic", "Old", "--as", "restored", "--execute")),
        ("undelete", "name.pattern", undelete_as_another),
        ("console", "partitions=..2", lambda: by_http("/console/actions/create-topic", data={"topic": "web", "partitions": 3, "step": "apply"})),
        ("REST proxy", "partitions=..2", lambda: by_http(f"/v3/clusters/{cluster.cluster_id}/topics", json={"topic_name": "rest", "partitions_count": 3})),
    ]
    told = {name: (rule, attempt()) for name, rule, attempt in paths}
    wrong = {name: text[:300] for name, (rule, text) in told.items() if (PREFIX + rule in text) == CONTROL}
    topics = {name for name in admin.list_topics(timeout=20).topics if not name.startswith("_")}
    is_logged = ("mode=warn" if CONTROL else "refused a change") in cluster[1].output() and cluster.metric(1, "coreline_policy_violations_total") >= 10
    finish(
        not wrong and is_logged and (CONTROL or topics == {"good"}), f"{len(paths)} paths; unexpected: {wrong}; topics: {sorted(topics)}; logged: {is_logged}"
    )
