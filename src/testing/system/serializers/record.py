"""Rewrites the verdicts in the tables of the registry's unit tests, and the files that come with protoc."""

import argparse
from contextlib import redirect_stdout
from pathlib import Path
from tempfile import TemporaryDirectory

from harness.paths import TOP
from system.serializers import oracles, standard_files, upgrade


def main() -> None:
    parser = argparse.ArgumentParser("scripts/python -m system.serializers.record", description=__doc__)
    parser.add_argument("old", nargs="?", help="the binary of an earlier release: rewrites only the list of what it stores")
    with TemporaryDirectory() as work:
        if old := parser.parse_args().old:
            upgrade.record(Path(work), old)
            return
        oracles.main(Path(work), ["record"])
    with (TOP / "src/registry/formats/protobuf/standard_files.txt").open("w") as file, redirect_stdout(file):
        standard_files.main()


if __name__ == "__main__":
    main()
