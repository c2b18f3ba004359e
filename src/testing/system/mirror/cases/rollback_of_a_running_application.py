"""`copy-back` must fail while a transaction is open or a producer writes, and change nothing in a dry run. Afterwards, the source has
the committed records once, and a consumer group and a share group continue where they were. With --control, all has stopped."""

# tests: quick

import json
import threading

from confluent_kafka import Producer
from system.mirror.move_steps import commit, committed, fill, mirror, must
from harness.nodes import until
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair()
FLAGS = ["copy-back", "old", "--topic", "jobs", "--group", "g", "--group", "workers"]


def read(cluster, *flags):
    return cluster.run("consume", "jobs", "--exit", "--isolation-level", "read_committed", *flags).split()


def write_until(stop):
    producer, n = Producer(new.client(linger_ms=0)), 0
    while not stop.wait(0.001) and n < 20_000:
        producer.produce("jobs", f"late{n}", partition=0)
        n += 1
    producer.flush(30)


with old, new:
    old.begin(), new.begin(), fill(old, "jobs", 3), fill(old, "in", 3), commit(old, "g", jobs=3, **{"in": 1})
    old.run("consume", "jobs", "--share", "workers", "--offset", "beginning", "--exit")
    must(new, "create", "old", "--from", old.address(1)), must(new, "promote", "old", "--group", "g", "--group", "workers", "--topic", "jobs")
    producer = Producer(new.client(transactional_id="t"))
    producer.init_transactions(30), producer.begin_transaction(), producer.produce("jobs", "aborted", partition=0), producer.flush(30)
    found = {"a mirrored topic is refused": "leave it out" in mirror(new, "copy-back", "old", "--topic", "in").stderr}
    found["an open transaction is refused"] = CONTROL or "open transaction" in mirror(new, *FLAGS).stderr
    producer.abort_transaction(30), new.run("produce", "jobs", input="done\nwaiting\n")
    until("the marker is written", lambda: "waiting" in read(new), 30)
    waiting = json.loads(new.run("consume", "jobs", "--exit", "--json").splitlines()[-1])["offset"]
    commit(new, "g", jobs=waiting, **{"in": 2}), new.run("group", "reset", "workers", "--topic", "jobs", "--to-offset", str(waiting), "--execute")
    found["the dry run changes nothing"] = "Would copy 2 records" in must(new, *FLAGS, "--dry-run") and len(read(old)) == 3
    if not CONTROL:
        stop = threading.Event()
        writer = threading.Thread(target=write_until, args=[stop])
        writer.start(), until("it writes", lambda: "late0" in read(new), 30)
        found["a producer is noticed"] = "still writes" in mirror(new, *FLAGS).stderr
        stop.set(), writer.join()
    must(new, *FLAGS)
    found["the records are the same"] = read(old) == read(new)
    found["the group continues"] = [committed(old, "g", topic) for topic in ("jobs", "in")] == [4, 2]
    jobs = old.run("consume", "jobs", "--share", "workers", "--exit").split()
    found["the share group continues"] = "waiting" in jobs and "done" not in jobs
finish(all(found.values()), str(found))
