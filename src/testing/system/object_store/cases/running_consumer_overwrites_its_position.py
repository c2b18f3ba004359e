"""A classic consumer runs while its topic is deleted and restored. It has read beyond the backup, and knows the topic only by its name.

Expected: the restore refuses, and names the group. With --force, the consumer goes back to the restored position, and so skips none of the
records that get those offsets again. With --control, it has not read beyond the backup.
"""

import threading

from confluent_kafka import Consumer
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.with_backups import write
from harness.cases.with_store import cli, single
from harness.nodes import until, wait_for

OLD, LOST, NEW = ([f"{word} {number}" for number in range(count)] for word, count in [("old", 20), ("lost", 10), ("new", 20)])

with single("coreline.backup.interval.ms=600000", "auto.create.topics.enable=false") as cluster:
    cluster.begin()
    cluster.create("orders", [[1]])
    stop, seen = threading.Event(), list[str]()

    def application() -> None:
        settings = cluster.client(group_id="billing", auto_offset_reset="earliest", auto_commit_interval_ms=100, topic_metadata_refresh_interval_ms=300000)
        consumer = Consumer(settings)
        consumer.subscribe(["orders"])
        while not stop.is_set():
            if (record := consumer.poll(0.1)) is not None and not record.error():
                seen.append(record.value().decode())
        consumer.close()

    def committed() -> str:
        return cluster.run("group", "describe", "billing", "--json")

    (thread := threading.Thread(target=application, daemon=True)).start()
    write(cluster, "orders", OLD)
    until("it has read all", lambda: seen == OLD)
    until("it has committed", lambda: '"offset":20' in committed().replace(" ", ""))
    cluster.command(1, "backup", "create")
    if not CONTROL:
        write(cluster, "orders", LOST)
        until("it has read on", lambda: seen == OLD + LOST)
    cluster.run("topic", "delete", "orders")
    restore = ["restore", "--config", cluster[1].config, "--topic", "orders", "--as", "orders", "--execute"]
    code, text = cli(*restore, "--bootstrap-server", cluster.servers)
    assert code == 1 and "group billing" in text, text
    cluster.run(*restore, "--force")
    write(cluster, "orders", NEW)
    wait_for(lambda: set(NEW) <= set(seen), 30)
    stop.set()
    thread.join()
finish(set(NEW) <= set(seen), f"the group has got {len(set(NEW) & set(seen))} of {len(NEW)} new records")
