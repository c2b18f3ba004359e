"""A share group that began at the end of a topic at Kafka must not get the older records after its move.

Partition 1 has 100 records from before the group, and none since. While the group has a member, where it began cannot be told,
and the dry run must say so. With --control, it has had a job, too.
"""

# tests: rotating jvm

import shutil
import time

from confluent_kafka import Producer, ShareConsumer
from system.mirror.move_steps import must
from system.mirror.narrow_source import KAFKA, NarrowSource
from harness.nodes import BINARY, run
from harness.cases.three_nodes import CONTROL, QUIET, finish
from harness.cases.two_clusters import pair

unused, new = pair()
shutil.rmtree(unused.home)
source = NarrowSource(
    new.home,
    KAFKA,
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
)
there = {**QUIET, "bootstrap.servers": source.direct}


def work(settings, seconds, during=lambda: None, enough=lambda got: False, last=lambda: None):
    worker, got, end = ShareConsumer({**settings, "group.id": "workers"}), [], time.time() + seconds
    worker.subscribe(["jobs"])
    while time.time() < end and not enough(got):
        during()
        got += [m.value().decode() for m in worker.poll(0.5) if not m.error()]
    worker.commit_sync(), last(), worker.close()
    return got


with new, source:
    new.begin(), run(BINARY, "topic", "create", "jobs", "--partitions", "2", "--bootstrap-server", source.direct)
    producer = Producer(there)

    def add(value, *partitions):
        [producer.produce("jobs", value or f"job{p}", partition=p) for p in partitions], producer.flush(20)

    add("old", *[1] * 100)
    busy = [0, 1] if CONTROL else [0]
    must(new, "create", "m", "--from", source.direct)
    previews = []

    def preview():
        previews.extend(must(new, "promote", "m", "--dry-run", *flags) for flags in ([], ["--group", "workers"]))

    first = work(there, 50, lambda: add(None, *busy), lambda got: len(set(got)) == len(busy), preview)
    is_named = all(("jobs-1 (100 records)" in said and "group reset workers --topic jobs:1 " in said) != CONTROL for said in previews)
    assert first and "old" not in first, first
    add("waiting", 0)
    said = must(new, "promote", "m", "--group", "workers", "--topic", "jobs")
    is_named &= ("jobs-1 (100 records), so it gets none" in said) != CONTROL
    here = work(new.client(), 10, enough=lambda got: got.count("old") == 100)
finish(
    is_named and "old" not in here and "waiting" in here,
    f"{here.count('old')} old and {here.count('waiting')} waiting jobs; promote said {said!r}; named: {is_named or previews}",
)
