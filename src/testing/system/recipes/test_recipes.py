"""Runs the files and commands of src/docs/recipes.md and compares their output with the page, then again after a crash of the broker.

Environment: WEED (the program of SeaweedFS), POSTGRES_BIN (the directory of initdb; by default Debian's).
"""

import os
from pathlib import Path

import pytest

from harness import clients, tools
from harness.paths import TOP


def postgres_programs():
    versions = Path("/usr/lib/postgresql")
    if not any(versions.glob("*/bin/initdb")):
        tools.apt("postgresql")
    return max(versions.glob("*/bin/initdb"), key=lambda path: float(path.parts[-3])).parent


@pytest.mark.jvm
@pytest.mark.long(minutes=2)
@pytest.mark.parametrize("name", ["iceberg", "debezium", "spring", "flink"])
def test_recipe(programs, home, name):
    env = {"PYTHONPATH": f"{os.environ['PYTHONPATH']}:{TOP}/src/packaging/fixtures/python"}
    if name == "iceberg":
        tools.apt("curl=curl", "openssl=openssl")
        env["WEED"] = tools.seaweedfs()
    if name == "debezium":
        env["PATH"] = f"{os.environ.get('POSTGRES_BIN') or postgres_programs()}:{os.environ['PATH']}"
    if name in ("iceberg", "debezium"):
        env["CONNECT_CLASSPATH"] = clients.jars("connect-4.3" if name == "iceberg" else "kafka") / "*"
    programs.run(Path(__file__).with_name("main.py"), name, home / name, clients.jars(name), env=env)
