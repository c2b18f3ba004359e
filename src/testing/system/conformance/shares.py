#!/usr/bin/env python3
"""Runs the ShareConsumer of confluent-kafka against a broker, and prints what must be the same on every broker: shares.py HOST:PORT."""

import sys
import time

from confluent_kafka import AcknowledgeType, Producer, ShareConsumer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

NAME, RECORDS = "ps-queue", 300
servers = {"bootstrap.servers": sys.argv[1]}
admin = AdminClient(servers)
earliest = ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
for done in admin.incremental_alter_configs([ConfigResource("group", NAME, incremental_configs=[earliest])]).values():
    done.result()
admin.create_topics([NewTopic(NAME, 3, 1)])[NAME].result()
producer = Producer({**servers, "compression.type": "lz4", "enable.idempotence": True})
for number in range(RECORDS):
    producer.produce(NAME, str(number), str(number))
assert producer.flush(60) == 0

deliveries: dict[int, list[int]] = {}
errors: set[str] = set()
deadline = time.monotonic() + 200
with ShareConsumer({**servers, "group.id": NAME, "share.acknowledgement.mode": "explicit"}) as consumer:
    consumer.subscribe([NAME])
    # Every tenth record is released once, and the one after it is rejected.
    while sum(map(len, deliveries.values())) < RECORDS + RECORDS // 10:
        assert time.monotonic() < deadline, deliveries
        for message in consumer.poll(0.2):
            number = int(message.value())
            deliveries.setdefault(number, []).append(message.delivery_count())
            first = {0: AcknowledgeType.RELEASE, 1: AcknowledgeType.REJECT}.get(number % 10, AcknowledgeType.ACCEPT)
            consumer.acknowledge(message, first if message.delivery_count() == 1 else AcknowledgeType.ACCEPT)
        errors.update(str(error) for error in consumer.commit_sync().values() if error)
print(len(deliveries), "records, errors", sorted(errors))
print(sorted({(number % 10, tuple(counts)) for number, counts in deliveries.items()}))
