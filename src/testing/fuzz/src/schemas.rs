//! Targets and seeds for the languages of schemas. The first half of an input is a schema, the second half a record, and
//! another schema.

use coreline_registry::SchemaType;
use coreline_registry::formats::Parsed;

pub(crate) fn avro(data: &[u8]) {
    schemas(SchemaType::Avro, data);
}

pub(crate) fn protobuf(data: &[u8]) {
    schemas(SchemaType::Protobuf, data);
}

pub(crate) fn json_schema(data: &[u8]) {
    schemas(SchemaType::Json, data);
}

/// Parses a schema, decodes and encodes a record, and compares the schema with another one.
///
/// # Panics
/// If a schema cannot be read again as it is stored.
fn schemas(kind: SchemaType, data: &[u8]) {
    let (text, rest) = data.split_at(data.len() / 2);
    let parse = |text: &str| Parsed::parse(kind, text, &[]);
    let Ok(schema) = parse(&String::from_utf8_lossy(text)) else { return };
    let stored = parse(schema.canonical()).expect("a text that is stored");
    assert_eq!(stored.canonical(), schema.canonical());
    assert!(stored.problems_reading(&schema).is_empty());
    let normalized = parse(&schema.normalized()).expect("a text that is stored");
    assert_eq!(normalized.normalized(), schema.normalized());
    let _ = (schema.check_new(), schema.descriptor(), schema.decode(rest));
    if let Ok(value) = schema.decode_as_json(rest) {
        let _ = schema.encode(&value);
    }
    if let Ok(value) = schema.decode(rest) {
        let _ = (schema.encode(&value), schema.encode_readable(&value), schema.text_in_order(rest, &value));
    }
    if let Ok(other) = parse(&String::from_utf8_lossy(rest)) {
        let _ = (schema.problems_reading(&other), other.problems_reading(&schema));
    }
}

/// Returns an input with a schema, and something of the same length.
fn input(schema: &str, rest: &[u8]) -> Vec<u8> {
    let half = schema.len().max(rest.len());
    let mut input = schema.as_bytes().to_vec();
    input.resize(half, b' ');
    input.extend(rest);
    input.resize(2 * half, b' ');
    input
}

pub(crate) fn avro_seeds() -> Vec<Vec<u8>> {
    let order = r#"{"type": "record", "name": "shop.Order", "doc": "One.", "fields": [
        {"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"], "default": null, "aliases": ["text"]},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "next", "type": {"type": "array", "items": "Order"}, "order": "ignore"}]}"#;
    let state =
        r#"{"type": "map", "values": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"], "default": "NEW"}}"#;
    vec![
        input(order, &[14, 2, 2, b'a', 4, 4, 0xd2, 0]),
        input(order, order.replace("long", "int").as_bytes()),
        input(state, &[2, 2, b'k', 2, 0]),
        input(r#"{"type": "fixed", "name": "Id", "size": 2}"#, &[1, 2]),
    ]
}

pub(crate) fn protobuf_seeds() -> Vec<Vec<u8>> {
    let order = r#"syntax = "proto3"; package shop; import "google/protobuf/timestamp.proto";
        message Order { int64 id = 1 [deprecated = true]; map<string, State> states = 2; oneof o { string a = 3; Line b = 4; }
        message Line { optional bytes c = 1; google.protobuf.Timestamp time = 2; } enum State { NEW = 0; PAID = 1; } }"#;
    let old = r#"syntax = "proto2"; message M { required group G = 1 { extensions 5 to 9; } optional string s = 2 [default = "x"];
        reserved 7, 9 to max; reserved "old"; } service S { rpc R (M) returns (stream M); }"#;
    // A descriptor with a message of one field.
    let descriptor = "Ig4KAU0SCQoBYRgBIAEoBQ==";
    vec![
        input(order, &[0, 8, 7, 0x12, 5, 10, 1, b'k', 16, 1, 0x22, 3, 10, 1, 0xff]),
        input(order, order.replace("int64", "string").as_bytes()),
        input(old, &[0, 0x0b, 0x0c, 0x12, 1, b's']),
        input(descriptor, &[0, 8, 1]),
    ]
}

pub(crate) fn json_schema_seeds() -> Vec<Vec<u8>> {
    let order = r##"{"type": "object", "required": ["id"], "additionalProperties": false, "properties": {
        "id": {"type": "integer", "minimum": 1}, "note": {"oneOf": [{"type": "null"}, {"type": "string", "pattern": "^a+"}]},
        "parts": {"type": "array", "items": {"$ref": "#"}, "maxItems": 9}, "state": {"enum": ["NEW", "PAID"]}}}"##;
    vec![
        input(order, br#"{"id": 7, "note": "aa", "parts": [{"id": 1, "state": "NEW"}]}"#),
        input(order, order.replace("integer", "number").as_bytes()),
    ]
}
