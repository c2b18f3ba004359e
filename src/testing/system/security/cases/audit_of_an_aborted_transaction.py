"""An administrator aborts the open transaction of an application by its id, which discards its records. The audit log must have that.

A producer that starts while its id has no open transaction is routine, and must leave no event.
With --control the administrator aborts it in its partition.
"""

from system.security.audit_events import find, read, summary, validate
from confluent_kafka import Producer
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish

SINGLE = ["transaction.state.log.replication.factor=1", "transaction.state.log.min.isr=1"]

with Cluster(*ONE, *SINGLE, "coreline.audit.enable=true", count=1) as cluster:
    cluster.begin(90)
    cluster.create("orders", [[1]])
    producer = Producer(cluster.client(transactional_id="payments", transaction_timeout_ms=600000))
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("orders", b"1")
    assert producer.flush(60) == 0
    cluster.run("transaction", "abort", *(["--topic", "orders", "--partition", 0, "--start-offset", 0] if CONTROL else ["payments"]))
    if not CONTROL:
        Producer(cluster.client(transactional_id="payments")).init_transactions(60)
    cluster.create("last", [[1]])
    assert find(cluster.servers, "change", None, None, "topic created", "last", seconds=60)
    events = read(cluster.servers)
    validate(events)
    found = [summary(event)[2:] for event in events if "transaction " in event["message"]]
    is_logged = bool(found) and found[0][1] in cluster[1].output()
    finish(len(found) == 1 and is_logged, f"events: {found}; in the node's log: {is_logged}")
