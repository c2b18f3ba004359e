"""kafka-configs moves a cluster whose nodes authenticate by mTLS to a new CA, without a restart, as automation for Kafka does it.

Expected: each change is in effect with its response; a store that would cut a node off is refused; a restarted node joins although
the certificate in its file is no longer trusted; no file and no log has a password or a private key. With --control, nothing changes.
"""

import shutil
import socket
import ssl

from harness.nodes import BINARY, attempt, must, run, until
from harness.cases.three_nodes import CONTROL, Cluster, finish

LISTENERS = {"controller": 1, "nodes": 3, "http": 4}
PASSWORD = "password-of-the-store"


def alter(n: int, listeners: list[str], **settings: object) -> str:
    """Returns the error of kafka-configs, if any."""
    values = [f"listener.name.{listener}.ssl.{name.replace('_', '.')}={value}" for listener in listeners for name, value in settings.items()]
    file = cluster.home / "change.properties"
    file.write_text("\n".join(value.replace("\n", "\\n") for value in values))
    done = attempt("kafka-configs", "--bootstrap-server", cluster.address(n), "--alter", "--broker", n, "--add-config-file", file)
    return (done.stdout + done.stderr) * (done.returncode != 0)


def shows(n: int, listener: str, name: str) -> bool:
    """Returns true if a new connection gets the certificate in a file."""
    context = ssl.create_default_context(cafile=both)
    context.load_cert_chain(cluster.home / name)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    with context.wrap_socket(socket.create_connection(("127.0.0.1", cluster.port(n) + LISTENERS[listener]), 30), server_hostname="127.0.0.1") as connection:
        shown = ssl.DER_cert_to_PEM_cert(connection.getpeercert(binary_form=True) or b"")
    return "".join(shown.split()) in "".join((cluster.home / name).read_text().split())


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", f"coreline.credential.encryption.key={'k' * 40}") as cluster:
    OLD, NEW, NEWER, ALL = "old/127.0.0.1.pem", "new/127.0.0.1.pem", "newer/127.0.0.1.pem", list(LISTENERS)
    home, both = cluster.home, cluster.home / "both.pem"
    for folder in "old", "new":
        run(BINARY, "tls", "init", home / folder, "--host", "127.0.0.1")
    shutil.copytree(home / "new", home / "newer", ignore=shutil.ignore_patterns("127.*"))
    run(BINARY, "tls", "init", home / "newer", "--host", "127.0.0.1", "renamed,127.0.0.1")
    both.write_text((home / "old/ca.pem").read_text() + (home / "new/ca.pem").read_text())
    pack = lambda name: run("openssl", "pkcs12", "-export", "-in", home / name, "-out", home / "new.p12", "-passout", f"pass:{PASSWORD}")
    pack(NEW)
    for n, node in cluster.nodes.items():
        listeners = f"PLAINTEXT://{cluster.address(n)},CONTROLLER://{cluster.address(n, 1)},NODES://{cluster.address(n, 3)}"
        node.configure({"listeners": listeners, "coreline.http.listener": f"https://{cluster.address(n, 4)}", "inter.broker.listener.name": "NODES"})
    cluster.configure("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL,NODES:SSL", "ssl.client.auth=required")
    cluster.configure("ssl.keystore.type=PEM", f"ssl.keystore.location={home / OLD}", "ssl.truststore.type=PEM", f"ssl.truststore.location={home}/old/ca.pem")
    cluster.begin(90)
    until("the cluster has its key", lambda: all("are encrypted with key" in node.output() for node in cluster.nodes.values()))
    assert all(shows(1, listener, OLD) for listener in ALL)
    if CONTROL:
        finish(True, "the nodes show the certificate of their file")

    packed = {"keystore_type": "PKCS12", "keystore_location": home / "new.p12", "keystore_password": PASSWORD}
    refusals = [
        (alter(1, ["nodes"], **packed), "no longer trust"),
        (alter(1, ["controller"], truststore_location=home / "new/ca.pem"), "no longer trust"),
        (alter(1, ["http"], **{**packed, "keystore_password": "wrong"}), "password"),
        (alter(1, ["http"], keystore_location=home / "missing"), "cannot be read"),
        (alter(1, ["http"], keystore_location=home), "regular file"),
        (alter(1, ["plaintext"], **packed), "no listener with TLS"),
    ]
    assert all(expected in error for error, expected in refusals), refusals

    for n in cluster.ids:
        assert not (error := alter(n, ALL, truststore_location=both)), error
    assert "ssl.allow.dn.changes" in alter(1, ["nodes"], keystore_location=home / "newer/renamed.pem")
    pem = (home / NEW).read_text()
    for n, stores in (
        (1, packed),
        (2, packed),
        (3, {"keystore_location": "", "keystore_key": pem, "keystore_certificate_chain": pem[pem.index("-----BEGIN CERT") :]}),
    ):
        assert not (error := alter(n, ALL, **stores)), error
        assert all(shows(n, listener, NEW) for listener in ALL)
    # The same location again has the file read at once.
    pack(NEWER)
    assert not alter(1, ["nodes"], keystore_location=home / "new.p12") and shows(1, "nodes", NEWER)
    for n in cluster.ids:
        assert not (error := alter(n, ALL, truststore_location=home / "new/ca.pem")), error

    for n in cluster.ids:
        cluster.stop(n)
        cluster.start(n)
    cluster.create("orders", [[1, 2, 3], [2, 3, 1], [3, 1, 2]], min_insync_replicas=3)
    assert cluster.produce("orders", [0, 1, 2], 100, 60) == 3 and shows(3, "nodes", NEW)

    described = run("kafka-configs", "--bootstrap-server", cluster.address(1), "--describe", "--broker", 1)
    assert f"listener.name.nodes.ssl.keystore.location={home}/new.p12" in described and "nodes.ssl.keystore.password=null" in described, described
    files = [*home.glob("*.log"), *home.glob("node*/__cluster_metadata-0/*")]
    secrets = PASSWORD, pem[pem.index("PRIVATE KEY-----") :].splitlines()[2]
    exposed = [str(path) for path in files for secret in secrets if secret.encode() in path.read_bytes()]
    keys = ",".join(f"listener.name.http.ssl.{name.replace('_', '.')}" for name in packed)
    must(attempt("kafka-configs", "--bootstrap-server", cluster.address(1), "--alter", "--broker", 1, "--delete-config", keys))
    assert shows(1, "http", OLD)
    finish(not exposed, f"the cluster has changed its CA; files with a secret: {exposed}")
