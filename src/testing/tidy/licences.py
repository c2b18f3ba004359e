"""Fails unless every dependency, those of tests included, is available under a licence that `.cargo/deny.toml` allows.

cargo-deny checks the same, but takes longer to build than the test suite can spare.
"""

import json
import re
import subprocess
import sys
import tomllib
from pathlib import Path

from license_expression import Licensing  # type: ignore[import-untyped]

TOP = Path(__file__).resolve().parents[3]


def is_allowed(expression: str | None, allowed: list[str]) -> bool:
    """Evaluates an SPDX expression. Old packages write `/` for OR; `+` offers later versions, too."""
    if not expression:
        return False
    licensing = Licensing()
    terms = licensing.dnf(licensing.parse(expression.replace("/", " OR ")))
    choices = terms.args if isinstance(terms, licensing.OR) else [terms]
    return any(all(str(symbol).removesuffix("+") in allowed for symbol in choice.get_symbols()) for choice in choices)


def main() -> int:
    allowed = tomllib.loads((TOP / ".cargo/deny.toml").read_text())["licenses"]["allow"]
    host = re.findall(r"^host: (.*)$", subprocess.check_output(["rustc", "-vV"], text=True), re.MULTILINE)[0]
    command = ["cargo", "metadata", "--locked", "--all-features", "--format-version", "1", "--filter-platform", host]
    packages = json.loads(subprocess.check_output(command, cwd=TOP))["packages"]
    refused = [package for package in packages if not is_allowed(package["license"], allowed)]
    for package in refused:
        print(f"{package['name']} {package['version']}: the licence {package['license']} is not allowed by .cargo/deny.toml", file=sys.stderr)
    print(f"licences of {len(packages)} packages checked, {len(refused)} not allowed")
    return 1 if refused else 0


if __name__ == "__main__":
    sys.exit(main())
