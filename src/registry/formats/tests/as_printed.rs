//! Values in the form in which they are printed for people: they are encoded as what they say, or are rejected.

use super::parse;
use crate::SchemaType::{Avro, Json, Protobuf};
use crate::formats::Parsed;
use crate::formats::records::zigzag;
use coreline_formats::Error;
use coreline_formats::protobuf_wire::put_varint;
use proptest::prelude::*;
use serde_json::{Value, json};

/// Returns the schema of a record with the one field `a`.
fn with_field(of: &Value) -> Parsed {
    parse(Avro, &json!({ "type": "record", "name": "R", "fields": [{ "name": "a", "type": of }] }).to_string(), &[])
}

fn decimal(precision: u32, scale: u32, size: Option<usize>) -> Value {
    let mut of = size.map_or(json!({ "type": "bytes" }), |size| json!({ "type": "fixed", "name": "F", "size": size }));
    (of["logicalType"], of["precision"], of["scale"]) = ("decimal".into(), precision.into(), scale.into());
    of
}

/// Returns what is printed for a value that a client of the REST proxy has sent.
fn stored(of: &Value, value: &Value) -> Result<Value, Error> {
    let schema = with_field(of);
    Ok(schema.decode(&schema.encode(&json!({ "a": value }))?).expect("it was encoded")["a"].take())
}

#[test]
fn logical_types_are_read_in_words() {
    let long = |logical: &str| json!({ "type": "long", "logicalType": logical });
    let fixed = |logical: &str, size: u8| json!({ "type": "fixed", "name": "F", "size": size, "logicalType": logical });
    let (id, large) = ("01234567-89ab-cdef-0123-456789abcdef", "-12345678901234567890.12");
    for (of, value, expected) in [
        (decimal(10, 2, None), json!("123.45"), Ok("123.45")),
        (decimal(10, 2, None), json!("09"), Ok("123.45")),
        (decimal(10, 2, None), json!(-0.5), Ok("-0.50")),
        (decimal(10, 2, Some(8)), json!(-7), Ok("-7.00")),
        (decimal(38, 2, None), json!({ "decimal": large }), Ok(large)),
        (decimal(10, 2, None), json!("12.5"), Err("the bytes of 8253722.13")),
        (decimal(18, 2, None), json!("123.45"), Err("the bytes of 540916767918.61")),
        (decimal(10, 0, None), json!("5"), Err("ambiguous")),
        (decimal(10, 2, None), json!("12345"), Err("with its point")),
        (decimal(10, 2, None), json!("$12.00"), Err("at most 10 digits")),
        (decimal(10, 2, None), json!("123.456"), Err("at most 2 after the point")),
        (decimal(4, 2, None), json!(100), Err("at most 4 digits")),
        (decimal(38, 2, None), json!(1e17), Err("only 15 digits")),
        (long("date"), json!("1969-12-31"), Ok("1969-12-31")),
        (long("date"), json!("20260131"), Err("such as \"2026-01-31\"")),
        (long("date"), json!("2026-01-31T12:00"), Err("such as")),
        (long("time-micros"), json!("12:30:00.5"), Ok("12:30:00.5")),
        (long("timestamp-millis"), json!("2026-01-31T13:30:00+01:00"), Ok("2026-01-31T12:30:00Z")),
        (long("timestamp-millis"), json!("2026-01-31T13:30:00"), Err("such as")),
        (long("timestamp-millis"), json!("2026-01-31T13:30:00.0001Z"), Err("precision")),
        (long("timestamp-nanos"), json!("2300-01-01T00:00:00Z"), Err("range")),
        (long("local-timestamp-millis"), json!("2026-01-31T13:30:00+01:00"), Err("such as")),
        (fixed("duration", 12), json!("P1M2DT0.500S"), Ok("P1M2DT0.500S")),
        (fixed("uuid", 16), json!(id), Ok(id)),
    ] {
        match (stored(&of, &value), expected) {
            (Ok(found), Ok(expected)) => assert_eq!(found, expected, "{of} {value}"),
            (Err(why), Err(expected)) => assert!(why.message().contains(expected), "{of} {value}: {why}"),
            (found, _) => panic!("{of} {value}: {found:?}"),
        }
    }
}

#[test]
fn strings_can_be_declared_to_be_bytes() {
    let schema = with_field(&decimal(10, 0, None));
    let encoded = |value: Value| schema.encode_strings_as_bytes(&json!({ "a": value }));
    assert_eq!([encoded(json!("5")), encoded(json!(5))], [Ok(vec![2, b'5']), Ok(vec![2, 5])]);
}

#[test]
fn people_need_a_tag_only_if_several_branches_fit() {
    let encoded = |of: Value, value: Value| with_field(&of).encode_readable(&json!({ "a": value }));
    assert_eq!(encoded(json!(["null", "int", "bytes"]), json!("é")), Ok(vec![4, 4, 0xc3, 0xa9]));
    assert_eq!(encoded(json!(["null", "bytes"]), json!({ "hex": "ff" })), Ok(vec![2, 2, 0xff]));
    assert_eq!(encoded(json!(["int", "long"]), json!({ "long": 1 })), Ok(vec![2, 2]));
    assert!(encoded(json!(["int", "long"]), json!(1)).is_err_and(|why| why.message().contains(r#"{"long": …}"#)));
    assert!(encoded(json!(["null", "int"]), json!("1")).is_err_and(|why| why.message().contains("expected an int")));
}

#[test]
fn fields_are_printed_in_the_order_of_the_schema() {
    let avro = r#"{"type": "record", "name": "R", "fields": [{"name": "z", "type": "bytes"}, {"name": "a", "type": ["null",
        {"type": "map", "values": {"type": "array", "items": "R"}}]}, {"name": "m", "type": ["null", "R"]}]}"#;
    let protobuf = r#"syntax = "proto3"; message R { bytes z = 3; map<string, R> a = 2; repeated R m = 1; }"#;
    let json = r##"{"properties": {"z": {}, "m": {"items": {"$ref": "#"}}}}"##;
    for (kind, schema, text) in [
        (Avro, avro, r#"{"z":"é","a":{"k":[{"z":"","a":null,"m":null}]},"m":{"z":"","a":null,"m":null}}"#),
        (Protobuf, protobuf, r#"{"z":"abcd","a":{"k":{"z":"b","m":[{}]}},"m":[{"z":"c","a":{"k":{}}}]}"#),
        (Json, json, r#"{"z":1,"m":[{"z":2,"m":[],"a":3}],"a":"\""}"#),
    ] {
        let schema = parse(kind, schema, &[]);
        let data = schema.encode_readable(&serde_json::from_str(text).expect("JSON")).expect("valid");
        assert_eq!(schema.text_in_order(&data, &schema.decode(&data).expect("it was encoded")), text);
    }
}

proptest! {
    /// Both the console and a consumer of the REST proxy print a decimal, each in its own form.
    #[test]
    fn a_printed_decimal_is_never_stored_as_another_number(
        whole in prop_oneof![-20_000..20_000_i64, any::<i64>()],
        precision in 19..39_u32,
        is_tight in any::<bool>(),
        scale in 0..4_u32,
        size in prop::option::of(8..17_usize),
    ) {
        let precision = if is_tight { whole.unsigned_abs().to_string().len() as u32 } else { precision };
        let (of, digits) = (decimal(precision, scale, size), json!({ "a": { "decimal": whole.to_string() } }));
        let (schema, data) = (with_field(&of), with_field(&decimal(precision, 0, size)).encode(&digits).expect("it fits"));
        let printed = schema.decode(&data).expect("valid");
        prop_assert_eq!(printed["a"].as_str().and_then(|text| text.replace('.', "").parse().ok()), Some(whole));
        prop_assert_eq!(schema.encode_readable(&printed), Ok(data.clone()));
        for form in [printed, schema.decode_as_json(&data).expect("valid")] {
            match schema.encode(&form) {
                Ok(again) => prop_assert_eq!(&again, &data),
                Err(why) => prop_assert!(why.message().contains("is ambiguous"), "{}", why),
            }
        }
    }

    #[test]
    fn a_printed_time_is_stored_as_that_time(
        (logical, units) in prop_oneof![
            (Just("date".to_owned()), -700_000..2_900_000_i64),
            ("time-(millis|micros)", 0..86_400_000_i64),
            ("(local-)?timestamp-(millis|micros|nanos)", any::<i64>()),
        ],
    ) {
        let (schema, mut data) = (with_field(&json!({ "type": "long", "logicalType": logical })), Vec::new());
        put_varint(zigzag(units), &mut data);
        prop_assert_eq!(schema.encode(&schema.decode(&data).expect("valid")), Ok(data));
    }
}
