"""An object store in memory whose reads can hang, for the cases."""

import hashlib
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.cases.three_nodes import Cluster

DATE = "Thu, 01 Jan 2026 00:00:00 GMT"
objects: dict[str, bytes] = {}
# Reads wait while this is cleared.
answers = threading.Event()


def tag(data: bytes) -> str:
    return '"' + hashlib.md5(data).hexdigest() + '"'


class Store(BaseHTTPRequestHandler):
    protocol_version, log_message = "HTTP/1.1", lambda *_: None

    def reply(self, status: int, body: bytes = b"", **more: str) -> None:
        self.send_response(status)
        for name, value in {"Content_Length": str(len(body)), "Last_Modified": DATE, **more}.items():
            self.send_header(name.replace("_", "-"), value)
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        body, old, asked = self.rfile.read(int(self.headers["Content-Length"])), objects.get(self.path), self.headers["If-Match"]
        if self.headers["If-None-Match"] and old is not None or asked and (old is None or tag(old) != asked):
            return self.reply(412)
        objects[self.path] = body
        self.reply(200, ETag=tag(body))

    def do_GET(self) -> None:
        answers.wait()
        if (data := objects.get(self.path)) is None:
            return self.reply(200, b"<ListBucketResult/>") if "list-type" in self.path else self.reply(404)
        first, last = map(int, (self.headers["Range"] or f"bytes=0-{len(data) - 1}")[6:].split("-"))
        self.reply(206 if self.headers["Range"] else 200, data[first : last + 1], ETag=tag(data), Content_Range=f"bytes {first}-{last}/{len(data)}")


def serve(cluster: Cluster) -> None:
    """Starts the store, and configures node 1 for it."""
    store = ThreadingHTTPServer(("127.0.0.1", 0), Store)
    store.handle_error = lambda *_: None
    threading.Thread(target=store.serve_forever, daemon=True).start()
    answers.set()
    remote = ("url=s3://bucket/a", "access.key.id=a", "secret.access.key=b", f"endpoint=http://127.0.0.1:{store.server_port}")
    cluster[1].configure(*("coreline.remote.storage." + each for each in remote))


def uploads() -> int:
    return sum(name.endswith(".data") for name in list(objects))
