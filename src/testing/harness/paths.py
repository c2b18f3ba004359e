"""Where the tests find the repository, and where they write."""

import os
from pathlib import Path

TOP = Path(__file__).resolve().parents[3]
TESTING = TOP / "src/testing"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", TOP / "target")).absolute()
# What the tests download or compile, other than with Cargo.
TOOLS = TOP / "target/tools"
# It must support direct I/O, which /tmp often does not.
DATA = Path(os.environ.get("CORELINE_TEST_DIR", TOP / "target/test-data")).absolute()
