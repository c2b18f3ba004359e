//! Records of other registries, and those that others read.

use super::{A, TestBed, avro_record, canonical};
use crate::records::{is_noop, noop};
use crate::{Registry, SchemaId, TopicRecord};
use coreline_formats::Error;
use proptest::prelude::*;
use serde_json::{Value, json};

fn record(key: &str, value: Option<&str>) -> TopicRecord {
    TopicRecord { key: key.into(), value: value.map(Into::into) }
}

fn apply(registry: &mut Registry, key: &str, value: &str) -> Result<(), Error> {
    registry.apply(Some(key.as_bytes()), Some(value.as_bytes()))
}

#[test]
fn records_of_other_registries_are_read() {
    let mut bed = TestBed::default();
    bed.apply(vec![
        // Confluent's registry.
        record(r#"{"keytype":"NOOP","magic":0}"#, None),
        record(r#"{"keytype":"CONFIG","magic":0}"#, Some(r#"{"compatibilityLevel":"FULL"}"#)),
        record(
            r#"{"keytype":"SCHEMA","subject":"t-value","version":1,"magic":1}"#,
            Some(r#"{"subject":"t-value","version":1,"id":1,"schema":"\"string\"","deleted":false}"#),
        ),
        record(
            r#"{"keytype":"SCHEMA","subject":"j-value","version":4,"magic":1}"#,
            Some(
                r#"{"subject":"j-value","version":4,"id":5,"md5":"6g==","schemaType":"JSON","references":null,
                    "metadata":{"properties":{"owner":"shop"}},"schema":"{\"type\":\"object\"}","deleted":false}"#,
            ),
        ),
        record(
            r#"{"keytype":"DELETE_SUBJECT","subject":"t-value","magic":0}"#,
            Some(r#"{"subject":"t-value","version":1}"#),
        ),
        record(
            r#"{"keytype":"MODE","subject":"j-value","magic":0}"#,
            Some(r#"{"subject":"j-value","mode":"READONLY"}"#),
        ),
        record(r#"{"keytype":"CONTEXT","tenant":"default","context":".b"}"#, Some(r#"{"context":".b"}"#)),
        // Before schemas could be deleted.
        record(
            r#"{"keytype":"SCHEMA","subject":"old","version":1,"magic":0}"#,
            Some(r#"{"subject":"old","version":1,"id":2,"schema":"\"int\""}"#),
        ),
        // Karapace.
        record(r#"{"keytype":"CONFIG","subject":null,"magic":0}"#, Some(r#"{"compatibilityLevel":"NONE"}"#)),
        record(
            r#"{"subject":"k","version":1,"magic":1,"keytype":"SCHEMA"}"#,
            Some(r#"{"subject":"k","version":1,"id":6,"schema":"\"long\"","deleted":false}"#),
        ),
    ]);
    let schema = r#"{"type":"object"}"#;
    let described = json!({
        "subject": "j-value", "version": 4, "id": 5, "schemaType": "JSON", "schema": schema,
        "metadata": { "properties": { "owner": "shop" } },
    });
    bed.expect(&[
        ("GET /subjects", Value::Null, json!(["j-value", "k", "old"])),
        ("GET /subjects?deletedOnly=true", Value::Null, json!(["t-value"])),
        ("GET /subjects/j-value/versions/4", Value::Null, described),
        ("GET /contexts", Value::Null, json!([".", ".b"])),
        ("GET /mode/j-value", Value::Null, json!({ "mode": "READONLY" })),
        ("GET /config", Value::Null, json!({ "compatibilityLevel": "NONE" })),
        ("POST /subjects/t-value/versions", json!({ "schema": "\"bytes\"" }), json!({ "id": 7, "version": 2 })),
    ]);
}

#[test]
fn records_are_written_as_others_read_them() {
    let mut bed = TestBed::default();
    let text = avro_record(&[A]);
    for (line, body) in [
        ("POST /subjects/a/versions", json!({ "schema": text })),
        ("PUT /config/a", json!({ "compatibility": "FULL" })),
        ("PUT /mode", json!({ "mode": "READWRITE" })),
        ("DELETE /subjects/a", Value::Null),
        ("DELETE /subjects/a?permanent=true", Value::Null),
    ] {
        assert_eq!(bed.send(line, &body).status, 200, "{line}");
    }
    let schema = Value::from(canonical(&text));
    let expected = [
        record(
            r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#,
            Some(&format!(r#"{{"subject":"a","version":1,"id":1,"schema":{schema},"deleted":false}}"#)),
        ),
        record(
            r#"{"keytype":"CONFIG","subject":"a","magic":0}"#,
            Some(r#"{"subject":"a","compatibilityLevel":"FULL"}"#),
        ),
        record(r#"{"keytype":"MODE","magic":0}"#, Some(r#"{"mode":"READWRITE"}"#)),
        record(r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0}"#, Some(r#"{"subject":"a","version":1}"#)),
        record(r#"{"keytype":"NOOP","subject":"highest-id","magic":0}"#, Some(r#"{"id":1}"#)),
        record(r#"{"keytype":"CONFIG","subject":"a","magic":0}"#, None),
        record(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, None),
    ];
    assert_eq!(bed.topic, expected);
    assert!(is_noop(&noop().key) && !is_noop(&expected[4].key));
}

#[test]
fn wrong_defaults_are_only_read() {
    let wrong = avro_record(&[r#"{"name": "a", "type": "int", "default": "0"}"#]);
    let mut bed = TestBed::default();
    let value = json!({ "id": 1, "schema": wrong }).to_string();
    bed.apply(vec![record(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(&value))]);
    let body = json!({ "schema": wrong });
    bed.expect(&[
        ("POST /subjects/a/versions", body.clone(), json!({ "id": 1, "version": 1 })),
        ("POST /subjects/b/versions", body.clone(), json!(42201)),
        ("POST /compatibility/subjects/b/versions", body, json!(42201)),
        ("POST /subjects/a/versions", json!({ "schema": avro_record(&[A]) }), json!({ "id": 2, "version": 2 })),
    ]);
    let decoded = bed.registry.parsed(SchemaId(1)).map(|schema| schema.decode(&[14]));
    assert_eq!(decoded, Ok(Ok(json!({ "a": 7 }))));
}

#[test]
fn schemas_that_break_a_rule_are_only_read() {
    let object = |properties: Value| {
        json!({ "type": "object", "properties": properties, "additionalProperties": false }).to_string()
    };
    let (wrong, right) = (object(json!({ "a": { "examples": "one" } })), object(json!({ "a": {}, "b": {} })));
    let mut bed = TestBed::default();
    let value = json!({ "id": 1, "schemaType": "JSON", "schema": wrong }).to_string();
    bed.apply(vec![record(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(&value))]);
    let body = |text: &str| json!({ "schema": text, "schemaType": "JSON" });
    bed.expect(&[
        ("POST /subjects/a/versions", body(&wrong), json!({ "id": 1, "version": 1 })),
        ("POST /subjects/b/versions", body(&wrong), json!(42201)),
        ("POST /subjects/a/versions", body(&right), json!({ "id": 2, "version": 2 })),
    ]);
}

#[test]
fn unknown_fields_are_written_again() {
    let mut bed = TestBed::default();
    let value = r#"{"id":1,"schema":"\"string\"","ruleSet":{"domainRules":[]},"md5":"6g=="}"#;
    bed.apply(vec![record(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(value))]);
    bed.send("DELETE /subjects/a/versions/1", &Value::Null);
    let written = bed.topic.last().and_then(|record| record.value.as_deref()).expect("a value");
    let written: Value = serde_json::from_slice(written).expect("JSON");
    let expected = json!({
        "subject": "a", "version": 1, "id": 1, "schema": "\"string\"", "deleted": true,
        "ruleSet": { "domainRules": [] }, "md5": "6g==",
    });
    assert_eq!(written, expected);
}

#[test]
fn a_key_is_deleted_in_each_form_that_it_has() {
    let mut bed = TestBed::default();
    let other = r#"{"subject":"a","version":1,"magic":1,"keytype":"SCHEMA"}"#;
    bed.apply(vec![record(other, Some(r#"{"id":1,"schema":"\"string\"","deleted":true}"#))]);
    bed.send("DELETE /subjects/a?permanent=true", &Value::Null);
    let deleted: Vec<_> = bed.topic.iter().filter(|record| record.value.is_none()).map(|record| &*record.key).collect();
    assert_eq!(deleted, [other.as_bytes(), br#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#]);
}

#[test]
fn records_that_nobody_understands_change_nothing() {
    let mut registry = Registry::default();
    let (key, value) =
        (r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, r#"{"id":1,"schema":"\"int\""}"#);
    assert_eq!(apply(&mut registry, key, value), Ok(()));
    for (key, value, why) in [
        ("", "{}", "invalid key"),
        (r#"{"keytype":"ASSOC","magic":0}"#, "{}", "ASSOC"),
        (r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":2}"#, value, "SCHEMA"),
        (r#"{"keytype":"SCHEMA","subject":"a","version":0,"magic":1}"#, value, "SCHEMA"),
        (r#"{"keytype":"SCHEMA","subject":":.b:","version":1,"magic":1}"#, value, ":.b:"),
        (key, "{", "invalid value"),
        (key, r#"{"id":-1,"schema":"\"int\""}"#, "the id -1"),
        (key, r#"{"id":1,"schema":"\"int\"","schemaType":"XML"}"#, "AVRO, JSON, PROTOBUF"),
        (
            r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#,
            r#"{"id":1,"schema":"1"}"#,
            "version 1 of subject a",
        ),
        (r#"{"keytype":"MODE","magic":0}"#, r#"{"mode":"FORWARD"}"#, "READWRITE"),
    ] {
        let refused = apply(&mut registry, key, value).expect_err(key);
        assert!(refused.message().contains(why), "{refused} does not name {why}");
    }
    assert!(registry.apply(None, None).is_err());
    assert_eq!(registry.subjects_of(SchemaId(1)), ["a"]);
}

#[test]
fn an_unreadable_record_fails_its_subject_until_it_is_discarded_and_keeps_its_id() {
    let (int, none) = (json!({ "schema": "\"int\"" }), Value::Null);
    let key = r#"{"subject":"a","version":2,"magic":1,"keytype":"SCHEMA"}"#;
    for (value, by_id, next_id) in [(r#"{"id":7,"schema":"<a/>","schemaType":"XML"}"#, 50001, 8), ("{", 40403, 3)] {
        let mut bed = TestBed::default();
        bed.send("POST /subjects/a/versions", &int);
        apply(&mut bed.registry, key, value).expect_err(value);
        bed.topic.push(record(key, Some(value)));
        assert!(bed.registry.trouble().is_some_and(|trouble| trouble.cause.starts_with("a record of subject a")));
        bed.expect(&[
            ("GET /subjects/a/versions/latest", none.clone(), json!(50001)),
            ("POST /subjects/a/versions", int.clone(), json!(50001)),
            ("GET /schemas/ids/7", none.clone(), json!(by_id)),
            ("GET /schemas?latestOnly=true", none.clone(), json!([])),
            ("GET /schemas/ids/1/subjects", none.clone(), json!(["a"])),
            ("POST /subjects/b/versions", int.clone(), json!({ "id": 1, "version": 1 })),
            ("DELETE /unreadable/b", none.clone(), json!(404)),
        ]);
        assert_eq!(bed.send("DELETE /unreadable/a", &none).status, 200);
        assert_eq!(bed.registry.trouble(), None);
        let mut later = TestBed::default();
        later.apply(super::replay::compacted(&bed.topic));
        later.expect(&[
            ("GET /subjects/a/versions", none.clone(), json!([1])),
            ("POST /subjects/c/versions", json!({ "schema": "\"long\"" }), json!({ "id": next_id, "version": 1 })),
        ]);
    }
}

#[test]
fn a_version_with_the_id_of_another_schema_is_reported_but_fails_no_other_version() {
    let mut bed = TestBed::default();
    bed.send("POST /subjects/a/versions", &json!({ "schema": "\"int\"" }));
    let key = r#"{"keytype":"SCHEMA","subject":"b","version":1,"magic":1}"#;
    apply(&mut bed.registry, key, r#"{"id":1,"schema":"\"long\""}"#).expect_err("a has that id");
    bed.expect(&[("POST /subjects/b/versions", json!({ "schema": "\"long\"" }), json!({ "id": 2, "version": 2 }))]);
    assert!(bed.registry.trouble().is_some_and(|trouble| trouble.cause.starts_with("a version of subject b is not")));
    assert_eq!((bed.send("DELETE /unreadable/b", &Value::Null).status, bed.registry.trouble()), (200, None));
}

#[test]
fn unreadable_records_without_a_subject_are_reported_and_unknown_types_are_not() {
    let int = json!({ "schema": "\"int\"" });
    for (key, is_reported, status) in
        [(r#"{"keytype":"ASSOC"}"#, false, 200), ("{", true, 200), (r#"{"keytype":"MODE","magic":0}"#, true, 500)]
    {
        let mut bed = TestBed::default();
        bed.send("POST /subjects/a/versions", &int);
        apply(&mut bed.registry, key, "{}").expect_err(key);
        assert_eq!(bed.registry.trouble().is_some(), is_reported, "{key}");
        assert_eq!(bed.send("POST /subjects/a/versions", &int).status, 200, "{key}");
        assert_eq!(bed.send("POST /subjects/b/versions", &int).status, status, "{key}");
        assert_eq!(bed.send("DELETE /unreadable", &Value::Null).status, if is_reported { 200 } else { 404 }, "{key}");
        assert_eq!((bed.registry.trouble(), bed.send("POST /subjects/b/versions", &int).status), (None, 200), "{key}");
    }
}

#[test]
fn parts_of_records_that_have_no_effect_are_named() {
    let mut registry = Registry::default();
    let mut warning = |key: &str, value: Value| {
        registry
            .apply_record(Some(key.as_bytes()), Some(value.to_string().as_bytes()), Some(5))
            .expect(key)
            .unwrap_or_default()
    };
    let config = r#"{"keytype":"CONFIG","subject":"a","magic":0}"#;
    assert_eq!(warning(config, json!({ "alias": "b", "validateFields": false, "aliasForDeks": null, "ts": 1 })), "");
    let named = warning(config, json!({ "validateFields": true, "compatibilityPolicy": "LENIENT" }));
    assert!(named.ends_with("'a' has unsupported settings: compatibilityPolicy, validateFields"), "{named}");
    let key = |subject: &str| format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":1,"magic":1}}"#);
    let (metadata, md5) = (json!({ "properties": { "__enc__": "true" } }), "/////////////////////w==");
    assert!(
        warning(&key("a"), json!({ "id": 1, "schema": "\"int\"", "metadata": metadata, "md5": md5 }))
            .contains("encrypted")
    );
    assert!(warning(&key("b"), json!({ "id": 1, "schema": "\"int\"" })).contains("rules of version 1 of subject a"));
    let found = TestBed { registry, ..TestBed::default() }.send("GET /subjects/a/versions/1", &Value::Null).body;
    assert_eq!((&found["guid"], &found["ts"]), (&json!(uuid::Uuid::max()), &json!(5)), "the stored GUID is kept");
}

#[test]
fn a_stored_descriptor_is_served_as_text() {
    // Release 0.2.0 has stored it so. It has the message M.
    let descriptor = "Ig4KAU0SCQoBYRgBIAEoBQ==";
    let value = json!({ "id": 1, "schemaType": "PROTOBUF", "schema": descriptor }).to_string();
    let mut bed = TestBed::default();
    bed.apply(vec![record(r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1}"#, Some(&value))]);
    let text = bed.send("GET /schemas/ids/1/schema", &Value::Null).body;
    assert!(text.as_str().is_some_and(|text| text.contains("message M")), "{text}");
    assert_eq!(bed.send("GET /schemas", &Value::Null).body[0]["schema"], text);
    for sent in [json!(descriptor), text.clone()] {
        let found = bed.send("POST /subjects/a/versions", &json!({ "schemaType": "PROTOBUF", "schema": sent })).body;
        assert_eq!((&found["id"], &found["schema"]), (&json!(1), &text));
    }
}

#[test]
fn circles_and_long_chains_of_references_end() {
    let mut registry = Registry::default();
    let mut add = |version: i32, refers_to: i32| {
        let key = format!(r#"{{"keytype":"SCHEMA","subject":"a","version":{version},"magic":1}}"#);
        let reference = json!([{ "name": format!("R{refers_to}"), "subject": "a", "version": refers_to }]);
        let value = json!({ "id": version, "schema": format!("\"{version}\""), "references": reference });
        assert_eq!(apply(&mut registry, &key, &value.to_string()), Ok(()));
    };
    add(1, 2);
    add(2, 1);
    for version in 3..1000 {
        add(version, version + 1);
    }
    for (id, why) in [(1, "is circular"), (3, "exceeds the limit"), (999, "does not exist")] {
        let refused = registry.parsed(SchemaId(id)).expect_err("no schema").message;
        assert!(refused.contains(why), "{refused}");
    }
}

proptest! {
    #[test]
    fn no_request_ends_the_node(
        method in prop::sample::select(vec!["GET", "POST", "PUT", "DELETE"]),
        path in "(/contexts/[:.x]{1,4})?/(subjects|config|mode|schemas/ids|schemas/guids|contexts)(/[:.*x1ä]{1,6}(/versions(/1)?)?)?",
        name in "[:.*xä]{0,6}",
    ) {
        let mut bed = TestBed::default();
        bed.send("POST /subjects/:.x:x/versions", &json!({ "schema": "\"int\"" }));
        let line = format!("{method} {path}?subject={name}&subjectPrefix={name}&aliases=true");
        for body in [json!({ "alias": name }), json!({ "schema": "\"int\"" })] {
            prop_assert!(bed.send(&line, &body).status < 500);
        }
        prop_assert_eq!(bed.registry.ids(), bed.ids);
    }

    #[test]
    fn no_record_ends_the_node(
        kind in prop::sample::select(vec!["SCHEMA", "CONFIG", "MODE", "DELETE_SUBJECT", "CLEAR_SUBJECT", "CONTEXT", "NOOP", "X"]),
        (subject, version, id) in (prop::option::of("(:\\.)?[:.]?.{0,3}"), any::<i32>(), any::<i32>()),
        (text, bytes) in (".{0,9}", prop::collection::vec(any::<u8>(), 0..99)),
    ) {
        let mut registry = Registry::default();
        let _ = registry.apply(Some(&bytes), Some(&bytes));
        let key = json!({ "keytype": kind, "subject": subject, "version": version, "magic": 0 }).to_string();
        let value = json!({ "id": id, "version": version, "schema": text, "mode": "IMPORT" }).to_string();
        let _ = registry.apply(Some(key.as_bytes()), Some(&bytes));
        let _ = apply(&mut registry, &key, &value);
        let _ = registry.parsed(SchemaId(id));
        let _ = registry.decide(&super::request("POST /subjects/new/versions", &json!({ "schema": "\"int\"" })));
        let _ = registry.apply(Some(key.as_bytes()), None);
        prop_assert_eq!(registry.bytes(), 0, "everything is deleted");
    }
}
