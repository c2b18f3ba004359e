"""Kafka's own tools, in Java, change key stores and trust stores, and manage ACLs for groups.

`kafka-configs` moves a listener with mTLS to a new CA, with stores from `keytool`, and uses that listener itself. `kafka-acls` allows
one group and denies another, lists that, and removes it. With --control, the tools only list.
"""

# tests: rotating jvm

from pathlib import Path

from system.security.group_members import ENABLE, SOURCE, User, secured
from harness.nodes import BINARY, attempt, run, until
from harness.cases.three_nodes import CONTROL, finish

PASSWORD, PREFIX = "password-of-the-store", "listener.name.mtls.ssl."


def java(tool: str, *words: object, by: Path | None = None) -> tuple[bool, str]:
    """Runs a tool, through the listener with mTLS if it has a file with settings. Returns whether it has succeeded, and its output."""
    server = ["--bootstrap-server", cluster.address(1, 4), "--command-config", by] if by else ["--bootstrap-server", cluster.address(1)]
    done = attempt(SOURCE.parent / "scripts/kafka", "tool", tool, *server, *words)
    return done.returncode == 0, done.stdout + done.stderr


def must(tool: str, *words: object, by: Path | None = None) -> str:
    is_done, output = java(tool, *words, by=by)
    assert is_done, (words, output)
    return output


def settings(**values: object) -> str:
    return ",".join(f"{PREFIX}{name.replace('_', '.')}={value}" for name, value in values.items())


def client(own: str, trusted: str) -> Path:
    file = home / f"{own}-{trusted}.properties"
    stores = f"ssl.keystore.type=PEM\nssl.keystore.location={home}/{own}/admin.pem\nssl.truststore.type=PEM\nssl.truststore.location={home}/{trusted}/ca.pem\n"
    file.write_text(f"security.protocol=SSL\n{stores}")
    return file


def gets_in(file: Path) -> bool:
    return attempt(BINARY, "topic", "list", "--bootstrap-server", cluster.address(1, 4), "--command-config", file).returncode == 0


with secured("ssl.keystore.type=PEM", "ssl.truststore.type=PEM", "ssl.client.auth=required", "ssl.principal.mapping.rules=RULE:^CN=(.*)$/$1/") as cluster:
    home, broker = cluster.home, ("--entity-type", "brokers", "--entity-name", 1)
    for name in "old", "new":
        run(BINARY, "tls", "init", home / name, "--host", "127.0.0.1", "--client", "admin")
    cluster.configure(
        f"listeners=PLAINTEXT://{cluster.address(1)},CONTROLLER://{cluster.address(1, 1)},APPS://{cluster.address(1, 3)},MTLS://{cluster.address(1, 4)}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,APPS:SASL_PLAINTEXT,MTLS:SSL",
        {"ssl.keystore.location": home / "old/127.0.0.1.pem", "ssl.truststore.location": home / "old/ca.pem"},
        {"coreline.http.listener": None, "coreline.http.proxy": None},
    )
    cluster.begin(90)
    cluster.create("pay-in", [[1]])
    if CONTROL:
        listed = must("configs", "--describe", *broker, by=client("old", "old")) + must("acls", "--list")
        finish(PREFIX not in listed and "Group:" not in listed, "the tools list nothing")

    run("openssl", "pkcs12", "-export", "-in", home / "new/127.0.0.1.pem", "-out", home / "key.p12", "-passout", f"pass:{PASSWORD}")
    source = "-srckeystore", home / "key.p12", "-srcstorepass", PASSWORD
    run("keytool", "-importkeystore", *source, "-destkeystore", home / "key.jks", "-deststoretype", "JKS", "-deststorepass", PASSWORD)
    run("keytool", "-importcert", "-noprompt", "-file", home / "new/ca.pem", "-keystore", home / "trust.p12", "-storetype", "PKCS12", "-storepass", PASSWORD)
    keys = {"keystore_type": "JKS", "keystore_location": home / "key.jks", "keystore_password": PASSWORD, "key_password": PASSWORD}
    trust = {"truststore_type": "PKCS12", "truststore_location": home / "trust.p12", "truststore_password": PASSWORD}
    is_done, refusal = java("configs", "--alter", *broker, "--add-config", settings(**{**keys, "keystore_password": "wrong"}))
    assert not is_done and "Invalid stores for listener" in refusal, refusal
    must("configs", "--alter", *broker, "--add-config", settings(**keys), by=client("old", "old"))
    # Kafka once required all passwords again with each change.
    must("configs", "--alter", *broker, "--add-config", settings(**trust), by=client("old", "new"))
    described = must("configs", "--describe", *broker, by=client("new", "new"))
    assert f"{PREFIX}keystore.location={home}/key.jks sensitive=false" in described and PASSWORD not in described, described
    assert f"{PREFIX}keystore.password=null sensitive=true" in described and not gets_in(client("old", "new")), described
    must("configs", "--alter", *broker, "--delete-config", ",".join(PREFIX + name.replace("_", ".") for name in keys | trust))
    assert gets_in(client("old", "old")) and not gets_in(client("new", "new"))

    must("configs", "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", f"{ENABLE}=true")
    cluster.run("role", "add", "payments", "bob")
    users = [User(cluster, "ada", groups=["payments"]), User(cluster, "bob"), User(cluster, "eve", groups=["payments", "interns"]), User(cluster, "max")]
    acl = "--allow-principal Group:payments --deny-principal Group:interns --operation Describe --topic pay- --resource-pattern-type prefixed".split()
    must("acls", "--add", *acl)
    until("the ACLs apply", lambda: [user.sees("pay-in") for user in users] == [True, True, False, False], 30)
    listed = must("acls", "--list", "--principal", "Group:interns")
    assert "principal=Group:interns, host=*, operation=DESCRIBE, permissionType=DENY" in listed and "Group:payments" not in listed, listed
    must("acls", "--remove", "--force", *acl)
    until("the ACLs are gone", lambda: not any(user.sees("pay-in") for user in users), 30)
    finish("Group:" not in cluster.run("acl", "list"), "the tools have changed both stores, and the rights of groups")
