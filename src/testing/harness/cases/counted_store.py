"""A bucket whose requests are recorded, for the cases about costs. It is a mock of S3, or with STORE=s3 SeaweedFS at 20 ms a request."""

import atexit
import os
import re
import shutil
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from urllib.parse import unquote

from harness.cases.three_nodes import Cluster
from harness.stores.mock import Mock, Response
from harness.stores.stores import KEY, PREFIX, S3, SECRET, serve

Respond = Callable[[BaseHTTPRequestHandler, bytes], Response | None]


@dataclass
class Request:
    method: str
    path: str
    sent_bytes: int
    # The number of names in the response, if it is a listing.
    names: int | None

    @property
    def is_of_records(self) -> bool:
        """True for a chunk, a pack or a tiered object, but not for an index."""
        return self.names is None and bool(re.search(r"backup/\d+/\d+-(?!ffff)|\.data|\.page", self.path))


class CountedStore:
    """Becomes the object store of all nodes of a cluster."""

    def __init__(self, cluster: Cluster) -> None:
        self.requests: list[Request] = []
        # Is called before each read of records.
        self.before_read: Callable[[], object] = lambda: None
        self.objects: set[str] = set()
        if os.environ.get("STORE") == "s3":
            cluster.configure(self.seaweedfs(cluster.home.parent))
        else:
            mock = Mock()
            port = serve(lambda request, body: self.record(mock.respond, request, body), None)
            settings = {"url": "s3://tiers/prefix", "endpoint": f"http://127.0.0.1:{port}", "access.key.id": KEY, "secret.access.key": SECRET}
            cluster.configure({PREFIX + name: value for name, value in settings.items()})

    def seaweedfs(self, parent: Path) -> dict[str, str]:
        record = self.record

        class Recorded(S3):
            def forward(self, request: BaseHTTPRequestHandler, body: bytes) -> Response | None:
                return record(super().forward, request, body)

        home = Path(tempfile.mkdtemp(prefix="seaweedfs-", dir=parent))
        atexit.register(shutil.rmtree, home)
        server = Recorded(home)
        atexit.register(server.close)
        return server.settings

    def record(self, respond: Respond, request: BaseHTTPRequestHandler, body: bytes) -> Response | None:
        seen = Request(request.command, unquote(request.path), len(body), 0 if "list-type" in request.path else None)
        if seen.method == "GET" and seen.is_of_records:
            self.before_read()
        response = respond(request, body)
        if response and seen.names is not None:
            seen.names = len(re.findall(rb"<Key>|<CommonPrefixes>", response[2]))
        if seen.method == "PUT":
            self.objects.add(seen.path)
        elif seen.method == "DELETE":
            self.objects.discard(seen.path)
        self.requests.append(seen)
        return response

    def during(self, action: Callable[[], object]) -> tuple[list[Request], float]:
        """Returns the requests that were made during an action, and its seconds."""
        first, began = len(self.requests), time.monotonic()
        action()
        return self.requests[first:], time.monotonic() - began
