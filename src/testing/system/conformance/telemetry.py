#!/usr/bin/env python3
"""Client metrics (KIP-714) from the Java client and librdkafka, through the broker, to an OTLP collector and the console.

telemetry.py PORT      the broker's port; its console has the next one, and this program is the collector on the one after that
"""

import html
import http.server
import os
import re
import subprocess
import sys
import threading
import time
import urllib.request

from confluent_kafka import Producer
from opentelemetry.proto.collector.metrics.v1.metrics_service_pb2 import ExportMetricsServiceRequest

PORT = int(sys.argv[1])
BROKER, SITE = f"127.0.0.1:{PORT}", f"http://127.0.0.1:{PORT + 1}"
PATIENCE_S = 90
# For each client id, the attributes of its resource and the names of its metrics.
received = {}
status = 200
responds = threading.Event()


class Collector(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        responds.wait()
        is_valid = (self.path, self.headers["Content-Type"], self.headers["Authorization"]) == ("/v1/metrics", "application/x-protobuf", "Bearer letmein")
        for resource in ExportMetricsServiceRequest.FromString(body).resource_metrics if is_valid and status == 200 else []:
            attributes = {each.key: each.value.string_value for each in resource.resource.attributes}
            _, names = received.setdefault(attributes["client_id"], (attributes, set()))
            names.update(metric.name for scope in resource.scope_metrics for metric in scope.metrics)
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def eventually(what, holds):
    deadline = time.monotonic() + PATIENCE_S
    while not holds():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.1)


def tool(name, *arguments):
    command = [os.environ["KAFKA"], "tool", name, "--bootstrap-server", BROKER, *arguments]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def page(path):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(SITE + path) as response:
        return response.read().decode()


def counter(name, result):
    return int(re.search(rf'^coreline_client_metrics_{name}_total{{.*result="{result}"}} (\d+)', page("/metrics"), re.M)[1])


def names_of(client):
    return set(received.get(client, ({}, ()))[1])


def subscribe(metrics):
    tool("client-metrics", "--alter", "--name", "apps", "--metrics", metrics, "--interval", "300", "--match", "client_id=app-.*")


def main():
    global status
    responds.set()
    threading.Thread(target=http.server.ThreadingHTTPServer(("127.0.0.1", PORT + 2), Collector).serve_forever, daemon=True).start()
    assert re.search(r"PushTelemetry\(72\): UNSUPPORTED", tool("broker-api-versions")), "off without a subscription"
    assert "no subscription" in page("/console/client-metrics")
    subscribe("org.apache.kafka.producer.connection.")
    assert tool("client-metrics", "--list").split() == ["apps"]
    assert "interval.ms=300" in tool("client-metrics", "--describe", "--name", "apps")

    # In a JVM of its own, which ends with its input.
    command = [os.environ["KAFKA"], "tool", "console-producer", "--bootstrap-server", BROKER, "--topic", "t", "--command-property", "client.id=app-java"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, env={**os.environ, "KAFKA_TOOLS": ""}) as java:
        java.stdin.write(b"record\n")
        java.stdin.flush()
        producers = [Producer({"bootstrap.servers": BROKER, "client.id": name, "enable.sparse.connections": False}) for name in ("app-python", "other")]
        clients = {"app-java": "apache-kafka-java", "app-python": "confluent-kafka-python"}
        eventually("the first pushes", lambda: all(map(names_of, clients)))
        for client, software in clients.items():
            attributes = received[client][0]
            assert (attributes["client_software_name"], attributes["principal"], attributes["node_id"]) == (software, "User:ANONYMOUS", "1"), attributes
            assert all(name.startswith("org.apache.kafka.producer.connection.") for name in names_of(client)), names_of(client)

        subscribe("*")
        eventually("the changed subscription", lambda: all(any(".connection." not in name for name in names_of(client)) for client in clients))
        for client in clients:
            [link] = re.findall(r'href="(/console/client-metrics/one[^"]*)"', page(f"/console/client-metrics?q={client}"))
            shown = page(html.unescape(link))
            assert received[client][0]["client_instance_id"] in shown and "org.apache.kafka.producer.connection.creation.total" in shown, shown
            assert re.search(r"<td[^>]*>1</td><td[^>]*>[1-9]</td>", shown), "broker 1 has connections of the client"
        assert counter("exports", "dropped") == 0

        # Neither a hung nor a failing collector holds up a push.
        responds.clear()
        accepted = counter("pushes", "accepted")
        eventually("pushes beside a hung collector", lambda: counter("pushes", "accepted") > accepted + 6)
        status = 503
        responds.set()
        eventually("dropped exports", lambda: counter("exports", "dropped") > 0)
        status = 200
        received.clear()
        eventually("exports after the outage", lambda: all(map(names_of, clients)))
    assert java.returncode == 0 and "other" not in received and producers

    tool("client-metrics", "--delete", "--name", "apps")
    assert tool("client-metrics", "--list").split() == []
    print("2 clients have pushed their metrics to the console and to a collector")


if __name__ == "__main__":
    main()
