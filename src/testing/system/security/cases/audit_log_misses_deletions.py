"""Whatever destroys data or a consumer's position must leave a line in the node's log, also while auditing is off.

Records, offsets, a group and schemas are deleted, and offsets are reset. After each step, the log must have a new line that names
what was changed. With --control the only step is the deletion of the topic.
"""

import requests
from confluent_kafka import Consumer, TopicPartition
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, wait_for

with Cluster(*ONE, count=1) as cluster:
    node, url = cluster[1], f"http://{cluster.address(1, 3)}"
    node.configure(f"coreline.http.listener={url}")
    cluster.begin()
    cluster.create("orders", [[1]])
    cluster.produce("orders", [0] * 10, 10)
    for group in "billing", "shipping":
        consumer = Consumer(cluster.client(group_id=group))
        consumer.commit(offsets=[TopicPartition("orders", 0, 1)], asynchronous=False)
        consumer.close()
    for subject in "orders-value", "orders-key":
        requests.post(f"{url}/subjects/{subject}/versions", json={"schema": '"string"'}).raise_for_status()
    steps = [
        ("topic delete-records orders --before 5", "records deleted", "topic orders", "before offset 5"),
        ("group reset billing --all-topics --to-latest --execute", "offsets reset", "group billing", "orders-0 to 10"),
        ("group delete-offsets shipping --topic orders", "offsets deleted", "group shipping", "orders-0"),
        ("group delete billing", "group deleted", "group billing"),
        ("DELETE /subjects/orders-value", "schema deleted", "subject orders-value"),
        ("DELETE /subjects/orders-value?permanent=true", "schema deleted", "subject orders-value", "permanently"),
        ("schema delete orders-key", "schema deleted", "subject orders-key"),
        ("topic delete orders", "topic deleted", "orders"),
    ]
    wrong = []
    for step, *words in steps[-1:] if CONTROL else steps:
        before = len(node.output())
        requests.delete(url + step.split()[1]).raise_for_status() if step.startswith("DELETE") else node.run(*step.split())
        lines = wait_for(lambda: [line for line in node.output()[before:].splitlines() if all(word in line for word in [*words, "client=127.0.0.1:"])], 10)
        wrong += [step] * (len(lines) != 1)
    finish(not wrong, f"{len(wrong)} steps have not left exactly one line: {wrong}")
