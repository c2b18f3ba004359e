"""A node must start while nobody reads its output, and exit if it cannot start.

A service manager gives the next process the pipe that the last one has filled. Here both outputs are such a pipe.

Expected: the node serves. With a wrong setting it exits, and its message is in the pipe. With --control, the pipe is empty.
"""

# tests: quick
import contextlib
import os
import subprocess
from harness.cases.three_nodes import BINARY, CONTROL, ONE, Cluster, finish, wait_for


def start(*flags):
    """Returns the process, and the end of its pipe that nobody reads."""
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    with contextlib.suppress(BlockingIOError):
        while not CONTROL:
            os.write(writing, b"an earlier line\n")
    os.set_blocking(writing, True)
    words = ["setpriv", "--pdeathsig", "KILL", BINARY, "start", "--config", cluster[1].config, *flags]
    cluster[1].process = subprocess.Popen(words, stdout=writing, stderr=writing)
    os.close(writing)
    return cluster[1].process, os.fdopen(reading, "rb")


with Cluster(*ONE, count=1) as cluster:
    cluster.format(1)
    refused, pipe = start("--override", "num.partitions=many")
    assert refused.wait(30) == 2 and b"num.partitions" in pipe.read()
    _, pipe = start()
    assert wait_for(lambda: cluster.health(1, "ready") == 200, 30)
    cluster.create("orders", [[1]])
    count = cluster.produce("orders", [0] * 10, 100)
finish(count == 10, f"{count} of 10 records are acknowledged")
