"""Runs pytest with the project's settings on a file of examples."""

import re
import sys
import time

import pytest

from harness.nodes import attempt
from harness.paths import TESTING

EXAMPLES = """
import pytest
from harness.tools import Unavailable

def test_quick(): pass
def test_tool(): raise Unavailable("needs a hammer")
@pytest.mark.rotating
@pytest.mark.parametrize("n", range(13))
def test_rotating(n): pass
@pytest.mark.first
@pytest.mark.long(minutes=lambda: 1)
def test_minute(): pass
@pytest.mark.long(minutes=600)
def test_hours(): pass
"""


@pytest.fixture
def run(tmp_path, monkeypatch):
    monkeypatch.setenv("CORELINE_SKIPPED", str(tmp_path / "skipped"))

    def run(*flags, code=0):
        (tmp_path / "test_examples.py").write_text(EXAMPLES)
        done = attempt(sys.executable, "-m", "pytest", "-c", TESTING / "pyproject.toml", "--rootdir", tmp_path, "-vv", tmp_path, *flags)
        assert done.returncode == code, done.stdout
        return set(re.findall(r"::test_(\S+) PASSED", done.stdout)), done.stdout

    return run


def test_each_rotating_test_is_in_one_share(run):
    passed = [name for share in range(5, 15) for name in run("--share", share)[0]]
    assert sorted(passed) == sorted(10 * ["quick"] + [f"rotating[{n}]" for n in range(13)])


def test_what_does_not_run_is_named(run, tmp_path):
    passed, said = run("--long", "--deadline", int(time.time()) + 3600)
    assert passed == {"quick", "minute", *(f"rotating[{n}]" for n in range(13))}
    assert re.findall(r"::test_(\S+) PASSED", said)[0] == "minute"
    for text in said, (tmp_path / "skipped").read_text():
        assert re.search(r"^SKIPPED .*test_hours\b.*did not fit", text, re.M)
        assert re.search(r"^SKIPPED .*test_tool\b.*needs a hammer", text, re.M)


def test_skipping_everything_is_no_success(run):
    assert run("-k", "test_tool", "-n", 2, code=pytest.ExitCode.NO_TESTS_COLLECTED)[0] == set()
