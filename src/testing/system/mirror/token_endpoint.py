"""An OAuth 2.0 token endpoint on 127.0.0.1: python3 token_endpoint.py PORT CLIENT_ID:SECRET.

Its tokens are unsigned, which Kafka's default validator accepts.
"""

import base64
import json
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer


def encoded(part: dict[str, object]) -> str:
    return base64.urlsafe_b64encode(json.dumps(part).encode()).rstrip(b"=").decode()


class Endpoint(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        is_known = self.headers["Authorization"] == "Basic " + base64.b64encode(sys.argv[2].encode()).decode()
        now = int(time.time())
        token = encoded({"alg": "none"}) + "." + encoded({"sub": "oauth", "iat": now - 1, "exp": now + 600}) + "."
        body = json.dumps({"access_token": token} if is_known else {"error": "invalid_client"}).encode()
        self.send_response(200 if is_known else 401)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


HTTPServer(("127.0.0.1", int(sys.argv[1])), Endpoint).serve_forever()
