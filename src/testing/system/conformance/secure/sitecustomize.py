"""Gives Python programs the settings with which they reach a secure broker, so that the programs need not know them.

Python runs this file at its start if PYTHONPATH has the directory. Environment: SECURE_USER, SECURE_PASSWORD, SECURE_CA (a file
with the authority of the broker's certificate).
"""
import os
import socket
import sys

sys.dont_write_bytecode = True
# By the name that the programs use: a second copy would take the replacement below for the standard function.
from system.conformance.secure import login  # noqa: E402

USER, PASSWORD, AUTHORITIES = (os.environ[name] for name in ("SECURE_USER", "SECURE_PASSWORD", "SECURE_CA"))


def create_connection(address, timeout=None, **_):
    """Takes the place of the standard function, which the programs without a Kafka client use."""
    return login.connect(address, timeout, USER, PASSWORD, AUTHORITIES)


def secure_librdkafka():
    import confluent_kafka
    import confluent_kafka.admin
    settings = {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": USER,
                "sasl.password": PASSWORD, "ssl.ca.location": AUTHORITIES}

    class Producer(confluent_kafka.Producer):
        def __init__(self, config, *more, **named): super().__init__({**settings, **config}, *more, **named)

    class Consumer(confluent_kafka.Consumer):
        def __init__(self, config, *more, **named): super().__init__({**settings, **config}, *more, **named)

    confluent_kafka.Producer, confluent_kafka.Consumer = Producer, Consumer
    admin = confluent_kafka.admin.AdminClient
    begin = admin.__init__
    admin.__init__ = lambda self, config, **named: begin(self, {**settings, **config}, **named)


def secure_kafka_python():
    import kafka
    import kafka.admin
    settings = {"security_protocol": "SASL_SSL", "sasl_mechanism": "SCRAM-SHA-256", "sasl_plain_username": USER,
                "sasl_plain_password": PASSWORD, "ssl_cafile": AUTHORITIES}
    for kind in (kafka.KafkaConsumer, kafka.KafkaProducer, kafka.admin.KafkaAdminClient):
        kind.DEFAULT_CONFIG.update(settings)


socket.create_connection = create_connection
for secure in (secure_librdkafka, secure_kafka_python):
    try:
        secure()
    except ImportError:
        pass  # this Python does not have the client
