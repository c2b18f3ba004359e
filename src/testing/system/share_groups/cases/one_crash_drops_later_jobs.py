"""A record that is written after a worker process has died must be delivered to another worker: at least once, as the manual says.

One process runs 12 share consumers, as a pool of threads does. All settings are the defaults. The process is killed while
the queue is empty, and the operating system closes its connections. Only then 10 jobs are written, and a new worker starts.

Expected: the new worker gets all jobs. (Kafka 4.4 has the same weakness, with Java consumers.)
With --control, the jobs are written 3 s later, when those fetches have ended.
"""

# tests: rotating; rotating jvm --java

import subprocess
import sys
import time
from confluent_kafka import Producer
from harness.nodes import wait_for
from system.share_groups.share_clients import ShareConsumer
from harness.cases.three_nodes import CONTROL, Cluster, finish

POOL = """
import sys, threading
from system.share_groups.share_clients import ShareConsumer
def work():
    consumer = ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": "workers", "log_level": 0})
    consumer.subscribe(["jobs"])
    while True:
        consumer.poll(1)
for _ in range(12):
    threading.Thread(target=work).start()
"""
lost = []
with Cluster("coreline.journal.preallocate=off", "default.replication.factor=1", "min.insync.replicas=1", count=1) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]])
    producer = Producer(cluster.client(linger_ms=0))
    for attempt in range(3):
        pool = subprocess.Popen([sys.executable, "-c", POOL, cluster.client()["bootstrap.servers"], *sys.argv[1:]])
        try:
            assert wait_for(lambda: cluster.metric(1, "coreline_share_sessions") == 12, 40), "the pool did not begin"
            time.sleep(1), producer.produce("jobs", "for the pool"), producer.flush(10), time.sleep(2)
        finally:
            pool.kill(), pool.wait()
        time.sleep(3 if CONTROL else 0)
        missing = {f"job {attempt}.{number}" for number in range(10)}
        for job in sorted(missing):
            producer.produce("jobs", job)
            assert producer.flush(10) == 0
        consumer, end = ShareConsumer(cluster.client(group_id="workers")), time.time() + 35  # longer than a lock
        consumer.subscribe(["jobs"])
        while missing and time.time() < end:
            missing -= {record.value().decode() for record in consumer.poll(0.5)}
        consumer.close()
        lost += sorted(missing)
        if lost:
            break
    print(f"never delivered: {lost}; the lag is {cluster.metric(1, 'coreline_share_group_lag'):.0f}")
finish(not lost, f"{len(lost)} of {10 * attempt + 10} jobs that were written after a crash were never delivered")
