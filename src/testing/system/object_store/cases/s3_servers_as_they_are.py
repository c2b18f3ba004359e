"""With an S3 server that behaves as real ones do, a node must either work or refuse to start. The argument picks one:

rate     429 for a second write of an object within 1 s: the documented limit of Google Cloud Storage and Cloudflare R2
lock     400 for a PUT without a checksum header: Amazon S3 with a default retention of Object Lock
checksum 501 for a PUT with a checksum header: servers that do not implement it
quotes   412 for an ETag in quotes, although it is the right one: reported of Ceph RGW and DigitalOcean Spaces
region   301 for all requests: Amazon S3, if the bucket is not in us-east-1 and no region is set

Expected: the records are readable, uploaded and backed up. For `quotes` and `region`, exit code 2 at startup is right, too.
With --control, the server has no such habit.
"""

# tests: rotating argument=rate; rotating argument=lock; rotating argument=quotes; rotating argument=region; rotating argument=checksum

import hashlib
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlparse
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

HABIT, objects, written = None if CONTROL else next((word for word in sys.argv[1:] if word[0] != "-"), "rate"), {}, {}
tag = lambda body: f'"{hashlib.md5(body).hexdigest()}"'


class Server(BaseHTTPRequestHandler):
    def answer(self):
        url, head, body = urlparse(self.path), self.headers, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        key, prefix, old = url.path[3:], parse_qs(url.query).get("prefix", [""])[0], objects.get(url.path[3:])
        if HABIT == "region":
            return 301, b"", {}
        if prefix:
            names = {prefix + "".join(name[len(prefix) :].partition("/")[:2]) for name in list(objects) if name.startswith(prefix)}
            rows = (
                f"<CommonPrefixes><Prefix>{n}</Prefix></CommonPrefixes>"
                if n[-1] == "/"
                else f"<Contents><Key>{n}</Key><Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                for n in sorted(names)
            )
            return 200, f"<ListBucketResult>{''.join(rows)}</ListBucketResult>".encode(), {}
        if self.command == "DELETE":
            return 204, objects.pop(key, b"")[:0], {}
        if self.command == "GET":
            if old is None or "Range" not in head:
                return (404, b"", {}) if old is None else (200, old, {"ETag": tag(old)})
            first, last = map(int, head["Range"][6:].split("-"))
            return 206, old[first : last + 1], {"Content-Range": f"bytes {first}-{last}/{len(old)}"}
        if HABIT == "lock" and not any(name.lower().startswith(("content-md5", "x-amz-checksum-")) for name in head):
            return 400, b"", {}
        if HABIT == "checksum" and "x-amz-checksum-sha256" in head:
            return 501, b"<Error><Code>NotImplemented</Code></Error>", {}
        accepted = [tag(old).strip('"')] + [tag(old)] * (HABIT != "quotes") if old is not None else []
        if "If-None-Match" in head and accepted or "If-Match" in head and head["If-Match"] not in accepted:
            return 412, b"", {}
        if HABIT == "rate" and time.time() - written.get(key, 0) < 1:
            return 429, b"", {}
        objects[key], written[key] = body, time.time()
        return 200, b"", {"ETag": tag(body)}

    def do_GET(self):
        status, body, headers = self.answer()
        self.send_response_only(status)
        for name, value in {**headers, "Content-Length": len(body), "Last-Modified": "Thu, 01 Jan 2026 00:00:00 GMT"}.items():
            self.send_header(name, value)
        self.end_headers(), self.wfile.write(body)

    do_PUT, do_DELETE, protocol_version = do_GET, do_GET, "HTTP/1.1"


with Cluster(*ONE, "remote.log.manager.task.interval.ms=3000", "coreline.backup.interval.ms=5000", count=1) as cluster:
    threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", cluster.port(2)), Server).serve_forever, daemon=True).start()
    store = {"url": "s3://b/p", "endpoint": f"http://{cluster.address(2)}", "access.key.id": "id", "secret.access.key": "secret"}
    cluster[1].configure(*(f"coreline.remote.storage.{name}={value}" for name, value in store.items()))
    cluster.format(1), cluster.spawn(1)
    wait_for(lambda: cluster.health(1, "ready") == 200 or cluster[1].exit_code(), 30)
    if cluster[1].exit_code():
        finish(cluster[1].exit_code() == 2 and HABIT in ("quotes", "region"), "the node refuses to start")
    cluster.create("history", [[1]], remote_storage_enable="true", local_retention_ms=1000, retention_ms=-1)
    assert cluster.produce("history", [0] * 50, 1000) == 50
    time.sleep(25)
    count, size = cluster.readable("history"), cluster.metric(1, "kafka_server_brokertopicmetrics_remotelogsizebytes")
    has_backup = cluster.metric(1, "coreline_backup_age_seconds") < 20
finish(count == 50 and size > 50_000 and has_backup, f"{count} of 50 records are readable, {size:.0f} bytes are tiered, backup: {has_backup}")
