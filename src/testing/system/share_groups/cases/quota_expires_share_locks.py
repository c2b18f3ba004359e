"""A fetch quota may slow a share group down, but workers that accept each record at once must get it only once.

16 workers share a `consumer_byte_rate` of 100 kB/s, and work on a backlog of 8,000 records of 1 kB. Each accepts and commits
what it has polled without a pause. All other settings are the defaults, so a lock lasts 30 s.

Expected: until the backlog is done, after about 75 s, no record comes twice and no acknowledgement fails.
With --control, the quota is 10 MB/s.
"""

# tests: rotating; rotating jvm --java

import collections
import os
import threading
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource
from harness.nodes import BINARY, run, wait_for
from system.share_groups.share_clients import JAVA, ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster


def work():
    # Java bootstraps again whenever it wants metadata while its only broker throttles it, and a commit meanwhile fails unsent.
    recovery = {"metadata_recovery_strategy": "none"} if JAVA else {}
    consumer = ShareConsumer(cluster.client(group_id="workers", client_id="worker", **recovery))
    consumers.append(consumer), consumer.subscribe(["jobs"])
    while True:
        if len(records := consumer.poll(0.5)):
            offsets = [(record.partition(), record.offset()) for record in records]
            failed.extend([error for error in consumer.commit_sync().values() if error])
            delivered.extend(offsets)


consumers, delivered, failed = [], [], []
with Cluster("coreline.journal.preallocate=off", "default.replication.factor=1", "min.insync.replicas=1", count=1) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]] * 4)
    producer = Producer(cluster.client(batch_size=16000))
    for number in range(8000):
        producer.produce("jobs", bytes(1000), partition=number % 4)
    assert producer.flush(30) == 0
    admin, reset = AdminClient(cluster.client()), ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=AlterConfigOpType.SET)
    for done in admin.incremental_alter_configs([ConfigResource("group", "workers", incremental_configs=[reset])]).values():
        done.result()
    rate = f"consumer_byte_rate={10_000_000 if CONTROL else 100_000}"
    run(BINARY, "quota", "set", "--client-id", "worker", rate, "--bootstrap-server", cluster.address(1))
    for _ in range(16):
        threading.Thread(target=work, daemon=True).start()
    wait_for(lambda: failed or len(delivered) >= 8000, 300)
    times, errors = collections.Counter(delivered), [str(error) for error in failed]
again = sum(count > 1 for count in times.values())
is_right = len(times) == 8000 and not again and not errors
print(("RIGHT: " if is_right else "WRONG: ") + f"{again} of {len(times)} records came more than once, and {len(errors)} commits failed: {errors}", flush=True)
os._exit(0 if is_right else 1)  # without waiting for the workers
