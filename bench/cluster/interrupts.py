"""Interrupts end this program, but not while nodes start: only nodes that are known can be ended."""
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from types import FrameType


class Interrupts:
    """Ends the program by an exception, so that all `finally` blocks run."""

    def __init__(self) -> None:
        self._received: int | None = None
        self._is_deferred = False

    def catch(self) -> None:
        """Must be called once, by the main thread."""
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
            # `nohup` ignores one, and must go on doing so.
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, self._handle)

    def _handle(self, number: int, _frame: FrameType | None) -> None:
        self._received = number
        if not self._is_deferred:
            raise SystemExit(128 + number)

    @contextmanager
    def deferred(self) -> Iterator[None]:
        """An interrupt that comes meanwhile ends the program afterwards."""
        self._is_deferred = True
        try:
            yield
        finally:
            self._is_deferred = False
        if self._received is not None:
            raise SystemExit(128 + self._received)


INTERRUPTS = Interrupts()
