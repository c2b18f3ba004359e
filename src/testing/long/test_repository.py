"""Checks that need a build or a tool of their own."""

import pytest

from harness import tools

pytestmark = pytest.mark.computing


@pytest.mark.long(minutes=8)
def test_documents_of_the_code(programs):
    flags = {"RUSTDOCFLAGS": "-D warnings -A rustdoc::private_intra_doc_links"}
    programs.run("cargo", "doc", "-q", "--no-deps", "--document-private-items", env=flags)
    programs.run("cargo", "test", "-q", "--profile", "long", "--doc")


@pytest.mark.long(minutes=5)
def test_crates_build_without_glommio(programs):
    programs.run("cargo", "check", "-q", "-p", "coreline-cli", "--no-default-features")


@pytest.mark.long
def test_workflows(programs):
    programs.run(tools.conda("actionlint", "actionlint=1.7.12") / "actionlint")
