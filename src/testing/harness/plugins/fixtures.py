"""The fixtures of all tests on real nodes, and the nodes' logs in the report of a failure."""

import os
import re
import shutil
import signal
import sys
import tempfile
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest

from harness import tools
from harness.nodes import BINARY, SMALL_MEMORY, Cluster, Node
from harness.nodes.node import log_tail
from harness.paths import DATA, TESTING, TOP
from harness.programs import Programs

HOME = pytest.StashKey[Path]()
HAS_FAILED = pytest.StashKey[bool]()
LOGS_MAX = 12


def pytest_configure() -> None:
    """Lets the programs that tests start find the harness and the packages of this interpreter."""
    os.environ["PYTHONPATH"] = f"{TESTING}:{TOP}"
    os.environ["PATH"] = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    os.environ["PYTHONUNBUFFERED"] = "1"
    # Java reads source files in the encoding of the locale.
    os.environ["LC_ALL"] = "C.UTF-8"
    # As after Ctrl-C, the fixtures then end what they have started.
    signal.signal(signal.SIGTERM, signal.default_int_handler)


@pytest.fixture(scope="session")
def binary() -> Path:
    """The binary that CORELINE_BIN names, or else that of `cargo test`, which is brought up to date."""
    if "CORELINE_BIN" not in os.environ:
        tools.call("cargo", "test-binary", "-q")
    os.environ["CORELINE_BIN"] = BINARY
    return Path(BINARY)


@pytest.fixture
def home(request: pytest.FixtureRequest) -> Iterator[Path]:
    """An empty directory. It is kept if the test fails."""
    DATA.mkdir(parents=True, exist_ok=True)
    # Short, because the path of a Unix socket has at most 107 bytes.
    name = re.sub(r"\W+", "-", request.node.name.removeprefix("test_"))[:20]
    path = request.node.stash[HOME] = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=DATA))
    path.chmod(0o755)
    yield path
    if not request.node.stash.get(HAS_FAILED, False):
        shutil.rmtree(path)


@pytest.fixture
def programs(home: Path, binary: Path) -> Iterator[Programs]:
    """Runs programs, with `home` as their CORELINE_TEST_DIR."""
    started = Programs(home)
    yield started
    started.close()


def _settings(request: pytest.FixtureRequest) -> list[str]:
    return [setting for mark in reversed([*request.node.iter_markers("settings")]) for setting in mark.args]


@pytest.fixture
def node(request: pytest.FixtureRequest, home: Path, binary: Path) -> Iterator[Node]:
    """A running single node, with the test's marker `settings`."""
    single = Node(home, "node", SMALL_MEMORY, *_settings(request))
    request.addfinalizer(single.end)
    yield single.start()
    if single.process:
        single.check_running()


@pytest.fixture
def cluster(request: pytest.FixtureRequest, home: Path, binary: Path) -> Iterator[Cluster]:
    """3 running nodes, each a broker and a controller, with the test's marker `settings`."""
    three = Cluster(home, SMALL_MEMORY, *_settings(request))
    request.addfinalizer(three.close)
    three.format(*three.ids)
    three.start(*three.ids)
    yield three
    three.check_running()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and (kept := item.stash.get(HOME, None)) and kept.exists():
        item.stash[HAS_FAILED] = True
        # Segments and the metadata log have the same extension, and a number in their names.
        logs = [path for path in sorted(kept.rglob("*log")) if re.fullmatch(r"(?!.*\d{10})(.+\.)?log", path.name) and path.is_file()]
        report.sections.append((f"files are kept in {kept}", "\n".join(map(log_tail, logs[:LOGS_MAX]))))
    return report
