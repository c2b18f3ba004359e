"""Compares the registry with protoc and with Apache Avro for Java, on the schemas in the unit tests' tables and on mutants of them.

Usage: oracles.py WORK_DIRECTORY record
       oracles.py WORK_DIRECTORY BINARY MUTANTS SEED

The registry must accept a schema exactly if the oracle does, and the oracle must find the same schema in what the registry serves.
"""

import base64
import itertools
import os
import random
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from importlib import resources
from pathlib import Path
from typing import Any

from system.serializers.broker import Broker, started
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory, text_format
from grpc_tools import protoc
from harness import clients
from harness.paths import TOP

TABLES = TOP / "src/registry/formats/tests/testdata"
TOKEN = re.compile(r""""(?:\\.|[^"\\])*"|\w+|\S|\n""")


@dataclass
class Verdict:
    is_valid: bool
    # The error, or the schema as the oracle writes it.
    text: str


class Table:
    """A file of schemas. `src/registry/formats/tests/verdicts.rs` describes its format."""

    def __init__(self, name: str) -> None:
        self.path = TABLES / name
        self.lines = self.path.read_text().splitlines()
        self.references: dict[str, str] = {}
        self.schemas: dict[int, tuple[str, str]] = {}
        beginning = ""
        for number, line in enumerate(self.lines):
            if line[0] == "=":
                beginning = line[1:]
            elif line[0] == "<":
                _, reference, text = line.split(" ", 2)
                self.references[reference] = text
            elif line[0] != "#":
                self.schemas[number] = (beginning, line[1:].replace("¶", "\n"))

    def with_mutants(self, count: int, seed: int) -> list[str]:
        """Returns the table's schemas and `count` mutants, without duplicates."""
        schemas = [*map("".join, self.schemas.values()), *itertools.islice(self.mutants(random.Random(seed)), count)]
        return list(dict.fromkeys(filter(str.strip, schemas)))

    def mutants(self, chance: random.Random) -> Iterator[str]:
        """Yields schemas in which a few tokens are removed, replaced or added. Most come from valid schemas."""
        schemas = list(self.schemas.values())
        weights = [5 if self.lines[number][0] == "+" else 1 for number in self.schemas]
        while True:
            (beginning, rest), (other_beginning, other) = chance.choices(schemas, weights, k=2)
            tokens, others = TOKEN.findall(rest), TOKEN.findall(other)
            at, start = chance.randrange(len(tokens)), chance.randrange(len(others))
            alike = [token for token in others if kind_of(token) == kind_of(tokens[at])]
            match chance.randrange(4):
                case 0:
                    tokens[at : at + chance.randrange(4)] = others[start : start + chance.randrange(4)]
                case 1 if beginning and self.references:
                    beginning = other_beginning
                case _ if alike:
                    tokens[at] = chance.choice(alike)
            yield beginning + " " + re.sub(r" ?([.-]) ?|(/) (?=[/*])|(\*) (?=/)", lambda found: found[0].strip(), " ".join(tokens))


def kind_of(token: str) -> tuple[bool, bool, bool]:
    return token[0] == '"', token[0].isdigit(), token[0].isalpha()


class Avro:
    schema_type = "AVRO"

    def __init__(self) -> None:
        self.table = Table("avro.txt")
        command = clients.java("AvroOracle", "-Dslf4j.internal.verbosity=ERROR")
        self.java = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def close(self) -> None:
        self.java.communicate()

    def ask(self, schema: str) -> Verdict:
        assert self.java.stdin and self.java.stdout
        print(schema.encode().hex(), file=self.java.stdin, flush=True)
        verdict = bytes.fromhex(self.java.stdout.readline()).decode()
        return Verdict(verdict[0] == "+", verdict[1:])

    def differences(self, registry: Registry, schema_id: int, expected: Verdict) -> Iterator[str]:
        served = registry.served(schema_id)
        if self.ask(served) != expected:
            yield f"served as {served}, not as {expected.text}"


class Protoc:
    schema_type = "PROTOBUF"

    def __init__(self, work: Path) -> None:
        self.table = Table("protobuf.txt")
        self.directory = work / "protoc"
        self.directory.mkdir(exist_ok=True)
        for name, text in self.table.references.items():
            (self.directory / name).write_text(text)

    def close(self) -> None:
        pass

    def ask(self, schema: str) -> Verdict:
        """Returns the descriptors of a valid schema and of its imports, in base64."""
        source, output, errors = (self.directory / name for name in ("default", "output", "errors"))
        source.write_text(schema)
        includes = [f"-I{self.directory}", f"-I{resources.files('grpc_tools')}/_proto"]
        # A process of its own, because protoc aborts on some schemas.
        if (child := os.fork()) == 0:
            os.dup2(os.open(errors, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), 2)
            os._exit(protoc.main(["protoc", *includes, "--retain_options", "--include_imports", f"-o{output}", source.name]))
        if os.waitpid(child, 0)[1] != 0:
            return Verdict(False, errors.read_text(errors="replace").strip().rpartition("\n")[2])
        verdict = Verdict(True, base64.b64encode(output.read_bytes()).decode())
        # The manual names this difference. Python returns a string that is not UTF-8 as bytes.
        if any(isinstance(field.json_name, bytes) for field in fields_in(files_of(verdict)[-1].message_type)):
            return Verdict(False, "a json_name must be valid UTF-8")
        return verdict

    def differences(self, registry: Registry, schema_id: int, expected: Verdict) -> Iterator[str]:
        files = files_of(expected)
        pool = descriptor_pool.DescriptorPool()
        pool.Add(descriptor_pb2.FileDescriptorProto.FromString(descriptor_pb2.DESCRIPTOR.serialized_pb))
        for file in files:
            try:
                pool.Add(file)
            except TypeError:
                pass  # Python has rules of its own. Options of such a file are then compared as bytes.
        descriptor = files[-1].SerializeToString()
        wanted = comparable(pool, descriptor)
        if (got := comparable(pool, base64.b64decode(registry.served(schema_id, "?format=serialized")))) != wanted:
            yield f"its descriptor is {got}, not {wanted}"
        status, answer = registry.register(base64.b64encode(descriptor).decode())
        if status != 200:
            yield f"protoc's descriptor is rejected: {answer}"
            return
        text = registry.served(answer["id"])
        again = self.ask(text)
        if not again.is_valid or comparable(pool, files_of(again)[-1].SerializeToString()) != wanted:
            yield f"protoc's descriptor is served as {text!r}: {'another schema' if again.is_valid else again.text}"


def files_of(verdict: Verdict) -> Any:
    return descriptor_pb2.FileDescriptorSet.FromString(base64.b64decode(verdict.text)).file


def fields_in(messages: Any) -> Iterator[Any]:
    for message in messages:
        yield from message.field
        yield from fields_in(message.nested_type)


def comparable(pool: Any, descriptor: bytes) -> str:
    """Returns a descriptor as text, without differences that have no meaning."""
    file = message_factory.GetMessageClass(pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto")).FromString(descriptor)
    # Confluent's layout has oneofs after the other fields, and public and weak imports after the others.
    imports = sorted((name, index in file.public_dependency, index in file.weak_dependency) for index, name in enumerate(file.dependency))
    for name in ("dependency", "public_dependency", "weak_dependency"):
        file.ClearField(name)
    messages = list(file.message_type)
    for message in messages:
        messages += message.nested_type
        message.field.sort(key=lambda field: field.number)
    for scope in [file, *messages]:
        scope.extension.sort(key=lambda extension: extension.name)
    text = re.sub(r"\s+", " ", f"{imports} {text_format.MessageToString(file, print_unknown_fields=True)}")
    text = re.sub(r'default_value: "(-?[0-9.]+(?:e[+-]?[0-9]+)?)"(?= )', lambda found: f"default_value: {number(found[1])}", text)
    return re.sub(r"(features { } )|(options { (features { } )?} )", "", text)


def number(text: str) -> str:
    """protoc writes 1e30 as `1e+30`."""
    return text if text.lstrip("-").isdigit() and len(text) < 21 else repr(float(text)).removesuffix(".0")


class Registry:
    """Registers schemas of one type, each under a subject of its own."""

    def __init__(self, broker: Broker, schema_type: str, references: dict[str, str]) -> None:
        self.broker, self.schema_type = broker, schema_type
        self.subjects = (f"{schema_type}-{count}" for count in itertools.count())
        self.references: list[dict[str, object]] = []
        for name, text in references.items():
            status, answer = self.register(text, name)
            assert status == 200, answer
            self.references.append({"name": name, "subject": name, "version": 1})

    def register(self, schema: str, subject: str = "", query: str = "") -> tuple[int, Any]:
        body = {"schemaType": self.schema_type, "schema": schema, "references": self.references}
        return self.broker.call("POST", f"/subjects/{subject or next(self.subjects)}/versions{query}", body)

    def served(self, schema_id: int, query: str = "") -> str:
        return str(self.broker.call("GET", f"/schemas/ids/{schema_id}{query}")[1]["schema"])


def record(oracle: Avro | Protoc) -> None:
    table = oracle.table
    for line, schema in table.schemas.items():
        table.lines[line] = ("+" if oracle.ask("".join(schema)).is_valid else "-") + table.lines[line][1:]
    table.path.write_text("".join(f"{line}\n" for line in table.lines))


def compare(oracle: Avro | Protoc, broker: Broker, mutants: int, seed: int) -> int:
    """Returns the number of schemas on which the registry differs from the oracle."""
    registry, schemas = Registry(broker, oracle.schema_type, oracle.table.references), oracle.table.with_mutants(mutants, seed)
    failed = valid = 0
    for schema in schemas:
        verdict, (status, answer) = oracle.ask(schema), registry.register(schema)
        if status != (200 if verdict.is_valid else 422):
            problems = [f"rejected: {answer}" if verdict.is_valid else f"status {status}, but the oracle says: {verdict.text}"]
        else:
            problems = list(oracle.differences(registry, answer["id"], verdict)) if verdict.is_valid else []
        for problem in problems:
            print(f"FAIL {schema!r}\n     {problem}")
        failed += bool(problems)
        valid += verdict.is_valid
    print(f"{oracle.schema_type}: {len(schemas)} schemas, of which {valid} are valid; {failed} differ (seed {seed})")
    return failed


def main(work: Path, arguments: list[str]) -> int:
    with closing(Avro()) as avro, closing(Protoc(work)) as protobuf:
        oracles: list[Avro | Protoc] = [avro, protobuf]
        if arguments == ["record"]:
            for oracle in oracles:
                record(oracle)
            return 0
        binary, mutants, seed = arguments
        with started(binary) as broker:
            return min(1, sum(compare(oracle, broker, int(mutants), int(seed)) for oracle in oracles))


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]), sys.argv[2:]))
