//! Whoever reads the topic knows the same as the registry that has written it.

use super::{A, B_WITH_DEFAULT, TestBed, avro_record, request};
use crate::{Decision, Registry, TopicRecord};
use proptest::prelude::*;
use proptest::sample::select;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const SUBJECTS: [&str; 5] = ["a", "b-value", "c-key", ":.x:a", ":.x:b-value"];

/// Returns what compaction leaves of a topic: the last record of each key, if it has a value.
pub(super) fn compacted(topic: &[TopicRecord]) -> Vec<TopicRecord> {
    let last: BTreeMap<&[u8], usize> = topic.iter().enumerate().map(|(at, record)| (&*record.key, at)).collect();
    let kept = topic.iter().enumerate().filter(|(at, record)| last[&*record.key] == *at && record.value.is_some());
    kept.map(|(_, record)| record.clone()).collect()
}

fn read(topic: &[TopicRecord]) -> Registry {
    let mut registry = Registry::default();
    for TopicRecord { key, value } in topic {
        assert_eq!(registry.apply(Some(key), value.as_deref()), Ok(()));
    }
    registry
}

/// Asks a registry for everything that it knows.
pub(super) fn answers(registry: &Registry) -> Vec<Decision> {
    let of_subjects = SUBJECTS.iter().flat_map(|subject| {
        ["config", "mode", "subjects"].map(|kind| match kind {
            "subjects" => format!("GET /subjects/{subject}/versions?deleted=true"),
            _ => format!("GET /{kind}/{subject}"),
        })
    });
    let of_ids = (1..20).flat_map(|id| {
        ["?fetchMaxId=true", "?fetchMaxId=true&subject=:.x:", "/versions?deleted=true"]
            .map(|rest| format!("GET /schemas/ids/{id}{rest}"))
    });
    let lines =
        ["GET /schemas?deleted=true&subjectPrefix=:*:&aliases=true", "GET /contexts", "GET /config", "GET /mode"]
            .map(str::to_owned);
    let mut answers: Vec<_> = lines
        .into_iter()
        .chain(of_subjects)
        .chain(of_ids)
        .map(|line| registry.decide(&request(&line, &Value::Null)))
        .collect();
    for subject in SUBJECTS {
        let body = json!({ "schema": "\"double\"" });
        answers.push(registry.decide(&request(&format!("POST /subjects/{subject}/versions"), &body)));
    }
    answers
}

/// Returns a request that may change something.
pub(super) fn change() -> impl Strategy<Value = (String, Value)> {
    let records = [avro_record(&[A]), avro_record(&[A, B_WITH_DEFAULT])];
    let schemas: Vec<String> = records.into_iter().chain(["\"string\"", "\"int\""].map(str::to_owned)).collect();
    let place = || prop::option::weighted(0.3, 1..9_i32);
    let register =
        (select(SUBJECTS.to_vec()), select(schemas), place(), place()).prop_map(|(subject, text, id, version)| {
            (format!("POST /subjects/{subject}/versions"), json!({ "schema": text, "id": id, "version": version }))
        });
    let delete = (select(SUBJECTS.to_vec()), place(), any::<bool>()).prop_map(|(subject, version, is_permanent)| {
        let version = version.map(|version| format!("/versions/{version}")).unwrap_or_default();
        (format!("DELETE /subjects/{subject}{version}?permanent={is_permanent}"), Value::Null)
    });
    let settings = vec![
        ("config", json!({ "compatibility": "NONE" })),
        ("config", json!({ "compatibility": "FULL", "normalize": true })),
        ("config", json!({ "alias": "a" })),
        ("config", json!({ "alias": ":.:c-key" })),
        ("config", json!({ "overrideMetadata": { "properties": { "owner": "x" } } })),
        ("mode", json!({ "mode": "IMPORT" })),
        ("mode", json!({ "mode": "READWRITE" })),
        ("mode", json!({ "mode": null })),
    ];
    let set = (select(vec!["", "/a", "/b-value", "/:.x:", "/:.x:b-value"]), select(settings))
        .prop_map(|(subject, (kind, body))| (format!("PUT /{kind}{subject}?force=true"), body));
    let reset = (select(vec!["config", "mode"]), select(vec!["", "/a", "/b-value", "/:.x:", "/:.x:b-value"]))
        .prop_map(|(kind, subject)| (format!("DELETE /{kind}{subject}"), Value::Null));
    prop_oneof![6 => register, 4 => delete, 3 => set, 1 => reset, 1 => Just(("DELETE /contexts/.x".to_owned(), Value::Null))]
}

/// Returns records that another registry has written, with keys that it writes in its own way.
fn foreign_topic() -> Vec<TopicRecord> {
    let record = |key: &str, value: &str| TopicRecord { key: key.into(), value: Some(value.into()) };
    vec![
        record(r#"{"keytype":"CONFIG","subject":null,"magic":0}"#, r#"{"compatibilityLevel":"NONE"}"#),
        record(r#"{"subject":"a","version":1,"magic":1,"keytype":"SCHEMA"}"#, r#"{"id":3,"schema":"\"int\""}"#),
    ]
}

#[test]
fn a_deletion_that_was_cut_short_can_be_repeated() {
    let mut bed = TestBed::default();
    for text in ["\"int\"", "\"long\"", "\"double\""] {
        assert_eq!(bed.send("POST /subjects/a/versions", &json!({ "schema": text })).status, 200);
    }
    bed.send("PUT /config/a", &json!({ "compatibility": "NONE" }));
    bed.send("DELETE /subjects/a", &Value::Null);
    let line = "DELETE /subjects/a?permanent=true";
    let Decision::Write { records, .. } = bed.registry.decide(&request(line, &Value::Null)) else {
        panic!("nothing is deleted")
    };
    for written in 0..records.len() {
        let mut bed = TestBed { registry: read(&bed.topic), ..TestBed::default() };
        bed.apply(records[..written].to_vec());
        assert_eq!(bed.send(line, &Value::Null).status, 200, "after {written} records");
        bed.expect(&[
            ("GET /subjects?deleted=true", Value::Null, json!([])),
            ("GET /config/a", Value::Null, json!(40408)),
            ("POST /subjects/a/versions", json!({ "schema": "\"string\"" }), json!({ "id": 4, "version": 1 })),
        ]);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(100))]

    #[test]
    fn every_reader_knows_the_same(changes in prop::collection::vec(change(), 1..40), is_taken_over in any::<bool>()) {
        let mut bed = TestBed::default();
        if is_taken_over {
            bed.apply(foreign_topic());
        }
        for (line, body) in &changes {
            bed.send(line, body);
        }
        let (all, left) = (read(&bed.topic), read(&compacted(&bed.topic)));
        let expected = answers(&bed.registry);
        for reader in [&all, &left] {
            prop_assert_eq!(&answers(reader), &expected);
            prop_assert_eq!(&reader.ids(), &bed.ids);
            for context in ["", ":.x:"] {
                prop_assert_eq!(reader.schemas.highest_id(context), bed.registry.schemas.highest_id(context));
            }
            prop_assert_eq!(reader.bytes(), bed.registry.bytes());
        }
    }
}
