"""`copy-back` is repeated, as its page says, after one side has compacted.

there: the source compacts the copy; a repetition must append nothing and leave the group at the end.
here: an attempt is interrupted and this cluster compacts; the source must end with the last value of each key.
stamped: the source sets its own timestamps, and takes a large record only if it is compressed.
With --control, nothing is compacted.
"""

import time

from system.mirror.move_steps import must
from harness.nodes import until
from system.mirror.rollback import copy, interrupt
from harness.cases.three_nodes import CONTROL, finish
from harness.cases.two_clusters import pair

old, new = pair("log.cleaner.backoff.ms=200")


def write(cluster, topic, *lines):
    cluster.run("produce", topic, "-k", "=", input="".join(f"{line}\n" for line in lines))


def read(cluster, topic, *flags):
    return cluster.run("consume", topic, "--exit", "--format", "key-value", *flags).replace("\t", "=").split()


def compact(cluster, topic):
    """Only hastens what a broker does by itself."""
    if not CONTROL:
        count = len(read(cluster, topic))
        cluster.run(
            "topic", "alter", topic, "--config", "max.compaction.lag.ms=500", "--config", "segment.ms=500", "--config", "min.cleanable.dirty.ratio=0.01"
        )
        time.sleep(1), write(new, topic, "roll=1")
        cluster is old and copy(new, topic, "")
        until("compacted", lambda: len(read(cluster, topic)) <= count, 20)


with old, new:
    old.begin(), new.begin()
    for topic in "there", "here":
        old.create(topic, [[1]], cleanup_policy="compact"), write(old, topic, "z=0")
    old.create("stamped", [[1]], message_timestamp_type="LogAppendTime")
    must(new, "create", "old", "--from", old.address(1)), must(new, "promote", "old", "--topic", "there", "--topic", "here", "--topic", "stamped")
    old.run("topic", "alter", "stamped", "--config", "max.message.bytes=100000")
    write(new, "here", "door=locked", "door=open", "door=locked")
    interrupt(old, new, "here", 2)
    compact(new, "here")
    codes = [copy(new, "here", "")]
    last = [line for line in read(old, "here") if "door" in line][-1]

    write(new, "there", "a=1", "b=1", "a=2", "c=1"), new.run("group", "reset", "g", "--topic", "there", "--to-latest", "--execute")
    codes.append(copy(new, "there", "g"))
    compact(old, "there"), new.run("group", "reset", "g", "--topic", "there", "--to-latest", "--execute")

    codes.append(copy(new, "there", "g"))
    write(new, "stamped", "a=1", "a=2", "big=" + "x" * 900_000)
    codes += [copy(new, "stamped", ""), copy(new, "stamped", "")]
    is_whole = read(old, "stamped") == read(new, "stamped")
    again = read(old, "there", "--group", "g", "--dry-run")
finish(
    not any(codes) and is_whole and last == "door=locked" and not again,
    f"the last value is door=locked here and {last} at the source; a group that had read all gets {again}; stamped is the same: {is_whole}; exits {codes}",
)
