"""Prints what clients observe of tiered topics: compare.py PORT. test_tier.py runs it on Kafka and on Coreline, and compares the output.

Each record fills a segment, so that both brokers have the same segments. Times are ahead of the clock, because searches also find transaction markers.

Two known differences are avoided: Kafka looks for the largest timestamp only on its disk, and remembers the last tiered offset after it has expired.
"""

import sys
import time
import zlib
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic
from harness.nodes import until
from system.object_store.raw import list_offset, log_start_in_produce

PORT = int(sys.argv[1])
CLIENT = {"bootstrap.servers": f"127.0.0.1:{PORT}", "log_level": 0}
TIERED = {"remote.storage.enable": "true", "segment.bytes": str(1 << 20)}
RECORD = 600_000
FIRST_TIME = int(time.time() * 1000) + 3_000_000
SPECIALS = {"latest": -1, "earliest": -2, "max-timestamp": -3, "earliest-local": -4, "latest-tiered": -5, "earliest-pending-upload": -6}
admin = AdminClient(CLIENT)


def outcome(futures: dict[Any, Any]) -> str:
    try:
        [future.result(60) for future in futures.values()]
    except KafkaException as error:
        return str(error.args[0].name())
    return "ok"


def create(topic: str, settings: dict[str, str]) -> str:
    return outcome(admin.create_topics([NewTopic(topic, 1, 1, config=settings)]))


def alter(topic: str, settings: dict[str, str]) -> None:
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    print(f"alter {topic} {settings}:", outcome(admin.incremental_alter_configs([ConfigResource("topic", topic, incremental_configs=entries)])))


def write(topic: str, numbers: range, is_transactional: bool = False) -> None:
    """In transactions of 2 records, every second is aborted."""
    producer = Producer({**CLIENT, "batch.num.messages": 1, **({"transactional.id": topic} if is_transactional else {})})
    if is_transactional:
        producer.init_transactions(120)
    for number in numbers:
        if is_transactional and number % 2 == 0:
            producer.begin_transaction()
        producer.produce(topic, bytes([number]) * RECORD, timestamp=FIRST_TIME + 10 * (7 if number == 4 else number))
        assert producer.flush(120) == 0
        if is_transactional and number % 2 == 1:
            (producer.abort_transaction if number % 4 == 3 else producer.commit_transaction)(120)


def offsets(topic: str, special: str, is_expected: Callable[[int], bool]) -> None:
    until(f"{special} of {topic} is as expected", lambda: is_expected(list_offset(PORT, topic, SPECIALS[special])), 40)
    print(f"offsets of {topic}:", {name: list_offset(PORT, topic, which) for name, which in SPECIALS.items()})


def read(topic: str, offset: int, isolation: str = "read_committed") -> None:
    settings = {"group.id": "g", "enable.auto.commit": False, "auto.offset.reset": "error", "enable.partition.eof": True, "isolation.level": isolation}
    consumer, found = Consumer({**CLIENT, **settings, "check.crcs": True}), []
    consumer.assign([TopicPartition(topic, 0, offset)])
    while not (message := consumer.poll(120)).error():
        found.append((message.offset(), message.timestamp()[1] - FIRST_TIME, zlib.crc32(message.value())))
    print(f"read {topic} from {offset}, {isolation}:", found, message.error().name())
    consumer.close()


def settings_are_checked() -> None:
    cases = [
        {"cleanup.policy": "compact"},
        {"cleanup.policy": "compact,delete"},
        {"retention.ms": "5", "local.retention.ms": "6"},
        {"retention.ms": "5", "local.retention.ms": "-1"},
        {"retention.ms": "-1", "local.retention.ms": "6"},
        {"retention.bytes": "5", "local.retention.bytes": "6"},
        {"local.retention.bytes": "-3"},
        {"remote.log.copy.disable": "true", "local.retention.ms": "5"},
        {"remote.log.copy.disable": "true"},
        {"remote.copy.lag.ms": "5", "local.retention.ms": "5"},
        {"remote.copy.lag.ms": "6", "local.retention.ms": "5"},
        {"remote.copy.lag.ms": "-1", "remote.copy.lag.bytes": "6"},
        {"remote.copy.lag.ms": "-2"},
        {"remote.copy.lag.bytes": "6", "local.retention.bytes": "5"},
    ]
    for settings in cases:
        print(f"create {settings}:", outcome(admin.create_topics([NewTopic("checked", 1, 1, config={**TIERED, **settings})], validate_only=True)))


def whole_life() -> None:
    print("create t:", create("t", {"segment.bytes": TIERED["segment.bytes"]}))
    write("t", range(12), is_transactional=True)
    offsets("t", "latest", lambda offset: offset == 18)
    alter("t", TIERED)
    offsets("t", "latest-tiered", lambda offset: offset == 15)
    alter("t", {"local.retention.bytes": str(RECORD * 3 // 2)})
    offsets("t", "earliest-local", lambda offset: offset == 15)
    for offset in (0, 4, 5, 16, 19):
        read("t", offset)
    read("t", 0, "read_uncommitted")
    print("searches by time:", [list_offset(PORT, "t", FIRST_TIME + later) for later in (0, 1, 25, 30, 50, 71, 110, 111)])
    print("log start offset in Produce:", log_start_in_produce(PORT, "t"))
    for offset in (4, 99):
        print(f"delete records before {offset}:", outcome(admin.delete_records([TopicPartition("t", 0, offset)])))
    offsets("t", "earliest", lambda offset: offset == 4)
    print("log start offset in Produce:", log_start_in_produce(PORT, "t"))
    read("t", 3)
    print("search by time:", list_offset(PORT, "t", FIRST_TIME))
    alter("t", {"remote.log.copy.disable": "true"})
    alter("t", {"remote.storage.enable": "false"})
    alter("t", {"remote.storage.enable": "false", "remote.log.delete.on.disable": "true"})
    offsets("t", "earliest", lambda offset: offset == 15)


def read_only() -> None:
    print("create r:", create("r", {**TIERED, "local.retention.bytes": str(RECORD * 3 // 2)}))
    write("r", range(6))
    until("r is uploaded", lambda: list_offset(PORT, "r", SPECIALS["latest-tiered"]) == 4)
    offsets("r", "earliest-local", lambda offset: offset == 4)
    alter("r", {"remote.log.copy.disable": "true", "local.retention.bytes": "-2"})
    read("r", 0)
    # Objects expire as a whole, and Coreline's may span segments, so all uploaded records must expire.
    alter("r", {"retention.bytes": str(RECORD // 2)})
    until("the uploaded records have expired", lambda: list_offset(PORT, "r", SPECIALS["earliest"]) == 5)
    read("r", 0)


def delayed() -> None:
    print("create d:", create("d", {**TIERED, "retention.ms": "-1", "remote.copy.lag.ms": "-1", "remote.copy.lag.bytes": str(RECORD * 5 // 2)}))
    write("d", range(8))
    offsets("d", "latest-tiered", lambda offset: offset == 4)
    alter("d", {"remote.copy.lag.ms": "0"})
    offsets("d", "latest-tiered", lambda offset: offset == 6)


settings_are_checked()
whole_life()
read_only()
delayed()
