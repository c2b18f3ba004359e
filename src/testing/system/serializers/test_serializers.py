"""The registry's schema formats with other programs: Confluent's serializers, protoc and Apache Avro. Each program's header has more.

Environment: MUTANTS (random changes of the tables' schemas, for each format; 3000), SEED (1), OLD_BIN (the binary of an earlier release).
`record.py` rewrites the tables of the unit tests.
"""

import os
from pathlib import Path

import pytest

from harness import clients

HERE = Path(__file__).parent
MUTANTS, SEED = os.environ.get("MUTANTS", 3000), os.environ.get("SEED", 1)


@pytest.mark.long(minutes=3)
def test_matrix(programs, home, binary):
    programs.run(HERE / "matrix.py", binary, home, clients.go("serializers"), env={"NODE_PATH": clients.node_modules(heavy=True)})


@pytest.mark.jvm
@pytest.mark.long(minutes=3)
def test_oracles(programs, home, binary):
    programs.run(HERE / "oracles.py", home, binary, MUTANTS, SEED)


@pytest.mark.long(minutes=1)
def test_memory(programs, binary):
    programs.run(HERE / "memory.py", binary)


@pytest.mark.long(minutes=3)
@pytest.mark.skipif("OLD_BIN" not in os.environ, reason="needs the binary of an earlier release in OLD_BIN")
def test_upgrade(programs, home, binary):
    programs.run(HERE / "upgrade.py", home, os.environ["OLD_BIN"], binary, MUTANTS, SEED)
