"""The console in a real browser. The screenshots stay in target/screenshots."""

import os
import shutil
from pathlib import Path

import pytest

from harness import clients, tools
from harness.paths import TARGET, TOP


@pytest.fixture
def browse(programs, home, binary):
    tools.apt("chromium=chromium", "chromium=fonts-dejavu-core")

    def run(part, **env):
        screenshots = TARGET / "screenshots" / part
        shutil.rmtree(screenshots, ignore_errors=True)
        screenshots.mkdir(parents=True)
        programs.run(*clients.node(Path(__file__).with_name("main.js")), shutil.which("chromium"), binary, home, screenshots, part, env=env)

    return run


@pytest.mark.rotating
def test_pages(browse):
    """Every page, wide and light as well as narrow and dark, with records that try to be a part of the page."""
    browse("pages")


@pytest.mark.long(minutes=5)
def test_pages_in_all_looks(browse):
    """Each width in both colours, and the longest record in all of them."""
    browse("all-looks")


@pytest.mark.long(minutes=2)
def test_actions(browse):
    """Each action on 3 brokers, as an administrator and as a reader."""
    browse("actions")


@pytest.mark.rotating
def test_sso(browse):
    """Logs in at an OpenID Connect provider."""
    browse("sso")


@pytest.mark.long(minutes=1)
def test_sso_on_3_nodes_behind_nginx(browse):
    browse("sso-cluster", NGINX=os.environ.get("NGINX") or tools.nginx())


# Alone, because the tests of the packages build the manual in the same directory.
@pytest.mark.alone
@pytest.mark.long(minutes=2)
def test_manual(browse, programs):
    """Reads the manual that a node serves, and searches it."""
    if not (shutil.which("mdbook") or shutil.which("micromamba")):
        pytest.skip("needs mdBook, or micromamba to install it")
    programs.run(TOP / "scripts/package", "manual")
    browse("manual")
