"""A journal that is never idle must not hold back the reads of old records from a disk that has capacity left.

An fsync takes 2 ms longer here, as on a network volume. So 1,000 records of 100 bytes a second keep the journal busy, and leave the
disk and the core nearly idle. A consumer reads 96 MiB, in turn alone and beside that producer, and the best of 5 runs counts. Beside
the producer it must keep 40 % of its rate. With --control there is no producer.
"""

# tests: long=1 alone

import json
import subprocess
from contextlib import ExitStack

from harness.cases.three_nodes import CONTROL, Cluster, finish
from harness.nodes import BINARY, run, until

SLOW_FSYNC = """#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) { usleep(2000); return syscall(SYS_fdatasync, fd); }
"""
SETTINGS = ("default.replication.factor=1", "min.insync.replicas=1", "coreline.cores=1", "coreline.journal.bytes=16777216", "coreline.cache.bytes=1048576")
RECORDS_IN = "kafka_server_brokertopicmetrics_messagesin_total"


def start_producer(stack):
    before = cluster.metric(1, RECORDS_IN)
    load = f"bench produce --topic live --rate 1000 --record-size 100 --seconds 600 --bootstrap-server {cluster.servers}"
    stack.callback(stack.enter_context(subprocess.Popen([BINARY, *load.split()], stdout=subprocess.DEVNULL)).kill)
    until("the producer has written 1,000 records", lambda: cluster.metric(1, RECORDS_IN) >= before + 1000)


def rate(has_producer):
    # The node also forgets the previous producer.
    cluster.restart_cold(1)
    with ExitStack() as stack:
        if has_producer:
            start_producer(stack)
        before = cluster[1].process_io("read_bytes")
        cluster.run("bench", "consume", "--topic", "old", "--json", results)
    last = json.loads(results.read_text().splitlines()[-1])
    assert cluster[1].process_io("read_bytes") - before >= 0.85 * last["bytes"], "the records came from memory"
    return last["bytes"] / 1e6 / last["seconds"]


with Cluster(*SETTINGS, count=1) as cluster:
    library, results = cluster.home / "slow_fsync.so", cluster.home / "results.json"
    run("cc", "-shared", "-fPIC", "-x", "c", "-o", library, "-", input=SLOW_FSYNC)
    cluster[1].environment["LD_PRELOAD"] = str(library)
    cluster.begin()
    cluster.run("bench", "produce", "--topic", "old", "--bytes", 96 << 20)
    alone, beside = map(max, zip(*((rate(False), rate(not CONTROL)) for _ in range(5))))
finish(beside >= 0.4 * alone, f"old records are read at {alone:.0f} MB/s alone, and at {beside:.0f} MB/s {'again' if CONTROL else 'beside a light producer'}")
