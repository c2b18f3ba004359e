"""The file system of each node: ext4 in an image file, so that it can run out of inodes without affecting anything else.

The mounts belong to the mount namespace of the test, and end with it. The images remain for inspection.
"""

from __future__ import annotations

import errno
import os
import shutil
from itertools import count
from pathlib import Path

from network import run


class Disk:
    """Creates the image `PATH.image`, large enough for a run of `seconds`, and mounts it at `path`."""

    def __init__(self, path: Path, seconds: int) -> None:
        self.path = path
        self._filler = path / "filler"
        image = path.with_suffix(".image")
        with open(image, "wb") as file:
            file.truncate((4096 + 8 * seconds) << 20)
        # Few inodes, because the fault has to create a file for each of them.
        run("mkfs.ext4", "-q", "-m", "0", "-N", str(8192 + 8 * seconds), "-J", "size=32", "-E", "lazy_journal_init=1", str(image))
        path.mkdir()
        run("mount", "-o", "loop,noinit_itable", str(image), str(path))

    def use_all_inodes(self) -> None:
        self._filler.mkdir()
        for number in count():
            try:
                os.mknod(self._filler / str(number))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
                return

    def free_inodes(self) -> None:
        shutil.rmtree(self._filler)
