"""Each login by a client certificate must be in the audit log, at a Kafka listener and at the HTTP listener, and so must a refused one.

With --control, the clients show no certificate, which is no login.
"""

import socket
import ssl
import struct
from contextlib import suppress

from system.security.audit_events import read, validate
from harness.nodes import BINARY, attempt, run, until, wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

PORTS = {"kafka": 3, "http": 4}
# ApiVersions, and a page. The response proves that the node has seen the end of the handshake.
REQUESTS = {"kafka": struct.pack(">ihhih", 10, 18, 0, 0, -1), "http": b"GET /health/live HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"}


def is_served(service: str, certificate: str) -> bool:
    context = ssl.create_default_context(cafile=home / "own/ca.pem")
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    if not CONTROL:
        context.load_cert_chain(home / certificate)
    with (
        suppress(OSError),
        context.wrap_socket(socket.create_connection(("127.0.0.1", cluster.port(1) + PORTS[service]), 60), server_hostname="127.0.0.1") as link,
    ):
        link.sendall(REQUESTS[service])
        return bool(link.recv(1))
    return False


def logins() -> list[tuple[str, ...]]:
    events = read(cluster.address(1), "--kind", "login")
    return sorted((e["dst_endpoint"]["svc_name"], e["status"], e["auth_protocol"], e["user"]["name"], e["src_endpoint"]["ip"]) for e in events)


with Cluster(*ONE, "coreline.audit.enable=true", "ssl.keystore.type=PEM", "ssl.truststore.type=PEM", "ssl.client.auth=requested", count=1) as cluster:
    home = cluster.home
    run(BINARY, "tls", "init", home / "own", "--host", "127.0.0.1", "--client", "alice")
    run(BINARY, "tls", "init", home / "other", "--host", "127.0.0.1", "--client", "mallory")
    cluster.configure(
        f"listeners=PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},SSL://{cluster.address(1, 3)}",
        f"coreline.http.listener=https://{cluster.address(1, 4)}",
        f"ssl.keystore.location={home}/own/127.0.0.1.pem",
        f"ssl.truststore.location={home}/own/ca.pem",
        "listener.name.http.ssl.client.auth=requested",
        "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/",
    )
    cluster.begin(90)
    until("the log exists", lambda: attempt(BINARY, "audit", "--bootstrap-server", cluster.address(1)).returncode == 0)
    served = [is_served(service, certificate) for service in PORTS for certificate in ("own/alice.pem", "other/mallory.pem")]
    assert served == [True, CONTROL] * 2, served
    # The name in a refused certificate proves nothing, so its event has none.
    expected = [(service, status, "TLS", user, "127.0.0.1") for service in sorted(PORTS) for status, user in (("Failure", ""), ("Success", "alice"))]
    wait_for(lambda: logins() == expected, 3 if CONTROL else 30)
    validate(read(cluster.address(1)))
    finish(logins() == ([] if CONTROL else expected), f"the logins are {logins()}")
