"""One node: its properties file, its log and its process."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from signal import SIGKILL, SIGTERM, Signals
from typing import Protocol, Self

from .commands import BINARY, PATIENCE_S, Failure, run, until, wait_for

# A line of a properties file, or several settings by name. The value None removes a setting.
Settings = str | Mapping[str, object]
# Without these, each node on a machine would plan with all of its memory.
SMALL_MEMORY = {name: 64 << 20 for name in ("coreline.journal.bytes", "coreline.unflushed.bytes", "coreline.cache.bytes", "queued.max.request.bytes")}
END_S = 60


def log_tail(log: Path) -> str:
    """Returns the end of a log, without the stalls of a busy machine."""
    lines = log.read_text(errors="replace").splitlines() if log.exists() else []
    return "\n".join([f"--- {log}", *[line for line in lines if "linux::stalls" not in line][-12:]])


class Process(Protocol):
    """What a node needs of `subprocess.Popen`."""

    @property
    def pid(self) -> int: ...
    def poll(self) -> int | None: ...
    def send_signal(self, what: int, /) -> None: ...
    def wait(self, seconds: float, /) -> int | None: ...


class Node:
    """Has `NAME.properties`, `NAME.log` and by default the data directory `NAME` in `home`, and listens on any free port.

    The process ends with the thread that has spawned it, so that not even a killed test leaves a node behind.
    """

    def __init__(self, home: Path, name: str, *settings: Settings, binary: str = BINARY, is_new: bool = True) -> None:
        self.name, self.binary = name, binary
        self.data = home.absolute() / name
        self.config, self.log = self.data.with_suffix(".properties"), self.data.with_suffix(".log")
        # A command that runs the binary, such as taskset, and the arguments of `coreline start`.
        self.launcher: Sequence[object] = ()
        self.arguments: Sequence[object] = ("--config", self.config)
        self.environment: dict[str, str] = {}
        # None once the test has seen it end.
        self.process: Process | None = None
        # As the last ready line has named them.
        self.address = self.http_address = ""
        self._log_start = 0
        if is_new:
            self.config.write_text("")
            self.configure({"listeners": "PLAINTEXT://127.0.0.1:0", "log.dirs": self.data}, *settings)

    def configure(self, *settings: Settings) -> None:
        """Changes the node's file. Of two values for one name, the later one counts."""
        values: dict[str, object] = {}
        for each in (*self.config.read_text().splitlines(), *settings):
            values.update([each.partition("=")[::2]] if isinstance(each, str) else each.items())
        self.config.write_text("".join(f"{name}={value}\n" for name, value in values.items() if value is not None))

    def spawn(self) -> None:
        """Starts the process, and does not wait for it."""
        assert not self.is_running(), f"{self.name} is already running"
        command = [str(word) for word in (*self.launcher, "setpriv", "--pdeathsig", "KILL", self.binary, "start", *self.arguments)]
        with self.log.open("ab") as log:
            self._log_start = log.tell()
            # A session of its own: an interrupt of the test is not for the node.
            process = subprocess.Popen(command, env=os.environ | self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        self.process, self.pid = process, process.pid

    def await_ready(self, seconds: float = PATIENCE_S, pause: float = 0.01) -> None:
        """Waits for the ready line. Other nodes may not know of this one yet: see `Cluster.start`."""

        def ready_line() -> re.Match[str] | None:
            self.check_running()
            return re.search(r"coreline \S+ ready on (\S+) .*?(?: http=(\S+))?\n", self.output())

        self.address, self.http_address = until(f"{self.name} is ready; see {self.log}", ready_line, seconds, pause).groups("")

    def start(self) -> Self:
        self.spawn()
        self.await_ready()
        return self

    def run(self, *words: object, input: str = "") -> str:
        """Runs a command of the binary against this node. It must succeed."""
        return run(self.binary, *words, "--bootstrap-server", self.address, input=input)

    def exit_code(self) -> int | None:
        """Returns the exit code of a process that has ended by itself."""
        return self.process.poll() if self.process else None

    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def check_running(self) -> None:
        if not self.is_running():
            raise Failure(f"{self.name} is not running; its exit code is {self.exit_code()}\n{self.tail()}")

    def signal(self, what: Signals) -> None:
        if self.process:
            self.process.send_signal(what)

    def wait(self, seconds: float = END_S) -> int | None:
        """Waits for the end of the process, if there is one, and returns its exit code."""
        code = self.process.wait(seconds) if self.process else None
        self.process = None
        return code

    def end(self, how: Signals = SIGKILL) -> int | None:
        """Ends the process, whatever its state, and returns its exit code."""
        self.signal(how)
        return self.wait()

    def kill(self) -> None:
        """Sends SIGKILL. Fails if the node has ended by itself."""
        self.check_running()
        self.end()

    def stop(self) -> None:
        """Shuts the node down, which must succeed."""
        self.check_running()
        self.signal(SIGTERM)
        self.await_shutdown()

    def await_shutdown(self) -> None:
        if (code := self.wait()) != 0:
            raise Failure(f"{self.name} has shut down with exit code {code}\n{self.tail()}")

    def _is_logging(self) -> bool:
        """A thread of its own writes the log, so a response may overtake a message."""
        with suppress(OSError):
            return self.process is not None and any(
                re.search(r"\(coreline-log\) [RD]", stat.read_text()) for stat in Path(f"/proc/{self.process.pid}/task").glob("*/stat")
            )
        return False

    def output(self) -> str:
        """Returns what the last process has logged."""
        wait_for(lambda: not self._is_logging(), 5)
        with self.log.open("rb") as log:
            log.seek(self._log_start)
            return log.read().decode(errors="replace")

    def tail(self) -> str:
        return log_tail(self.log)

    def process_status(self, name: str) -> int:
        """Returns a field of /proc/PID/status, such as VmHWM. Sizes are in KiB."""
        return int(Path(f"/proc/{self.pid}/status").read_text().split(f"\n{name}:")[1].split()[0])

    def process_io(self, name: str) -> int:
        """Returns a field of /proc/PID/io, such as read_bytes, which counts the bytes from devices."""
        return int(dict(line.split(": ") for line in Path(f"/proc/{self.pid}/io").read_text().splitlines())[name])

    def evict(self, topic: str = "*") -> None:
        """Drops the clean pages of a topic's segments from the page cache."""
        for path in self.data.glob(f"**/{topic}-*/*.log"):
            with suppress(FileNotFoundError), path.open("rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
