"""Prints the files that come with protoc, without comments, for `src/registry/formats/protobuf/standard_files.txt`."""

import re
from importlib import resources
from pathlib import Path

INCLUDE = Path(str(resources.files("grpc_tools"))) / "_proto"
COMMENT_OR_STRING = re.compile(r'//[^\n]*|/\*.*?\*/|("(?:\\.|[^"\\])*")', re.DOTALL)


def compact(text: str) -> str:
    """Returns a file without comments, with one line for each top-level statement and each member of one."""
    lines: list[str] = []
    for line in COMMENT_OR_STRING.sub(lambda found: found[1] or "", text).splitlines():
        if line.startswith("   ") or line in ("  }", "  ];", "  }];") and line.strip():
            lines[-1] = f"{lines[-1]} {line.strip()}".rstrip()
        elif line.strip():
            lines.append(line.rstrip())
    return "\n".join(lines)


def main() -> None:
    header = (INCLUDE / "google/protobuf/any.proto").read_text().split("\n\n")[0]
    print("The files that come with protoc, without their comments. `scripts/python -m system.serializers.record` writes this file.\n")
    print(re.sub(r"^// ?", "", header, flags=re.MULTILINE))
    for path in sorted(INCLUDE.rglob("*.proto")):
        print(f"\n== {path.relative_to(INCLUDE)}\n{compact(path.read_text())}")


if __name__ == "__main__":
    main()
