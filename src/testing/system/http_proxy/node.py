"""Starts nodes that have the REST proxy, and sends HTTP requests to them."""

import base64
import http.client
import json
import shutil
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from harness import nodes
from harness.paths import DATA

V2 = "application/vnd.kafka.v2+json"
# Anything that takes longer hangs.
PATIENCE_S = 60
DEFAULTS = {
    "coreline.http.listener": "127.0.0.1:0",
    "coreline.http.proxy": "true",
    "coreline.cores": "1",
    "coreline.journal.bytes": str(16 << 20),
    "offsets.topic.num.partitions": "3",
    "group.initial.rebalance.delay.ms": "0",
    "group.consumer.min.heartbeat.interval.ms": "100",
    "group.consumer.heartbeat.interval.ms": "100",
}

eventually = partial(nodes.until, seconds=PATIENCE_S, pause=0.02)


def media_type(format: str) -> str:
    return f"application/vnd.kafka.{format}.v2+json"


@dataclass
class Response:
    status: int
    headers: http.client.HTTPMessage
    text: str

    @property
    def json(self) -> Any:
        return json.loads(self.text)

    @property
    def error(self) -> tuple[int, int]:
        """The status and the error code."""
        return self.status, self.json["error_code"]


@dataclass
class Http:
    """A client that opens a connection for each request. The password of a user is its name with `-secret`."""

    address: str
    user: str | None = None

    def connect(self) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.address, timeout=PATIENCE_S)

    def send(self, method: str, path: str, body: Any = None, content_type: str | None = None, headers: dict[str, str] | None = None) -> Response:
        """Sends a dictionary as JSON, and other bodies as they are."""
        fields = {"Content-Type": content_type or ("application/json" if "/v3/" in path else V2), **(headers or {})}
        if self.user:
            fields["Authorization"] = "Basic " + base64.b64encode(f"{self.user}:{self.user}-secret".encode()).decode()
        connection = self.connect()
        try:
            connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, fields)
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read().decode())
        finally:
            connection.close()

    def ok(self, method: str, path: str, body: Any = None, content_type: str | None = None) -> Any:
        response = self.send(method, path, body, content_type)
        assert response.status in (200, 201, 204), f"{method} {path}: {response.status} {response.text}"
        return response.json if response.text else None

    def v3(self) -> str:
        return f"/v3/clusters/{self.ok('GET', '/v3/clusters')['data'][0]['cluster_id']}"

    def create_topic(self, name: str, partitions: int = 1, **configs: object) -> None:
        """The names of `configs` have _ for each dot."""
        settings = [{"name": key.replace("_", "."), "value": str(value)} for key, value in configs.items()]
        self.ok("POST", f"{self.v3()}/topics", {"topic_name": name, "partitions_count": partitions, "configs": settings})

    def produce(self, topic: str, values: Sequence[object], partition: int | None = None) -> Any:
        return self.ok("POST", f"/topics/{topic}", {"records": [{"value": value, "partition": partition} for value in values]}, media_type("json"))["offsets"]

    def consumer(self, group: str, topics: Sequence[str] = (), settings: dict[str, object] | None = None) -> str:
        """Returns the path of a new instance, which by default reads JSON from the beginning."""
        created = self.ok("POST", f"/consumers/{group}", {"format": "json", "auto.offset.reset": "earliest", **(settings or {})})
        path: str = created["base_uri"].removeprefix(f"http://{self.address}")
        if topics:
            self.ok("POST", f"{path}/subscription", {"topics": topics})
        return path

    def read(self, consumer: str, count: int) -> list[Any]:
        """Reads until there are at least `count` records."""
        records: list[Any] = []

        def more() -> bool:
            records.extend(self.ok("GET", f"{consumer}/records?timeout=100"))
            return len(records) >= count

        eventually(f"{count} records", more)
        return records


def new_home() -> Path:
    DATA.mkdir(parents=True, exist_ok=True)
    return Path(tempfile.mkdtemp(prefix="http-proxy-", dir=DATA))


def stored(node: nodes.Node, topic: str) -> list[Any]:
    """Reads a topic with the native protocol."""
    return [json.loads(line) for line in node.run("consume", topic, "--exit", "--json").split("\n") if line]


class Node(nodes.Node):
    """A single node in a temporary directory."""

    def __init__(self, settings: dict[str, str] | None = None, launcher: Sequence[str] = ()) -> None:
        self.home = new_home()
        super().__init__(self.home, "node", DEFAULTS, settings or {})
        self.launcher = launcher

    @property
    def http(self) -> Http:
        return Http(self.http_address)

    def close(self) -> None:
        """Fails if the node has ended by itself."""
        if self.process:
            self.kill()
        shutil.rmtree(self.home)
