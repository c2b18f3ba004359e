"""The programs that start the image with Testcontainers' Kafka modules. Running this file installs them: the test itself has no network."""

import sys
from pathlib import Path

from harness import clients


def commands() -> tuple[list[str], list[str], list[str], list[str]]:
    """Returns the commands for Java, Python, Node and Go."""
    python = [sys.executable, str(Path(__file__).with_name("start_container.py"))]
    return clients.java("Start"), python, clients.node("testcontainers.js", heavy=True), [str(clients.go("testcontainers"))]


if __name__ == "__main__":
    commands()
