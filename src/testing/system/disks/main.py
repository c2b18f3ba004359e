"""main.py HOME PART…: see test_disks.py, which runs this in network and mount namespaces of its own."""

import signal
import sys
from contextlib import ExitStack
from pathlib import Path

from system.disks import faults
from system.disks import slow
from system.disks import tools
from harness.nodes import run


def main(home: Path, parts: list[str]) -> None:
    # A frozen file system must be thawed, however the test ends.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    run("ip", "link", "set", "lo", "up")
    for part in parts:
        (home / part).mkdir()
        with ExitStack() as stack:
            if part == "slow":
                slow.measure(stack, home / part)
            elif part == "tools":
                tools.compare(stack, home / part)
            else:
                faults.play(stack, home / part, part)


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
