"""Writes numbered records with acks=all while a command restarts the brokers, and then reads all records of all replicas.

    ledger.py HOST:PORT,… FILE COMMAND…

FILE keeps the number of acknowledged records, so each call also checks those of the calls before it. See test_rolling.py.
"""

import subprocess
import sys
import time
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from confluent_kafka.cimpl import NewTopic

from harness.checkers import replicas

TOPIC, PARTITIONS = "ledger", 6
WITHIN_S = 120


def value(number: int) -> bytes:
    """Returns the record that belongs at offset `number // PARTITIONS` of partition `number % PARTITIONS`."""
    return f"{number}|{'x' * (number % 2000)}".encode()


def write(servers: str, first: int, command: list[str]) -> int:
    """Returns the number after the last record. All records are acknowledged by then."""
    errors: list[KafkaError] = []

    def delivered(error: KafkaError | None, _: Message) -> None:
        if error is not None:
            errors.append(error)

    producer, number = Producer({"bootstrap.servers": servers, "log_level": 0, "enable.idempotence": True}), first
    with subprocess.Popen(command) as restarting:
        while restarting.poll() is None:
            producer.produce(TOPIC, value(number), partition=number % PARTITIONS, on_delivery=delivered)
            producer.poll(0)
            number += 1
            time.sleep(0.002)  # limits the load
    if restarting.returncode != 0:
        sys.exit("the brokers were not restarted")
    if (waiting := producer.flush(WITHIN_S)) or errors:
        sys.exit(f"{waiting + len(errors)} records were not acknowledged: {errors[:3]}")
    return number


def check_records(servers: str, total: int) -> None:
    consumer = Consumer({"bootstrap.servers": servers, "log_level": 0, "group.id": TOPIC, "auto.offset.reset": "error", "check.crcs": True})
    consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in range(PARTITIONS)])
    missing, end = set(range(total)), time.monotonic() + WITHIN_S
    while missing and time.monotonic() < end:
        for message in consumer.consume(1000, 0.5):
            partition, offset = message.partition(), message.offset()
            if message.error() is not None or partition is None or offset is None:
                raise KafkaException(message.error())
            number = offset * PARTITIONS + partition
            if message.value() != value(number):
                sys.exit(f"{TOPIC}-{partition} has another record than number {number} at offset {offset}")
            missing.discard(number)
    consumer.close()
    if missing:
        sys.exit(f"{len(missing)} of {total} acknowledged records are lost; the first is number {min(missing)}")


def check_replicas(servers: list[str], total: int) -> None:
    for partition in range(PARTITIONS):
        name, end = f"{TOPIC}-{partition}", len(range(partition, total, PARTITIONS))
        found = {server: replicas.read_to(server, name, 0, end, WITHIN_S) for server in servers}
        for server, replica in found.items():
            wrong = f"it ends at offset {replica.end} instead of {end}" if replica.end != end else replicas.difference(found[servers[0]], replica)
            if wrong:
                sys.exit(f"{name} on {server}: {wrong}; the last error: {replica.error}")


def main(servers: str, file: Path, command: list[str]) -> None:
    if not file.exists():
        admin = AdminClient({"bootstrap.servers": servers, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3, config={"segment.bytes": "1048576"})])[TOPIC].result(WITHIN_S)
        file.write_text("0")
    before = int(file.read_text())
    total = write(servers, before, command)
    file.write_text(str(total))
    check_records(servers, total)
    check_replicas(servers.split(","), total)
    print(f"{total - before} records were acknowledged during these restarts; all 3 replicas have all {total}, once and in order", file=sys.stderr)


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]), sys.argv[3:])
