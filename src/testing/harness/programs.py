"""Runs the programs that a test consists of, and lets none of their processes outlive it."""

import os
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from signal import SIGKILL, SIGTERM
from tempfile import TemporaryFile
from typing import IO, Any

from harness.nodes import Failure
from harness.paths import TOP

# For a program to unmount its file systems.
CLEANUP_S = 15


class Programs:
    """Programs run in the root of the repository. A word that is the `Path` of a Python file gets this interpreter before it."""

    def __init__(self, home: Path) -> None:
        # With COLUMNS, the help of a command would wrap differently.
        self.env: dict[str, object] = {"CORELINE_TEST_DIR": home, "NODES_OWNER": os.getpid(), "COLUMNS": None}
        self._started: list[subprocess.Popen[bytes]] = []

    def spawn(
        self,
        *words: object,
        env: Mapping[str, object] | None = None,
        cwd: Path = TOP,
        stdin: int = subprocess.DEVNULL,
        stdout: IO[bytes] | None = None,
        stderr: IO[bytes] | None = None,
    ) -> subprocess.Popen[bytes]:
        """Starts a program. `env` adds to the environment, and its value None removes a variable."""
        command = [str(part) for word in words for part in ((sys.executable, word) if isinstance(word, Path) and word.suffix == ".py" else (word,))]
        variables = {name: str(value) for name, value in {**os.environ, **self.env, **(env or {})}.items() if value is not None}
        # The kernel may share the processors equally between sessions, so a low priority counts only within this one.
        group: dict[str, Any] = {"process_group": 0} if os.nice(0) > 0 else {"start_new_session": True}
        self._started.append(subprocess.Popen(command, env=variables, cwd=cwd, stdin=stdin, stdout=stdout, stderr=stderr, **group))
        return self._started[-1]

    def run(self, *words: object, env: Mapping[str, object] | None = None, cwd: Path = TOP, stdout: IO[bytes] | None = None) -> None:
        """Runs a program, which must succeed. The report of a failed test has its output."""
        __tracebackhide__ = True
        if code := self.spawn(*words, env=env, cwd=cwd, stdout=stdout).wait():
            raise Failure(f"exit code {code}: {' '.join(map(str, words))}")

    def output(self, *words: object, env: Mapping[str, object] | None = None, cwd: Path = TOP) -> str:
        """Like `run`, and returns the standard output."""
        # Not a pipe, which a server that the program has started would keep open.
        with TemporaryFile() as file:
            try:
                self.run(*words, env=env, cwd=cwd, stdout=file)
            finally:
                file.seek(0)
                print(text := file.read().decode(errors="replace"), end="")
        return text

    def close(self) -> None:
        for what in SIGTERM, SIGKILL:
            for process in self._started:
                # The id of a group without members may have gone to another process.
                if process.poll() is None or not Path(f"/proc/{process.pid}").exists():
                    with suppress(ProcessLookupError, PermissionError, subprocess.TimeoutExpired):
                        os.killpg(process.pid, what)
                        process.wait(CLEANUP_S)
