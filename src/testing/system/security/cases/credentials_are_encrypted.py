"""With a key, no file of a node and no backup has a credential, and the credentials work through each step of a rotation.

3 nodes get a first user, a second user and a mirror's password without a key. Rolling restarts then add a key, and replace it.
One node has only the previous key for a while. Last, a single node is restored from the backup: with the key, and with a new one.

Expected: what secrets.md says. With --control, there is never a key, and the program must find the credentials in the files.
"""

import base64
import hashlib
import hmac
import json
import shutil
from pathlib import Path

import requests
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient
from harness.nodes import BINARY, attempt, http_get, run, until
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import attach_store, status

KEY, OLD = "coreline.credential.encryption.key", "coreline.credential.encryption.old.keys"
A, B = (base64.b64encode(letter * 32).decode() for letter in (b"a", b"b"))
SCRAM = "org.apache.kafka.common.security.scram.ScramLoginModule required"
MIRROR_PASSWORD, SALT = "password-of-the-mirror", b"salt-of-the-first-user"
SALTED = hashlib.pbkdf2_hmac("sha256", b"first", SALT, 4096)
# The server key of the first user, and the mirror's password as text and as a list of numbers.
SECRETS = [hmac.digest(SALTED, b"Server Key", "sha256"), MIRROR_PASSWORD.encode(), ",".join(map(str, MIRROR_PASSWORD.encode())).encode()]


def with_scram(cluster: Cluster) -> None:
    """Adds a listener with SCRAM, and the HTTP listener."""
    for n, node in cluster.nodes.items():
        listeners = f"PLAINTEXT://{cluster.address(n)},CONTROLLER://{cluster.address(n, 1)},SASL_PLAINTEXT://{cluster.address(n, 3)}"
        node.configure({"listeners": listeners, "sasl.enabled.mechanisms": "SCRAM-SHA-256", "coreline.http.listener": cluster.address(n, 4)})


def gets_in(cluster: Cluster, n: int, user: str) -> tuple[bool, bool]:
    """Tries a user, whose password is the name, by Kafka's protocol and by HTTP."""
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-256", "sasl.username": user, "sasl.password": user}
    try:
        by_kafka = bool(AdminClient({**cluster.client(), **login, "bootstrap.servers": cluster.address(n, 3)}).list_topics(timeout=5))
    except KafkaException:
        by_kafka = False
    return by_kafka, requests.get(f"http://{cluster.address(n, 4)}/console/topics", auth=(user, user), timeout=60).ok


def all_get_in(cluster: Cluster) -> None:
    for n in cluster.running:
        for user in "first", "second":
            until(f"{user} gets in at node {n}", lambda: gets_in(cluster, n, user) == (True, True), 30)


def exposed(*folders: Path) -> list[str]:
    found = []
    for path in (path for folder in folders for path in folder.rglob("*")):
        try:
            found += [str(path)] * (path.is_file() and any(secret in path.read_bytes() for secret in SECRETS))
        except FileNotFoundError:
            continue
    return found


def states(cluster: Cluster, n: int) -> set[str]:
    lines = http_get(cluster.address(n, 2), "/metrics").splitlines()
    return {line.split('state="')[1].split('"')[0] for line in lines if line.startswith("coreline_credentials{") and not line.endswith(" 0")}


def restart(cluster: Cluster, n: int, key: str | None, old: str | None = None) -> None:
    cluster[n].configure({KEY: key, OLD: old})
    cluster.stop(n)
    cluster.start(n)


def copy_more(count: int) -> None:
    assert source.produce("orders", [0], 100) == 1
    until("the mirror copies", lambda: cluster.readable("orders", 3) == count, 90)


with Cluster("coreline.cores=1", "coreline.journal.preallocate=off", *BACKUPS) as cluster, Cluster(*ONE, count=1) as source:
    source.cluster_id = "bmV3LWNsdXN0ZXItMDAwMQ"
    encoded = [base64.b64encode(value).decode() for value in (SALT, SALTED)]
    cluster.format_flags = ["--add-scram", f'SCRAM-SHA-256=[name=first,salt="{encoded[0]}",saltedpassword="{encoded[1]}",iterations=4096]']
    store, metadata = attach_store(cluster), [node.data / "__cluster_metadata-0" for node in cluster.nodes.values()]
    for each in cluster, source:
        with_scram(each)
        each.begin(90)
    source.run("user", "create", "mirror", input=MIRROR_PASSWORD)
    source.create("orders", [[1]])
    settings = cluster.home / "source.properties"
    settings.write_text(
        f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\nsasl.jaas.config={SCRAM} username="mirror" password="{MIRROR_PASSWORD}";'
    )
    cluster.run("mirror", "create", "m", "--from", source.address(1, 3), "--source-config", settings, "--no-acls")
    cluster.run("user", "create", "second", input="second")
    copy_more(1)
    after_backups(cluster)
    assert all(exposed(folder) for folder in [store, *metadata]), "the search finds nothing"
    if CONTROL:
        finish(True, "without a key, all nodes and the backup have the credentials")

    for key, old in (A, None), (B, A):
        for n in cluster.ids:
            restart(cluster, n, key, old)
            all_get_in(cluster)
        until("all credentials have the key", lambda: all(states(cluster, n) == {"active_key"} for n in cluster.ids), 60)
        until("no node has a plain credential", lambda: not exposed(*metadata), 30)
    after_backups(cluster, 2)
    run(BINARY, "backup", "purge", "--config", cluster[1].config, "--all")
    until("no backup has a plain credential", lambda: not exposed(store), 120)

    restart(cluster, 3, A)
    until("status names the credentials", lambda: 'password of user "second"' in status(cluster)[1] and status(cluster)[0] != 0, 30)
    assert cluster.health(3, "ready") == 503 and gets_in(cluster, 3, "second") == (False, False)
    for n in 3, 2, 1:
        restart(cluster, n, B)
    all_get_in(cluster)
    copy_more(2)
    cluster.run("user", "set-password", "second", input="second")
    until("the cluster is healthy", cluster.is_healthy, 90)
    after_backups(cluster, 2)
    assert not exposed(store, *metadata) and not [node.log for node in cluster.nodes.values() if B in node.log.read_text()]
    cluster.kill(*cluster.ids)

    for key in B, None:
        with Cluster(*ONE, count=1) as restored:
            with_scram(restored)
            shutil.copytree(store, restored.home / "store")
            restored.configure({"coreline.remote.storage.url": f"file://{restored.home}/store", KEY: key or "n" * 40})
            plan = json.loads(run(BINARY, "restore", "--config", restored[1].config, "--execute", "--force", "--json"))
            named = " ".join(plan["credentials_to_set_again"])
            assert [word in named for word in ('"first"', '"second"', "mirror m")] == [key is None] * 3, named
            restored.start(1)
            until("all records are restored", lambda: restored.readable("orders", 3) == 2, 60)
            if key is None:
                until("status names the credentials", lambda: "mirror m" in status(restored)[1], 30)
                for user in "first", "second":
                    until(
                        "the password is set",
                        lambda: attempt(BINARY, "user", "set-password", user, "--bootstrap-server", restored.servers, input=user).returncode == 0,
                        30,
                    )
                restored.run("mirror", "alter", "m", "--from", source.address(1, 3), "--source-config", settings)
                until("all credentials are readable", lambda: states(restored, 1) == {"active_key"}, 30)
            all_get_in(restored)
    finish(True, "the credentials were encrypted, rotated and restored, and worked all the time")
