"""A single node with broker.rack refuses min.insync.racks=2, and must name its rack, not ask for one. With --control, it has none."""

from harness.nodes import BINARY, Node, attempt
from harness.cases.three_nodes import CONTROL, ONE, finish, new_home

node = Node(new_home(), "node", *ONE, {"broker.rack": None if CONTROL else "a"}).start()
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
