"""Stops one thread of a process until this program's input ends, as a blocking call or an endless loop would.

    stop_thread.py THREAD_ID

A program of its own, because the kernel lets the thread go on only when its tracer detaches or ends.
"""

import ctypes
import sys

PTRACE_SEIZE, PTRACE_INTERRUPT = 0x4206, 0x4207


def main(thread: int) -> int:
    """Returns the exit code."""
    libc = ctypes.CDLL(None, use_errno=True)
    for request in (PTRACE_SEIZE, PTRACE_INTERRUPT):
        if libc.ptrace(request, thread, None, None) != 0:
            return ctypes.get_errno()
    print("stopped", flush=True)
    sys.stdin.read()
    return 0


if __name__ == "__main__":
    sys.exit(main(int(sys.argv[1])))
