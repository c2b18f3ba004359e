"""The file system of each node: ext4 in an image file, so that it can run out of inodes without affecting anything else.

The mounts belong to the mount namespace of the test, and end with it. The images remain for inspection.
"""

import errno
import os
from pathlib import Path

from harness.nodes import run

# Enough for a round of faults, and few enough to use them up quickly: other faults cannot end in the meantime.
FREE_INODES = 3000


class Disk:
    """Creates the image `PATH.image`, large enough for a run of `seconds`, and mounts it at `path`."""

    def __init__(self, path: Path, seconds: int) -> None:
        self.path = path
        self._filler = path / "filler"
        self._fillers = 0
        image = path.with_suffix(".image")
        with open(image, "wb") as file:
            file.truncate((4096 + 8 * seconds) << 20)
        # Few inodes, because a file has to be created for each unused one.
        run("mkfs.ext4", "-q", "-m", "0", "-N", str(8192 + 16 * seconds), "-J", "size=32", "-E", "lazy_journal_init=1", str(image))
        path.mkdir()
        run("mount", "-o", "loop,noinit_itable", str(image), str(path))
        self._filler.mkdir()

    def used_inodes(self) -> int:
        """Returns how many inodes the node uses."""
        status = os.statvfs(self.path)
        return status.f_files - status.f_ffree - self._fillers

    def leave_inodes(self, free: int) -> None:
        """Creates or removes empty files until `free` inodes are left."""
        while self._fillers > 0 and os.statvfs(self.path).f_ffree < free:
            self._fillers -= 1
            os.unlink(self._filler / str(self._fillers))
        while os.statvfs(self.path).f_ffree > free:
            try:
                os.mknod(self._filler / str(self._fillers))
            except OSError as error:
                # The node may have taken the last one.
                if error.errno != errno.ENOSPC:
                    raise
                return
            self._fillers += 1
