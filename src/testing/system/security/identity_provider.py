"""A small OpenID Connect provider on 127.0.0.1, for the cases. Like real ones, it releases claims by scope."""

import base64
import hashlib
import json
import secrets
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import requests
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

CLIENT = "console"
CLAIMS_OF_SCOPE = {"openid": ["sub"], "email": ["email", "email_verified"], "groups": ["groups"]}

Claims = dict[str, Any]


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Handler(BaseHTTPRequestHandler):
    server: "Provider"

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, content: Claims) -> None:
        body = json.dumps(content).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        provider, url = self.server, self.server.url
        if self.path == "/keys":
            self.reply({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": encode(provider.key.public_key().public_bytes_raw())}]})
        elif self.path == "/userinfo":
            self.reply(provider.released(self.headers["Authorization"].removeprefix("Bearer "), "userinfo"))
        else:
            paths = {"authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys", "userinfo_endpoint": "/userinfo"}
            self.reply({"issuer": url, **{name: url + path for name, path in paths.items()}})

    def do_POST(self) -> None:
        provider, form = self.server, dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        code, now = form["code"], int(time.time())
        _, request = provider.logins[code]
        assert encode(hashlib.sha256(form["code_verifier"].encode()).digest()) == request["code_challenge"]
        claims = {**provider.released(code, "id_token"), "iss": provider.url, "aud": CLIENT, "nonce": request["nonce"], "iat": now, "exp": now + 600}
        signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "EdDSA", "kid": "1"}, claims))
        tokens = {"id_token": f"{signed}.{encode(provider.key.sign(signed.encode()))}", "access_token": code, "token_type": "Bearer"}
        # A string, as Microsoft Entra's v1 endpoint sends it.
        tokens["expires_in"] = "3599"
        self.reply({**tokens, **({"scope": request["scope"]} if provider.tells_scope else {})})


class Provider(ThreadingHTTPServer):
    """It serves until the program ends. The claims of scopes are at its UserInfo endpoint only, as the specification suggests."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.key = f"http://127.0.0.1:{self.server_port}", Ed25519PrivateKey.generate()
        self.logins: dict[str, tuple[Claims, dict[str, str]]] = {}
        # A provider need not repeat the scopes that it was asked for (RFC 6749, section 5.1).
        self.tells_scope = True
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def settings(self, console: str) -> list[str]:
        own = {"issuer": self.url, "client.id": CLIENT, "redirect.url": f"{console}/console/login/callback", "scopes": "email,groups"}
        return [f"coreline.http.oidc.{name}={value}" for name, value in own.items()]

    def released(self, code: str, place: str) -> Claims:
        account, request = self.logins[code]
        names = ["sub", *json.loads(request.get("claims", "{}")).get(place, {})]
        if place == "userinfo":
            names += [name for scope in request["scope"].split() for name in CLAIMS_OF_SCOPE.get(scope, [])]
        return {name: account[name] for name in names if name in account}

    def log_in(self, console: str, account: Claims, **edits: str) -> requests.Session:
        """Returns the browser of a user who has logged in, and has edited these parameters in the address of the provider's page."""
        browser, code = requests.Session(), secrets.token_hex()
        browser.trust_env = False
        address = browser.get(f"{console}/console/login/start", allow_redirects=False, timeout=60).headers["Location"]
        request = {**dict(parse_qsl(urlsplit(address).query)), **edits}
        self.logins[code] = account, request
        browser.get(f"{request['redirect_uri']}?{urlencode({'code': code, 'state': request['state']})}", allow_redirects=False, timeout=60)
        return browser
