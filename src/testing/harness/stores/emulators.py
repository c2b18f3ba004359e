"""Installs the servers that `stores.py` starts."""

import os
from pathlib import Path

from harness import clients, tools


def environment_for(store: str) -> dict[str, Path]:
    """Returns the variables that a program needs for the store `directory`, `s3`, `gcs` or `azure`."""
    if store != "directory":
        tools.apt("curl=curl", "openssl=openssl")
    if store == "s3":
        return {"WEED": tools.seaweedfs()}
    if store == "azure":
        return {"AZURITE": Path(os.environ.get("AZURITE") or clients.node_modules(heavy=True) / ".bin/azurite-blob")}
    return {}
