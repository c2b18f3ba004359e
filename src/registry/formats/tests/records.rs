//! Encoding and decoding of records: round trips, errors and limits.

use super::parse;
use crate::SchemaType::{Avro, Json, Protobuf};
use crate::formats::Parsed;
use proptest::prelude::*;
use serde_json::{Value, json};

const AVRO: &str = r#"{"type": "record", "name": "shop.Order", "fields": [
    {"name": "id", "type": "long"},
    {"name": "note", "type": ["null", "string"], "default": null},
    {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, "default": "NEW"},
    {"name": "code", "type": ["bytes", {"type": "fixed", "name": "Code", "size": 2}], "default": "\u00ff"},
    {"name": "weights", "type": {"type": "map", "values": "double"}, "default": {}},
    {"name": "parts", "type": {"type": "array", "items": "Order"}, "default": []}]}"#;

const PROTOBUF: &str = r#"syntax = "proto3"; package shop;
    import "google/protobuf/any.proto"; import "google/protobuf/duration.proto"; import "google/protobuf/field_mask.proto";
    import "google/protobuf/struct.proto"; import "google/protobuf/timestamp.proto"; import "google/protobuf/wrappers.proto";
    message Order {
      sint64 order_id = 1; optional string note = 2; State state = 3; map<int32, double> weights = 4; repeated Order parts = 5;
      repeated fixed32 codes = 6; oneof payment { bytes card = 7; bool cash = 8; }
      google.protobuf.Timestamp time = 9; google.protobuf.Duration wait = 10; google.protobuf.Value more = 11;
      google.protobuf.Any any = 12; google.protobuf.UInt64Value count = 13; google.protobuf.FieldMask mask = 14;
      enum State { NEW = 0; PAID = 5; }
    }"#;

const JSON: &str = r##"{"type": "object", "required": ["id"], "properties": {
    "id": {"type": "integer"}, "buyer": {"$ref": "buyer.json"}, "parts": {"type": "array", "items": {"$ref": "#"}}}}"##;

fn json_order() -> Parsed {
    parse(Json, JSON, &[("buyer.json", r#"{"properties": {"name": {"type": "string", "maxLength": 3}}}"#)])
}

#[test]
fn avro_fills_in_defaults_and_tags_unions() {
    let schema = parse(Avro, AVRO, &[]);
    let data = schema.encode(&json!({ "id": -2, "note": { "string": "a" } })).expect("valid");
    assert_eq!(data, [3, 2, 2, b'a', 0, 0, 2, 0xff, 0, 0]);
    let whole = json!({ "id": -2, "note": { "string": "a" }, "state": "NEW", "code": { "bytes": "ÿ" }, "weights": {}, "parts": [] });
    assert_eq!(schema.decode_as_json(&data), Ok(whole));
    let tagged = |tag: &str| schema.encode(&json!({ "id": 0, "code": { tag: "ab" } }));
    assert_eq!((tagged("shop.Code"), tagged("Code")), (Ok(vec![0, 0, 0, 2, b'a', b'b', 0, 0]), tagged("shop.Code")));
    let bytes = parse(Avro, r#""bytes""#, &[]);
    assert_eq!(bytes.encode(&json!("\u{2}a")), Ok(vec![2, b'a']), "no length");
    assert_eq!(bytes.decode_as_json(&[2, b'a']), Ok(json!("\u{2}a")));
}

#[test]
fn protobuf_takes_every_spelling_of_its_json() {
    let schema = parse(Protobuf, PROTOBUF, &[]);
    for (value, data) in [
        (json!({ "orderId": "-2", "note": null, "state": "NEW" }), &[0, 8, 3][..]),
        (json!({ "order_id": -2.0, "note": "", "state": 5 }), &[0, 8, 3, 0x12, 0, 0x18, 5]),
        (json!({ "codes": [1, "2"] }), &[0, 0x32, 8, 1, 0, 0, 0, 2, 0, 0, 0]),
        (json!({ "card": "-_8" }), &[0, 0x3a, 2, 0xfb, 0xff]),
        (json!({ "time": "1970-01-01T01:01:00+01:00" }), &[0, 0x4a, 2, 8, 60]),
        (json!({ "more": null }), &[0, 0x5a, 2, 8, 0]),
    ] {
        assert_eq!(schema.encode(&value).as_deref(), Ok(data), "{value}");
    }
    let defaults = json!({ "orderId": "0", "state": "NEW", "weights": {}, "parts": [], "codes": [] });
    assert_eq!(schema.decode_as_json(&[0]), Ok(defaults));
}

#[test]
fn features_of_editions_decide_the_encoding() {
    let text = r#"edition = "2023"; message M {
        int32 a = 1; int32 b = 2 [features.field_presence = IMPLICIT];
        repeated int32 c = 3 [features.repeated_field_encoding = EXPANDED]; M d = 4 [features.message_encoding = DELIMITED];
    }"#;
    let schema = parse(Protobuf, text, &[]);
    let value = json!({ "a": 0, "b": 0, "c": [1, 2], "d": { "b": 1, "c": [] } });
    let data = [0, 8, 0, 0x18, 1, 0x18, 2, 0x23, 0x10, 1, 0x24];
    assert_eq!((schema.encode(&value), schema.decode_as_json(&data)), (Ok(data.to_vec()), Ok(value)));
}

#[test]
fn errors_name_the_field() {
    let (avro, protobuf, json) = (parse(Avro, AVRO, &[]), parse(Protobuf, PROTOBUF, &[]), json_order());
    let proto2 = parse(Protobuf, "message M { required E e = 1; enum E { A = 1; } }", &[]);
    for (schema, value, expected) in [
        (
            &avro,
            json!({ "id": 1, "parts": [{ "id": "1" }] }),
            r#"field `parts[0].id`: expected a long (64 bits), got "1""#,
        ),
        (&avro, json!({}), "field `id`: the field is missing, and has no default"),
        (&avro, json!({ "di": 1 }), "shop.Order has no field `di`"),
        (
            &avro,
            json!({ "id": 1, "note": "a" }),
            r#"field `note`: expected a union value (null, {"string": …}), got "a""#,
        ),
        (
            &avro,
            json!({ "id": 1, "state": "OLD" }),
            r#"field `state`: expected a symbol of shop.State (NEW, PAID), got "OLD""#,
        ),
        (&avro, json!({ "id": 1, "code": { "Code": "a" } }), "field `code`: expected 2 bytes for shop.Code, got 1"),
        (
            &protobuf,
            json!({ "parts": [{}, { "codes": [-1] }] }),
            "field `parts[1].codes[0]`: expected a value of the type fixed32, got -1",
        ),
        (
            &protobuf,
            json!({ "weights": { "a": 1 } }),
            r#"field `weights.a`: expected a value of the type int32, got "a""#,
        ),
        (
            &protobuf,
            json!({ "card": "", "cash": true }),
            "field `cash`: another field of the oneof `payment` is set, too",
        ),
        (
            &protobuf,
            json!({ "orderId": 1, "order_id": 1 }),
            "field `order_id`: the field is set under both of its names",
        ),
        (&protobuf, json!({ "id": 1 }), "shop.Order has no field `id`"),
        (&protobuf, json!({ "wait": "1" }), r#"field `wait`: expected a duration such as "1.5s", got "1""#),
        (
            &protobuf,
            json!({ "any": { "@type": "a/B" } }),
            "field `any`: the type a/B is not in the schema or its imports",
        ),
        (&proto2, json!({}), "field `e`: the field is required"),
        (&proto2, json!({ "e": 2 }), "field `e`: expected a value of the type M.E, got 2"),
        (&json, json!({ "id": 1, "parts": [{}] }), r#"field `parts[0]`: "id" is a required property"#),
        (
            &json,
            json!({ "id": 1, "buyer": { "name": "Anna" } }),
            r#"field `buyer.name`: "Anna" is longer than 3 characters"#,
        ),
    ] {
        assert_eq!(schema.encode(&value), Err(expected.into()), "{value}");
    }
}

#[test]
fn nesting_is_limited() {
    let nested = |leaf: &Value, levels| {
        (0..levels).fold(leaf.clone(), |inner, _| {
            let mut outer = leaf.clone();
            outer["parts"] = Value::Array(vec![inner]);
            outer
        })
    };
    let with_id = json!({ "id": 1 });
    for (schema, leaf, levels) in [
        (parse(Avro, AVRO, &[]), &with_id, 63),
        (parse(Protobuf, PROTOBUF, &[]), &json!({}), 100),
        (json_order(), &with_id, 63),
    ] {
        let data = schema.encode(&nested(leaf, levels)).expect("at the limit");
        assert!(schema.decode_as_json(&data).is_ok());
        let why = schema.encode(&nested(leaf, levels + 1)).expect_err("too deep");
        assert!(why.message().ends_with("levels deep"), "{why}");
    }
    // Each level is decoded on its own, because an Any has its message as bytes.
    let any = (0..200).fold(Vec::new(), |inner: Vec<u8>, _| {
        let mut outer = b"\x0a\x15a/google.protobuf.Any\x12".to_vec();
        coreline_formats::protobuf_wire::put_varint(inner.len() as u64, &mut outer);
        [outer, inner].concat()
    });
    let mut data = vec![0, 0x62];
    coreline_formats::protobuf_wire::put_varint(any.len() as u64, &mut data);
    let why = parse(Protobuf, PROTOBUF, &[]).decode_as_json(&[data, any].concat()).expect_err("too deep");
    assert!(why.message().ends_with("levels deep"), "{why}");
}

#[test]
fn a_few_bytes_cannot_take_all_memory() {
    let expected = "the record needs more than 64 MiB of memory";
    let nulls = parse(Avro, r#"{"type": "array", "items": "null"}"#, &[]);
    assert!(nulls.decode(&[0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f]).is_err_and(|why| why.message().ends_with(expected)));
    // Each default has twice as many values as that of the type before it.
    let doubled = (0..40).fold(r#"{"type": "record", "name": "T0", "fields": []}"#.to_owned(), |inner, n| {
        let fields = format!(
            r#"{{"name": "a", "type": {inner}, "default": {{}}}}, {{"name": "b", "type": "T{n}", "default": {{}}}}"#
        );
        format!(r#"{{"type": "record", "name": "T{}", "fields": [{fields}]}}"#, n + 1)
    });
    assert!(parse(Avro, &doubled, &[]).encode(&json!({})).is_err_and(|why| why.message().ends_with(expected)));
    let fields: String = (2..1_000).map(|n| format!("string {}{n} = {n};", "f".repeat(200))).collect();
    let wide = parse(Protobuf, &format!(r#"syntax = "proto3"; message M {{ repeated M m = 1; {fields} }}"#), &[]);
    let data = [&[0][..], &[10, 0].repeat(100_000)].concat();
    assert!(wide.decode_as_json(&data).is_err_and(|why| why.message().ends_with(expected)));
}

#[test]
fn chains_of_references_in_json_schema_come_to_an_end() {
    let chain = |length: usize, keyword: &str, copies: usize| {
        let link = |n: usize| json!({ keyword: vec![json!({ "$ref": format!("#/definitions/d{}", n + 1) }); copies] });
        let mut definitions: serde_json::Map<_, _> = (0..length).map(|n| (format!("d{n}"), link(n))).collect();
        definitions.insert(format!("d{length}"), json!({ "type": "integer" }));
        parse(Json, &json!({ "$ref": "#/definitions/d0", "definitions": definitions }).to_string(), &[])
    };
    assert_eq!(chain(100, "allOf", 1).encode(&json!(7)), Ok(b"7".to_vec()));
    assert!(chain(2_000, "allOf", 1).encode(&json!(7)).is_err_and(|why| why.message().contains("chain")));
    let cycle = parse(Json, r##"{"allOf": [{"$ref": "#"}]}"##, &[]);
    assert!(cycle.encode(&json!(7)).is_err_and(|why| why.message().contains("cycle")));
    for hidden in [
        r##"{"prefixItems": [], "items": [{"$ref": "#/items/0"}]}"##,
        r##"{"dependencies": {"a": {"$ref": "#"}}, "dependentSchemas": {"a": {}}}"##,
    ] {
        assert!(
            parse(Json, hidden, &[]).encode(&json!(7)).is_err_and(|why| why.message().contains("cycle")),
            "{hidden}"
        );
    }
    // There are 2 to the power of 60 ways through these.
    assert!(chain(60, "anyOf", 2).encode(&json!("a")).is_err_and(|why| why.message().contains("100000 steps")));
    let twice = parse(Json, r##"{"allOf": [{"items": {"$ref": "#"}}, {"items": {"$ref": "#"}}]}"##, &[]);
    let nested = |levels| (0..levels).fold(json!(7), |inner, _| json!([inner]));
    assert!(twice.encode(&nested(10)).is_ok());
    assert!(twice.encode(&nested(60)).is_err_and(|why| why.message().contains("100000 steps")));
}

fn doubles() -> impl Strategy<Value = Value> {
    prop_oneof![prop::num::f64::NORMAL.prop_map(Value::from), Just(json!("NaN")), Just(json!("-Infinity"))]
}

fn avro_orders() -> impl Strategy<Value = Value> {
    let note = prop_oneof![Just(Value::Null), any::<String>().prop_map(|note| json!({ "string": note }))];
    let code = prop_oneof![
        "[\0-ÿ]{0,5}".prop_map(|code| json!({ "bytes": code })),
        "[\0-ÿ]{2}".prop_map(|code| json!({ "shop.Code": code })),
    ];
    let fields = (any::<i64>(), note, "NEW|PAID", code, prop::collection::btree_map(".{0,3}", doubles(), 0..3));
    with_parts(fields.prop_map(|(id, note, state, code, weights)| {
        json!({ "id": id, "note": note, "state": state, "code": code, "weights": weights, "parts": [] })
    }))
}

fn protobuf_orders() -> impl Strategy<Value = Value> {
    let member = prop_oneof![
        any::<String>().prop_map(|note| ("note", json!(note))),
        "([A-Za-z0-9+/]{4}){0,3}".prop_map(|card| ("card", json!(card))),
        "(0001|1969|9999)-12-31T23:59:59(\\.[0-9]{2}[1-9]|\\.[0-9]{8}[1-9])?Z".prop_map(|time| ("time", json!(time))),
        "-?([1-9][0-9]{0,9}|0\\.[0-9]{5}[1-9])s".prop_map(|wait| ("wait", json!(wait))),
        any::<(bool, String)>().prop_map(|(a, b)| ("more", json!({ "a": [a, null, 1.5, {}], "b": b }))),
        any::<u64>().prop_map(|count| ("count", json!(count.to_string()))),
        Just(("mask", json!("orderId,parts.note"))),
        Just(("any", json!({ "@type": "a/google.protobuf.Duration", "value": "1s" }))),
    ];
    let weights = prop::collection::btree_map(any::<i32>(), doubles(), 0..3);
    let fields = (any::<i64>(), "NEW|PAID", weights, prop::collection::vec(any::<u32>(), 0..3), member);
    with_parts(fields.prop_map(|(id, state, weights, codes, (name, member))| {
        json!({ "orderId": id.to_string(), "state": state, "weights": weights, "codes": codes, "parts": [], name: member })
    }))
}

fn with_parts(orders: impl Strategy<Value = Value> + 'static) -> impl Strategy<Value = Value> {
    let orders = orders.boxed();
    orders.clone().prop_recursive(3, 10, 3, move |inner| {
        (orders.clone(), prop::collection::vec(inner, 0..3)).prop_map(|(mut order, parts)| {
            order["parts"] = parts.into();
            order
        })
    })
}

proptest! {
    #[test]
    fn what_is_encoded_is_decoded(avro in avro_orders(), protobuf in protobuf_orders(), id in any::<i64>()) {
        let json = json!({ "id": id, "other": avro });
        for (schema, value) in [(parse(Avro, AVRO, &[]), avro), (parse(Protobuf, PROTOBUF, &[]), protobuf), (json_order(), json)] {
            let data = schema.encode(&value);
            prop_assert_eq!(data.and_then(|data| schema.decode_as_json(&data)), Ok(value));
        }
    }
}
