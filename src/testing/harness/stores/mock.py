"""An object store in memory, with the part of the XML APIs of S3 and Google Cloud Storage that brokers use. It checks no signatures."""

import threading
import time
from collections import defaultdict
from http.server import BaseHTTPRequestHandler
from urllib.parse import parse_qs, unquote, urlsplit

Response = tuple[int, dict[str, str], bytes | memoryview]
LISTING_MAX = 1000


class Mock:
    def __init__(self) -> None:
        self.objects: dict[str, tuple[bytes, int]] = {}
        # The names in each folder. Those of folders end with a slash.
        self.folders: defaultdict[str, set[str]] = defaultdict(set)
        self.lock = threading.Lock()
        self.discards_data = False
        self.delay, self.generation, self.read_bytes, self.written_bytes, self.deletions = 0.0, 1, 0, 0, 0

    def put(self, key: str, body: bytes) -> None:
        self.generation += 1
        self.objects[key] = body, self.generation
        while key:
            folder = key[: key.rfind("/", 0, -1) + 1]
            if key[len(folder) :] in self.folders[folder]:
                break
            self.folders[folder].add(key[len(folder) :])
            key = folder

    def delete(self, key: str) -> None:
        del self.objects[key]
        while key and not self.folders.get(key):
            folder = key[: key.rfind("/", 0, -1) + 1]
            self.folders[folder].remove(key[len(folder) :])
            key = folder

    def listing(self, prefix: str, after: str) -> bytes:
        names = sorted(name for name in self.folders.get(prefix, ()) if name > after)
        folder = "<CommonPrefixes><Prefix>{}{}</Prefix></CommonPrefixes>"
        file = "<Contents><Key>{}{}</Key><Size>0</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        entries = "".join((folder if name.endswith("/") else file).format(prefix, name) for name in names[:LISTING_MAX])
        more = f"<NextContinuationToken>{names[LISTING_MAX - 1]}</NextContinuationToken>" if len(names) > LISTING_MAX else ""
        return f"<ListBucketResult>{entries}{more}</ListBucketResult>".encode()

    def version(self, key: str) -> dict[str, str]:
        generation = self.objects[key][1]
        return {"ETag": f'"{generation:x}"', "x-goog-generation": str(generation), "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}

    def respond(self, request: BaseHTTPRequestHandler, body: bytes) -> Response:
        time.sleep(self.delay)
        url, headers = urlsplit(request.path), request.headers
        key, query = unquote(url.path)[1:].partition("/")[2], {name: values[0] for name, values in parse_qs(url.query).items()}
        with self.lock:
            if "list-type" in query:
                return 200, {}, self.listing(query.get("prefix", ""), query.get("continuation-token", ""))
            if request.command == "PUT":
                now = self.version(key) if key in self.objects else {"ETag": "", "x-goog-generation": "0"}
                if headers["Authorization"].startswith("Bearer "):
                    # Google Cloud Storage ignores entity tags in writes.
                    is_met = headers["x-goog-if-generation-match"] in (None, now["x-goog-generation"])
                else:
                    is_met = headers["If-Match"] in (None, now["ETag"]) and not (headers["If-None-Match"] and key in self.objects)
                if not is_met:
                    return 412, {}, b"<Error><Code>PreconditionFailed</Code></Error>"
                self.put(key, b"" if self.discards_data and key.endswith(".data") else body)
                self.written_bytes += len(body)
                return 200, self.version(key), b""
            if key not in self.objects:
                return 404, {}, b"<Error><Code>NoSuchKey</Code></Error>"
            if request.command == "DELETE":
                self.delete(key)
                self.deletions += 1
                return 204, {}, b""
            whole = memoryview(self.objects[key][0])
            if not headers["Range"]:
                return 200, self.version(key), whole
            first, last = map(int, headers["Range"].removeprefix("bytes=").split("-"))
            part = whole[first : last + 1]
            self.read_bytes += len(part)
            return 206, {**self.version(key), "Content-Range": f"bytes {first}-{first + len(part) - 1}/{len(whole)}"}, part
