"""local.retention.ms must free the local disk of a tiered topic whose cleanup.policy is empty, as it does in Kafka 4.4.

An empty policy means "keep for ever". The topic gets 6 MB, in segments of 1 MiB, with a local retention of 1 s.

Expected: less than 2 MB stay on the disk, and all records can be read.
With --control, the policy is `delete`.
"""

# tests: quick; long=1 root seaweedfs

import time
from harness.nodes import wait_for
from harness.cases.three_nodes import CONTROL, ONE, Cluster, finish
from harness.cases.with_store import attach_store

with Cluster(*ONE, "remote.log.manager.task.interval.ms=500", count=1) as cluster:
    attach_store(cluster)
    cluster.begin()
    cluster.create(
        "history",
        [[1]],
        cleanup_policy="delete" if CONTROL else "",
        remote_storage_enable="true",
        local_retention_ms=1000,
        retention_ms=-1,
        segment_bytes=1 << 20,
        file_delete_delay_ms=0,
    )
    assert cluster.produce("history", [0] * 60, 100_000) == 60
    size = lambda: sum(path.stat().st_size for path in cluster[1].data.glob("history-0/*.log"))
    time.sleep(10)
    wait_for(lambda: size() < 2e6, 15)
    left, count = size(), cluster.readable("history")
finish(left < 2e6 and count == 60, f"{left} bytes are on the disk, and {count} of 60 records can be read")
