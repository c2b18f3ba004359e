"""Reports the progress of a run, and waits for the cluster."""

import os
import signal
import sys
import traceback
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import NoReturn

from harness.checkers.admin import told
from harness.checkers.checker import BEHIND, NO_LEADER
from harness.faults.faults import NODES

# How long the cluster may take to become whole after a fault.
SETTLE_S = 360


class Output:
    """Prints lines with the time that the logs of the nodes have, and keeps them in a file."""

    def __init__(self, path: Path) -> None:
        self._path = path

    def __call__(self, text: str) -> None:
        line = f"{datetime.now(UTC):%H:%M:%S} {text}"
        print(line, flush=True)
        with open(self._path, "a") as output:
            print(line, file=output)


def run_and_exit(main: Callable[[], int], say: Output, logs: str) -> NoReturn:
    """Ends the process with the exit code that `main` returns. A signal lets it clean up first."""
    for each in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(each, signal.default_int_handler)
    code = 1
    try:
        code = main()
    except SystemExit as usage:
        code = 2 if usage.code else 0
    except KeyboardInterrupt:
        say("interrupted")
        code = 130
    except Exception:
        say(f"the test cannot go on:\n{traceback.format_exc()}The logs of the nodes are {logs}")
    sys.stdout.flush()
    sys.stderr.flush()
    # At once: a client that waits for a node would keep the process.
    os._exit(code)


def why_not_whole() -> str | None:
    """Returns None if all nodes report the same metadata, know each other, and every partition has a leader and all its replicas."""
    answers = {node: told(node) for node in NODES}
    for node, answer in answers.items():
        if missing := [other for other in NODES if f"broker {other}" not in answer]:
            return f"node {node} does not list the brokers {missing}" if answer else f"node {node} does not respond"
        if wrong := [f"{name}: {state}" for name, state in answer.items() if state.startswith((NO_LEADER, BEHIND))]:
            return f"node {node} reports {len(wrong)} partitions like {wrong[0]}"
    return None if all(answer == answers[NODES[0]] for answer in answers.values()) else "the nodes report different metadata"
