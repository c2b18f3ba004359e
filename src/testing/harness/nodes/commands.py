"""Runs commands, and waits for conditions."""

import os
import shutil
import subprocess
import time
import urllib.request
from collections.abc import Callable, Mapping

from harness.paths import TARGET

_binary = os.environ.get("CORELINE_BIN", str(TARGET / "debug/coreline"))
BINARY = os.path.abspath(shutil.which(_binary) or _binary)
# Only turns a hang into a failure.
PATIENCE_S = 180


class Failure(RuntimeError):
    """The test cannot go on."""


def attempt(*words: object, input: str = "", env: Mapping[str, str] | None = None, seconds: float = PATIENCE_S) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail. A name such as `kafka-topics` runs the binary under that name."""
    command = [str(word) for word in words]
    program = BINARY if command[0].startswith("kafka-") else None
    return subprocess.run(command, executable=program, input=input, env=env, capture_output=True, text=True, errors="replace", timeout=seconds)


def must(done: subprocess.CompletedProcess[str]) -> str:
    """Returns the output of a command that must have succeeded."""
    if done.returncode != 0:
        raise Failure(f"{' '.join(done.args)}: exit code {done.returncode}: {done.stdout}{done.stderr}")
    return done.stdout


def run(*words: object, input: str = "", seconds: float = PATIENCE_S) -> str:
    """Runs a command that must succeed, and returns its output."""
    return must(attempt(*words, input=input, seconds=seconds))


def http_get(address: str, path: str, seconds: float = 60, token: str = "") -> str:
    """Returns a page, without asking a proxy that the environment may name. An error status raises `HTTPError`."""
    request = urllib.request.Request(f"http://{address}{path}", headers={"Authorization": f"Bearer {token}"} if token else {})
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=seconds) as response:
        return str(response.read().decode())


def wait_for[Answer](ask: Callable[[], Answer], seconds: float, pause: float = 0.2) -> Answer:
    """Repeats a question until the answer is true or the time is up. Returns the last answer."""
    end = time.monotonic() + seconds
    while not (answer := ask()) and time.monotonic() < end:
        time.sleep(pause)
    return answer


def until[Answer](what: str, ask: Callable[[], Answer | None], seconds: float = PATIENCE_S, pause: float = 0.1) -> Answer:
    """Returns the first true answer, and fails if there is none in time."""
    if answer := wait_for(ask, seconds, pause):
        return answer
    raise Failure(f"not within {seconds:g} s: {what}")
