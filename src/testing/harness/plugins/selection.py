"""Decides by their markers which tests run, and when. `pyproject.toml` describes the markers."""

import os
import random
import shutil
import subprocess
import time
import zlib
from functools import cache

import pytest

from harness.tools import Unavailable

SHARES = 10
OVER_BUDGET = "did not fit into the time budget"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--share", type=int, help=f"of the rotating tests, run only this one of {SHARES} shares")
    parser.addoption("--long", action="store_true", help="also run the long tests")
    parser.addoption("--deadline", type=int, help="start no test that would end after this Unix time, which also seeds a random order")


def _minutes(item: pytest.Item) -> float:
    mark = item.get_closest_marker("long")
    minutes = mark.kwargs.get("minutes", 1) if mark else 0
    return float(minutes() if callable(minutes) else minutes)


# Before -k and -m, so that a test's share does not depend on them.
@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    long = [item for item in items if item.get_closest_marker("long")]
    for item in long:
        slowdown = 20 if item.get_closest_marker("computing") else 3
        item.add_marker(pytest.mark.timeout(float(config.getini("timeout")) + slowdown * 60 * _minutes(item)))
    left_out = set() if config.option.long else set(long)
    if config.option.share is not None:
        rotating = [item for item in items if item.get_closest_marker("rotating") and item not in long]
        # By name, so that a new test moves no other one into a share that has just run.
        left_out.update(item for item in rotating if (zlib.crc32(item.nodeid.encode()) - config.option.share) % SHARES)
    config.hook.pytest_deselected(items=[*left_out])
    items[:] = [item for item in items if item not in left_out]
    if config.option.deadline:
        # Otherwise the same tests would never fit.
        random.Random(config.option.deadline).shuffle(items)
        first = {item.nodeid.partition("[")[0]: item for item in items if item.get_closest_marker("first")}.values()
        items.sort(key=lambda item: (0, _minutes(item)) if item in first else (1, 0))
    else:
        # The slow ones first, so that no worker is left with one at the end.
        items.sort(key=lambda item: not item.get_closest_marker("rotating"))


def _fits(item: pytest.Item) -> bool:
    deadline: int | None = item.config.option.deadline
    return deadline is None or time.time() + 60 * _minutes(item) <= deadline


@cache
def _has_root() -> bool:
    """The root of an ordinary container cannot make namespaces."""
    return os.geteuid() == 0 and subprocess.run(["unshare", "--net", "--mount", "true"], capture_output=True).returncode == 0


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.get_closest_marker("root") and not _has_root():
        pytest.skip("needs root")
    if item.get_closest_marker("jvm") and not (shutil.which("javac") and shutil.which("mvn")):
        pytest.skip("needs a JDK and Maven")
    if not _fits(item):
        pytest.skip(OVER_BUDGET)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_makereport(call: pytest.CallInfo[None]) -> None:
    if call.excinfo and isinstance(error := call.excinfo.value, Unavailable):
        call.excinfo = pytest.CallInfo.from_call(lambda: pytest.skip(str(error)), call.when).excinfo


def pytest_sessionfinish(session: pytest.Session) -> None:
    """Hands the skipped tests to the summary of scripts/test. A run that has skipped all its tests has shown nothing."""
    reporter = session.config.pluginmanager.get_plugin("terminalreporter")
    if not reporter or "skipped" not in reporter.stats or hasattr(session.config, "workerinput"):
        return
    with open(os.environ.get("CORELINE_SKIPPED", os.devnull), "a") as file:
        file.writelines(f"SKIPPED {one.nodeid}: {one.longrepr[2].removeprefix('Skipped: ')}\n" for one in reporter.stats["skipped"])
    if session.exitstatus == pytest.ExitCode.OK and "passed" not in reporter.stats:
        session.exitstatus = pytest.ExitCode.NO_TESTS_COLLECTED
