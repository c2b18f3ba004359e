"""Logs in with access tokens, good and bad ones: python oauth.py HOST:PORT NODES DIRECTORY.

Starts a node with a listener for OAUTHBEARER, and is the identity provider itself: DIRECTORY gets its keys. Prints what clients are
told, which must be the same on every broker: one that knows nothing but the protocol, librdkafka, and Kafka's and Coreline's tools.
NODES is the script that runs the node, scripts/kafka or nodes/control.py. Environment: KAFKA (path of scripts/kafka), CORELINE_BIN.
"""
import base64
import json
import os
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path

from system.conformance.secure import login
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

HOST, PORT = sys.argv[1].rsplit(":", 1)
RUNNER, DIRECTORY = sys.argv[2], Path(sys.argv[3]).resolve()
CONTROLLER, TOKENS = int(PORT) + 1, int(PORT) + 2  # the ports of the other listeners
PACKAGE = "org.apache.kafka.common.security.oauthbearer"
MODULE = f"{PACKAGE}.OAuthBearerLoginModule required;"
LIFETIME_S, PATIENCE_S = 600, 60


def say(*words):
    print(*words, flush=True)


# ---- the identity provider ----

def openssl(*arguments, given=b""):
    return subprocess.run(["openssl", *map(str, arguments)], input=given, capture_output=True, check=True).stdout


def encoded(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def key(name): return DIRECTORY / f"{name}.pem"


def make_keys():
    """Returns the key set. `other` is not in it."""
    for name in ("rsa", "other"):
        openssl("genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", key(name))
    openssl("genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", key("ec"))
    modulus = openssl("rsa", "-in", key("rsa"), "-noout", "-modulus").decode().strip().removeprefix("Modulus=")
    point = openssl("pkey", "-in", key("ec"), "-pubout", "-outform", "DER")[-64:]
    return {"keys": [
        {"kty": "RSA", "kid": "rsa", "use": "sig", "n": encoded(bytes.fromhex(modulus)), "e": "AQAB"},
        {"kty": "EC", "kid": "ec", "use": "sig", "crv": "P-256", "x": encoded(point[:32]), "y": encoded(point[32:])}]}


def numbers(signature):
    """Returns the two numbers of a signature by a curve as tokens have them: 32 bytes each, instead of a sequence in DER."""
    found, at = b"", 2
    for _ in range(2):
        size = signature[at + 1]
        found += signature[at + 2:at + 2 + size].lstrip(b"\0").rjust(32, b"\0")
        at += 2 + size
    return found


def sign(text, algorithm, by):
    pss = ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:-1"] if algorithm == "PS256" else []
    if algorithm == "none":
        return b""
    signature = openssl("dgst", "-sha256", "-sign", key(by), *pss, given=text.encode())
    return numbers(signature) if algorithm == "ES256" else signature


def token(algorithm="RS256", by="rsa", kid="rsa", **claims):
    """Makes a token, which is good for ten minutes unless its claims say something else. None removes a claim."""
    now = int(time.time())
    claims = {"sub": "alice", "iat": now - 3600, "exp": now + LIFETIME_S, "aud": "kafka", "iss": "conformance", **claims}
    parts = {"alg": algorithm, "kid": kid}, claims
    text = ".".join(encoded(json.dumps({name: value for name, value in part.items() if value is not None}).encode()) for part in parts)
    return f"{text}.{encoded(sign(text, algorithm, by))}"


# ---- the node ----

def start():
    keys = DIRECTORY / "keys.json"
    keys.write_text(json.dumps(make_keys()), encoding="utf-8")
    of_tokens = "listener.name.tokens"
    # Kafka reads only the addresses that its JVM allows.
    os.environ["JAVA_TOOL_OPTIONS"] = f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{keys},file:{DIRECTORY / 'token'}"
    subprocess.run([
        RUNNER, "start", PORT, "process.roles=broker,controller", f"controller.quorum.voters=1@{HOST}:{CONTROLLER}",
        f"listeners=PLAINTEXT://{HOST}:{PORT},CONTROLLER://{HOST}:{CONTROLLER},TOKENS://{HOST}:{TOKENS}",
        f"advertised.listeners=PLAINTEXT://{HOST}:{PORT},TOKENS://{HOST}:{TOKENS}", "controller.listener.names=CONTROLLER",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,TOKENS:SASL_PLAINTEXT",
        f"{of_tokens}.sasl.enabled.mechanisms=OAUTHBEARER", f"{of_tokens}.oauthbearer.sasl.jaas.config={MODULE}",
        f"{of_tokens}.oauthbearer.sasl.server.callback.handler.class={PACKAGE}.OAuthBearerValidatorCallbackHandler",
        # Without it, Kafka 4.2 does not look at signatures.
        f"sasl.oauthbearer.jwt.validator.class={PACKAGE}.BrokerJwtValidator",
        f"sasl.oauthbearer.jwks.endpoint.url=file:{keys}", "sasl.oauthbearer.expected.audience=kafka,other",
        "sasl.oauthbearer.expected.issuer=conformance", "group.initial.rebalance.delay.ms=0",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS;User:admin",
    ], check=True, stdout=sys.stderr)


# ---- clients ----

def connect():
    """Returns a connection after SaslHandshake."""
    sock, name = socket.create_connection((HOST, TOKENS), PATIENCE_S), b"OAUTHBEARER"
    assert login.ask(sock, 17, 1, struct.pack(">h", len(name)) + name)[:2] == bytes(2), "the mechanism is enabled"
    return sock


def authenticate(sock, message):
    """Returns the error code, the error message, the broker's token, and how many minutes the session lasts."""
    answer = login.ask(sock, 36, 1, struct.pack(">i", len(message)) + message)
    said, at = login.text_at(answer, 2)
    size = struct.unpack_from(">i", answer, at)[0]
    lifetime_ms = struct.unpack_from(">q", answer, at + 4 + size)[0]
    return struct.unpack_from(">h", answer)[0], said, answer[at + 4:at + 4 + size].decode(), round(lifetime_ms / 60_000)


def first(access_token, header="n,,", rest=""):
    return f"{header}\1auth=Bearer {access_token}{rest}\1\1".encode()


def log_in(case, message):
    with connect() as sock:
        told = authenticate(sock, message)
        # Whoever is refused answers the reason, and hears it again.
        more = authenticate(sock, b"\1") if told[2] else ""
        say(f"{case}:", *told, *more)


def tell_of_logins():
    now = int(time.time())
    for case, access_token in {
        "RS256": token(), "PS256": token("PS256"), "ES256": token("ES256", "ec", "ec"), "without the name of a key": token(kid=None),
        "one of two audiences": token(aud=["x", "other"]), "scopes": token(scope=["a", "b"]), "over, but clocks differ": token(exp=now - 5),
        "over": token(exp=now - 120), "not yet": token(nbf=now + 120), "for ever": token(exp=None), "never issued": token(iat=None),
        "nobody's": token(sub=None), "another audience": token(aud="x"), "no audience": token(aud=None), "another issuer": token(iss="x"),
        "an empty scope": token(scope=""), "by another": token(by="other"), "by another, who says so": token(by="other", kid="other"),
        "without a signature": token("none"), "another algorithm": token("RS256", "ec", "ec"), "no token": "opaque",
    }.items():
        log_in(case, first(access_token))
    for case, message in {
        "an extension": first(token(), rest="\1trace=7"), "for herself": first(token(), "n,a=alice,"), "for another": first(token(), "n,a=bob,"),
        "another header": first(token(), "y,,"), "a name without a value": first(token(), rest="\1trace="), "nothing": b"",
    }.items():
        log_in(case, message)


def tell_of_the_end():
    """A session ends with its token, however busy the client is."""
    with connect() as sock:
        assert authenticate(sock, first(token(exp=int(time.time()) + 3)))[0] == 0
        begun = time.monotonic()
        try:
            while time.monotonic() < begun + PATIENCE_S:
                login.ask(sock, 18, 0, b"")
            say("a session goes on without its token")
        except ConnectionError:
            say("a session ends with its token")


def client(user, **settings):
    """Returns settings of librdkafka."""
    return {"bootstrap.servers": f"{HOST}:{TOKENS}", "security.protocol": "SASL_PLAINTEXT", "sasl.mechanisms": "OAUTHBEARER",
            "oauth_cb": lambda _: (token(sub=user), time.time() + LIFETIME_S), **settings}


def tell_of_librdkafka():
    for user in ("alice", "admin"):
        admin = AdminClient(client(user))
        try:
            admin.create_topics([NewTopic("t", 1, 1)])["t"].result(PATIENCE_S)
            say(f"{user} can make a topic")
        except KafkaException as error:
            say(f"{user} cannot make a topic:", error.args[0].name())
    producer = Producer(client("admin"))
    producer.produce("t", b"value", on_delivery=lambda error, message: say("sent:", error, message.offset()))
    producer.flush(PATIENCE_S)
    consumer = Consumer(client("admin", **{"group.id": "g"}))
    consumer.assign([TopicPartition("t", 0, 0)])
    received = consumer.poll(PATIENCE_S)
    say("received:", received and (received.error() or received.value()))
    consumer.close()


def tell_of_tools():
    """Both tools read the same settings, and a token that somebody else keeps in a file."""
    access_token, settings = DIRECTORY / "token", DIRECTORY / "client.properties"
    access_token.write_text(token(sub="admin") + "\n", encoding="utf-8")
    settings.write_text("\n".join([
        "security.protocol=SASL_PLAINTEXT", "sasl.mechanism=OAUTHBEARER", f"sasl.jaas.config={MODULE}",
        f"sasl.login.callback.handler.class={PACKAGE}.OAuthBearerLoginCallbackHandler",
        f"sasl.oauthbearer.token.endpoint.url=file:{access_token}", ""]), encoding="utf-8")
    arguments = ["--bootstrap-server", f"{HOST}:{TOKENS}", "--command-config", str(settings), "--list", "--exclude-internal"]
    for whose, command, binary in [("Kafka's", [os.environ["KAFKA"], "tool", "topics"], None),
                                   ("Coreline's", ["kafka-topics"], os.environ["CORELINE_BIN"])]:
        listed = subprocess.run(command + arguments, executable=binary, stdout=subprocess.PIPE, text=True, check=True).stdout
        say(f"{whose} tool lists:", *listed.split())


if __name__ == "__main__":
    DIRECTORY.mkdir(parents=True, exist_ok=True)
    start()
    tell_of_logins()
    tell_of_the_end()
    tell_of_librdkafka()
    tell_of_tools()
