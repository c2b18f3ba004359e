"""A transaction begins in the newer topic of a name, and continues in the undeleted one, which knows its producer only by a marker.

Expected: the transaction commits. With --control, the topic is not deleted.
"""

from confluent_kafka import Producer
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish, until

with Cluster(*ONE, "coreline.topic.trash.ms=3600000", "coreline.topic.trash.min.free.percent=0", count=1) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])

    def started() -> Producer:
        producer = Producer(cluster.client(transactional_id="shop"))
        producer.init_transactions(60)
        producer.begin_transaction()
        return producer

    def send(producer: Producer, value: str) -> None:
        producer.produce("orders", value)
        assert producer.flush(60) == 0

    send(started(), "aborted")
    # Its start aborts the open transaction, with a new epoch.
    producer = started()
    if not CONTROL:
        cluster.run("topic", "delete", "orders")
        cluster.create("orders", [[1]])
    send(producer, "first")
    if not CONTROL:
        cluster.run("topic", "undelete", "orders", "--replace")
    send(producer, "second")
    producer.commit_transaction(60)
    producer.begin_transaction()
    send(producer, "third")
    producer.commit_transaction(60)
    values = until("the markers are written", lambda: "third" in (read := cluster.run("consume", "orders", "--exit").split()) and read)
finish(values[-2:] == ["second", "third"], f"the topic has {values}")
