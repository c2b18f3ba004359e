//! The rules of the specification as tables, and schemas and records that the library makes.

use super::super::records::{Budget, Style};
use super::super::{Referenced, brief};
use super::AvroSchema;
use apache_avro::types::Value as AvroValue;
use apache_avro::writer::datum::GenericDatumWriter;
use apache_avro::{Decimal, Schema};
use coreline_formats::{Error, failure};
use proptest::prelude::*;
use serde_json::{Value, json};
use std::collections::HashMap;

impl AvroSchema {
    fn readable(&self, data: &[u8]) -> Result<Value, Error> {
        self.decode(data, Style::Readable, Budget::default()).map_err(|error| failure!("{error}"))
    }
}

fn avro(text: &str) -> AvroSchema {
    AvroSchema::parse(text, &[]).unwrap_or_else(|cause| panic!("{text}: {cause}"))
}

/// A reader, a writer, and why they are incompatible.
const TYPES: &[(&str, &str, &str)] = &[
    (r#""int""#, r#""int""#, ""),
    (r#""long""#, r#""int""#, ""),
    (r#""float""#, r#""int""#, ""),
    (r#""float""#, r#""long""#, ""),
    (r#""double""#, r#""long""#, ""),
    (r#""double""#, r#""float""#, ""),
    (r#""string""#, r#""bytes""#, ""),
    (r#""bytes""#, r#""string""#, ""),
    (r#""int""#, r#""long""#, "TYPE_MISMATCH /"),
    (r#""long""#, r#""float""#, "TYPE_MISMATCH /"),
    (r#""float""#, r#""double""#, "TYPE_MISMATCH /"),
    (r#""boolean""#, r#""int""#, "TYPE_MISMATCH /"),
    (r#""null""#, r#""string""#, "TYPE_MISMATCH /"),
    (r#"{"type": "int", "logicalType": "date"}"#, r#""int""#, ""),
    (r#"{"type": "array", "items": "long"}"#, r#"{"type": "array", "items": "int"}"#, ""),
    (r#"{"type": "array", "items": "int"}"#, r#"{"type": "array", "items": "string"}"#, "TYPE_MISMATCH /items"),
    (r#"{"type": "map", "values": "int"}"#, r#"{"type": "map", "values": "string"}"#, "TYPE_MISMATCH /values"),
    (r#"{"type": "map", "values": "int"}"#, r#"{"type": "array", "items": "int"}"#, "TYPE_MISMATCH /"),
    (r#"["null", "int"]"#, r#""int""#, ""),
    (r#"["null", "long"]"#, r#""int""#, ""),
    (r#"["null", "int"]"#, r#""string""#, "MISSING_UNION_BRANCH /"),
    (r#""int""#, r#"["int"]"#, ""),
    (r#""int""#, r#"["null", "int"]"#, "TYPE_MISMATCH /"),
    (r#"["null", "int", "string"]"#, r#"["int", "null"]"#, ""),
    (r#"["null", "int"]"#, r#"["null", "boolean", "string"]"#, "MISSING_UNION_BRANCH /, MISSING_UNION_BRANCH /"),
    (
        r#"["null", {"type": "array", "items": "int"}]"#,
        r#"{"type": "array", "items": "null"}"#,
        "MISSING_UNION_BRANCH /",
    ),
    (
        r#"{"type": "enum", "name": "E", "symbols": ["A", "B"]}"#,
        r#"{"type": "enum", "name": "E", "symbols": ["B"]}"#,
        "",
    ),
    (
        r#"{"type": "enum", "name": "E", "symbols": ["A"]}"#,
        r#"{"type": "enum", "name": "E", "symbols": ["A", "B"]}"#,
        "MISSING_ENUM_SYMBOLS /symbols",
    ),
    (
        r#"{"type": "enum", "name": "E", "symbols": ["A"], "default": "A"}"#,
        r#"{"type": "enum", "name": "E", "symbols": ["A", "B"]}"#,
        "",
    ),
    (r#"{"type": "enum", "name": "E", "symbols": ["A"]}"#, r#""string""#, "TYPE_MISMATCH /"),
    (r#"{"type": "fixed", "name": "F", "size": 4}"#, r#"{"type": "fixed", "name": "F", "size": 4}"#, ""),
    (
        r#"{"type": "fixed", "name": "F", "size": 4}"#,
        r#"{"type": "fixed", "name": "F", "size": 8}"#,
        "FIXED_SIZE_MISMATCH /size",
    ),
    (
        r#"{"type": "fixed", "name": "F", "size": 4}"#,
        r#"{"type": "fixed", "name": "G", "size": 4}"#,
        "NAME_MISMATCH /name",
    ),
    (
        r#"{"type": "fixed", "name": "F", "size": 4, "aliases": ["G"]}"#,
        r#"{"type": "fixed", "name": "G", "size": 4}"#,
        "",
    ),
    (r#"{"type": "fixed", "name": "x.F", "size": 4}"#, r#"{"type": "fixed", "name": "y.F", "size": 4}"#, ""),
];

/// As [`TYPES`], for the fields of a record.
const FIELDS: &[(&str, &str, &str)] = &[
    (r#"{"name": "a", "type": "long"}"#, r#"{"name": "a", "type": "int"}"#, ""),
    (r#"{"name": "a", "type": "int"}"#, r#"{"name": "a", "type": "string"}"#, "TYPE_MISMATCH /fields/0/type"),
    (r#"{"name": "a", "type": "int"}"#, r#"{"name": "b", "type": "int"}, {"name": "a", "type": "int"}"#, ""),
    (r#"{"name": "a", "type": "int", "default": 1}"#, "", ""),
    (r#"{"name": "a", "type": ["null", "int"], "default": null}"#, "", ""),
    (
        r#"{"name": "a", "type": "int"}, {"name": "b", "type": ["null", "int"]}"#,
        r#"{"name": "a", "type": "int"}"#,
        "READER_FIELD_MISSING_DEFAULT_VALUE /fields/1",
    ),
    (r#"{"name": "new", "type": "int", "aliases": ["old"]}"#, r#"{"name": "old", "type": "int"}"#, ""),
    (
        r#"{"name": "new", "type": "int", "aliases": ["old"]}"#,
        r#"{"name": "old", "type": "int"}, {"name": "new", "type": "int"}"#,
        "NAME_MISMATCH /fields/0",
    ),
    (
        r#"{"name": "new", "type": "int", "aliases": ["new", "old"]}, {"name": "old", "type": "int"}"#,
        r#"{"name": "old", "type": "int"}, {"name": "new", "type": "int"}"#,
        "",
    ),
    (
        r#"{"name": "new", "type": "int"}"#,
        r#"{"name": "old", "type": "int"}"#,
        "READER_FIELD_MISSING_DEFAULT_VALUE /fields/0",
    ),
    (
        r#"{"name": "a", "type": {"type": "record", "name": "Inner", "fields": [{"name": "b", "type": "int"}]}}"#,
        r#"{"name": "a", "type": {"type": "record", "name": "Inner", "fields": []}}"#,
        "READER_FIELD_MISSING_DEFAULT_VALUE /fields/0/type/fields/0",
    ),
    (
        r#"{"name": "a", "type": ["null", {"type": "record", "name": "Inner", "fields": [{"name": "b", "type": "int"}]}]}"#,
        r#"{"name": "a", "type": {"type": "record", "name": "Inner", "fields": []}}"#,
        "MISSING_UNION_BRANCH /fields/0/type",
    ),
    (
        r#"{"name": "value", "type": "string"}, {"name": "next", "type": ["null", "R"]}"#,
        r#"{"name": "value", "type": "int"}, {"name": "next", "type": ["null", "R"]}"#,
        "TYPE_MISMATCH /fields/0/type",
    ),
];

#[test]
fn schemas_are_compatible_as_the_specification_says() {
    let record = |fields: &&str| format!(r#"{{"type": "record", "name": "R", "fields": [{fields}]}}"#);
    let records = FIELDS.iter().map(|(reader, writer, problems)| (record(reader), record(writer), *problems));
    let types = TYPES.iter().map(|(reader, writer, problems)| ((*reader).to_owned(), (*writer).to_owned(), *problems));
    for (reader, writer, problems) in types.chain(records) {
        assert_eq!(brief(&avro(&reader).problems_reading(&avro(&writer))), problems, "{reader} reads {writer}");
    }
}

#[test]
fn messages_name_the_field_and_help() {
    let [old, new] = ["", r#"{"name": "email", "type": "string"}"#]
        .map(|fields| avro(&format!(r#"{{"type": "record", "name": "com.shop.Customer", "fields": [{fields}]}}"#)));
    let problems = new.problems_reading(&old);
    let expected =
        "the field `email` of `Customer` has no default, but is missing from the writer's schema; add a default";
    assert_eq!(problems.first().map(|problem| problem.message.as_str()), Some(expected));
}

#[test]
fn texts_are_stored_as_other_registries_do() {
    for (text, canonical, normalized) in [
        (r#" {"type": "string"} "#, r#""string""#, r#""string""#),
        (
            "/* \"ü\" */ {\"type\": \"int\", // \"\n \"a//b\": \"/*\\\"\"}",
            r#"{"type":"int","a//b":"/*\""}"#,
            r#"{"type":"int","a//b":"/*\""}"#,
        ),
        (
            r#"{"fields": [{"type": {"type": "string"}, "order": "ascending", "name": "a"}], "name": "com.x.R", "type": "record"}"#,
            r#"{"type":"record","name":"R","namespace":"com.x","fields":[{"name":"a","type":"string"}]}"#,
            r#"{"type":"record","name":"R","namespace":"com.x","fields":[{"name":"a","type":"string"}]}"#,
        ),
        (
            r#"{"type": "int", "connect.version": 1, "connect.name": "Date", "logicalType": "date"}"#,
            r#"{"type":"int","connect.version":1,"connect.name":"Date","logicalType":"date"}"#,
            r#"{"type":"int","logicalType":"date","connect.name":"Date","connect.version":1}"#,
        ),
        (
            r#"{"type": "enum", "name": "E", "aliases": ["G", "F"], "default": "A", "symbols": ["A"], "doc": "Letters."}"#,
            r#"{"type":"enum","name":"E","doc":"Letters.","symbols":["A"],"default":"A","aliases":["G","F"]}"#,
            r#"{"type":"enum","name":"E","doc":"Letters.","symbols":["A"],"default":"A","aliases":["F","G"]}"#,
        ),
        (
            r#"{"type": "fixed", "name": "F", "namespace": "db-server-1.shop", "size": 2}"#,
            r#"{"type":"fixed","name":"F","namespace":"db-server-1.shop","size":2}"#,
            r#"{"type":"fixed","name":"F","namespace":"db-server-1.shop","size":2}"#,
        ),
        (
            r#"["null", {"type": "fixed", "name": "y.F", "size": 2}, {"type": "map", "values": "y.F", "b": 1, "a": 2}]"#,
            r#"["null",{"type":"fixed","name":"F","namespace":"y","size":2},{"type":"map","values":"y.F","b":1,"a":2}]"#,
            r#"["null",{"type":"fixed","name":"F","namespace":"y","size":2},{"type":"map","values":"y.F","a":2,"b":1}]"#,
        ),
        (
            r#"{"type": "record", "name": "x.R", "fields": [{"default": {"b": 1, "a": 0}, "name": "x", "type": "x.R"}]}"#,
            r#"{"type":"record","name":"R","namespace":"x","fields":[{"name":"x","type":"R","default":{"b":1,"a":0}}]}"#,
            r#"{"type":"record","name":"R","namespace":"x","fields":[{"name":"x","type":"R","default":{"a":0,"b":1}}]}"#,
        ),
    ] {
        let schema = avro(text);
        assert_eq!((schema.canonical(), schema.normalized().as_str()), (canonical, normalized), "{text}");
    }
}

#[test]
fn invalid_texts_are_refused_with_their_place() {
    for (text, expected) in [
        ("", "an Avro schema must be valid JSON"),
        ("int", "an Avro schema must be valid JSON"),
        ("/*\n*/ {,}", "line 2"),
        ("7", "expected a type, got 7"),
        (r#"{"name": "R"}"#, "`type` is missing"),
        (r#"{"type": "record", "name": "R"}"#, "a record needs a list of `fields`"),
        (r#"{"type": "record", "name": "R", "fields": [{"name": "a"}]}"#, "/fields/0: `type` is missing"),
        (
            r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "Money"}]}"#,
            "/fields/0/type: unknown type `Money`",
        ),
        (
            r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "array", "items": "int"}]}"#,
            "array needs an object",
        ),
        (r#"{"type": "record", "name": "R", "fields": [{"name": "a b", "type": "int"}]}"#, "the field `a b`"),
        (
            r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "int", "default": "1"}]}"#,
            r#"the field `a` of `R` has the type int, but its default is "1""#,
        ),
        (r#"{"type": "enum", "name": "E", "symbols": ["A", "A"]}"#, "the symbol `A`"),
        (r#"{"type": "enum", "name": "E", "symbols": ["A"], "default": "B"}"#, "the default `B`"),
        (r#"{"type": "fixed", "name": "F", "size": -1}"#, "a fixed needs a `size`"),
        (r#"{"type": "fixed", "name": "int", "size": 1}"#, "the name `int`"),
        (r#"["int", "int"]"#, "/1: the union has int twice"),
        (r#"["int", ["null"]]"#, "/1: a union cannot directly contain another union"),
    ] {
        let checked = AvroSchema::parse(text, &[]).and_then(|schema| schema.check_new());
        let why = checked.expect_err(text).to_string();
        assert!(why.contains(expected), "{text}: {why}");
    }
}

#[test]
fn types_of_references_are_known() {
    let money = r#"{"type": "record", "name": "Money", "fields": [{"name": "cents", "type": "long"}]}"#;
    let price = r#"{"type": "record", "name": "com.shop.Price", "fields": [{"name": "net", "type": "Money"}]}"#;
    let order = r#"{"type":"record","name":"Order","namespace":"com.shop","fields":[{"name":"price","type":"Price"}]}"#;
    let references = [("Money", money), ("com.shop.Price", price)]
        .map(|(name, text)| Referenced { name: name.to_owned(), text: text.into() });
    let schema = AvroSchema::parse(order, &references).expect("valid");
    assert_eq!((schema.canonical(), schema.normalized().as_str()), (order, order));
    assert_eq!(schema.readable(&[14]), Ok(json!({ "price": { "net": { "cents": 7 } } })));
    assert!(AvroSchema::parse(order, &references[..1]).is_err());
}

#[test]
fn records_of_the_library_are_decoded() {
    let text = r#"{"type": "record", "name": "Order", "fields": [
        {"name": "id", "type": {"type": "fixed", "name": "Id", "size": 2}},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "price", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "note", "type": ["null", "string"]},
        {"name": "state", "type": {"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}},
        {"name": "weights", "type": {"type": "array", "items": "float"}},
        {"name": "labels", "type": {"type": "map", "values": "bytes"}}]}"#;
    let fields = [
        ("id", AvroValue::Fixed(2, vec![0, 255])),
        ("day", AvroValue::Date(0)),
        ("price", AvroValue::Decimal(Decimal::new([0x04, 0xd2]).expect("a number"))),
        ("note", AvroValue::Union(1, Box::new(AvroValue::String("gift".to_owned())))),
        ("state", AvroValue::Enum(1, "PAID".to_owned())),
        ("weights", AvroValue::Array(vec![AvroValue::Float(0.1)])),
        ("labels", AvroValue::Map(HashMap::from([("a".to_owned(), AvroValue::Bytes(b"text".to_vec()))]))),
    ];
    let record = AvroValue::Record(fields.map(|(name, value)| (name.to_owned(), value)).to_vec());
    let expected = json!({
        "id": { "hex": "00ff" }, "day": "1970-01-01", "price": "12.34", "note": "gift", "state": "PAID",
        "weights": [0.1], "labels": { "a": "text" },
    });
    let data = encoded(text, record);
    assert_eq!(avro(text).readable(&data), Ok(expected));
    assert!(avro(text).readable(&data[1..]).is_err(), "without its first byte");
    let longer = avro(text).readable(&[&data[..], &[0]].concat());
    assert_eq!(longer, Err("1 bytes are left after the value that the schema describes".into()));
}

#[test]
fn bytes_may_come_without_their_length() {
    let schema = avro(r#""bytes""#);
    for data in [&b"\x0ahello"[..], b"hello"] {
        assert_eq!(schema.readable(data), Ok(json!("hello")), "{data:?}");
    }
}

fn encoded(schema: &str, value: AvroValue) -> Vec<u8> {
    let schema = Schema::parse_str(schema).expect("valid for the library");
    let writer = GenericDatumWriter::builder(&schema).build().expect("a writer");
    writer.write_value_to_vec(value).expect("a value of the schema")
}

#[test]
fn deep_and_recursive_schemas_come_to_an_end() {
    let nested = |depth| format!("{}\"int\"{}", r#"{"type": "array", "items": "#.repeat(depth), "}".repeat(depth));
    assert!(AvroSchema::parse(&nested(100_000), &[]).is_err());
    let deep = avro(&nested(100));
    assert!(deep.problems_reading(&deep).is_empty());
    assert!(deep.readable(&[2; 200]).is_err());
    // A record that has itself, and nothing else, has no end.
    let endless = avro(r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": "R"}]}"#);
    assert!(endless.problems_reading(&endless).is_empty());
    assert!(endless.readable(&[]).is_err());
    // A long chain of types is compared from its end, or from its beginning.
    let fields = (1..1_000).map(|n| {
        let inner =
            format!(r#"{{"type": "record", "name": "T{n}", "fields": [{{"name": "a", "type": "T{}"}}]}}"#, n - 1);
        format!(r#"{{"name": "f{n}", "type": {inner}}}"#)
    });
    let first = r#"{"name": "f0", "type": {"type": "fixed", "name": "T0", "size": 1}}"#.to_owned();
    let fields = std::iter::once(first).chain(fields).collect::<Vec<_>>().join(",");
    let chain = format!(r#"{{"type": "record", "name": "Chain", "fields": [{fields}]}}"#);
    assert!(avro(&chain).problems_reading(&avro(&chain)).is_empty());
    let chain = [Referenced { name: "Chain".to_owned(), text: chain.into() }];
    let last = AvroSchema::parse(r#"{"type": "array", "items": "T999"}"#, &chain).expect("valid");
    assert_eq!(last.problems_reading(&last).len(), 1, "too deep to compare");
}

#[test]
fn lists_of_lists_in_a_chain_of_types_do_not_use_up_the_stack() {
    let deep = |of: usize| {
        let field = format!("{}\"T{of}\"{}", r#"{"type": "array", "items": "#.repeat(100), "}".repeat(100));
        format!(r#"{{"type": "record", "name": "T{}", "fields": [{{"name": "a", "type": {field}}}]}}"#, of + 1)
    };
    let first = r#"{"type": "fixed", "name": "T0", "size": 1}"#.to_owned();
    let texts = std::iter::once(first).chain((0..120).map(deep));
    let references: Vec<_> = texts.map(|text| Referenced { name: String::new(), text: text.into() }).collect();
    let compare = move || {
        let schema = AvroSchema::parse(r#""T120""#, &references).expect("valid");
        schema.problems_reading(&schema).len()
    };
    // As the threads have that compare schemas.
    let thread = std::thread::Builder::new().stack_size(8 << 20).spawn(compare).expect("a thread");
    assert_eq!(thread.join().expect("it ends"), 1, "too deep to compare");
}

#[test]
fn unions_with_too_many_pairs_are_not_compared() {
    // The lists in each type add many steps, which take little time.
    let union = |innermost: fn(usize) -> &'static str| {
        let types = (0..70).map(|n| {
            let (begin, end) = (r#"{"type": "array", "items": "#.repeat(80), "}".repeat(80));
            let lists = format!("{begin}\"{}\"{end}", innermost(n));
            format!(r#"{{"type": "record", "name": "n{n}.R", "fields": [{{"name": "a", "type": {lists}}}]}}"#)
        });
        avro(&format!("[{}]", types.collect::<Vec<_>>().join(",")))
    };
    // Only the last type of the reader can read those of the writer.
    let (reader, writer) = (union(|n| if n < 69 { "int" } else { "string" }), union(|_| "string"));
    assert_eq!(brief(&reader.problems_reading(&writer)), "SCHEMA_TOO_COMPLEX /");
}

/// A schema with a value.
#[derive(Clone, Debug)]
enum Sample {
    Null,
    Int(i32),
    Double(f64),
    Text(String),
    List(Box<Sample>, usize),
    /// A list or null.
    Optional(Box<Sample>, bool),
    Record(Vec<Sample>),
}

impl Sample {
    fn schema(&self, names: &mut usize) -> String {
        match self {
            Self::Null => r#""null""#.to_owned(),
            Self::Int(_) => r#""int""#.to_owned(),
            Self::Double(_) => r#""double""#.to_owned(),
            Self::Text(_) => r#""string""#.to_owned(),
            Self::List(of, _) => format!(r#"{{"type": "array", "items": {}}}"#, of.schema(names)),
            Self::Optional(of, _) => format!(r#"["null", {{"type": "array", "items": {}}}]"#, of.schema(names)),
            Self::Record(fields) => {
                *names += 1;
                let name = format!("R{names}");
                let fields = fields.iter().enumerate();
                let fields = fields.map(|(n, field)| format!(r#"{{"name": "f{n}", "type": {}}}"#, field.schema(names)));
                let fields = fields.collect::<Vec<_>>().join(", ");
                format!(r#"{{"type": "record", "name": "{name}", "fields": [{fields}]}}"#)
            }
        }
    }

    fn value(&self) -> (AvroValue, Value) {
        match self {
            Self::Null => (AvroValue::Null, Value::Null),
            Self::Int(value) => (AvroValue::Int(*value), json!(value)),
            Self::Double(value) => (AvroValue::Double(*value), json!(value)),
            Self::Text(text) => (AvroValue::String(text.clone()), json!(text)),
            Self::List(of, count) => {
                let (value, json) = of.value();
                (AvroValue::Array(vec![value; *count]), Value::Array(vec![json; *count]))
            }
            Self::Optional(_, true) => (AvroValue::Union(0, Box::new(AvroValue::Null)), Value::Null),
            Self::Optional(of, false) => {
                let (value, json) = of.value();
                (AvroValue::Union(1, Box::new(AvroValue::Array(vec![value]))), Value::Array(vec![json]))
            }
            Self::Record(fields) => {
                let fields = fields.iter().enumerate().map(|(n, field)| (format!("f{n}"), field.value()));
                let (values, json): (Vec<_>, Vec<_>) =
                    fields.map(|(name, (value, json))| ((name.clone(), value), (name, json))).unzip();
                (AvroValue::Record(values), json.into_iter().collect())
            }
        }
    }
}

fn samples() -> impl Strategy<Value = Sample> {
    let leaf = prop_oneof![
        Just(Sample::Null),
        any::<i32>().prop_map(Sample::Int),
        (-1e9..1e9).prop_map(Sample::Double),
        "[a-zü]{0,5}".prop_map(Sample::Text),
    ];
    leaf.prop_recursive(4, 30, 4, |inner| {
        prop_oneof![
            (inner.clone(), 0..3_usize).prop_map(|(of, count)| Sample::List(Box::new(of), count)),
            (inner.clone(), any::<bool>()).prop_map(|(of, is_null)| Sample::Optional(Box::new(of), is_null)),
            prop::collection::vec(inner, 0..4).prop_map(Sample::Record),
        ]
    })
}

proptest! {
    #[test]
    fn a_schema_reads_its_own_records(sample in samples()) {
        let text = sample.schema(&mut 0);
        let schema = avro(&text);
        prop_assert!(schema.problems_reading(&schema).is_empty());
        let (value, json) = sample.value();
        let data = encoded(&text, value);
        prop_assert_eq!(schema.readable(&data), Ok(json));
        let standard = schema.decode(&data, Style::Standard, Budget::default()).expect("valid");
        prop_assert_eq!(schema.encode(&standard, Style::Standard).expect("valid"), data);
        let stored = avro(schema.canonical());
        prop_assert_eq!(stored.canonical(), schema.canonical());
        prop_assert!(stored.problems_reading(&schema).is_empty());
        let normalized = schema.normalized();
        prop_assert_eq!(avro(&normalized).normalized(), normalized);
    }

    #[test]
    fn arbitrary_texts_and_data_do_not_panic(
        text in r#"([\[\]{}:,1]|"(type|name|fields|items|record|array|int|a)"){0,30}"#,
        data in any::<Vec<u8>>(),
    ) {
        if let Ok(schema) = AvroSchema::parse(&text, &[]) {
            let _ = schema.readable(&data);
        }
        let map = r#"{"type": "map", "values": "R"}"#;
        let known = format!(r#"{{"type": "record", "name": "R", "fields": [{{"name": "a", "type": ["R", "string", {map}]}}]}}"#);
        let _ = avro(&known).readable(&data);
    }
}

#[test]
fn problems_that_are_kept_count_as_steps() {
    let union = |fields: &str, last: &str| {
        let shared = format!(r#"{{"type": "record", "name": "x.B", "fields": [{fields}]}}"#);
        let types = (0..40).map(|n| {
            let of = if n == 0 { shared.as_str() } else { r#""x.B""# };
            format!(r#"{{"type": "record", "name": "n{n}.R", "fields": [{{"name": "a", "type": {of}}}]}}"#)
        });
        avro(&format!("[{}{last}]", types.collect::<Vec<_>>().join(",")))
    };
    let fields: Vec<_> = (0..50).map(|n| format!(r#"{{"name": "f{n:0499}", "type": "int"}}"#)).collect();
    let reader = union(&fields.join(","), r#", {"type": "record", "name": "last.R", "fields": []}"#);
    assert_eq!(brief(&reader.problems_reading(&union("", ""))), "SCHEMA_TOO_COMPLEX /");
}
