"""After a quiet time behind a firewall, a broker must still reach the active controller with its changes.

Firewalls, NAT gateways and load balancers forget a connection that has been silent for some minutes (4 at Azure, 350 s at
AWS), and many then drop its packets without a reset. Here a relay between the nodes does that. To save time, 12 s of silence
stand for 4 minutes, and connections with TCP keepalives within 4 minutes are spared. For a fix that depends on the idle time,
such as pings or a new connection, run with --real-time, which waits the 4 minutes.

Expected: within 25 s, a topic is created and a restarted follower is in sync again.
With --control, the relay forgets nothing.
"""

# tests: rotating
import socket
import sys
import time
from contextlib import suppress
from pathlib import Path
from struct import pack, unpack_from
from threading import Thread
from harness.cases.three_nodes import CONTROL, Cluster, finish, wait_for

QUIET_SECONDS = 240 if "--real-time" in sys.argv else 12
SETTINGS = [
    "coreline.cores=1",
    "coreline.journal.bytes=16777216",
    "coreline.journal.preallocate=off",
    "coreline.stall.threshold.ms=1000",
    "controller.quorum.election.timeout.ms=3000",
    "transaction.state.log.num.partitions=1",
]
last_used, forgotten = {}, set()


def relay(port):
    """Forwards another port to this one, and returns its address."""

    def copy(link, source, target):
        with suppress(OSError):
            while (data := source.recv(65536)) and link not in forgotten:
                last_used[link] = time.time()
                target.sendall(data)
        with suppress(OSError):
            if link not in forgotten:
                target.shutdown(socket.SHUT_RDWR)

    def accept():
        while near := listener.accept()[0]:
            try:
                far = socket.create_connection(("127.0.0.1", port))
                link = near, far, (near.getpeername()[1], outer), (port, far.getsockname()[1])
            except OSError:
                near.close()
                continue
            for source, target in (near, far), (far, near):
                source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                Thread(target=copy, args=(link, source, target), daemon=True).start()

    listener = socket.create_server(("127.0.0.1", 0))
    outer = listener.getsockname()[1]
    Thread(target=accept, daemon=True).start()
    return f"127.0.0.1:{outer}"


def quiet_time():
    """Waits, and forgets the connections that were silent, unless one end sends TCP keepalives in time."""
    began = time.time() + 1
    time.sleep(QUIET_SECONDS + 1)
    rows = [line.replace(":", " ").split() for line in Path("/proc/net/tcp").read_text().splitlines()][1:]
    kept = {(int(row[2], 16), int(row[4], 16)) for row in rows if row[8] == "02" and int(row[9], 16) < 240 * 100}
    forgotten.update(link for link, used in list(last_used.items()) if used < began and not kept & set(link) and not CONTROL)


def create(node, name):
    """Sends CreateTopics to this very node, and returns the error code."""
    request = pack(">hhihih3sihiiib", 19, 2, 0, 0, 1, 3, name, 1, 1, 0, 0, 25000, 0)
    with suppress(TimeoutError), socket.create_connection(("127.0.0.1", cluster.port(node)), 30) as link:
        link.sendall(pack(">i", len(request)) + request)
        return unpack_from(">h", link.makefile("rb").read(23), 21)[0]


def in_sync():
    return [len(replicas) for _, replicas in cluster.partitions("orders", active)]


with Cluster(*SETTINGS) as cluster:
    outside = {i: relay(cluster.port(i) + 1) for i in cluster.ids}
    cluster.configure("controller.quorum.voters=" + ",".join(f"{i}@{at}" for i, at in outside.items()))
    for i, at in outside.items():
        cluster[i].configure(f"advertised.listeners=PLAINTEXT://127.0.0.1:{cluster.port(i)},CONTROLLER://{at}")
    cluster.begin()
    leader, follower, active = sorted(cluster.ids, key=lambda i: cluster.metric(i, "kafka_controller_kafkacontroller_activecontrollercount"))
    cluster.create("orders", [[leader, follower, active]])
    assert create(leader, b"old") == 0 and cluster.produce("orders", [0], 10) == 1
    quiet_time()
    cluster.stop(follower)
    assert wait_for(lambda: in_sync() == [2], 20)
    cluster.start(follower)
    began, code = time.time(), create(leader, b"new")
    is_back = wait_for(lambda: in_sync() == [3], 50)
    seconds = time.time() - began
finish(code == 0 and seconds < 25, f"CreateTopics gets error code {code}; the follower is {'' if is_back else 'not '}in sync after {seconds:.0f} s")
