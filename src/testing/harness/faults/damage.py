"""Damages one file in the data directory of a stopped node. `faults.py` chooses the kind of file and what happens to it."""

import filecmp
import os
import re
import shutil
from collections.abc import Sequence
from pathlib import Path
from random import Random

from harness.faults.faults import FileKind, Harm

# The node never reads these again, or only their size matters.
UNUSED = re.compile(r"^(set-aside/|\.lock$)|-(damaged|delete|outdated|stray|truncated)/|\.deleted$|/reserve$")
# The first match decides.
KINDS = (
    (r"^__cluster_metadata-0/log-", FileKind.METADATA_LOG),
    (r"^__cluster_metadata-0/|^meta\.properties$", FileKind.METADATA_FILE),
    (r"\.journal$", FileKind.JOURNAL),
    (r"^(journal|journal-laps|segment-lists)/", FileKind.SHARD_CHECKPOINT),
    (r"\.log$", FileKind.SEGMENT),
    (r"\.(index|timeindex|txnindex)$", FileKind.INDEX),
    (r"", FileKind.PARTITION_CHECKPOINT),
)


def kind_of(name: str) -> FileKind | None:
    """Returns the kind of a file, whose name is relative to the data directory, or None if damage to it cannot matter."""
    return None if UNUSED.search(name) else next(kind for pattern, kind in KINDS if re.search(pattern, name))


def partition_of(name: str) -> str | None:
    """Returns the partition that a file belongs to, such as `plain-3`."""
    in_partition = kind_of(name) in (FileKind.SEGMENT, FileKind.INDEX, FileKind.PARTITION_CHECKPOINT)
    return name.split("/")[0] if in_partition else None


def files(data: Path, kind: FileKind) -> list[str]:
    """Returns the names of all files of a kind, in sorted order."""
    names = (str(Path(directory, name).relative_to(data)) for directory, _, names in os.walk(data) for name in names)
    return sorted(name for name in names if kind_of(name) is kind)


def keep_copies(data: Path, kind: FileKind, copies: Path) -> None:
    """Copies the files of a kind while the node runs, for `Harm.OLDER_COPY`. Closed segments do not change, and are left out."""
    names = files(data, kind)
    if kind is FileKind.SEGMENT:
        names = list({partition_of(name): name for name in names}.values())
    for name in names:
        (copies / name).parent.mkdir(parents=True, exist_ok=True)
        try:
            shutil.copyfile(data / name, copies / name)
        except FileNotFoundError:
            continue  # The node has removed it in the meantime.


def damage(data: Path, kind: FileKind, harm: Harm, chance: Random, copies: Sequence[Path] = ()) -> tuple[str, str] | None:
    """Damages one file. Returns its name and what was done, or None if there is no file that this would change."""
    if harm is Harm.OLDER_COPY:
        pairs = [(name, copy / name) for name in files(data, kind) for copy in copies if (copy / name).exists()]
        pairs = [(name, copy) for name, copy in pairs if not filecmp.cmp(data / name, copy, shallow=False)]
        if not pairs:
            return None
        name, copy = chance.choice(pairs)
        shutil.copyfile(copy, data / name)
        return name, "is replaced by an older copy"
    names = files(data, kind)
    chance.shuffle(names)
    if chance.random() < 0.5:
        # Recovery depends most on the files that were written last.
        names.sort(key=lambda name: (data / name).stat().st_mtime_ns, reverse=True)
    for name in names:
        if what := harm_file(data / name, harm, chance):
            return name, what
    return None


def harm_file(path: Path, harm: Harm, chance: Random) -> str | None:
    """Removes, shortens or corrupts a file. Returns what was done, or None if the file has no data."""
    if harm is Harm.REMOVED:
        path.unlink()
        return "is removed"
    # Many files end with zeros that hold no data.
    used = len(path.read_bytes().rstrip(b"\0"))
    if used == 0:
        return None
    at = _position(used, chance)
    if harm is Harm.SHORTENED:
        os.truncate(path, at)
        return f"is shortened from {used} to {at} bytes"
    _flip_bit(path, at, chance.randrange(8))
    return f"has a flipped bit in byte {at} of {used}"


def _position(length: int, chance: Random) -> int:
    """Returns a position below `length`. Headers and the newest data are at the two ends, so these are chosen most often."""
    distance = int(length ** chance.random()) - 1
    return chance.choice([distance, length - 1 - distance, chance.randrange(length)])


def _flip_bit(path: Path, at: int, bit: int) -> None:
    with open(path, "r+b") as file:
        file.seek(at)
        byte = file.read(1)[0]
        file.seek(at)
        file.write(bytes([byte ^ 1 << bit]))
