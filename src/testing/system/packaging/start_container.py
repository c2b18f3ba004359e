"""Starts an image with Testcontainers for Python, prints its address, and removes it at the end of the input."""

import sys

from testcontainers.community.kafka import KafkaContainer

kafka = KafkaContainer(sys.argv[1])
with kafka.with_kraft() if sys.argv[2] == "kraft" else kafka:
    print(kafka.get_bootstrap_server(), flush=True)
    sys.stdin.read()
