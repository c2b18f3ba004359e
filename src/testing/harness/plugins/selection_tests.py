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
@pytest.mark.long(minutes=1)
def test_minute(): pass
@pytest.mark.long(minutes=600)
def test_hours(): pass
"""


@pytest.fixture
def run(tmp_path):
    def run(*flags, code=0):
        (tmp_path / "test_examples.py").write_text(EXAMPLES)
        done = attempt(sys.executable, "-m", "pytest", "-c", TESTING / "pyproject.toml", "--rootdir", tmp_path, "-vv", tmp_path, *flags)
        assert done.returncode == code, done.stdout
        return set(re.findall(r"::test_(\S+) PASSED", done.stdout)), done.stdout

    return run


def test_a_share_has_every_tenth_rotating_test(run):
    assert run("--share", 2)[0] == {"quick", "rotating[2]", "rotating[12]"}
    assert run("--share", 19)[0] == {"quick", "rotating[9]"}


def test_what_does_not_run_is_named(run):
    passed, said = run("--long", "--deadline", int(time.time()) + 3600)
    assert passed == {"quick", "minute", *(f"rotating[{n}]" for n in range(13))}
    assert re.search(r"^SKIPPED .*test_hours .*did not fit", said, re.M)
    assert re.search(r"^SKIPPED .*test_tool .*needs a hammer", said, re.M)


def test_skipping_everything_is_no_success(run):
    assert run("-k", "test_tool", "-n", 2, code=pytest.ExitCode.NO_TESTS_COLLECTED)[0] == set()
