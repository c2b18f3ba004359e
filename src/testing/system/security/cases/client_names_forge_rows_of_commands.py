"""Names that clients choose must not add rows to the output of the operator's commands, or reach the terminal as control codes.

A client picks its client id, group id and transactional id freely. Here each has a line break and an escape code. Every command
that shows them, and the node's log, must print them escaped. With --control the names are ordinary ones.
"""

from confluent_kafka import TopicPartition
from harness.cases.three_nodes import CONTROL, ONE, Cluster, Consumer, Producer, finish, until

TAIL = "-plain" if CONTROL else "\x1b[2J\nFORGED-ROW"
MARK = "-plain" if CONTROL else "FORGED-ROW"

with Cluster(*ONE, "transaction.state.log.min.isr=1", "coreline.audit.enable=true", count=1) as cluster:
    cluster.begin()
    node = cluster[1]
    node.run("topic", "create", "orders")
    producer = Producer(cluster.client(client_id="writer" + TAIL, transactional_id="payments" + TAIL))
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"1")
    producer.commit_transaction(60)
    consumers = [Consumer(cluster.client(client_id="reader" + TAIL, group_id=group)) for group in ("billing", "other" + TAIL, "reset" + TAIL)]
    consumers.pop().commit(offsets=[TopicPartition("orders", 0, 0)], asynchronous=False)
    for consumer in consumers:
        consumer.subscribe(["orders"])
    until("the consumers have joined", lambda: all([(c.poll(0.2), c.assignment())[1] for c in consumers]))
    until("the reset is audited", lambda: MARK in node.run("audit"))

    commands = ["top", "group list", "group describe billing", "group members billing", "transaction list", "latency --slowest 50", "audit", "audit --json"]
    texts = {command: node.run(*command.split()) for command in commands} | {"the node's log": node.output()}
    wrong = [name for name, text in texts.items() if "\x1b" in text or any(line.startswith("FORGED-ROW") for line in text.splitlines())]
    shown = sum(MARK in text for text in texts.values())
    for consumer in consumers:
        consumer.close()
    finish(not wrong and shown >= 6, f"{shown} of {len(texts)} outputs show such names, and these do not escape them: {wrong}")
