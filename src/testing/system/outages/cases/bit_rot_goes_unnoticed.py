"""Corrupt old records must be found, although nobody reads them.

A bit flips on a follower, and another one in a topic with a single replica.

Expected: `coreline log scrub` names both. The follower is repaired, and keeps its old files. The single replica is left as it is, and
`coreline status` names the offset, also after a restart. With --control, no bit flips.
"""

# tests: rotating
import json

from harness.cases.three_nodes import BINARY, CONTROL, Cluster, attempt, finish, wait_for

CORRUPT = "the records at offsets 1 to 1 are corrupt"


def scrub(*topic):
    done = attempt(BINARY, "log", "scrub", *topic, "--json", "--bootstrap-server", cluster.address(1))
    return done.returncode, sorted((row["broker"], found["topic"], found["message"]) for row in json.loads(done.stdout) for found in row["findings"])


def first_segment(node, topic):
    return cluster[node].data / f"{topic}-0/{0:020}.log"


with Cluster("coreline.cores=1", "coreline.journal.bytes=16777216") as cluster:
    cluster.begin()
    for topic, replicas in ("orders", [1, 2, 3]), ("single", [3]):
        cluster.create(topic, [replicas], segment_bytes=1 << 20, min_insync_replicas=1)
        assert cluster.produce(topic, [0] * 50, 100_000) == 50
    assert wait_for(cluster.is_healthy, 60)
    cluster.restart_cold(3)
    assert scrub() == (0, [])
    if CONTROL:
        finish(cluster.metric(3, "coreline_scrub_bytes_total") > 10_000_000, "nothing is found")
    for topic in "orders", "single":
        with first_segment(3, topic).open("r+b") as file:
            flipped = file.read()[150_000] ^ 1
            file.seek(150_000)
            file.write(bytes([flipped]))
    assert (found := scrub()) == (1, [(3, "orders", CORRUPT), (3, "single", CORRUPT)]), found
    assert wait_for(lambda: cluster.metric(3, "coreline_scrub_corrupt_replicas") == 1, 180), cluster.status(1)
    assert wait_for(lambda: cluster.partitions("orders", 1)[0][1] == [1, 2, 3], 60)
    assert scrub("orders") == (0, []) and list(cluster[3].data.glob("orders-0.*-damaged/*.log"))
    cluster.stop(3)
    assert first_segment(3, "orders").read_bytes() == first_segment(1, "orders").read_bytes()
    cluster.start(3)
    wait_for(lambda: "no replica is whole" in cluster.status(1)[1], 60)
    code, text = cluster.status(1)
finish(code == 1 and CORRUPT in text and "no replica is whole" in text, text)
