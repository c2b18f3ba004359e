"""A node with the registry for one test, and requests to its REST API."""

import http.client
import json
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness.nodes import Node
from harness.paths import DATA

SETTINGS = ["coreline.http.listener=127.0.0.1:0", "coreline.cores=1", "coreline.journal.bytes=16777216", "group.initial.rebalance.delay.ms=0"]


class Broker(Node):
    def call(self, method: str, path: str, body: object = None) -> tuple[int, Any]:
        """Returns the status and the JSON of the response."""
        connection = http.client.HTTPConnection(self.http_address, timeout=120)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, json.load(response)
        finally:
            connection.close()


@contextmanager
def started(binary: str) -> Iterator[Broker]:
    """Runs a node with empty data."""
    with data_directory() as data, started_on(binary, data) as broker:
        yield broker


def data_directory() -> tempfile.TemporaryDirectory[str]:
    DATA.mkdir(parents=True, exist_ok=True)
    return tempfile.TemporaryDirectory(prefix="serializers-", dir=DATA)


@contextmanager
def started_on(binary: str, data: str) -> Iterator[Broker]:
    """Runs a node, and kills it at the end. Its log is kept beside the data directory."""
    broker = Broker(Path(data).parent, "serializers", f"log.dirs={data}", *SETTINGS, binary=binary)
    broker.log.write_text("")
    try:
        yield broker.start()
    finally:
        broker.end()
