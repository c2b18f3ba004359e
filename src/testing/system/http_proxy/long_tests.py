"""The slow tests: generated and oversized requests under a memory limit, a cluster, and a client in Go."""

import json
import os
import shutil
import subprocess
import sys
import unittest
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from system.http_proxy.kill_tests import PARTITIONS, TOPIC, Load
from system.http_proxy.node import DEFAULTS, Http, Node, eventually, media_type, new_home, stored
from harness.clients import go
from harness.nodes import Cluster

pytestmark = pytest.mark.long(minutes=1)
# The kernel's limit counts thread stacks and buffers that are never touched, so the resident memory has a lower one.
DATA_LIMIT = 1536 << 20
RESIDENT_MIB_MAX = 600


class Capped(unittest.TestCase):
    def setUp(self):
        self.node = Node({"coreline.cache.bytes": str(16 << 20), "coreline.unflushed.bytes": str(16 << 20)}, ["prlimit", f"--data={DATA_LIMIT}"])
        self.addCleanup(self.node.close)
        self.http = self.node.start().http
        self.v3 = self.http.v3()
        self.http.create_topic("t", 2)

    def tearDown(self):
        self.http.produce("afterwards", [1])
        peak_mib = self.node.process_status("VmHWM") >> 10
        print(f"\npeak resident memory: {peak_mib} MiB")
        self.assertLess(peak_mib, RESIDENT_MIB_MAX)

    # The requests create topics with tens of thousands of partitions, and the proxy waits only 10 s for each change.
    @pytest.mark.alone
    @pytest.mark.long(minutes=5)
    def test_requests_generated_from_the_description(self):
        self.http.produce("t", [1, 2], 0)
        self.http.consumer("g", ["t"], {"name": "i"})
        # Real names lead requests past the lookups, and the two query parameters keep reads short.
        names = {"cluster_id": self.v3.rsplit("/", 1)[1], "topic": "t", "partition": 0, "group": "g", "instance": "i", "config": "retention.ms"}
        short = {"limit": 0, "timeout": 0}
        checks = "not_a_server_error,status_code_conformance,content_type_conformance,response_schema_conformance,unsupported_method"
        deleting = "^(deleteTopic|deleteConsumer)$"
        for parameters, selection in [(names | short, ["--exclude-operation-id-regex", deleting]), (short, [])]:
            config = self.node.home / "schemathesis.toml"
            config.write_text("[parameters]\n" + "".join(f"{name} = {json.dumps(value)}\n" for name, value in parameters.items()))
            command = [Path(sys.executable).with_name("schemathesis"), "--config-file", config, "run", f"http://{self.http.address}/openapi.json", *selection]
            options = [
                "--mode=all",
                "--phases=coverage,fuzzing",
                f"--checks={checks}",
                f"--max-examples={os.environ.get('EXAMPLES', '50')}",
                "--suppress-health-check=all",
                "--request-timeout=120",
            ]
            subprocess.run([*command, *options], cwd=self.node.home, check=True)
            print(f"the topic has {len(self.http.send('GET', '/topics/t/partitions').json)} partitions")

    def test_malformed_and_oversized_bodies_on_every_route(self):
        consumer = self.http.consumer("g", ["t"], {"name": "i"})
        bodies = [b" " * (9 << 20), b"[" * (1 << 20), b'{"a":' * 10_000, b'{"records":[{"value":"\xff', b'"' + b"\\" * 60_001, b"{}" * 100_001, b"\0"]
        requests = []
        for path, item in self.http.ok("GET", "/openapi.json")["paths"].items():
            path = path.format(cluster_id=self.v3.rsplit("/", 1)[1], topic="t", partition=0, group="g", instance="i", config="retention.ms")
            for method, operation in item.items():
                for content_type in operation["requestBody"]["content"] if "requestBody" in operation else []:
                    requests += [(method.upper(), path, body, content_type) for body in bodies]
        with ThreadPoolExecutor(16) as pool:
            statuses = Counter(pool.map(lambda request: self.http.send(*request).status, requests))
        print(f"\n{len(requests)} requests: {dict(statuses)}")
        self.assertLessEqual(statuses.keys(), {400, 413, 422, 429})
        self.assertEqual(self.http.ok("GET", f"{consumer}/records?timeout=0"), [])

    def test_announced_bodies_take_no_memory_but_count_as_requests(self):
        connections = [self.http.connect() for _ in range(520)]
        for connection in connections:
            connection.request("POST", "/topics/t", b"{", {"Content-Type": media_type("json"), "Content-Length": str(8 << 20)})
        eventually("the limit on requests", lambda: "512 requests in progress" in self.http.send("GET", "/topics").text)
        self.assertEqual(self.http.send("GET", "/health/ready").status, 200)
        for connection in connections:
            connection.close()
        eventually("the requests to end", lambda: self.http.send("GET", "/topics").status == 200)

    def test_many_large_requests_and_unread_responses(self):
        body = json.dumps({"records": [{"value": "x" * 100_000}] * 80}).encode()
        endless = lambda: (b"[" * (1 << 20) for _ in range(20))
        with ThreadPoolExecutor(64) as pool:
            chunked = [pool.submit(self.http.send, "POST", "/topics/t", endless(), media_type("json")) for _ in range(4)]
            statuses = Counter(pool.map(lambda _: self.http.send("POST", "/topics/t", body, media_type("json")).status, range(64)))
        self.assertLessEqual({one.result().status for one in chunked}, {413, 429})
        self.assertEqual(statuses.keys() | {200}, {200, 429})
        for _ in range(3):
            self.http.ok("POST", "/topics/t", body, media_type("json"))
        tails = [self.http.connect() for _ in range(100)]
        for tail in tails:
            self.addCleanup(tail.close)
            tail.request("GET", "/topics/t/events?from=earliest")
        consumer = self.http.consumer("g", ["t"])
        self.assertTrue(self.http.read(consumer, 1), "event streams leave room for consumers")
        readers = [self.http.consumer("unread") for _ in range(80)]
        for reader in readers:
            self.http.ok("POST", f"{reader}/assignments", {"partitions": [{"topic": "t", "partition": partition} for partition in (0, 1)]})
        for reader in readers:
            unread = self.http.connect()
            self.addCleanup(unread.close)
            unread.connect()
            # The kernel's buffers take the first responses of a connection.
            unread.sock.sendall(f"GET {reader}/records?timeout=5000 HTTP/1.1\r\nHost: localhost\r\n\r\n".encode() * 15)
        eventually("unread responses to fill the buffer", lambda: self.http.send("GET", f"{consumer}/records?timeout=0&max_bytes=1").status == 429)
        self.http.produce("t", ["producers have a buffer of their own"])


class Go(unittest.TestCase):
    def test_a_long_stream(self):
        node, count = Node(), 25_000
        self.addCleanup(node.close)
        http = node.start().http
        subprocess.run([go("http_proxy"), f"http://{http.address}{http.v3()}/topics/go/records", str(count)], check=True)
        self.assertEqual([record["value"] for record in stored(node, "go")], [str(n) for n in range(count)])


class ThreeNodes(unittest.TestCase):
    def test_producers_and_a_consumer_outlast_a_broker(self):
        cluster, load = Cluster(new_home(), DEFAULTS, "default.replication.factor=3", "min.insync.replicas=2"), Load()
        self.addCleanup(shutil.rmtree, cluster.home)
        self.addCleanup(cluster.close)
        self.addCleanup(cluster.check_running)
        cluster.format(1, 2, 3)
        cluster.start(1, 2, 3)
        http, *_ = clients = [Http(node.http_address) for node in cluster.nodes.values()]
        self.assertEqual(len(http.ok("GET", "/brokers")["brokers"]), 3)
        http.create_topic(TOPIC, PARTITIONS)
        # Each of the 3 partitions of __consumer_offsets has one of these groups, so one coordinator fails.
        consumers = [http.consumer(group, [TOPIC]) for group in "abc"]
        records = {consumer: [] for consumer in consumers}

        def read():
            for consumer in consumers:
                response = http.send("GET", f"{consumer}/records?timeout=100")
                self.assertIn(response.status, (200, 503), response.text)
                if response.status == 200:
                    records[consumer] += [(record["partition"], record["offset"], json.dumps(record["value"])) for record in response.json]

        def fail_over():
            read()
            cluster.kill(3)
            eventually("new leaders", lambda: all(partition["leader"] in (1, 2) for partition in http.ok("GET", f"/topics/{TOPIC}/partitions")))
            load.progress()

        load.during(clients, fail_over)
        self.assertEqual(load.lost(cluster[2]), [])
        eventually("all records", lambda: read() or all(set(found) >= set(load.acknowledged) for found in records.values()))
        for consumer in consumers:
            self.assertEqual(len(records[consumer]), len(set(records[consumer])))
            http.ok("POST", f"{consumer}/offsets")
