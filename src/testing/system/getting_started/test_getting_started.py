"""Runs the commands and programs of src/docs/getting-started.md as they are printed, and compares their output with the page.

It uses the client libraries of the other tests. With DOWNLOAD=1 it runs the page's own commands that download them.
"""

import os
import sys
from pathlib import Path

import pytest

from harness import clients, tools


@pytest.mark.jvm
@pytest.mark.long(minutes=2)
def test_tutorial(programs, home):
    tools.apt("curl=curl")
    # Otherwise `go run` would report its downloads in the output that is compared.
    clients.go("sarama")
    reuse = [] if os.environ.get("DOWNLOAD") == "1" else ["--reuse", clients.jars(), sys.prefix]
    programs.run(Path(__file__).with_name("main.py"), home / "tutorial", *reuse)
