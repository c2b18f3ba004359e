"""Measures how much the peak resident memory of a node grows while it registers a large Protobuf schema.

Usage: memory.py BINARY
"""

import sys
import time
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path

from system.serializers.broker import Broker, started

SCHEMA_BYTES = 620_000
GROWTH_MB_MAX = 60
# Each map declares a message with two fields.
MAPS_GROWTH_MB_MAX = 150


def numbers() -> Iterator[int]:
    return (number for number in count(1) if not 19_000 <= number < 20_000)


# A shape is the text around the declarations, and the declaration with a number.
SHAPES: dict[str, tuple[str, Callable[[int], str]]] = {
    "messages of 10 fields": ("%s", lambda n: f"message M{n} {{\n{''.join(f'  string field_{f} = {f};' for f in range(1, 11))}\n}}\n"),
    "one message": ("message M {%s}", lambda n: f"int32 f{n}={n};"),
    "empty messages": ("%s", lambda n: f"message M{n}{{}}"),
    "maps": ("message M {%s}", lambda n: f"map<bool,M>f{n}={n};"),
    "enum values": ("enum E {A=0;%s}", lambda n: f"A{n}={n};"),
    "options": ("message M {%s}", lambda n: f"M f{n}={n}[lazy=true];"),
}


def schema(around: str, declaration: Callable[[int], str]) -> str:
    parts, size = [], 0
    for part in map(declaration, numbers()):
        if (size := size + len(part)) > SCHEMA_BYTES:
            break
        parts.append(part)
    return 'syntax = "proto3";' + around % "".join(parts)


def register(broker: Broker, subject: str, text: str) -> None:
    status, answer = broker.call("POST", f"/subjects/{subject}/versions", {"schemaType": "PROTOBUF", "schema": text})
    if status != 200:
        raise SystemExit(f"the schema is rejected: {answer}")


def main(binary: str) -> int:
    failed = 0
    for name, shape in SHAPES.items():
        text = schema(*shape)
        with started(binary) as broker:
            register(broker, "small", 'syntax = "proto3"; option java_package = "a"; message M {}')
            Path(f"/proc/{broker.pid}/clear_refs").write_text("5")  # resets the peak
            before, began = broker.process_status("VmRSS"), time.monotonic()
            register(broker, "large", text)
            growth, seconds = (broker.process_status("VmHWM") - before) * 1024 / 1e6, time.monotonic() - began
        is_too_much = growth > (MAPS_GROWTH_MB_MAX if name == "maps" else GROWTH_MB_MAX)
        failed += is_too_much
        print(f"{'FAIL' if is_too_much else 'ok'} {name}: {len(text) // 1000} KB take {growth:.0f} MB and {seconds:.2f} s")
    return min(1, failed)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
