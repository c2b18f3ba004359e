"""Commits offsets of a group without members."""
import time

from confluent_kafka import KafkaError, KafkaException

WAITING = (KafkaError.NOT_COORDINATOR, KafkaError.COORDINATOR_LOAD_IN_PROGRESS, KafkaError.COORDINATOR_NOT_AVAILABLE)


def commit(consumer, places):
    """Commits, again while the coordinator of a broker that has just started moves or loads: librdkafka leaves that to its user."""
    until = time.monotonic() + 60
    while True:
        try:
            return consumer.commit(offsets=places, asynchronous=False)
        except KafkaException as refused:
            if refused.args[0].code() not in WAITING or time.monotonic() > until:
                raise
            time.sleep(0.1)
