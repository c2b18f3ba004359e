"""Opens connections to a listener with SASL_SSL and logs in by SCRAM-SHA-256, without a Kafka client."""
import base64
import hashlib
import hmac
import os
import socket
import ssl
import struct

HASH = "sha256"


class Refused(Exception):
    """The broker has not let the user in. Its message is the argument."""


def salted(password, salt, iterations):
    """Returns what AlterUserScramCredentials calls the salted password."""
    return hashlib.pbkdf2_hmac(HASH, password.encode(), salt, iterations)


def mac(key, text):
    return hmac.digest(key, text, HASH)


def exactly(sock, size):
    got = b""
    while len(got) < size:
        more = sock.recv(size - len(got))
        if not more:
            raise ConnectionError("the broker has closed the connection")
        got += more
    return got


def ask(sock, key, version, body):
    """Sends a request whose versions have no flexible fields. Returns its response after the correlation id."""
    request = struct.pack(">hhih", key, version, 1, -1) + body
    sock.sendall(struct.pack(">i", len(request)) + request)
    return exactly(sock, struct.unpack(">i", exactly(sock, 4))[0])[4:]


def text_at(answer, at):
    """Returns the string at a place, and the place after it."""
    size = struct.unpack_from(">h", answer, at)[0]
    return answer[at + 2:at + 2 + max(size, 0)].decode(), at + 2 + max(size, 0)


def authenticate(sock, token):
    answer = ask(sock, 36, 1, struct.pack(">i", len(token)) + token)
    message, at = text_at(answer, 2)
    if struct.unpack_from(">h", answer)[0] != 0:
        raise Refused(message)
    size = struct.unpack_from(">i", answer, at)[0]
    return answer[at + 4:at + 4 + size]


def log_in(sock, user, password, extensions=b""):
    """Logs in (RFC 5802). The broker must prove that it knows the user's credential, too."""
    name = b"SCRAM-SHA-256"
    answer = ask(sock, 17, 1, struct.pack(">h", len(name)) + name)
    if struct.unpack_from(">h", answer)[0] != 0:
        raise Refused(f"SaslHandshake: error {struct.unpack_from('>h', answer)[0]}")
    nonce = base64.b64encode(os.urandom(18))
    first = b"n=" + user.replace("=", "=3D").replace(",", "=2C").encode() + b",r=" + nonce + extensions
    challenge = authenticate(sock, b"n,," + first)
    parts = dict(part.split(b"=", 1) for part in challenge.split(b","))
    assert parts[b"r"].startswith(nonce) and len(parts[b"r"]) > len(nonce), "the broker must add to the nonce"
    key = salted(password, base64.b64decode(parts[b"s"]), int(parts[b"i"]))
    last = b"c=biws,r=" + parts[b"r"]
    signed = b",".join([first, challenge, last])
    client_key = mac(key, b"Client Key")
    proof = bytes(a ^ b for a, b in zip(client_key, mac(hashlib.new(HASH, client_key).digest(), signed)))
    answer = authenticate(sock, last + b",p=" + base64.b64encode(proof))
    assert answer == b"v=" + base64.b64encode(mac(mac(key, b"Server Key"), signed)), "the broker's signature is wrong"


def connect(address, timeout, user, password, authorities):
    """Returns a socket that is encrypted and logged in. authorities: a PEM file with those whose certificates count."""
    host, port = address
    raw = real_connect((host, port), timeout)
    try:
        sock = ssl.create_default_context(cafile=authorities).wrap_socket(raw, server_hostname=host)
        sock.settimeout(timeout)
        log_in(sock, user, password)
        return sock
    except BaseException:
        raw.close()
        raise


# `sitecustomize` puts its own function in the place of this one.
real_connect = socket.create_connection
