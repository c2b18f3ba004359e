"""Runs `copy-records` as migration.md has it. The source is a Coreline node, which the script uses only as a client."""

import os
import re
import subprocess
from pathlib import Path

from nodes import BINARY


def copy(old, new, topics, groups, produce='exec "$BIN" "$@"'):
    """Returns the exit code of the script, in which `produce` stands for `coreline produce`."""
    page = (Path(__file__).parents[2] / "docs/migration.md").read_text()
    script = re.findall(r"```sh\n(# copy-records.*?)```", page, re.S)[0].replace("kafka-1:9092", old.servers)
    if not (new.home / "kafka.properties").exists():
        (new.home / "kafka-get-offsets").symlink_to(BINARY), (new.home / "kafka-configs").symlink_to(BINARY), (new.home / "kafka.properties").touch()
    wrapper = new.home / "coreline"
    wrapper.write_text(f'#!/bin/bash\nBIN={BINARY}\n[ "$1" = produce ] || exec "$BIN" "$@"\n{produce}\n')
    wrapper.chmod(0o755)
    env = {"PATH": f"{new.home}:{os.environ['PATH']}", "CORELINE_BOOTSTRAP_SERVER": new.servers, "CORELINE_COMMAND_CONFIG": "kafka.properties"}
    return subprocess.run(["bash", "-c", script, "copy-records", topics, groups], cwd=new.home, env=env, stdout=subprocess.DEVNULL, timeout=120).returncode
