"""A small OpenID Connect provider on 127.0.0.1, for the cases. Like real ones, it releases claims by scope, and it can imitate their differences."""

import base64
import hashlib
import json
import secrets
import threading
import time
from collections.abc import Callable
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


class Browser(requests.Session):
    # The console's response to the return from the provider.
    login: requests.Response

    def __init__(self) -> None:
        super().__init__()
        self.trust_env = False


class Handler(BaseHTTPRequestHandler):
    server: Provider

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, content: Claims, status: int = 200) -> None:
        body = json.dumps(content).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        provider, url, asked = self.server, self.server.url, urlsplit(self.path)
        if asked.path == "/keys":
            key = {"kty": "OKP", "crv": "Ed25519", "kid": "1", "x": encode(provider.key.public_key().public_bytes_raw())}
            is_accepted = any(wanted in self.headers.get("Accept", "*/*") for wanted in (provider.media_type_of_keys, "*/*"))
            self.reply(*(({"keys": [key]}, 200) if is_accepted else ({}, 406)))
        elif asked.path == "/userinfo":
            claims = provider.released(self.headers["Authorization"].removeprefix("Bearer "), "userinfo")
            self.reply(claims if provider.user_info_status == 200 else {}, provider.user_info_status)
        elif asked.path == "/logout":
            # As at Okta, the client's ID is not enough.
            self.reply({}, 200 if dict(parse_qsl(asked.query)).get("id_token_hint") in provider.id_tokens else 400)
        else:
            paths = {"authorization_endpoint": "/authorize", "token_endpoint": "/token", "jwks_uri": "/keys", "userinfo_endpoint": "/userinfo"}
            self.reply({"issuer": url, "end_session_endpoint": f"{url}/logout", **{name: url + path for name, path in paths.items()}})

    def do_POST(self) -> None:
        provider, form = self.server, dict(parse_qsl(self.rfile.read(int(self.headers["Content-Length"])).decode()))
        code = access_token = form["code"]
        account, request = provider.logins[code]
        assert encode(hashlib.sha256(form["code_verifier"].encode()).digest()) == request["code_challenge"]
        provider.id_tokens.append(provider.sign({**provider.released(code, "id_token"), "aud": CLIENT, "nonce": request["nonce"]}))
        if "access_token" in account:
            access_token = provider.sign({"sub": account["sub"], "aud": "account", "azp": CLIENT, **account["access_token"]})
            provider.logins[access_token] = account, request
        tokens = {"id_token": provider.id_tokens[-1], "access_token": access_token, "token_type": "Bearer"}
        # A string, as Microsoft Entra's v1 endpoint sends it.
        tokens["expires_in"] = "3599"
        self.reply({**tokens, **({"scope": " ".join(provider.rename_scopes(request["scope"].split()))} if provider.tells_scope else {})})


class Provider(ThreadingHTTPServer):
    """It serves until the program ends. The claims of scopes are at its UserInfo endpoint only, as the specification suggests.

    An account may have further claims under `id_token`, `userinfo` and `access_token`. The last one makes its access token a JWT.
    """

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url, self.key = f"http://127.0.0.1:{self.server_port}", Ed25519PrivateKey.generate()
        self.logins: dict[str, tuple[Claims, dict[str, str]]] = {}
        # A provider need not repeat the scopes that it was asked for (RFC 6749, section 5.1).
        self.tells_scope = True
        self.rename_scopes: Callable[[list[str]], list[str]] = list
        self.user_info_status, self.media_type_of_keys = 200, "application/json"
        self.id_tokens: list[str] = []
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def settings(self, console: str) -> list[str]:
        own = {"issuer": self.url, "client.id": CLIENT, "redirect.url": f"{console}/console/login/callback", "scopes": "email,groups"}
        return [f"coreline.http.oidc.{name}={value}" for name, value in own.items()]

    def sign(self, claims: Claims) -> str:
        now = int(time.time())
        parts = {"alg": "EdDSA", "kid": "1"}, {"iss": self.url, "iat": now, "exp": now + 600, **claims}
        signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
        return f"{signed}.{encode(self.key.sign(signed.encode()))}"

    def released(self, code: str, place: str) -> Claims:
        account, request = self.logins[code]
        names = ["sub", *json.loads(request.get("claims", "{}")).get(place, {})]
        if place == "userinfo":
            names += [name for scope in request["scope"].split() for name in CLAIMS_OF_SCOPE.get(scope, [])]
        return {**{name: account[name] for name in names if name in account}, **account.get(place, {})}

    def log_in(self, console: str, account: Claims, **edits: str) -> Browser:
        """Returns the browser of a user who has logged in, and has edited these parameters in the address of the provider's page."""
        browser, code = Browser(), secrets.token_hex()
        address = browser.get(f"{console}/console/login/start", allow_redirects=False, timeout=60).headers["Location"]
        request = {**dict(parse_qsl(urlsplit(address).query)), **edits}
        self.logins[code] = account, request
        browser.login = browser.get(f"{request['redirect_uri']}?{urlencode({'code': code, 'state': request['state']})}", allow_redirects=False, timeout=60)
        return browser
