"""Confluent's serializers for Python, Go and Node.js each write a record in each format, and each read all of these records.

Usage: matrix.py BINARY WORK_DIRECTORY GO_CLIENT

A client gets `write` or `read` as its argument, and a job in JSON on its standard input. It writes the value of each topic of
the job, or prints the first value of each as a line of JSON.
"""

import json
import shutil
import subprocess
import sys
from pathlib import Path

from harness.clients import NODE
from system.serializers.broker import started

HERE = Path(__file__).parent
ORDER = {"id": "Grüße", "count": -7, "tags": ["a", "b"], "note": "gift", "customer": {"name": "Ada"}}
PROTOBUF_ORDER = {
    "orderId": "Grüße",
    "customer": {"name": "Ada"},
    "counts": {"a": "9007199254740993"},
    "lines": [{"change": -7}],
    "note": "",
    "state": "PAID",
    "time": "2026-01-31T12:30:00Z",
    "card": "AP8=",
}
CASES: dict[str, dict[str, object]] = {
    "avro": {"format": "AVRO", "value": ORDER},
    "json": {"format": "JSON", "value": ORDER},
    "protobuf": {"format": "PROTOBUF", "message": "shop.Order", "value": PROTOBUF_ORDER},
    "protobuf-options": {"format": "PROTOBUF", "message": "shop.Account", "value": {"iban": "DE00"}},
}


def run(command: list[str], job: object) -> list[object]:
    """Returns the values that a client prints. Its errors go to the terminal."""
    done = subprocess.run(command, input=json.dumps(job), stdout=subprocess.PIPE, text=True, timeout=180, check=True)
    return [json.loads(line) for line in done.stdout.splitlines()]


def main(binary: str, work: Path, go_client: str) -> int:
    schemas = shutil.copytree(HERE / "schemas", work / "schemas", dirs_exist_ok=True)
    protoc = [sys.executable, "-m", "grpc_tools.protoc", "-I.", "--python_out=.", "--include_imports", "--descriptor_set_out=files.pb"]
    subprocess.run([*protoc, *(path.name for path in schemas.glob("*.proto"))], cwd=schemas, check=True)
    clients = {"python": [sys.executable, "-B", str(HERE / "client.py")], "go": [go_client], "node": ["node", str(NODE / "serializers.js")]}
    topics = {writer: [{"name": f"{writer}-{name}", **case} for name, case in CASES.items()] for writer in clients}
    every_topic = [topic for own in topics.values() for topic in own]
    failed = 0
    with started(binary) as broker:
        job = {"broker": broker.address, "registry": f"http://{broker.http_address}", "schemas": str(schemas)}
        for writer, command in clients.items():
            run([*command, "write"], {**job, "topics": topics[writer]})
        for reader, command in clients.items():
            for topic, value in zip(every_topic, run([*command, "read"], {**job, "topics": every_topic}), strict=True):
                failed += value != topic["value"]
                print(f"ok {reader} reads {topic['name']}" if value == topic["value"] else f"FAIL {reader} reads {topic['name']}: {value}")
    print(f"matrix: {len(clients) * len(every_topic) - failed} passed, {failed} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1], Path(sys.argv[2]), sys.argv[3]))
