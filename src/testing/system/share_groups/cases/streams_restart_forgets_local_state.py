"""After a restart of a Streams application, each task must return to the instance that has its state on disk.

streams-groups.md promises that, as far as the balance allows. Any other instance must first read the task's whole changelog.
4 instances with 8 threads each join an empty group with 64 stateful tasks. Each instance has the state of 16 tasks, and all its
threads report these, as those of Kafka Streams 4.4 do. The heartbeats are sent by hand, so that no JVM is needed.

Expected: no task goes to another instance. With --control, each instance has 2 threads.
"""

import io
import socket
import struct
import time
from harness.cases.three_nodes import CONTROL, Cluster, finish

INSTANCES, THREADS, TASKS = 4, 2 if CONTROL else 8, 64
text = lambda value: bytes([len(value) + 1]) + value.encode()
array = lambda items: bytes([len(items) + 1]) + b"".join(items)
NULL = END = b"\0"
EMPTY, ABSENT, home = array([]), b"\xff", lambda task: task * INSTANCES // TASKS
CHANGELOG = text("app-store-changelog") + struct.pack(">ih", 0, 1) + EMPTY + END
TOPOLOGY = b"\1" + bytes(4) + array([text("0") + array([text("input")]) + EMPTY + array([CHANGELOG]) + EMPTY * 3 + END]) + END


def heartbeat(member: tuple[int, int]) -> None:
    """Sends one StreamsGroupHeartbeat of version 0, and notes the member's epoch and active tasks."""
    stored = [text("0") + struct.pack(">iq", task, 1000) + END for task in range(TASKS) if home(task) == member[0]]
    body = text("app") + text(f"thread-{member[0]}-{member[1]}") + struct.pack(">ii", epochs[member], 0) + NULL * 2
    if epochs[member] == 0:
        body += struct.pack(">i", 60000) + TOPOLOGY + EMPTY * 3 + text(f"instance-{member[0]}") + ABSENT + EMPTY + array(stored) + EMPTY
    else:
        body += struct.pack(">i", -1) + ABSENT + NULL * 4 + ABSENT + NULL * 3
    request = struct.pack(">hhih", 88, 0, 1, -1) + END + body + b"\0" + END
    connection.write(struct.pack(">i", len(request)) + request), connection.flush()
    response = io.BytesIO(connection.read(int.from_bytes(connection.read(4), "big"))[9:])
    number, count = lambda size: int.from_bytes(response.read(size), "big"), lambda: response.read(1)[0] - 1
    string = lambda: response.read(max(count(), 0))
    if number(2):
        return  # the coordinator is not there yet
    string(), string()
    epochs[member] = number(4)
    response.read(12)
    for _ in range(count()):
        number(1), string(), count()
    for _ in range(count()):
        string()
        owners.update({number(4): member[0] for _ in range(count())}), count()


epochs, owners = {(instance, thread): 0 for thread in range(THREADS) for instance in range(INSTANCES)}, {}
with Cluster(
    "coreline.journal.preallocate=off", "default.replication.factor=1", "min.insync.replicas=1", "group.streams.initial.rebalance.delay.ms=10000", count=1
) as cluster:
    cluster.begin()
    cluster.create("input", [[1]] * TASKS), cluster.create("app-store-changelog", [[1]] * TASKS, cleanup_policy="compact")
    cluster.group_of(1)
    connection, end = socket.create_connection(("127.0.0.1", cluster.port(1)), 30).makefile("rwb"), time.time() + 60
    while len(owners) < TASKS and time.time() < end:
        [heartbeat(member) for member in epochs], time.sleep(1)
    assert len(owners) == TASKS, f"only {len(owners)} tasks were assigned"
moved = sum(instance != home(task) for task, instance in owners.items())
finish(moved == 0, f"{moved} of {TASKS} tasks went to an instance that does not have their state")
