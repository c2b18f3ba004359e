"""Registers schemas with an earlier release, and checks that they can still be used after an upgrade, even if they are invalid.

Usage: upgrade.py WORK_DIRECTORY OLD_BINARY BINARY MUTANTS SEED
       upgrade.py WORK_DIRECTORY OLD_BINARY record

`record` writes what the release stores of the tables' schemas to `released.jsonl`, which a unit test reads.
"""

import base64
import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from system.serializers.broker import Broker, data_directory, started, started_on
from system.serializers.oracles import TABLES, Protoc, Registry, Table, files_of


@dataclass
class Stored:
    subject: str
    schema_id: int
    query: str
    # The version as the release serves it.
    body: dict[str, object]


def with_descriptors(protoc: Protoc, schemas: list[str]) -> Iterator[str]:
    for schema in schemas:
        yield schema
        if (verdict := protoc.ask(schema)).is_valid:
            yield base64.b64encode(files_of(verdict)[-1].SerializeToString()).decode()


def store(broker: Broker, work: Path, mutants: int, seed: int) -> Iterator[Stored]:
    """Registers each schema as it is and normalized. Yields those that are accepted."""
    protoc, avro = Protoc(work), Table("avro.txt")
    # Release 0.2.0 rejects the other references: it knows no editions, and requires a declaration.
    references = {name: text for name, text in protoc.table.references.items() if name not in ("local.proto", "private.proto")}
    formats = [
        (Registry(broker, "AVRO", {}), avro.with_mutants(mutants, seed)),
        (Registry(broker, "PROTOBUF", references), list(with_descriptors(protoc, protoc.table.with_mutants(mutants, seed)))),
    ]
    for registry, schemas in formats:
        for schema in schemas:
            for query in ("", "?normalize=true"):
                subject = next(registry.subjects)
                status, answer = registry.register(schema, subject, query)
                if status == 200:
                    body = {"schemaType": registry.schema_type, "schema": registry.served(answer["id"]), "references": registry.references}
                    yield Stored(subject, answer["id"], query, body)


def problem(broker: Broker, stored: Stored) -> str | None:
    """A registration of the stored text makes the registry parse it, and must return its id."""
    status, answer = broker.call("POST", f"/subjects/{stored.subject}/versions{stored.query}", stored.body)
    if status != 200 or answer["id"] != stored.schema_id:
        return f"a registration gets {answer}, not the id {stored.schema_id}"
    return None


def check(work: Path, old: str, new: str, mutants: int, seed: int) -> int:
    with data_directory() as data:
        with started_on(old, data) as broker:
            schemas = list(store(broker, work, mutants, seed))
        with started_on(new, data) as broker:
            problems = [f"FAIL {stored.body['schema']!r}\n     {found}" for stored in schemas if (found := problem(broker, stored))]
    print(*problems, f"upgrade: {len(schemas)} versions were stored; {len(problems)} cannot be used (seed {seed})", sep="\n")
    return 1 if problems or not schemas else 0


def record(work: Path, old: str) -> int:
    with started(old) as broker:
        lines = {json.dumps([stored.body["schemaType"], stored.body["schema"]]) for stored in store(broker, work, 0, 0)}
    (TABLES / "released.jsonl").write_text("".join(f"{line}\n" for line in sorted(lines)))
    return 0


def main(work: Path, old: str, arguments: list[str]) -> int:
    if arguments == ["record"]:
        return record(work, old)
    new, mutants, seed = arguments
    return check(work, old, new, int(mutants), int(seed))


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2], sys.argv[3:]))
