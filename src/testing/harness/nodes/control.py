#!/usr/bin/env -S python3 -I -B
"""The harness for shell scripts. `shell.sh` names this program NODES. Its commands are those that scripts/kafka has for Kafka.

    start PORT [key=value …]    starts nodes with fresh data; returns when each serves clients and knows all others
    take-over FILE              starts node 1 with the settings of this file, and keeps its data; returns when it serves
    kill NODE | run NODE        ends a node with SIGKILL; starts it again, without waiting
    pause NODE | resume NODE    SIGSTOP, SIGCONT
    stop                        shuts all nodes down; fails unless each has exit code 0
    pid                         prints the process of node 1
    home NODE                   prints the directory with server.properties of a node, which `run` reads
    tool NAME ARG…              runs the binary under the name of one of Kafka's tools: storage, topics, …

Nodes inherit the environment, the limits and the CPU affinity of the command that starts them.
Environment: CORELINE_BIN, CORELINE_HOME (the directory of all nodes), CLUSTER (1; with more, node N listens on PORT + 2 × (N - 1),
and its controller on the next port), PROTOCOL and SCRAM_USERS as for scripts/kafka. A single node with PLAINTEXT has no settings
about roles and controllers.
"""

import os
import shutil
import sys
from pathlib import Path
from signal import SIGCONT, SIGSTOP, SIGTERM

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from harness.nodes import BINARY, Cluster, Failure, Settings  # noqa: E402
from harness.nodes.detached import DetachedNode  # noqa: E402


def home_of(node: object) -> Path:
    return Path(os.environ["CORELINE_HOME"], f"node-{node}")


class DetachedCluster(Cluster):
    def create_node(self, n: int, *settings: Settings) -> DetachedNode:
        return DetachedNode(home_of(n), *settings)


def start(port: int, settings: list[str]) -> None:
    home, protocol = Path(os.environ["CORELINE_HOME"]), os.environ.get("PROTOCOL") or "PLAINTEXT"
    ids = range(1, int(os.environ.get("CLUSTER") or 1) + 1)
    controllers = () if len(ids) == 1 and protocol == "PLAINTEXT" else ids
    if home.exists():
        shutil.rmtree(home)
    cluster = DetachedCluster(home, *settings, brokers=ids, controllers=controllers, protocol=protocol, endpoint=lambda n: ("127.0.0.1", port + 2 * (n - 1)))
    cluster.format_flags = [f"--add-scram={user}" for user in os.environ.get("SCRAM_USERS", "").split()]
    cluster.format(*controllers)
    if len(ids) == 1:
        # It has no others to wait for, and its settings may require a login that the harness does not have.
        cluster[1].start()
    else:
        cluster.start(*ids)


def stop() -> None:
    nodes, failures = [DetachedNode(pid.parent) for pid in sorted(Path(os.environ["CORELINE_HOME"]).glob("node-*/pid"))], []
    for node in nodes:
        node.signal(SIGTERM)
        # A paused node ends when it resumes.
        node.signal(SIGCONT)
    for node in nodes:
        try:
            node.await_shutdown()
        except Failure as failure:
            node.end()
            failures.append(str(failure))
    if failures:
        raise Failure("\n".join(failures))


def main() -> None:
    match sys.argv[1:]:
        case ["start", port, *settings]:
            start(int(port), settings)
        case ["take-over", file]:
            DetachedNode(home_of(1), *filter(None, Path(file).read_text().splitlines())).start()
        case ["kill", node]:
            DetachedNode(home_of(node)).forget()
        case ["run", node]:
            DetachedNode(home_of(node)).spawn()
        case ["pause" | "resume" as command, node]:
            DetachedNode(home_of(node)).signal(SIGSTOP if command == "pause" else SIGCONT)
        case ["stop"]:
            stop()
        case ["pid"]:
            print((home_of(1) / "pid").read_text(), end="")
        case ["home", node]:
            print(home_of(node))
        case ["tool", name, *arguments]:
            os.execv(BINARY, [f"kafka-{name}", *arguments])
        case _:
            print(__doc__, file=sys.stderr)
            sys.exit(2)


if __name__ == "__main__":
    try:
        main()
    except Failure as failure:
        sys.exit(str(failure))
