"""The object stores of test_tier.py. Everything listens on 127.0.0.1."""

import base64
import hmac
import http.client
import json
import os
import random
import ssl
import subprocess
import threading
import time
from collections.abc import Callable
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from harness.stores.mock import Mock, Response
from harness.nodes import reserve_ports, until

PREFIX = "coreline.remote.storage."
KEY, SECRET = "example-key", "example-secret"
# The settings of a user of SeaweedFS who cannot write.
READER = {PREFIX + "access.key.id": "example-reader", PREFIX + "secret.access.key": SECRET}


class Directory:
    def __init__(self, home: Path) -> None:
        self.path, self.away = home / "store", home / "unmounted"
        self.path.mkdir()
        self.settings = {PREFIX + "url": f"file://{self.path}"}

    def set_down(self, is_down: bool) -> None:
        os.rename(*((self.path, self.away) if is_down else (self.away, self.path)))

    def close(self) -> None:
        pass


class Proxied:
    """A server on `port`, behind an HTTPS proxy that delays, drops and answers SlowDown."""

    def __init__(self, home: Path) -> None:
        self.port, self.fault_share, self.is_down, self.ignores_conditions = reserve_ports(), 0.0, False, False
        self.server: subprocess.Popen[bytes] | None = None
        certificate, key = home / "proxy.crt", home / "proxy.key"
        extensions = ["-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:FALSE"]
        request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=proxy", *extensions, "-keyout", str(key), "-out", str(certificate)]
        subprocess.run(request, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        self.settings = {PREFIX + "endpoint": f"https://127.0.0.1:{serve(self.forward, context)}", PREFIX + "ca.file": str(certificate)}

    def launch(self, command: list[str], home: Path, is_ready: Callable[[], bool], **environment: str) -> None:
        log = (home / "store.log").open("w")
        self.server = subprocess.Popen(command, cwd=home, stdout=log, stderr=subprocess.STDOUT, env={**os.environ, **environment})
        try:
            until("the store accepts objects", is_ready)
        except BaseException:
            self.close()
            raise

    def forward(self, request: BaseHTTPRequestHandler, body: bytes) -> Response | None:
        fault = random.choice(["slow down", "drop", "lose", "delay"]) if random.random() < self.fault_share else None
        if self.is_down or fault == "slow down":
            return 503, {}, b"<Error><Code>SlowDown</Code></Error>"
        if fault == "drop":
            return None
        time.sleep(2 if fault == "delay" else 0.02)
        upstream = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        upstream.request(request.command, request.path, body, dict(request.headers))
        response = upstream.getresponse()
        result = response.status, dict(response.headers), response.read()
        upstream.close()
        if self.ignores_conditions and response.status in (409, 412):
            return 200, {"ETag": '"0"', "x-goog-generation": "1"}, b""
        return None if fault == "lose" else result

    def set_down(self, is_down: bool) -> None:
        self.is_down = is_down

    def close(self) -> None:
        if self.server:
            self.server.kill()
            self.server.wait()


class S3(Proxied):
    """SeaweedFS, and a mock of the instance-metadata service."""

    def __init__(self, home: Path) -> None:
        super().__init__(home)
        self.metadata_requests = 0
        users = {"identities": [{"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin", "Read", "Write", "List"]}]}
        reader = {"accessKey": READER[PREFIX + "access.key.id"], "secretKey": SECRET}
        users["identities"].append({"name": "reader", "credentials": [reader], "actions": ["Read", "List"]})
        (home / "users.json").write_text(json.dumps(users))
        (home / "weed").mkdir()
        numbers = {f"{part}.port{kind}": reserve_ports() for part in ("master", "volume", "filer") for kind in ("", ".grpc")}
        ports = [f"-{flag}={port}" for flag, port in numbers.items()]
        self.filer = f"127.0.0.1:{numbers['filer.port']}.{numbers['filer.port.grpc']}"
        command = [os.environ["WEED"], "server", f"-dir={home}/weed", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", *ports]
        command += ["-master.volumeSizeLimitMB=64", "-volume.max=32", "-s3", f"-s3.port={self.port}", f"-s3.port.grpc={reserve_ports()}", "-s3.port.iceberg=0"]
        self.launch([*command, f"-s3.config={home}/users.json"], home, self.create_bucket)
        self.metadata = f"http://127.0.0.1:{serve(self.credentials, None)}"
        self.settings |= {PREFIX + "url": "s3://tiers/some/prefix", PREFIX + "access.key.id": KEY, PREFIX + "secret.access.key": SECRET}

    def create_bucket(self) -> bool:
        create = [
            "curl",
            "-sf",
            "--noproxy",
            "*",
            "-XPUT",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            f"{KEY}:{SECRET}",
            f"http://127.0.0.1:{self.port}/tiers",
        ]
        subprocess.run(create, capture_output=True)
        write = [*create[:-1], "-m5", "-dx", "-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", f"{create[-1]}/ready"]
        # SeaweedFS sometimes accepts the first object, and then none for the 15 s in which it waits for volume servers.
        return all(subprocess.run(write, capture_output=True).returncode == 0 for _ in range(3))

    def credentials(self, request: BaseHTTPRequestHandler, _: bytes) -> Response | None:
        self.metadata_requests += 1
        found = {"AccessKeyId": KEY, "SecretAccessKey": SECRET, "Token": "", "Expiration": "2099-01-01T00:00:00Z"}
        return 200, {}, json.dumps(found).encode() if request.path.endswith("/role") else b"role"


class Gcs(Proxied):
    """A mock of the XML API of Google Cloud Storage. It requires a token with the name of the service account, but does not check its signature."""

    def __init__(self, home: Path) -> None:
        super().__init__(home)
        self.mock, account = Mock(), home / "account.json"
        self.port = serve(self.respond, None)
        account.write_text(json.dumps({"private_key": (home / "proxy.key").read_text(), "private_key_id": "1", "client_email": "test@example.com"}))
        self.settings |= {PREFIX + "url": "gs://tiers/some/prefix", PREFIX + "service.account.file": str(account)}

    def respond(self, request: BaseHTTPRequestHandler, body: bytes) -> Response:
        claims = json.loads(base64.urlsafe_b64decode(request.headers["Authorization"].split(".")[1] + "=="))
        return self.mock.respond(request, body) if claims["iss"] == "test@example.com" else (403, {}, b"")


class Azure(Proxied):
    """Azurite, Microsoft's emulator of Azure Blob Storage."""

    def __init__(self, home: Path) -> None:
        super().__init__(home)
        key = base64.b64encode(SECRET.encode()).decode()
        command = [os.environ["AZURITE"], "--blobHost", "127.0.0.1", "--blobPort", str(self.port), "--inMemoryPersistence", "--disableTelemetry"]
        self.launch(command, home, self.create_container, AZURITE_ACCOUNTS=f"example:{key}")
        self.settings |= {PREFIX + "url": "az://tiers/some/prefix", PREFIX + "access.key.id": "example", PREFIX + "secret.access.key": key}
        self.settings[PREFIX + "endpoint"] += "/example"

    def create_container(self) -> bool:
        headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items()) + "/example/example/tiers\nrestype:container"
        headers["Authorization"] = "SharedKey example:" + base64.b64encode(hmac.digest(SECRET.encode(), signed.encode(), "sha256")).decode()
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=60)
        try:
            connection.request("PUT", "/example/tiers?restype=container", b"", headers)
            return connection.getresponse().status == 201
        except OSError:
            return False
        finally:
            connection.close()


def serve(respond: Callable[[BaseHTTPRequestHandler, bytes], Response | None], tls: ssl.SSLContext | None) -> int:
    """Starts an HTTP server, and returns its port. If `respond` returns None, the connection is closed without a response."""

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def do_GET(self) -> None:
            response = respond(self, self.rfile.read(int(self.headers.get("Content-Length", 0))))
            if response is None:
                self.close_connection = True
                return
            status, headers, body = response
            self.send_response_only(status)
            for name, value in headers.items():
                if name.lower() not in ("content-length", "transfer-encoding"):
                    self.send_header(name, value)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_PUT = do_POST = do_DELETE = do_GET

        def log_message(self, *_: Any) -> None:
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 128

        def handle_error(self, *_: Any) -> None:
            """Nodes are killed in the middle of requests."""

    server = Server(("127.0.0.1", 0), Handler)
    if tls:
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server.server_address[1]
