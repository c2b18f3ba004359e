"""One node that takes backups twice a second, for the cases that restore earlier times."""

import json
import shutil
import time

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, run, wait_for
from harness.cases.three_nodes import Cluster
from harness.cases.with_store import data, up

BACKUPS = ["coreline.backup.interval.ms=500", "coreline.backup.delete.delay.ms=0", "auto.create.topics.enable=false"]
TIERED = {"remote_storage_enable": "true", "local_retention_ms": 200, "retention_ms": -1, "file_delete_delay_ms": 0}


def after_backups(cluster: Cluster, count: int = 1) -> str:
    """Waits for backups that begin after this call, and returns the time of the last one."""

    def newest() -> int:
        report = json.loads(run(BINARY, "tier", "status", "--config", cluster[1].config, "--json"))
        return (report["backup"] or {}).get("time_ms") or 0

    for _ in range(count):
        now_ms = time.time() * 1000
        assert wait_for(lambda: newest() > now_ms, 60)
    return str(newest())


def point_in_time(cluster: Cluster) -> str:
    """Returns a time to restore. Thinning may drop its backup, so those before it have the same contents."""
    return after_backups(cluster, 5)


def restore(cluster: Cluster, *flags: str) -> None:
    cluster.kill(1)
    shutil.rmtree(cluster[1].data)
    run(BINARY, "restore", "--config", cluster[1].config, "--execute", "--force", *flags)
    assert up(cluster)


def alter(cluster: Cluster, topic: str, *settings: str) -> None:
    cluster.run("topic", "alter", topic, "--accept-loss", *[word for setting in settings for word in ("--config", setting)])


def write(cluster: Cluster, topic: str, values: list[str], partition: int = 0) -> None:
    producer = Producer(cluster.client(batch_num_messages=1))
    for value in values:
        producer.produce(topic, value.encode(), partition=partition)
    assert producer.flush(30) == 0


def read(cluster: Cluster, topic: str, partition: int = 0) -> list[str]:
    consumer = Consumer(cluster.client(group_id="reader", enable_auto_commit=False, enable_partition_eof=True))
    consumer.assign([TopicPartition(topic, partition, -2)])
    values = []
    while (record := consumer.poll(30)) is not None and not record.error():
        values.append(record.value().decode())
    assert record is not None and record.error().code() == KafkaError._PARTITION_EOF, record and record.error()
    consumer.close()
    return values


def delete_before(cluster: Cluster, topic: str, offset: int) -> None:
    admin = AdminClient(cluster.client())
    for deletion in admin.delete_records([TopicPartition(topic, 0, offset)]).values():
        deletion.result()


def copies(cluster: Cluster, value: str) -> int:
    """Returns the number of tiered objects that have a value."""
    count = 0
    for path in data(cluster):
        try:
            count += value.encode() in path.read_bytes()
        except FileNotFoundError:
            continue
    return count
