"""By default and with coreline.mirror.allowed.paths, a mirror cannot use the key store of a node, and errors tell nothing about other files.

The source requires client certificates. The node's own key is in tls/, and a copy for mirrors in allowed/. A mirror that named the
node's key while that was allowed must stop. With --control, the setting is `*`, and every path works.
"""

import shutil
from harness.nodes import BINARY, attempt, run, wait_for
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

KEY = "coreline.mirror.allowed.paths"
old, new = pair()
tls, allowed, wrong = new.home / "tls", new.home / "allowed", []


def expect(what, holds, seen=""):
    if not holds:
        wrong.append(f"{what} ({seen})")


def mirror(*words, key=None, more=""):
    """Returns whether a command has succeeded, and what it has printed."""
    config = new.home / "source.properties"
    stores = f"ssl.keystore.type=PEM\nssl.keystore.location={key}\nssl.truststore.type=PEM\nssl.truststore.location={allowed}/ca.pem\n"
    config.write_text(f"security.protocol=SSL\n{stores}{more}")
    done = attempt(BINARY, "mirror", *words, "--from", old.address(1, 3), "--source-config", config, "--bootstrap-server", new.address(1))
    return done.returncode == 0, done.stdout + done.stderr


def status():
    return attempt(BINARY, "status", "--bootstrap-server", new.address(1)).stdout


with old, new:
    run(BINARY, "tls", "init", tls, "--host", "127.0.0.1", "--days", 20)
    (own,) = (file for file in tls.iterdir() if not file.name.startswith("ca"))
    allowed.mkdir(), shutil.copy(own, allowed / "key.pem"), shutil.copy(tls / "ca.pem", allowed)
    for name, target in {"inside": "key.pem", "outside": own, "dangling": tls / "missing", "up": tls}.items():
        (allowed / name).symlink_to(target)
    listeners = f"PLAINTEXT://{old.address(1)},CONTROLLER://{old.address(1, 1)},SSL://{old.address(1, 3)}"
    stores = {"ssl.keystore.type": "PEM", "ssl.keystore.location": own, "ssl.truststore.type": "PEM", "ssl.truststore.location": tls / "ca.pem"}
    protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SSL:SSL"
    old.configure(f"listeners={listeners}", protocols, "ssl.client.auth=required", stores)
    old.begin(), new.begin()
    old.create("orders", [[1]]), old.produce("orders", [0] * 5, 10)
    succeeded, said = mirror("plan", key=own)
    expect("by default, the node's key is refused", not succeeded and KEY in said, said)
    trust = new.home / "trust.properties"
    trust.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={tls}/ca.pem\n")
    said = attempt(BINARY, "mirror", "plan", "--from", old.address(1, 3), "--source-config", trust, "--bootstrap-server", new.address(1)).stderr
    expect("by default, a trust store can be anywhere", "the request to the source" in said and KEY not in said, said)
    new.stop(1), new.configure({KEY: "*"}), new.start(1)
    expect("with *, any file can be named", *mirror("create", "m", key=own))
    expect("the mirror copies", wait_for(lambda: new.readable("orders") == 5, 30))
    new.stop(1), old.produce("orders", [0] * 5, 10)
    new.configure({KEY: "*" if CONTROL else allowed}), new.start(1)
    if not CONTROL:
        expect("the status names the setting", wait_for(lambda: KEY in status(), 30), status())
        for entity in ("--entity-default",), ("--entity-name", 1):
            change = ("--alter", "--entity-type", "brokers", *entity, "--add-config", f"{KEY}=/")
            expect("no API changes the setting", attempt("kafka-configs", *change, "--bootstrap-server", new.address(1)).returncode != 0)
        names = [own, tls / "missing", allowed / ".." / "tls" / own.name]
        links = [allowed / "outside", allowed / "dangling", allowed / "up" / own.name, allowed / "up" / "missing", allowed / "missing"]
        for words in ("plan",), ("create", "other"), ("alter", "m"), ("reverse", "back"):
            for files in names, links:
                results = {mirror(*words, key=file) for file in files}
                expect(f"{words[0]} has one refusal for all files", len(results) == 1 and all(not ok and KEY in said for ok, said in results), results)
        jaas = f'org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required clientId=a clientSecret=b ssl.keystore.type=PEM ssl.keystore.location="{allowed}/outside";'
        oauth = f"security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://{old.address(1, 3)}/\n"
        succeeded, said = mirror("plan", key=allowed / "key.pem", more=f"{oauth}sasl.jaas.config={jaas}\n")
        expect("a link in a JAAS option is refused", not succeeded and KEY in said, said)
        expect("the mirror with the node's key has stopped", new.readable("orders") == 5)
    expect("a link within the directory works", *mirror("alter", "m", key=allowed / ("outside" if CONTROL else "inside")))
    expect("the status warns of its certificate", wait_for(lambda: "(mirror m) expires within 20 days" in status(), 30), status())
    expect("the mirror continues", wait_for(lambda: new.readable("orders") == 10, 30))
finish(not wrong, "; ".join(wrong) or "the mirror has used only the files that it may")
