"""Checks that need a build or a tool of their own."""

import pytest

from harness import tools
from harness.paths import TESTING

pytestmark = pytest.mark.computing


@pytest.mark.long(minutes=8)
def test_documents_of_the_code(programs):
    programs.run("cargo", "doc", "-q", "--no-deps", env={"RUSTDOCFLAGS": "-D warnings"})
    programs.run("cargo", "test", "-q", "--profile", "long", "--doc")


@pytest.mark.long(minutes=5)
def test_library_keeps_its_exports(programs):
    programs.run(TESTING / "released/library.py", "98a750f9")


@pytest.mark.long(minutes=5)
def test_library_builds_without_glommio(programs):
    programs.run("cargo", "check", "-q", "-p", "coreline", "--no-default-features")


@pytest.mark.long
def test_workflows(programs):
    programs.run(tools.conda("actionlint", "actionlint=1.7.12") / "actionlint")


@pytest.mark.long(minutes=15)
def test_list_of_hot_functions_fits_the_code(programs):
    programs.run("scripts/packaging/hot-functions", "--check")
