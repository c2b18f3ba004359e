"""`restore --topic` does not open a topic in which a group would skip its backlog, because its position is not restored.

First the group refuses its position, because it has become a share group. Then the backup has a corrupt offset commit.
"""

# tests: rotating

from confluent_kafka import Consumer, TopicPartition
from harness.cases.three_nodes import finish
from harness.cases.with_backups import BACKUPS, after_backups
from harness.cases.with_store import cli, single

with single(*BACKUPS) as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    assert cluster.produce("orders", [0] * 10, 10) == 10
    consumer = Consumer(cluster.client(group_id="billing"))
    consumer.committed([TopicPartition("orders", 0)], timeout=60)
    consumer.commit(offsets=[TopicPartition("orders", 0, 4)], asynchronous=False)
    consumer.close()
    after_backups(cluster, 2)
    cluster.stop(1), cluster.configure("coreline.backup.interval.ms=0"), cluster.start(1)
    restore = ("restore", "--config", cluster[1].config, "--bootstrap-server", cluster.address(1), "--topic", "orders", "--execute", "--as")

    # The name of the group now belongs to a share group, which has no committed offsets.
    cluster.run("group", "delete", "billing")
    cluster.run("consume", "orders", "--share", "billing", "--exit")
    code, text = cli(*restore, "first")
    assert code == 1 and "the position of group billing cannot be set" in text, text
    assert cli(*restore, "first", "--force")[0] == 0

    for file in cluster.store.glob("backup/*/*"):
        file.write_bytes(file.read_bytes().replace(b"billing", b"BILLING"))
    code, text = cli(*restore, "second")
    assert code == 1 and "positions of some groups may be missing" in text and "second" not in cluster.run("topic", "list"), text
    code, text = cli(*restore, "second", "--accept-loss")
finish(code == 0, text)
