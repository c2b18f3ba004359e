"""Who may use the REST proxy, and how much of it."""

import json
import re
import ssl
import subprocess
import unittest
from base64 import b64encode
from http.client import HTTPSConnection

import pytest
from system.http_proxy.node import PATIENCE_S, Http, Node, eventually, media_type
from harness.nodes import run

# In one worker, so that the tests share their nodes.
pytestmark = pytest.mark.xdist_group("http_proxy")
JSON = media_type("json")
ONE = {"records": [{"value": 1}]}
LOGIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


class Off(unittest.TestCase):
    def test_the_proxy_is_off_by_default(self):
        node = Node()
        self.addCleanup(node.close)
        node.configure({"coreline.http.proxy": None})
        http = node.start().http
        self.assertEqual([http.send("POST", "/topics/t", ONE, JSON).status, http.send("GET", "/openapi.json").status], [404, 404])
        self.assertEqual(node.run("topic", "list"), "")

    def test_a_low_descriptor_limit_is_rejected(self):
        node = Node()
        self.addCleanup(node.close)
        ended = subprocess.run(["prlimit", "--nofile=1024", node.binary, "start", "--config", node.config], capture_output=True, text=True, timeout=PATIENCE_S)
        self.assertIn("coreline.http.proxy requires a file descriptor limit", ended.stderr)


class Users(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        users = " ".join(f'user_{name}="{name}-secret"' for name in ("admin", "writer", "reader", "slow", "greedy"))
        cls.node = Node(
            {
                "listeners": "SASL_PLAINTEXT://127.0.0.1:0",
                "sasl.enabled.mechanisms": "PLAIN",
                "listener.name.sasl_plaintext.plain.sasl.jaas.config": f"{LOGIN} {users};",
                "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
                "super.users": "User:admin;User:slow;User:greedy",
                "coreline.http.proxy.consumers.max": "20",
                "coreline.http.trusted.proxies": "127.0.0.1",
            }
        )
        cls.addClassCleanup(cls.node.close)
        cls.node.start()
        cls.admin, cls.writer, cls.reader, cls.slow = (Http(cls.node.http.address, name) for name in ("admin", "writer", "reader", "slow"))
        (cls.node.home / "client").write_text(
            f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={LOGIN} username="admin" password="admin-secret";\n'
        )
        for topic in ("open", "secret"):
            cls.admin.create_topic(topic)
        cls.command("acl add --allow-principal User:writer --operation Write --topic open --topic new")
        cls.command("acl add --allow-principal User:reader --consumer --topic open --group readers")

    @classmethod
    def command(cls, line):
        cls.node.run(*line.split(), "--command-config", str(cls.node.home / "client"))

    def test_every_route_needs_a_password(self):
        for path, item in self.admin.ok("GET", "/openapi.json")["paths"].items():
            for method in item.keys() - {"parameters"}:
                response = self.node.http.send(method.upper(), path.replace("{partition}", "0").replace("{", "").replace("}", ""))
                self.assertEqual((response.error, response.headers["WWW-Authenticate"][:5]), ((401, 401), "Basic"), path)

    def test_acls_apply(self):
        self.writer.produce("open", [1])
        self.assertEqual(self.writer.ok("GET", "/topics"), ["open"])
        consumer, v3 = self.reader.consumer("readers", ["open"]), self.reader.v3()
        self.assertEqual(len(self.reader.read(consumer, 1)), 1)
        for user, method, path, body in [
            (self.reader, "POST", "/topics/open", ONE),
            (self.writer, "POST", "/topics/secret", ONE),
            (self.writer, "POST", "/topics/new", ONE),
            (self.reader, "POST", f"{v3}/topics/open/records", {}),
            (self.writer, "GET", "/topics/open/events", None),
            (self.reader, "GET", "/topics/secret", None),
            (self.reader, "GET", "/topics/missing", None),
            (self.reader, "POST", "/consumers/others", {}),
            (self.reader, "POST", f"{consumer}/subscription", {"topics": ["secret"]}),
            (self.reader, "POST", f"{consumer}/offsets", {"offsets": [{"topic": "secret", "partition": 0, "offset": 0}]}),
            (self.writer, "POST", f"{v3}/topics", {"topic_name": "new"}),
            (self.writer, "PUT", f"{v3}/topics/open/configs/retention.ms", {"value": "1"}),
            (self.writer, "DELETE", f"{v3}/topics/open", None),
        ]:
            self.assertEqual(user.send(method, path, body, JSON).error, (403, 40301), f"{user.user}: {method} {path}")
        self.assertEqual(self.admin.send("GET", f"{consumer}/records").error, (404, 40403), "an instance belongs to its user")
        self.command("acl add --deny-principal User:reader --operation Read --topic open")
        self.assertEqual(self.reader.send("GET", f"{consumer}/records").error, (403, 40301))

    def test_one_user_cannot_take_all_instances(self):
        greedy = Http(self.admin.address, "greedy")
        responses = [greedy.send("POST", "/consumers/greedy") for _ in range(20)]
        held = sum(response.status == 200 for response in responses)
        self.assertTrue(10 <= held <= 15 and "its share" in responses[-1].text, f"{held}: {responses[-1].text}")
        self.reader.ok("DELETE", self.reader.consumer("readers"))
        page = self.admin.send("GET", "/metrics", headers={"Accept": "application/openmetrics-text"}).text
        for line in [
            f'coreline_http_proxy_user_usage{{limit="consumers",principal="User:greedy"}} {held}',
            f'coreline_http_proxy_rejections_total{{limit="consumers",scope="user"}} {20 - held}',
            'coreline_http_proxy_limit{limit="consumers"} 20',
        ]:
            self.assertIn(line, page.splitlines())
        self.assertRegex(page, r"coreline_http_connections [1-9]")
        self.assertRegex(page, r'coreline_http_requests_total\{api="proxy",status="429"\} [1-9]')
        self.assertEqual(re.findall(r"(?s)# EOF.*", page), ["# EOF\n"])
        for response in responses[:held]:
            greedy.ok("DELETE", f"/consumers/greedy/instances/{response.json['instance_id']}")

    def test_a_prefix_that_cannot_be_used_is_ignored(self):
        link = lambda prefix: self.admin.send("GET", "/v3/clusters", headers={"X-Forwarded-Prefix": prefix}).json["metadata"]["self"]
        self.assertEqual([link("/a@b/"), link("/a,/b")], [f"http://{self.admin.address}{prefix}/v3/clusters" for prefix in ("/a@b", "")])

    def test_acls_see_the_address_that_a_trusted_proxy_tells(self):
        self.admin.create_topic("office")
        self.command("acl add --allow-principal User:reader --allow-host 192.0.2.7 --operation Write --topic office")
        status = lambda hops: self.reader.send("POST", "/topics/office", ONE, JSON, {"X-Forwarded-For": hops}).status
        self.assertEqual([status(hops) for hops in ("192.0.2.7", "192.0.2.7, 192.0.2.8", "127.0.0.1", "unknown")], [200, 403, 403, 400])

    def test_quotas_apply(self):
        self.admin.create_topic("quota")
        self.command("quota set --user slow producer_byte_rate=1000 consumer_byte_rate=1000")
        self.slow.produce("quota", ["x" * 500_000])
        refused = self.slow.send("POST", "/topics/quota", ONE, JSON)
        self.assertEqual(refused.error, (429, 429))
        self.assertGreater(int(refused.headers["Retry-After"]), 1)
        self.admin.produce("quota", ["x" * 500_000])
        # As with Kafka's protocol, one response may exceed the quota.
        consumer = self.slow.consumer("slow", ["quota"])
        records = [record for _ in range(3) for record in self.slow.ok("GET", f"{consumer}/records?timeout=50&max_bytes=1")]
        self.assertLess(len(records), 2)


class Credentials(unittest.TestCase):
    def test_a_stream_ends_with_its_user(self):
        listeners = {"listeners": "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms": "SCRAM-SHA-256"}
        node = Node(listeners)
        self.addCleanup(node.close)
        node.start().run("user", "create", "ada", input="ada-secret\n")
        node.run("topic", "create", "salaries")
        connection = node.http.connect()
        self.addCleanup(connection.close)
        connection.request("GET", "/topics/salaries/events", headers={"Authorization": "Basic " + b64encode(b"ada:ada-secret").decode()})
        stream = connection.getresponse()
        self.assertEqual(stream.status, 200)
        node.run("user", "delete", "ada")
        self.assertIn(b'event: error\ndata: {"error_code":401', b"".join(stream.readline() for _ in range(8)))

    def test_plain_users_of_the_inter_broker_listener_are_rejected(self):
        settings = {
            "listeners": "INNER://127.0.0.1:0,OUTER://127.0.0.1:0",
            "listener.security.protocol.map": "INNER:SASL_PLAINTEXT,OUTER:SASL_PLAINTEXT",
            "inter.broker.listener.name": "INNER",
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.inner.plain.sasl.jaas.config": f'{LOGIN} user_broker="broker-secret";',
            "listener.name.outer.plain.sasl.jaas.config": f'{LOGIN} user_ada="ada-secret";',
        }
        node = Node(settings)
        self.addCleanup(node.close)
        address = node.start().http_address
        self.assertEqual([Http(address, user).send("GET", "/topics").status for user in ("ada", "broker")], [200, 401])
        eventually("the remedy in the log", lambda: "coreline.http.plain.listeners" in node.log.read_text())

    def test_a_client_certificate_names_the_user(self):
        node = Node({"coreline.http.listener": "https://127.0.0.1:0", "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"})
        self.addCleanup(node.close)
        own, foreign = node.home / "own", node.home / "foreign"
        for directory in (own, foreign):
            run(node.binary, "tls", "init", directory, "--host", "127.0.0.1", "--client", "ada", "bob", "Nobody")
        node.configure(
            {"ssl.keystore.location": own / "127.0.0.1.pem", "ssl.truststore.location": own / "ca.pem", "super.users": "User:ada"},
            {"ssl.keystore.type": "PEM", "ssl.truststore.type": "PEM", "ssl.principal.mapping.rules": "RULE:^CN=([a-z]+)$/$1/"},
        )

        def statuses(*certificates):
            found = []
            for certificate in certificates:
                context = ssl.create_default_context(cafile=own / "ca.pem")
                context.verify_flags &= ~ssl.VERIFY_X509_STRICT
                if certificate:
                    context.load_cert_chain(certificate)
                connection = HTTPSConnection(node.http_address, context=context, timeout=PATIENCE_S)
                try:
                    connection.request("POST", "/topics/t", json.dumps(ONE), {"Content-Type": JSON})
                    found.append(connection.getresponse().status)
                except ssl.SSLError, ConnectionError:
                    found.append("closed")
                connection.close()
            return found

        node.configure("listener.name.http.ssl.client.auth=requested")
        node.start()
        self.assertEqual(statuses(own / "ada.pem", own / "bob.pem", None, foreign / "ada.pem", own / "Nobody.pem"), [200, 403, 401, "closed", "closed"])
        node.stop()
        node.configure("listener.name.http.ssl.client.auth=required", "coreline.http.trusted.proxies=127.0.0.1")
        node.start()
        self.assertEqual(statuses(own / "ada.pem", None), [401, "closed"], "the certificate of a proxy names no user")


class Resources(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        settings = {"consumers.max": "1", "consumer.timeout.ms": "1000", "buffer.bytes": str(16 << 20)}
        cls.node = Node({f"coreline.http.proxy.{name}": value for name, value in settings.items()})
        cls.addClassCleanup(cls.node.close)
        cls.http = cls.node.start().http

    def test_an_idle_consumer_expires_without_committing_its_last_records(self):
        self.http.produce("idle", [1])
        # This creates __consumer_offsets.
        self.node.run("consume", "idle", "--group", "other", "--exit")
        first = self.http.consumer("idle", ["idle"])
        self.http.read(first, 1)
        self.http.produce("idle", [2])
        self.http.read(first, 1)
        self.assertEqual(self.http.send("POST", "/consumers/idle").error, (429, 429))
        eventually("the expiry", lambda: "no active members" in self.node.run("group", "describe", "idle"))
        self.assertEqual(self.http.send("GET", f"{first}/records").error, (404, 40403))
        self.assertEqual([record["value"] for record in self.http.read(self.http.consumer("idle", ["idle"]), 1)], [2])

    def test_unfinished_bodies_fill_the_buffer(self):
        connections = [self.http.connect() for _ in range(2)]
        for connection in connections:
            connection.request("POST", "/topics/buffer", b" " * ((8 << 20) - 1), {"Content-Type": JSON, "Content-Length": str(8 << 20)})
        status = lambda: self.http.send("POST", "/topics/buffer", "invalid", JSON).status
        eventually("status 429", lambda: status() == 429)
        self.assertEqual(self.http.send("GET", "/health/ready").status, 200)
        for connection in connections:
            connection.close()
        eventually("the buffer to be free", lambda: status() == 400)
