"""The gaps that a selective redrive leaves must not stop a partition when its group is short of memory.

Every other one of 140 letters is redriven. Then the topic grows to 300 partitions.

Expected: new jobs arrive, and the other letters can be redriven. With --control, there are 10 gaps.
"""

# tests: rotating; rotating jvm --java

from confluent_kafka.admin import AdminClient, NewPartitions

from system.share_groups.queue_steps import EARLIEST, LITTLE_MEMORY, add_jobs, make_letters, new_worker, open_partitions, set_up_group, work, work_once
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import cli

GAPS = 10 if CONTROL else 70

with Cluster(*ONE, LITTLE_MEMORY, count=1) as cluster:
    cluster.begin()
    cluster.create("jobs", [[1]])
    set_up_group(cluster, EARLIEST)
    make_letters(cluster, 140)
    cluster.run("group", "redrive", "workers", "--offset", ",".join(str(2 * number) for number in range(GAPS)))
    assert len(work_once(cluster, GAPS)) == GAPS
    admin = AdminClient(cluster.client())
    admin.create_partitions([NewPartitions("jobs", 300)])["jobs"].result()
    worker = new_worker(cluster)
    open_partitions(cluster, worker, 300)
    add_jobs(cluster, [0] * 5)
    new = len(work(worker, 5))
    code, _ = cli("group", "redrive", "workers", "--bootstrap-server", cluster.servers)
    rest = len(work(worker, 140 - GAPS))
    worker.close()
finish((new, code, rest) == (5, 0, 140 - GAPS), f"{new} of 5 new jobs; the redrive exits with {code}, and {rest} of {140 - GAPS} records arrive")
