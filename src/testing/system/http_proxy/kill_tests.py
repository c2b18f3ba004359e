"""SIGKILL under HTTP load loses no record that got status 200. KILLS sets the number of kills."""

import itertools
import json
import os
import random
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException

import pytest
from system.http_proxy.node import Node, eventually, media_type, stored

TOPIC = "load"
PARTITIONS = 3


class Load:
    """Producers of both API versions, which note the position of every acknowledged record."""

    def __init__(self):
        self.acknowledged, self.numbers = [], itertools.count()

    def produce(self, http, v3, stop):
        while not stop.is_set():
            records = [(f"{next(self.numbers)}-{'x' * random.choice([1, 100, 5000])}", random.randrange(PARTITIONS)) for _ in range(random.randint(1, 20))]
            try:
                if random.random() < 0.5:
                    response = http.send(
                        "POST", f"/topics/{TOPIC}", {"records": [{"value": value, "partition": to} for value, to in records]}, media_type("json")
                    )
                    results = response.json.get("offsets")
                else:
                    body = "".join(json.dumps({"value": {"type": "JSON", "data": value}, "partition_id": to}) for value, to in records)
                    response = http.send("POST", f"{v3}/topics/{TOPIC}/records", body)
                    results = [json.loads(line) for line in response.text.splitlines()]
            except OSError, HTTPException, json.JSONDecodeError:
                # The node is dead.
                return
            if response.status == 200:
                self.acknowledged.extend((to, result["offset"], json.dumps(value)) for (value, to), result in zip(records, results, strict=True))

    def progress(self):
        goal = len(self.acknowledged) + random.randint(200, 1000)
        eventually("acknowledgements", lambda: len(self.acknowledged) >= goal)

    def during(self, clients, action):
        """Runs `action` while 4 threads produce with each client."""
        stop, v3 = threading.Event(), clients[0].v3()
        with ThreadPoolExecutor(4 * len(clients)) as pool:
            producers = [pool.submit(self.produce, http, v3, stop) for http in clients * 4]
            try:
                self.progress()
                action()
            finally:
                stop.set()
        for producer in producers:
            producer.result()

    def lost(self, node):
        found = {(record["partition"], record["offset"], record["value"]) for record in stored(node, TOPIC)}
        return [(partition, offset) for partition, offset, value in self.acknowledged if (partition, offset, value) not in found]


class Kills(unittest.TestCase):
    def test_acknowledged_records_survive(self):
        self.survive(2)

    @pytest.mark.long(minutes=1)
    def test_acknowledged_records_survive_many_kills(self):
        self.survive(20)

    def survive(self, default_kills):
        node, load, kills = Node({"coreline.cores": "2"}), Load(), int(os.environ.get("KILLS", default_kills))
        self.addCleanup(node.close)
        node.start().http.create_topic(TOPIC, PARTITIONS)
        for _ in range(kills):
            load.during([node.http], node.kill)
            node.start()
        self.assertEqual(load.lost(node), [])
        print(f"\n{len(load.acknowledged)} acknowledged records have survived {kills} kills")
