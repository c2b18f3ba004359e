"""A single node with broker.rack refuses min.insync.racks=2, and must name its rack, not ask for one. With --control, it has none."""

import os
import tempfile
from pathlib import Path

from nodes import BINARY, Node, attempt
from three_nodes import CONTROL, ONE, finish

with tempfile.TemporaryDirectory(dir=os.environ.get("CORELINE_TEST_DIR")) as home:
    node = Node(Path(home), "node", *ONE, {"broker.rack": None if CONTROL else "a"}).start()
    try:
        node.run("topic", "create", "old")
        refusals = [
            attempt(BINARY, "topic", *words, "--config", "min.insync.racks=2", "--bootstrap-server", node.address).stderr
            for words in (("create", "new"), ("alter", "old"))
        ]
        node.run("produce", "old"), node.run("status")
    finally:
        node.end()
finish(all(("broker 1 without broker.rack" if CONTROL else "broker 1 in rack a") in why for why in refusals), f"the refusals are {refusals}")
