//! The rules for compatibility as a table, and schemas and records as serializers make them.

use super::super::records::{Budget, Style};
use super::super::{Referenced, brief};
use super::known_files::known_file;
use super::{ProtobufSchema, text_of_descriptor};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use coreline_formats::{Error, failure};
use proptest::prelude::*;
use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::field_descriptor_proto::Type;
use prost_reflect::prost_types::value::Kind as AnyKind;
use prost_reflect::prost_types::{
    DescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileOptions, Struct, Value as AnyValue,
};
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, Value as Decoded};
use serde_json::{Value, json};

impl ProtobufSchema {
    fn readable(&self, data: &[u8]) -> Result<Value, Error> {
        self.decode(data, Style::Readable, Budget::default()).map_err(|error| failure!("{error}"))
    }
}

/// Parses a text; proto3 if it does not say it.
fn proto(text: &str) -> ProtobufSchema {
    let text = if text.contains("syntax") { text.to_owned() } else { format!("syntax = \"proto3\"; {text}") };
    ProtobufSchema::parse(&text, &[]).unwrap_or_else(|cause| panic!("{text}: {cause}"))
}

/// Returns the descriptor of a schema as an independent library reads it.
fn linked(schema: &ProtobufSchema) -> FileDescriptor {
    let money = proto(&known_file("google/type/money.proto").expect("known"));
    let mut pool = DescriptorPool::global();
    for (name, schema) in [("google/type/money.proto", &money), ("default", schema)] {
        let bytes = BASE64_STANDARD.decode(schema.descriptor()).expect("base64");
        let file = FileDescriptorProto::decode(&bytes[..]).expect("a descriptor");
        pool.add_file_descriptor_proto(FileDescriptorProto { name: Some(name.to_owned()), ..file }).expect("valid");
    }
    pool.get_file_by_name("default").expect("it was added")
}

/// A map as serializers in Java register it.
const MAP_AS_DESCRIBED: &str = "message M {
    repeated .M.AEntry a = 1;
    message AEntry { option map_entry = true; string key = 1; int32 value = 2; }
}";

/// A reader, a writer, and why they are incompatible.
const RULES: &[(&str, &str, &str)] = &[
    ("message M { int32 a = 1; }", "message M { int32 a = 1; }", ""),
    ("message M { int32 a = 1; string b = 2; }", "message M { int32 a = 1; }", ""),
    ("message M {}", "message M { int32 a = 1; }", ""),
    ("message M { int32 new = 1; }", "message M { int32 old = 1; }", ""),
    ("message M { int64 a = 1; }", "message M { int32 a = 1; }", ""),
    ("message M { bool a = 1; }", "message M { uint64 a = 1; }", ""),
    ("message M { E a = 1; } enum E { A = 0; }", "message M { int32 a = 1; }", ""),
    ("message M { bytes a = 1; }", "message M { string a = 1; }", ""),
    ("message M { sfixed32 a = 1; }", "message M { fixed32 a = 1; }", ""),
    ("message M { string a = 1; }", "message M { int32 a = 1; }", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
    ("message M { sint32 a = 1; }", "message M { int32 a = 1; }", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
    ("message M { fixed64 a = 1; }", "message M { fixed32 a = 1; }", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
    ("message M { double a = 1; }", "message M { float a = 1; }", "FIELD_SCALAR_KIND_CHANGED #/M/1"),
    ("message M { N a = 1; } message N {}", "message M { int32 a = 1; }", "FIELD_KIND_CHANGED #/M/1"),
    (
        "message M { A a = 1; } message A {} message B {}",
        "message M { B a = 1; } message A {} message B {}",
        "FIELD_NAMED_TYPE_CHANGED #/M/1",
    ),
    (
        "message M { N a = 1; } message N { string a = 1; }",
        "message M { N a = 1; } message N { int32 a = 1; }",
        "FIELD_SCALAR_KIND_CHANGED #/N/1",
    ),
    ("message M {}", "message M {} message N {}", "MESSAGE_REMOVED #/N"),
    ("message M {}", "message M { message N {} }", "MESSAGE_REMOVED #/M/N"),
    ("package a; message M {}", "package b; message M {}", "PACKAGE_CHANGED #/"),
    ("message M { map<string, int64> a = 1; }", "message M { map<string, int32> a = 1; }", ""),
    (
        "message M { map<string, string> a = 1; }",
        "message M { map<string, int32> a = 1; }",
        "FIELD_SCALAR_KIND_CHANGED #/M/1",
    ),
    ("message M { map<string, int64> a = 1; }", MAP_AS_DESCRIBED, ""),
    (MAP_AS_DESCRIBED, "message M { map<string, int64> a = 1; }", ""),
    (
        "message M { repeated N a = 1; } message N {}",
        "message M { map<string, int32> a = 1; }",
        "FIELD_KIND_CHANGED #/M/1",
    ),
    ("message M { repeated int32 a = 1; }", "message M { optional int32 a = 1; }", "FIELD_NUMERIC_LABEL_CHANGED #/M/1"),
    ("message M { repeated string a = 1; }", "message M { optional string a = 1; }", ""),
    ("message M { int32 a = 1; }", "message M { repeated int32 a = 1; }", "FIELD_NUMERIC_LABEL_CHANGED #/M/1"),
    (
        "message M { oneof o { bool a = 1; } }",
        "message M { repeated bool a = 1; }",
        "FIELD_NUMERIC_LABEL_CHANGED #/M/o/1",
    ),
    ("message M { repeated int32 a = 1; }", "message M { int32 a = 1; }", ""),
    (
        r#"syntax = "proto2"; message M { required string a = 1; }"#,
        r#"syntax = "proto2"; message M { optional string a = 1; }"#,
        "REQUIRED_FIELD_ADDED #/M/1",
    ),
    (
        r#"syntax = "proto2"; message M { required int32 a = 1; }"#,
        "message M { int32 a = 1; }",
        "REQUIRED_FIELD_ADDED #/M/1",
    ),
    (
        r#"syntax = "proto2"; message M { optional string a = 1; }"#,
        r#"syntax = "proto2"; message M { required string a = 1; }"#,
        "",
    ),
    (
        r#"syntax = "proto2"; message M { required int32 a = 1; }"#,
        r#"syntax = "proto2"; message M {}"#,
        "REQUIRED_FIELD_ADDED #/M/1",
    ),
    (
        r#"syntax = "proto2"; message M {}"#,
        r#"syntax = "proto2"; message M { required int32 a = 1; }"#,
        "REQUIRED_FIELD_REMOVED #/M/1",
    ),
    ("message M { oneof o { int32 a = 1; int32 b = 2; } }", "message M { int32 a = 1; }", ""),
    (
        "message M { oneof o { int32 a = 1; int32 b = 2; } }",
        "message M { int32 a = 1; int32 b = 2; }",
        "MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o",
    ),
    (
        "message M { oneof o { int32 a = 1; int32 b = 2; } }",
        "message M { oneof o { int32 a = 1; } int32 b = 2; }",
        "FIELD_MOVED_TO_EXISTING_ONEOF #/M/o",
    ),
    (
        "message M { oneof o { int32 a = 1; } }",
        "message M { oneof o { int32 a = 1; int32 b = 2; } }",
        "ONEOF_FIELD_REMOVED #/M/o/2",
    ),
    ("message M { int32 a = 1; }", "message M { oneof o { int32 a = 1; } }", ""),
    ("message M { int32 a = 1; }", "message M { int32 a = 1; oneof o { int32 b = 2; } }", ""),
    (
        "message M { M next = 1; string a = 2; }",
        "message M { M next = 1; int32 a = 2; }",
        "FIELD_SCALAR_KIND_CHANGED #/M/2",
    ),
];

#[test]
fn schemas_are_compatible_if_numbers_keep_their_meaning() {
    for (reader, writer, problems) in RULES {
        assert_eq!(&brief(&proto(reader).problems_reading(&proto(writer))), problems, "{reader} reads {writer}");
    }
}

const ORDER: &str = r#"
    syntax = "proto3";
    package shop;
    import "google/type/money.proto";
    import "google/protobuf/timestamp.proto";
    import "google/protobuf/struct.proto";
    // A stored schema may lack the import of an option.
    message Order {
      string id = 1 [deprecated = true, (rules).max = 5];
      map<string, int64> parts = 7;
      State state = 2;
      enum State { NEW = 0; PAID = 5; SENT = 1; }
      google.type.Money price = 3;
      google.protobuf.Timestamp time = 4;
      google.protobuf.Struct more = 5;
      repeated bytes codes = 6;
      message Line { optional int32 count = 1; }
    }"#;

#[test]
fn texts_that_mean_the_same_are_normalized_to_one() {
    let normalized = r#"syntax = "proto3";
package shop;

import "google/protobuf/struct.proto";
import "google/protobuf/timestamp.proto";
import "google/type/money.proto";

message Order {
  string id = 1 [
    (rules).max = 5,
    deprecated = true
  ];
  .shop.Order.State state = 2;
  .google.type.Money price = 3;
  .google.protobuf.Timestamp time = 4;
  .google.protobuf.Struct more = 5;
  repeated bytes codes = 6;
  map<string, int64> parts = 7;

  message Line {
    optional int32 count = 1;
  }
  enum State {
    NEW = 0;
    SENT = 1;
    PAID = 5;
  }
}
"#;
    let schema = proto(ORDER);
    assert_eq!((schema.canonical(), schema.normalized().as_str()), (ORDER.trim(), normalized));
    assert_eq!(proto(normalized).normalized(), normalized);
}

#[test]
fn a_map_may_be_written_as_its_descriptor_has_it() {
    let (described, map) = (proto(MAP_AS_DESCRIBED), proto("message M { map<string, int32> a = 1; }"));
    assert_eq!(described.normalized(), map.normalized());
    assert_eq!(described.readable(&[0, 10, 5, 10, 1, b'x', 16, 7]), Ok(json!({ "a": { "x": 7 } })));
    // No map can have such keys, or a type with this name.
    for (part, other) in [("string key", "double key"), ("AEntry", "aEntry")] {
        let other = proto(&MAP_AS_DESCRIBED.replace(part, other));
        assert_eq!(other.readable(&[0, 10, 2, 16, 7]), Ok(json!({ "a": [{ "value": 7 }] })), "{part}");
    }
}

#[test]
fn descriptors_are_taken_instead_of_texts() {
    let options = FileOptions { java_package: Some("com.shop".to_owned()), ..FileOptions::default() };
    let message = DescriptorProto { name: Some("Order".to_owned()), ..DescriptorProto::default() };
    let file =
        FileDescriptorProto { options: Some(options), message_type: vec![message], ..FileDescriptorProto::default() };
    let text = BASE64_STANDARD.encode(file.encode_to_vec());
    let schema = ProtobufSchema::parse(&text, &[]).expect("valid");
    let printed = "syntax = \"proto2\";\n\noption java_package = \"com.shop\";\n\nmessage Order {}";
    assert_eq!((schema.canonical(), schema.text_of_descriptor(), schema.descriptor()), (printed, Some(printed), text));
    // One that no text has made: it would let records reach parts that do not exist.
    let file = FileDescriptorProto { syntax: Some("proto9".to_owned()), ..file };
    assert!(ProtobufSchema::parse(&BASE64_STANDARD.encode(file.encode_to_vec()), &[]).is_err());
    // The numbers of messages are the same.
    let text = BASE64_STANDARD.encode(linked(&proto(ORDER)).encode_to_vec());
    let stored = proto(ProtobufSchema::parse(&text, &[]).expect("valid").canonical());
    assert_eq!(stored.readable(&[4, 0, 2, 8, 7]), Ok(json!({ "count": 7 })));
}

#[test]
fn a_descriptor_is_kept_if_earlier_releases_need_it() {
    let rules = r#"syntax = "proto3"; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { bool secret = 50000; } message Id {}"#;
    let references = [Referenced { name: "rules.proto".to_owned(), text: rules.into() }];
    let parse = |text: &str| ProtobufSchema::parse(text, &references).expect("valid");
    let with_option =
        "syntax = \"proto3\";\n\nimport \"rules.proto\";\n\nmessage M {\n  .Id a = 1 [(secret) = true];\n}";
    for text in [with_option, "edition = \"2023\";\n\nmessage M {\n  int32 a = 1;\n}"] {
        let descriptor = parse(text).descriptor();
        let schema = parse(&descriptor);
        assert_eq!((schema.canonical(), schema.text_of_descriptor()), (descriptor.as_str(), Some(text)));
        assert_eq!((schema.check_new(), schema.meaning()), (Ok(()), parse(text).meaning()));
        assert_eq!(text_of_descriptor(&descriptor), Some(format!("{}\n", text.replace(" [(secret) = true]", ""))));
    }
}

#[test]
fn a_descriptor_cannot_inject_text() {
    for name in ["A {} message B", "", "a.b"] {
        let message = DescriptorProto { name: Some(name.to_owned()), ..DescriptorProto::default() };
        let file = FileDescriptorProto { message_type: vec![message], ..FileDescriptorProto::default() };
        let why = ProtobufSchema::parse(&BASE64_STANDARD.encode(file.encode_to_vec()), &[]).expect_err(name);
        assert_eq!(why.0, format!("`{name}` is not a valid name"));
    }
}

#[test]
fn imports_count_against_the_limits() {
    let many = |package: &str| format!("package {package}; message M {{ reserved 1{}; }}", ",1".repeat(100_001));
    let references = ["a", "b"].map(|name| Referenced { name: name.to_owned(), text: many(name).into() });
    assert!(ProtobufSchema::parse(r#"import "a";"#, &references).is_ok());
    let why = ProtobufSchema::parse(r#"import "a"; import "b";"#, &references).expect_err("too many");
    assert!(why.0.ends_with("more than 200000 declarations"), "{why}");
    let fields: String = (1..200).map(|n| format!("optional int32 f{n} = {n};")).collect();
    let why =
        ProtobufSchema::parse(&format!("message {} {{ {fields} }}", "M".repeat(100_000)), &[]).expect_err("too long");
    assert!(why.0.contains("16 MiB"), "{why}");
}

#[test]
fn names_that_are_looked_up_in_long_scopes_count_against_the_limits() {
    let field = format!("optional int32 f = 1 [{}];", ["(x) = 1"; 300].join(", "));
    let text = format!("message {} {{ {} {field} {}", "M".repeat(100_000), "message N {".repeat(9), "}".repeat(10));
    let why = ProtobufSchema::parse(&text, &[]).expect_err("too long");
    assert!(why.0.contains("16 MiB"), "{why}");
}

#[test]
fn a_group_is_printed_once_although_2_extensions_have_its_name() {
    let extension = FieldDescriptorProto {
        name: Some("g".to_owned()),
        number: Some(1),
        r#type: Some(Type::Group.into()),
        type_name: Some("G".to_owned()),
        extendee: Some("X".to_owned()),
        ..FieldDescriptorProto::default()
    };
    let empty = || DescriptorProto { name: Some("G".to_owned()), ..DescriptorProto::default() };
    let around =
        |inner, _| DescriptorProto { nested_type: vec![inner], extension: vec![extension.clone(); 2], ..empty() };
    let file =
        FileDescriptorProto { message_type: vec![(0..8).fold(empty(), around)], ..FileDescriptorProto::default() };
    let schema = ProtobufSchema::parse(&BASE64_STANDARD.encode(file.encode_to_vec()), &[]).expect("it can be used");
    assert_eq!(schema.text_of_descriptor().expect("a descriptor").matches("group G").count(), 8);
    assert!(schema.check_new().is_err());
}

#[test]
fn what_a_text_cannot_say_is_not_lost() {
    let text = proto("message M { int32 a = 1; }");
    let mut descriptor = BASE64_STANDARD.decode(text.descriptor()).expect("base64");
    let meaning =
        |descriptor: &[u8]| ProtobufSchema::parse(&BASE64_STANDARD.encode(descriptor), &[]).expect("valid").meaning();
    assert_eq!(meaning(&descriptor), text.meaning());
    // `option (a) = 1;`, where another file gives `a` the number 1000.
    descriptor.extend([0x42, 3, 0xc0, 0x3e, 1]);
    assert_ne!(meaning(&descriptor), text.meaning());

    // `N` is the second message here, and the first one there: records have these places.
    let [second, first] = [
        r#"syntax = "proto2"; message M { oneof o { group G = 1 {} } message N {} }"#,
        r#"syntax = "proto2"; message M { message N {} oneof o { group G = 1 {} } }"#,
    ];
    assert_ne!(proto(second).normalized(), proto(first).normalized());
    // Another message has the name that a map gives to its type.
    let schema = proto("message M { .AEntry b = 2; map<string, int32> a = 1; } message AEntry {}");
    assert!(proto(&schema.normalized()).problems_reading(&schema).is_empty());
}

#[test]
fn a_name_in_json_counts_only_if_it_is_another_one() {
    let text = proto("message M { int32 foo_bar_1 = 1; }");
    let with_name = |name: &str| {
        let bytes = BASE64_STANDARD.decode(text.descriptor()).expect("base64");
        let mut file = FileDescriptorProto::decode(&bytes[..]).expect("a descriptor");
        file.message_type[0].field[0].json_name = Some(name.to_owned());
        let schema = ProtobufSchema::parse(&BASE64_STANDARD.encode(file.encode_to_vec()), &[]);
        schema.expect("valid").normalized()
    };
    assert_eq!(with_name("fooBar1"), text.normalized());
    assert!(with_name("foo").contains("int32 foo_bar_1 = 1 [json_name = \"foo\"];"));
}

#[test]
fn a_text_has_a_descriptor() {
    let descriptor = proto(ORDER).descriptor();
    let bytes = BASE64_STANDARD.decode(&descriptor).expect("base64");
    let file = FileDescriptorProto::decode(&bytes[..]).expect("a descriptor");
    let fields = file.message_type[0].field.iter();
    let types: Vec<_> = fields.map(|field| (field.number(), field.r#type(), field.type_name())).collect();
    let expected = [
        (1, Type::String, ""),
        (7, Type::Message, ".shop.Order.PartsEntry"),
        (2, Type::Enum, ".shop.Order.State"),
        (3, Type::Message, ".google.type.Money"),
        (4, Type::Message, ".google.protobuf.Timestamp"),
        (5, Type::Message, ".google.protobuf.Struct"),
        (6, Type::Bytes, ""),
    ];
    assert_eq!((types, file.dependency.len()), (expected.to_vec(), 3));
    let again = ProtobufSchema::parse(&descriptor, &[]).expect("valid");
    assert_eq!(again.descriptor(), descriptor);
}

#[test]
fn records_are_decoded() {
    let schema = proto(ORDER);
    let decode = |fields: &[(&str, Decoded)]| {
        let mut record = DynamicMessage::new(linked(&schema).messages().next().expect("a message"));
        fields.iter().for_each(|(name, value)| record.set_field_by_name(name, value.clone()));
        // A single 0 stands for the first message.
        schema.readable(&[&[0][..], &record.encode_to_vec()].concat())
    };
    let money = linked(&schema).parent_pool().get_message_by_name("google.type.Money").expect("known");
    let mut price = DynamicMessage::new(money);
    price.set_field_by_name("units", Decoded::I64(12));
    let fields = [
        ("id", Decoded::String("<a>".to_owned())),
        ("state", Decoded::EnumNumber(5)),
        ("price", Decoded::Message(price)),
        (
            "codes",
            Decoded::List(vec![Decoded::Bytes(Bytes::from_static(&[0, 1])), Decoded::Bytes(Bytes::from_static(b"b"))]),
        ),
    ];
    let expected = json!({ "id": "<a>", "state": "PAID", "price": { "units": 12 }, "codes": [{ "hex": "0001" }, "b"] });
    assert_eq!(decode(&fields), Ok(expected));
    assert_eq!(decode(&[("state", Decoded::EnumNumber(9))]), Ok(json!({ "state": 9 })), "a value of a newer schema");
    assert_eq!(schema.readable(&[0, 0x22, 2, 8, 60]), Ok(json!({ "time": "1970-01-01T00:01:00Z" })));
    let any = |kind| AnyValue { kind: Some(kind) };
    let fields = [("a", any(AnyKind::NumberValue(1.5))), ("b", any(AnyKind::NullValue(0)))];
    let more = Struct { fields: fields.map(|(name, value)| (name.to_owned(), value)).into() }.encode_to_vec();
    let length = u8::try_from(more.len()).expect("short");
    let data = [&[0, 0x2a, length][..], &more].concat();
    assert_eq!(schema.readable(&data), Ok(json!({ "more": { "a": 1.5, "b": null } })));
}

#[test]
fn the_message_is_found_by_its_numbers() {
    let schema = proto("message A { int32 a = 1; message B { int32 b = 1; } } message C { int32 c = 1; }");
    for (data, expected) in [
        (&[0, 8, 1][..], Some(json!({ "a": 1 }))),
        (&[2, 0, 8, 1][..], Some(json!({ "a": 1 }))),
        (&[2, 2, 8, 1][..], Some(json!({ "c": 1 }))),
        (&[4, 0, 0, 8, 1][..], Some(json!({ "b": 1 }))),
        (&[2, 4, 8, 1][..], None),
        (&[4, 2, 0, 8, 1][..], None),
        (&[1, 0][..], None),
        (&[0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff][..], None),
        (&[][..], None),
        (&[0, 8][..], None),
    ] {
        assert_eq!(schema.readable(data).ok(), expected, "{data:?}");
    }
}

#[test]
fn imports_come_from_references() {
    let common = Referenced {
        name: "common.proto".to_owned(),
        text: r#"syntax = "proto3"; message Id { string id = 1; }"#.into(),
    };
    let text = r#"syntax = "proto3"; import "common.proto"; message M { Id id = 1; }"#;
    let schema = ProtobufSchema::parse(text, std::slice::from_ref(&common)).expect("valid");
    assert_eq!(schema.readable(&[0, 10, 3, 10, 1, b'x']), Ok(json!({ "id": { "id": "x" } })));
    let changed = Referenced { text: r#"syntax = "proto3"; message Id { int32 id = 1; }"#.into(), ..common };
    let changed = ProtobufSchema::parse(text, &[changed]).expect("valid");
    assert_eq!(brief(&changed.problems_reading(&schema)), "FIELD_SCALAR_KIND_CHANGED #/Id/1");
}

#[test]
fn an_import_of_a_stored_schema_may_be_missing_if_only_its_options_are_used() {
    let schema = proto(
        r#"syntax = "proto3"; import "rules.proto"; import public "google/protobuf/any.proto";
        message M { google.protobuf.Any a = 1 [(rules).required = true]; }"#,
    );
    assert!(schema.normalized().contains("import \"rules.proto\";"));
    // Clients must have all files that the descriptor names.
    let bytes = BASE64_STANDARD.decode(schema.descriptor()).expect("base64");
    let file = FileDescriptorProto::decode(&bytes[..]).expect("a descriptor");
    assert_eq!((file.dependency, file.public_dependency), (vec!["google/protobuf/any.proto".to_owned()], vec![0]));
}

#[test]
fn a_file_may_have_only_options_for_others() {
    let text = r#"syntax = "proto3"; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { bool secret = 50000; }"#;
    let descriptor = proto(text).descriptor();
    for text in [text, descriptor.as_str()] {
        let options = ProtobufSchema::parse(text, &[]).expect("valid");
        assert_eq!(proto(&options.normalized()).normalized(), options.normalized());
        let options = Referenced { name: "options.proto".to_owned(), text: text.into() };
        let user = r#"syntax = "proto3"; import "options.proto"; message M { string a = 1 [(secret) = true]; }"#;
        assert!(ProtobufSchema::parse(user, &[options]).is_ok());
    }
}

#[test]
fn invalid_texts_are_refused_with_their_place() {
    let deep = format!("{}{}", "message M { ".repeat(10_000), "}".repeat(10_000));
    let deep_option = format!("message M {{ option (a) = {}{}; }}", "{ a ".repeat(10_000), "}".repeat(10_000));
    assert!(ProtobufSchema::parse(&deep_option, &[]).is_ok_and(|schema| schema.check_new().is_err()));
    let long = "a".repeat(256);
    let (long_field, long_value) =
        (format!("message M {{ optional int32 {long} = 1; }}"), format!("message M {{ enum E {{ {long} = 0; }} }}"));
    for (text, expected) in [
        ("message M {\n int32 a = 1 }", "line 2, column 14: expected `;`, got `}`"),
        ("message M { N a = 1; }", "label"),
        (r#"syntax = "proto3"; message M { N a = 1; }"#, "`N`"),
        (r#"syntax = "proto3"; message M { int32 a = 1; int32 b = 1; }"#, "number"),
        (
            r#"syntax = "proto3"; import "a.proto"; message M { a.A b = 1; }"#,
            "a.proto is imported, but there is no reference",
        ),
        (
            r#"syntax = "proto3"; import public "a.proto"; message M {}"#,
            "a.proto is imported, but there is no reference",
        ),
        (deep.as_str(), "nested"),
        // None of the comments has an end, which nobody may search for again and again.
        ("/*''".repeat(100_000).as_str(), "no end"),
        (long_field.as_str(), "255 bytes"),
        (long_value.as_str(), "255 bytes"),
    ] {
        let why =
            ProtobufSchema::parse(text, &[]).and_then(|schema| schema.check_new()).expect_err("invalid").to_string();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn an_option_of_the_parser_does_no_harm() {
    let schema = proto("message M { repeated N a = 1; message N { option map_entry = true; } }");
    assert_eq!(schema.readable(&[0, 10, 0]), Ok(json!({ "a": [{}] })));
}

/// Returns a type with a value, as the library and as JSON have it.
fn sample(kind: usize) -> (&'static str, Decoded, Value) {
    match kind {
        0 => ("int32", Decoded::I32(-7), json!(-7)),
        1 => ("sint64", Decoded::I64(i64::MIN), json!(i64::MIN)),
        2 => ("fixed64", Decoded::U64(u64::MAX), json!(u64::MAX)),
        3 => ("float", Decoded::F32(0.1), json!(0.1)),
        4 => ("double", Decoded::F64(-2.5), json!(-2.5)),
        5 => ("bool", Decoded::Bool(true), json!(true)),
        6 => ("string", Decoded::String("ü".to_owned()), json!("ü")),
        _ => ("bytes", Decoded::Bytes(Bytes::from_static(&[0xff])), json!({ "hex": "ff" })),
    }
}

proptest! {
    #[test]
    fn a_schema_reads_its_own_records(fields in prop::collection::vec((0..8_usize, 0..3_usize), 0..12)) {
        let samples = fields.iter().enumerate().map(|(n, (kind, count))| (format!("f{n}"), sample(*kind), *count));
        let samples: Vec<_> = samples.collect();
        let lines = samples.iter().enumerate().map(|(n, (name, (kind, ..), count))| {
            format!("{}{kind} {name} = {};", if *count > 0 { "repeated " } else { "" }, 100 - n)
        });
        let schema = proto(&format!("message M {{ {} }}", lines.collect::<String>()));
        prop_assert!(schema.problems_reading(&schema).is_empty());
        let normalized = proto(&schema.normalized());
        prop_assert_eq!(normalized.normalized(), schema.normalized());
        prop_assert!(normalized.problems_reading(&schema).is_empty());

        let mut record = DynamicMessage::new(linked(&schema).messages().next().expect("a message"));
        let mut expected = json!({});
        for (name, (_, value, json), count) in samples {
            let (value, json) = match count {
                0 => (value, json),
                _ => (Decoded::List(vec![value; count]), Value::Array(vec![json; count])),
            };
            record.set_field_by_name(&name, value);
            expected[name] = json;
        }
        let data = [&[0][..], &record.encode_to_vec()].concat();
        prop_assert_eq!(schema.readable(&data), Ok(expected.clone()));
        prop_assert_eq!(normalized.readable(&data), Ok(expected));
        let standard = schema.decode(&data, Style::Standard, Budget::default()).expect("valid");
        prop_assert_eq!(schema.encode(&standard, Style::Standard).expect("valid"), data);
    }

    #[test]
    fn arbitrary_texts_and_data_do_not_panic(
        text in r#"(message|oneof|map<string,|enum|option|reserved|a|M|[{}=;>"1]| ){0,40}"#,
        data in any::<Vec<u8>>(),
    ) {
        let _ = ProtobufSchema::parse(&text, &[]);
        let _ = ProtobufSchema::parse(&BASE64_STANDARD.encode(&data), &[]);
        let _ = proto(ORDER).readable(&data);
    }
}
