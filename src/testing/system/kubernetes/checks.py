"""Commands, waits and assertions."""

import subprocess
import time
from collections.abc import Callable
from pathlib import Path

TOP = Path(__file__).parents[4]
# Only turns a hang into a failure.
PATIENCE_S = 300
BEGUN = time.monotonic()


def attempt(*command: object) -> tuple[bool, str]:
    """Returns whether a command has succeeded, and its output; after a failure also its errors."""
    done = subprocess.run([str(word) for word in command], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    return done.returncode == 0, done.stdout + (done.stderr if done.returncode else "")


def run(*command: object) -> str:
    succeeded, output = attempt(*command)
    assert succeeded, f"{' '.join(map(str, command))}\n{output}"
    return output


def check(what: str, is_true: object, found: object = "") -> None:
    assert is_true, f"{what}: {found}"
    print(f"ok {time.monotonic() - BEGUN:4.0f} s  {what}")


def check_refused(what: str, outcome: tuple[bool, str], reason: str) -> None:
    succeeded, output = outcome
    check(what, not succeeded and reason in output, output)


def eventually[T](what: str, ask: Callable[[], T]) -> T:
    """Repeats a question until its result is true."""
    until = time.monotonic() + PATIENCE_S
    while not (found := ask()):
        assert time.monotonic() < until, f"timed out: {what}"
        time.sleep(0.5)
    check(what, True)
    return found
