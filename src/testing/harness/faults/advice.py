"""Decides what an operator without a backup does when a node exits, from its message and from the manual's table of exit codes."""

import re
import shlex
from dataclasses import dataclass
from enum import Enum

NOT_USABLE, CORRUPT = 10, 14
WRITE_FAILED = range(20, 24)


class Action(Enum):
    RESTART = "start it again"
    SALVAGE = "salvage"
    FORMAT = "format it"
    REJOIN = "remove its metadata and format it"
    REPLACE = "empty its data directory and format it"


@dataclass(frozen=True)
class Advice:
    action: Action
    # The directory that `coreline log salvage` needs.
    path: str = ""


def after_exit(code: int, message: str, data: str) -> Advice | None:
    """Returns None if a damaged file is no excuse for this exit, or if the message names nothing in the data directory `data`."""
    if code in WRITE_FAILED:
        return Advice(Action.RESTART)
    if code not in (NOT_USABLE, CORRUPT):
        return None
    if command := re.search(r"coreline log salvage (.+)", message):
        return Advice(Action.SALVAGE, shlex.split(command[1])[0])
    if "is not formatted" in message:
        return Advice(Action.FORMAT)
    return without_salvage(message) or (Advice(Action.REPLACE) if data in message else None)


def without_salvage(message: str) -> Advice | None:
    """Returns the advice for metadata that cannot be repaired in place. The other controllers have it, so no backup is needed."""
    return Advice(Action.REJOIN) if "__cluster_metadata-0" in message or "meta.properties" in message else None
