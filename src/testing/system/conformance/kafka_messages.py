"""Kafka's protocol, as its own schemas describe it: encodes requests and decodes responses of any API and version.

The schemas are in the jar of Kafka's clients, so this follows Kafka's version. A message is a dictionary with the names of the
schema. Fields that a version does not have are left out, and fields that are missing get their defaults.
"""
import json
import struct
import zipfile
from pathlib import Path

from system.conformance.raw_probe import Reader, cdata, cstring, data, i8, i16, i32, string, uvarint

NO_ID = bytes(16)
NUMBERS = {"int8": ">b", "int16": ">h", "uint16": ">H", "int32": ">i", "uint32": ">I", "int64": ">q", "float64": ">d"}


def has(versions, version):
    """Returns true if a range such as 0+, 3-7, 4 or none has the version."""
    if versions in (None, "none"):
        return False
    low, _, high = versions.replace("+", "-32767").partition("-")
    return int(low) <= version <= int(high or low)


class Field:
    def __init__(self, found, structs):
        self.name, kind = found["name"], found["type"]
        self.is_list = kind.startswith("[]")
        self.kind = kind.removeprefix("[]")
        self.versions, self.nullable = found["versions"], found.get("nullableVersions")
        self.tagged, self.tag = found.get("taggedVersions"), found.get("tag")
        self.entity, self.default = found.get("entityType"), found.get("default")
        inside = found.get("fields") or structs.get(self.kind)
        self.fields = inside and [Field(each, structs) for each in inside]

    def empty(self, version):
        """Returns the value of a field that nobody has set."""
        if self.default == "null" and has(self.nullable, version):
            return None
        if self.is_list:
            return []
        if self.fields:
            return {}
        if self.kind in NUMBERS:
            return 0.0 if self.kind == "float64" else int(str(self.default or 0), 0)
        text = "" if self.default in ("null", None) else str(self.default)
        return {"bool": text.lower() == "true", "string": text, "uuid": NO_ID}.get(self.kind, b"")


class Message:
    """The requests or the responses of an API."""

    def __init__(self, schema):
        structs = {each["name"]: each["fields"] for each in schema.get("commonStructs", [])}
        self.key, self.name = schema.get("apiKey"), schema["name"]
        self.fields = [Field(each, structs) for each in schema.get("fields", [])]
        self.flexible, self.valid = schema.get("flexibleVersions"), schema["validVersions"]

    def encode(self, version, values):
        return write_fields(self.fields, version, has(self.flexible, version), values)

    def decode(self, version, reader):
        found = read_fields(self.fields, version, has(self.flexible, version), reader)
        assert reader.at == len(reader.b), f"{len(reader.b) - reader.at} bytes after the {self.name}"
        return found


def write_fields(fields, version, flexible, values):
    out, tagged = b"", []
    unknown = values.keys() - {field.name for field in fields}
    assert not unknown, f"the schema has no {unknown}"
    for field in fields:
        if not has(field.versions, version):
            continue
        value = values.get(field.name, field.empty(version))
        if has(field.tagged, version):
            if value != field.empty(version):
                tagged.append((field.tag, write(field, version, flexible, value)))
        else:
            out += write(field, version, flexible, value)
    if flexible:
        out += uvarint(len(tagged)) + b"".join(uvarint(tag) + uvarint(len(one)) + one for tag, one in sorted(tagged))
    return out


def write(field, version, flexible, value):
    if field.is_list:
        if value is None:
            return uvarint(0) if flexible else i32(-1)
        size = uvarint(len(value) + 1) if flexible else i32(len(value))
        return size + b"".join(write_one(field, version, flexible, each) for each in value)
    if field.fields and has(field.nullable, version):
        return i8(-1) if value is None else i8(1) + write_one(field, version, flexible, value)
    return write_one(field, version, flexible, value)


def write_one(field, version, flexible, value):
    if field.fields:
        return write_fields(field.fields, version, flexible, value)
    if field.kind in NUMBERS:
        return struct.pack(NUMBERS[field.kind], value)
    if field.kind == "bool":
        return i8(int(value))
    if field.kind == "uuid":
        return value
    if field.kind == "string":
        return cstring(value) if flexible else string(value)
    return cdata(value) if flexible else data(value)


def read_fields(fields, version, flexible, r):
    found = {}
    for field in fields:
        if has(field.versions, version):
            found[field.name] = field.empty(version) if has(field.tagged, version) else read(field, version, flexible, r)
    if flexible:
        by_tag = {field.tag: field for field in fields if has(field.tagged, version)}
        for tag, value in r.tags():
            if tag in by_tag:
                found[by_tag[tag].name] = read(by_tag[tag], version, flexible, Reader(value))
    return found


def read(field, version, flexible, r):
    if field.is_list:
        size = r.uvarint() - 1 if flexible else r.i32()
        return None if size < 0 else [read_one(field, version, flexible, r) for _ in range(size)]
    if field.fields and has(field.nullable, version) and r.i8() < 0:
        return None
    return read_one(field, version, flexible, r)


def read_one(field, version, flexible, r):
    if field.fields:
        return read_fields(field.fields, version, flexible, r)
    if field.kind in NUMBERS:
        return r.num(NUMBERS[field.kind])
    if field.kind == "bool":
        return r.i8() != 0
    if field.kind == "uuid":
        return r.take(16)
    if field.kind == "string":
        return r.cstring() if flexible else r.string()
    if flexible:
        size = r.uvarint() - 1
        return None if size < 0 else r.take(size)
    return r.data()


class Protocol:
    """All APIs, by name: `protocol.requests["Fetch"]`, `protocol.responses["Fetch"]`."""

    def __init__(self, jars):
        """jars: the directory with the jars of Kafka's clients"""
        self.requests, self.responses, self.names = {}, {}, {}
        [jar] = Path(jars).glob("kafka-clients-*.jar")
        with zipfile.ZipFile(jar) as files:
            for file in files.namelist():
                for end, into in (("Request.json", self.requests), ("Response.json", self.responses)):
                    if file.startswith("common/message/") and file.endswith(end):
                        lines = files.read(file).decode().splitlines()
                        schema = json.loads("\n".join(line for line in lines if not line.lstrip().startswith("//")))
                        into[schema["name"].removesuffix(end.removesuffix(".json"))] = Message(schema)
        self.names = {message.key: name for name, message in self.requests.items()}

    def oldest(self, name):
        """Returns the oldest version of an API. A broker may list older ones, which it does not serve."""
        return int(self.requests[name].valid.partition("-")[0])

    def request(self, name, version, values, client="probe", correlation=7):
        """Returns a request with its header, without the size."""
        message = self.requests[name]
        tags = b"\0" if has(message.flexible, version) else b""
        return i16(message.key) + i16(version) + i32(correlation) + string(client) + tags + message.encode(version, values)

    def response(self, name, version, reader):
        """Reads a response after its correlation id."""
        # Clients that do not know the broker's versions must be able to read these.
        if name != "ApiVersions" and has(self.responses[name].flexible, version):
            reader.tags()
        return self.responses[name].decode(version, reader)

