"""The routes of the REST proxy on one node. The native protocol checks what they have done."""

import base64
import json
import socket
import subprocess
import unittest

import pytest
from confluent_kafka import Consumer, Producer
from harness import clients
from system.http_proxy.node import PATIENCE_S, Node, eventually, media_type, stored

# In one worker, so that the tests share their nodes.
pytestmark = pytest.mark.xdist_group("http_proxy")
JSON = media_type("json")
node = http = v3 = None


def setUpModule():
    global node, http, v3
    node = Node({"coreline.cores": "2", "auto.create.topics.enable": "false", "coreline.http.console.actions": "on"})
    http = node.start().http
    v3 = http.v3()


def tearDownModule():
    node.close()


def b64(data):
    return base64.b64encode(data).decode()


def values(records):
    return [record["value"] for record in records]


def partitions(topic, *indexes):
    return {"partitions": [{"topic": topic, "partition": index} for index in indexes]}


def committed(consumer, topic, *indexes):
    return [offset["offset"] for offset in http.ok("GET", f"{consumer}/offsets", partitions(topic, *indexes))["offsets"]]


def assigned(consumer):
    return [partition["partition"] for partition in http.ok("GET", f"{consumer}/assignments")["partitions"]]


def events(text):
    """Returns the records and the last id of an event stream."""
    fields = [line.split(": ", 1) for line in text.splitlines() if ": " in line]
    return [json.loads(value) for name, value in fields if name == "data"], [value for name, value in fields if name == "id"][-1]


class Produce(unittest.TestCase):
    def test_json_keeps_its_digits_and_order(self):
        http.create_topic("digits")
        body = '{"records": [{"key": "k", "value": {"b": 1.10, "a": 12345678901234567890123}}, {"value": null}]}'
        self.assertEqual([result["offset"] for result in http.ok("POST", "/topics/digits", body, JSON)["offsets"]], [0, 1])
        found = [(record["key"], record["value"]) for record in stored(node, "digits")]
        self.assertEqual(found, [('"k"', '{"b":1.10,"a":12345678901234567890123}'), (None, None)])

    def test_keys_select_the_same_partitions_as_in_java(self):
        http.create_topic("keys", 7)
        keys, expected = [f"key-{n}".encode() for n in range(30)], {}
        producer = Producer({"bootstrap.servers": node.address, "partitioner": "murmur2"})
        for key in keys:
            producer.produce("keys", key=key, on_delivery=lambda _, message: expected.update({message.key(): message.partition()}))
        producer.flush(PATIENCE_S)
        results = http.ok("POST", "/topics/keys", {"records": [{"key": b64(key)} for key in keys]}, media_type("binary"))["offsets"]
        self.assertEqual([result["partition"] for result in results], [expected[key] for key in keys])

    def test_each_record_has_its_own_result(self):
        http.create_topic("results", cleanup_policy="compact", max_message_bytes=1000)
        records = [{"key": 0}, {"value": "no key"}, {"key": 2}, {"key": 3, "value": "x" * 2000}, {"key": 4, "partition": 9}, {"key": 5}]
        response = http.send("POST", "/topics/results", {"records": records}, JSON)
        self.assertEqual((response.status, [result["offset"] for result in response.json["offsets"]]), (207, [0, None, 1, None, None, 2]))
        self.assertIn("MESSAGE_TOO_LARGE", response.json["offsets"][3]["error"])
        self.assertEqual([record["key"] for record in stored(node, "results")], ["0", "2", "5"])

    def test_errors_have_the_codes_of_confluent(self):
        http.create_topic("errors")
        one = {"records": [{"value": 1}]}
        self.assertEqual(http.send("POST", "/topics/missing", one, JSON).error, (404, 40401))
        self.assertEqual(http.send("POST", "/topics/errors/partitions/1", one, JSON).error, (404, 40402))
        self.assertEqual(http.send("POST", "/topics/errors", one, "text/plain").error, (415, 415))
        self.assertEqual(http.send("POST", "/topics/errors", one, media_type("avro")).error, (422, 42202))
        self.assertEqual(http.send("POST", f"{v3}/topics/missing/records", {}).error, (404, 40403))
        self.assertEqual(http.send("POST", "/v3/clusters/other/topics/errors/records", {}).error, (404, 404))
        self.assertEqual(http.send("POST", "/topics/errors", one, JSON, {"Origin": "http://example.org"}).error, (403, 40301))
        self.assertEqual(stored(node, "errors"), [])

    def test_version_3_has_headers_timestamps_and_batches(self):
        http.create_topic("three")
        record = {"headers": [{"name": "h", "value": b64(b"1")}], "value": {"type": "STRING", "data": "é"}, "timestamp": "2100-01-01T00:00:00Z"}
        self.assertEqual(http.send("POST", f"{v3}/topics/three/records", record).error, (422, 422))
        report = http.ok("POST", f"/kafka{v3}/topics/three/records", record | {"timestamp": "2020-01-01T00:00:00Z"})
        self.assertEqual((report["error_code"], report["offset"], report["value"]), (200, 0, {"type": "STRING", "size": 2}))
        entries = [{"id": "bad", "value": {"type": "BINARY", "data": "*"}}, {"id": "good", "value": {"type": "JSON", "data": [1]}}]
        batch = http.send("POST", f"{v3}/topics/three/records:batch", {"entries": entries}).json
        self.assertEqual([[entry["id"] for entry in batch[kind]] for kind in ("successes", "failures")], [["good"], ["bad"]])
        first, second = stored(node, "three")
        self.assertEqual((first["headers"], first["timestamp"], first["value"], second["value"]), ({"h": "1"}, 1577836800000, "é", "[1]"))

    def test_a_stream_reports_each_record_before_the_next_is_sent(self):
        http.create_topic("stream")
        connection = http.connect()
        self.addCleanup(connection.close)
        connection.putrequest("POST", f"{v3}/topics/stream/records")
        connection.putheader("Transfer-Encoding", "chunked")
        connection.endheaders()
        # The response has Connection: close, so the library gives up the socket.
        with connection.sock.dup() as sock:
            send = lambda text: sock.sendall(f"{len(text):x}\r\n{text}\r\n".encode())
            send('{"value": {"type": "JSON", "data": 0}}{"value": {"type": "JS')
            response = connection.getresponse()
            self.assertEqual(json.loads(response.readline())["offset"], 0)
            send('ON", "data": 1}}\n{"unknown": 1}{} {"key": ]}')
            reports = [json.loads(line) for line in response]
        self.assertEqual([(report["error_code"], report.get("offset")) for report in reports], [(200, 1), (400, None), (200, 2), (400, None)])


class Consume(unittest.TestCase):
    def test_a_group_resumes_at_its_commit(self):
        http.create_topic("resume")
        http.produce("resume", range(5))
        first = http.consumer("resume", ["resume"], {"auto.commit.enable": "false"})
        self.assertEqual(http.read(first, 5)[4], {"topic": "resume", "partition": 0, "offset": 4, "key": None, "value": 4})
        http.ok("POST", f"{first}/offsets", {"offsets": [{"topic": "resume", "partition": 0, "offset": 2}]})
        http.ok("DELETE", first)
        self.assertEqual(http.send("GET", f"{first}/records").error, (404, 40403))
        second = http.consumer("resume", ["resume"], {"auto.commit.enable": False})
        self.assertEqual(values(http.read(second, 2)), [3, 4])
        self.assertEqual(committed(second, "resume", 0), [3])
        http.ok("POST", f"{second}/offsets")
        self.assertRegex(node.run("group", "describe", "resume"), r"resume +resume +0 +5 +5 +0 +rest-consumer-")

    def test_a_partition_moves_only_after_its_records_are_processed(self):
        http.create_topic("moves", 2)
        for partition in (0, 1):
            http.produce("moves", ["old"], partition)
        first = http.consumer("moves", ["moves"])
        self.assertEqual(values(http.ok("GET", f"{first}/records")), ["old", "old"])
        second = http.consumer("moves", ["moves"])
        # During this read, both members send several heartbeats.
        self.assertEqual(http.ok("GET", f"{second}/records?timeout=400"), [])
        self.assertEqual((assigned(first), assigned(second)), ([0, 1], []))
        http.ok("GET", f"{first}/records?timeout=0")
        eventually("the rebalance", lambda: assigned(second))
        for partition in (0, 1):
            http.produce("moves", ["new"], partition)
        records = http.read(first, 1) + http.read(second, 1)
        self.assertEqual(sorted((record["partition"], record["value"]) for record in records), [(0, "new"), (1, "new")])
        http.ok("DELETE", first)
        http.ok("DELETE", f"{second}/subscription")
        self.assertEqual(committed(second, "moves", 0, 1), [2, 2])

    def test_a_group_is_shared_with_a_classic_consumer(self):
        http.create_topic("mixed", 2)
        native = Consumer({"bootstrap.servers": node.address, "group.id": "mixed", "heartbeat.interval.ms": 100})
        self.addCleanup(native.close)
        native.subscribe(["mixed"])
        owned = lambda: (native.poll(0.02), [partition.partition for partition in native.assignment()])[1]
        eventually("the first assignment", owned)
        rest = http.consumer("mixed", ["mixed"])
        eventually("one partition for each", lambda: (owned(), assigned(rest)) in [([0], [1]), ([1], [0])])

    def test_a_pattern_finds_topics(self):
        http.create_topic("pattern-a")
        http.produce("pattern-a", ["found"])
        consumer = http.consumer("pattern")
        self.assertEqual(http.send("POST", f"{consumer}/subscription", {"topic_pattern": "("}).error, (422, 422))
        self.assertEqual(http.send("GET", f"{consumer}/records").error, (409, 40903))
        http.ok("POST", f"{consumer}/subscription", {"topic_pattern": "pattern-.*"})
        self.assertEqual(values(http.read(consumer, 1)), ["found"])
        self.assertEqual(http.ok("GET", f"{consumer}/subscription"), {"topics": ["pattern-a"]})
        self.assertEqual(http.send("POST", f"{consumer}/assignments", partitions("pattern-a", 0)).error, (409, 40903))

    def test_assigned_partitions_can_be_sought(self):
        http.create_topic("seek")
        for year in range(2020, 2024):
            http.ok("POST", f"{v3}/topics/seek/records", {"value": {"type": "JSON", "data": year}, "timestamp": f"{year}-01-01T00:00:00Z"})
        consumer, at = http.consumer("seek", settings={"auto.offset.reset": "none"}), {"topic": "seek", "partition": 0}
        self.assertEqual(http.send("POST", f"{consumer}/positions/end", partitions("seek", 0)).error, (409, 40903))
        http.ok("POST", f"{consumer}/assignments", partitions("seek", 0))
        self.assertIn("auto.offset.reset is none", http.send("GET", f"{consumer}/records").text)
        for route, body, expected in [
            ("/beginning", partitions("seek", 0), [2020, 2021]),
            ("/end", partitions("seek", 0), []),
            ("", {"offsets": [at | {"offset": 3}]}, [2023]),
            ("", {"timestamps": [at | {"timestamp": "2020-06-01T00:00:00Z"}]}, [2021, 2022]),
            ("", {"timestamps": [at | {"timestamp": "2030-01-01T00:00:00Z"}]}, []),
        ]:
            http.ok("POST", f"{consumer}/positions{route}", body)
            self.assertEqual(values(http.ok("GET", f"{consumer}/records?timeout=0&max_bytes=8")), expected, body)

    def test_a_recreated_topic_is_read_from_its_beginning(self):
        consumer = http.consumer("again")
        for value in ("first", "second"):
            http.create_topic("again")
            http.produce("again", [value])
            if value == "first":
                http.ok("POST", f"{consumer}/assignments", partitions("again", 0))
            self.assertEqual(values(http.read(consumer, 1)), [value])
            http.ok("DELETE", f"{v3}/topics/again")

    def test_a_record_in_another_format_is_never_skipped(self):
        http.create_topic("poison")
        http.ok("POST", "/topics/poison", {"records": [{"value": b64(value)} for value in (b"1", b"\xff", b"3")]}, media_type("binary"))
        consumer = http.consumer("poison", ["poison"])
        self.assertEqual(values(http.read(consumer, 1)), [1])
        for _ in range(2):
            self.assertIn("poison-0 at offset 1", http.send("GET", f"{consumer}/records").json["message"])
        self.assertEqual(http.send("GET", f"{consumer}/records", headers={"Accept": media_type("binary")}).error, (406, 40601))
        binary = http.consumer("poison-binary", ["poison"], {"format": "binary"})
        self.assertEqual(http.send("GET", f"{binary}/records", headers={"Sec-Fetch-Site": "cross-site"}).error, (403, 40301))
        self.assertEqual(values(http.read(binary, 3)), ["MQ==", "/w==", "Mw=="])

    def test_read_committed_skips_aborted_records(self):
        http.create_topic("transactions")
        producer = Producer({"bootstrap.servers": node.address, "transactional.id": "t", "compression.type": "zstd", "retry.backoff.ms": 10})
        producer.init_transactions(PATIENCE_S)
        producer.list_topics("transactions", PATIENCE_S)
        for value, end in (("1", producer.abort_transaction), ("2", producer.commit_transaction)):
            producer.begin_transaction()
            producer.produce("transactions", value)
            producer.flush(PATIENCE_S)
            end(PATIENCE_S)
        for level, expected in (("read_committed", [2]), ("read_uncommitted", [1, 2])):
            self.assertEqual(values(http.read(http.consumer(level, ["transactions"], {"isolation.level": level}), len(expected))), expected)
        for query, marked in (("limit=1", [("2", None)]), ("limit=2&isolation.level=read_uncommitted", [("1", "aborted"), ("2", None)])):
            records, _ = events(http.send("GET", f"/topics/transactions/events?from=earliest&{query}").text)
            self.assertEqual([(record["value"], record.get("transaction")) for record in records], marked)
        pages = [http.send("GET", f"/console/topics/transactions/records{path}").text for path in ("", "?transactions=all", "/0/0")]
        self.assertEqual([("/records/0/0" in page, ">aborted<" in page) for page in pages[:2]], [(False, False), (True, True)])
        self.assertIn("is aborted", pages[2])
        export = http.send("POST", "/console/actions/export", "topic=transactions&step=apply", "application/x-www-form-urlencoded")
        self.assertEqual([json.loads(line)["offset"] for line in export.text.splitlines()], [2])

    def test_too_few_bytes_are_returned_after_the_timeout(self):
        http.create_topic("few")
        http.produce("few", [1])
        consumer = http.consumer("few", ["few"], {"fetch.min.bytes": 1000, "consumer.request.timeout.ms": 50})
        self.assertEqual(values(http.read(consumer, 1)), [1])


class Events(unittest.TestCase):
    def test_a_stream_resumes_after_its_last_event(self):
        http.create_topic("events", 2)
        for partition in (0, 1):
            http.produce("events", [f"{partition}-{n}\n\ndata: forged" for n in range(3)], partition)
        first, last_id = events(http.send("GET", "/topics/events/events?from=earliest&format=json&limit=4").text)
        rest, last_id = events(http.send("GET", "/topics/events/events?from=earliest&format=json&limit=2", headers={"Last-Event-ID": last_id}).text)
        self.assertEqual(sorted(value[:3] for value in values(first + rest)), ["0-0", "0-1", "0-2", "1-0", "1-1", "1-2"])
        self.assertEqual(last_id, "0:3,1:3")

    def test_a_tail_has_only_new_records_and_ends_with_its_topic(self):
        http.create_topic("tail")
        http.produce("tail", ["old"])
        connection = http.connect()
        self.addCleanup(connection.close)
        connection.request("GET", "/topics/tail/events")
        stream = connection.getresponse()
        http.produce("tail", ["new"])
        self.assertEqual(values(events(b"".join(stream.readline() for _ in range(3)).decode())[0]), ['"new"'])
        http.ok("DELETE", f"{v3}/topics/tail")
        self.assertIn(b'event: error\ndata: {"error_code":40401', stream.read())


class Topics(unittest.TestCase):
    def test_a_topic_is_created_changed_and_deleted(self):
        topic = f"{v3}/topics/managed"
        self.assertEqual(http.send("POST", f"{v3}/topics", {"topic_name": "managed", "validate_only": True}).status, 200)
        http.create_topic("managed", 2, retention_ms=1000)
        self.assertEqual(http.send("POST", f"{v3}/topics", {"topic_name": "managed"}).error, (400, 40002))
        http.ok("PATCH", topic, {"partitions_count": 3})
        http.ok("POST", f"{topic}/configs:alter", {"data": [{"name": "retention.ms", "operation": "DELETE"}, {"name": "segment.ms", "value": "70000"}]})
        http.ok("PUT", f"{topic}/configs/cleanup.policy", {"value": "compact"})
        self.assertEqual(http.send("PUT", f"{topic}/configs/segment.ms", {"value": "soon"}).error, (400, 40002))
        described = json.loads(node.run("topic", "describe", "managed", "--json"))[0]
        self.assertEqual((len(described["partitions"]), described["configs"]), (3, {"cleanup.policy": "compact", "segment.ms": "70000"}))
        self.assertEqual(http.ok("GET", f"{topic}/configs/segment.ms")["source"], "DYNAMIC_TOPIC_CONFIG")
        self.assertEqual(len(http.ok("GET", f"{topic}/partitions")["data"]), 3)
        self.assertEqual(
            http.ok("GET", "/topics/managed")["partitions"][2], {"partition": 2, "leader": 1, "replicas": [{"broker": 1, "leader": True, "in_sync": True}]}
        )
        self.assertEqual(http.ok("GET", "/topics/managed/partitions/2/offsets"), {"beginning_offset": 0, "end_offset": 0})
        http.ok("DELETE", topic)
        self.assertNotIn("managed", http.ok("GET", "/topics"))


class Limits(unittest.TestCase):
    def test_an_oversized_body_is_rejected_before_it_is_sent(self):
        host, port = http.address.split(":")
        with socket.create_connection((host, port), PATIENCE_S) as sock:
            sock.sendall(f"POST /topics/t HTTP/1.1\r\nHost: {host}\r\nContent-Type: {JSON}\r\nContent-Length: {(8 << 20) + 1}\r\n\r\n".encode())
            self.assertEqual(sock.recv(12), b"HTTP/1.1 413")

    def test_nesting_records_and_commands_are_limited(self):
        http.create_topic("limits")
        nested = lambda depth: '{"records": [{"value": %s}]}' % ("[" * depth + "]" * depth)
        self.assertEqual([http.send("POST", "/topics/limits", nested(depth), JSON).status for depth in (100, 101)], [200, 413])
        self.assertEqual(http.send("POST", "/topics/limits", {"records": [{}] * 100_001}, JSON).status, 413)
        self.assertEqual(http.send("POST", "/consumers/g", {"name": "x" * 70_000}).status, 413)


class Clients(unittest.TestCase):
    def test_node_with_fetch_and_eventsource(self):
        http.create_topic("javascript", 2)
        subprocess.run([*clients.node("http_proxy.js"), f"http://{http.address}", "javascript"], check=True, timeout=PATIENCE_S)
        self.assertEqual(len(stored(node, "javascript")), 3)
