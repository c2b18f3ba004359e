"""Nodes that outlive the program that starts them, so that a shell script can use one command to start them and another to stop them."""

import ctypes
import fcntl
import os
import select
import sys
import traceback
from contextlib import suppress
from pathlib import Path
from signal import SIGKILL

from .commands import Failure, until
from .node import Node, Settings

# The number is the same on x86-64 and ARM.
SYS_PIDFD_OPEN = 434


def _pidfd_open(pid: int) -> int:
    """Does what `os.pidfd_open` does, which a Python that is built for old kernels, such as conda-forge's, lacks."""
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(SYS_PIDFD_OPEN, pid, 0)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), f"cannot watch process {pid}: {os.strerror(ctypes.get_errno())}")
    return descriptor


class KeptProcess:
    """The child of a keeper. The keeper locks the file `pid` while it lives, and writes the child's exit code to `exit`."""

    def __init__(self, home: Path) -> None:
        self._home = home

    @property
    def pid(self) -> int:
        """0 until the keeper has started the process."""
        return int((self._home / "pid").read_text() or 0)

    def poll(self) -> int | None:
        with (self._home / "pid").open() as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except BlockingIOError:
                return None
        # A keeper that is killed takes its node with it, and writes nothing.
        return int((self._home / "exit").read_text() or -SIGKILL)

    def send_signal(self, what: int, /) -> None:
        if self.poll() is None and (pid := self.pid):
            with suppress(ProcessLookupError):
                os.kill(pid, what)

    def wait(self, seconds: float, /) -> int | None:
        until(f"the node in {self._home} ends", lambda: self.poll() is not None, seconds, 0.01)
        return self.poll()


class DetachedNode(Node):
    """Has `server.properties`, `data` and `log` in `home`. Without settings, it takes the file and the process that are there.

    A keeper process is its parent. Both end at the latest with the process that NODES_OWNER names.
    """

    def __init__(self, home: Path, *settings: Settings) -> None:
        home = self.home = home.absolute()
        if settings:
            home.mkdir(parents=True, exist_ok=True)
        super().__init__(home, "server", *settings, {"log.dirs": home / "data"}, is_new=bool(settings))
        self.name, self.data, self.log = home.name, home / "data", home / "log"
        if (home / "pid").exists():
            self.process = KeptProcess(home)
            self.pid = self.process.pid

    def spawn(self) -> None:
        if self.is_running():
            raise Failure(f"{self.name} is already running")
        owner = _pidfd_open(int(os.environ["NODES_OWNER"]))
        with (self.home / "pid").open("w") as lock, self.log.open("ab") as log:
            fcntl.flock(lock, fcntl.LOCK_EX)
            (self.home / "exit").write_text("")
            self._log_start = log.tell()
            if os.fork() == 0:
                try:
                    self._keep(owner, lock.fileno(), log.fileno())
                except Exception:
                    traceback.print_exc(file=sys.stderr)
                finally:
                    os._exit(0)
        os.close(owner)
        process = self.process = KeptProcess(self.home)
        until(f"{self.name} has a process", lambda: process.pid or process.poll() is not None, pause=0.002)
        self.pid = process.pid

    def _keep(self, owner: int, lock: int, log: int) -> None:
        # The caller may read a pipe to its end, so none of its descriptors may stay open.
        for standard, replacement in enumerate((os.open(os.devnull, os.O_RDONLY), log, log)):
            os.dup2(replacement, standard)
        for descriptor in {*map(int, os.listdir("/proc/self/fd"))} - {0, 1, 2, owner, lock}:
            with suppress(OSError):
                os.close(descriptor)
        self.process = None
        super().spawn()
        os.write(lock, b"%d\n" % self.pid)
        select.select([owner, _pidfd_open(self.pid)], [], [])
        # The script may have ended and removed its files.
        with suppress(FileNotFoundError):
            (self.home / "exit").write_text(str(self.end()))

    def forget(self) -> None:
        """Kills the node. Later commands find no process, so that they expect no graceful shutdown."""
        self.end()
        (self.home / "pid").unlink(missing_ok=True)
