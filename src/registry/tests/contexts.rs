//! Contexts and aliases, and the permissions for them.

use super::{NOTHING, TestBed, request, schema};
use crate::required_rights::Access;
use crate::wire::Identifier;
use crate::{Decision, SchemaId};
use serde_json::{Value, json};

const INT: &str = "\"int\"";
const STRING: &str = "\"string\"";

fn registered(id: i32, version: i32) -> Value {
    json!({ "id": id, "version": version })
}

fn first_of(subject: &str, id: i32, text: &str) -> Value {
    json!({ "subject": subject, "version": 1, "id": id, "schema": text })
}

/// Returns a registry in which the id 1 has two meanings.
fn two_contexts() -> TestBed {
    let mut bed = TestBed::default();
    bed.expect(&[
        ("POST /subjects/a-value/versions", schema(INT), registered(1, 1)),
        ("POST /contexts/.eu/subjects/b-value/versions", schema(STRING), registered(1, 1)),
    ]);
    bed
}

#[test]
fn each_context_has_its_own_subjects_and_ids() {
    let in_eu = json!({ "subject": ":.eu:b-value", "version": 1, "schema": STRING });
    two_contexts().expect(&[
        ("POST /subjects/:.eu:a-value/versions", schema(INT), registered(2, 1)),
        ("GET /contexts", NOTHING, json!([".", ".eu"])),
        ("GET /contexts?contextPrefix=.e", NOTHING, json!([".eu"])),
        ("GET /subjects", NOTHING, json!([":.eu:a-value", ":.eu:b-value", "a-value"])),
        ("GET /subjects?subjectPrefix=", NOTHING, json!(["a-value"])),
        ("GET /subjects?subjectPrefix=:*:a", NOTHING, json!([":.eu:a-value", "a-value"])),
        ("GET /contexts/eu/subjects?subjectPrefix=b", NOTHING, json!([":.eu:b-value"])),
        ("GET /contexts/./subjects", NOTHING, json!(["a-value"])),
        ("GET /schemas", NOTHING, json!([first_of("a-value", 1, INT)])),
        ("GET /contexts/.eu/schemas?offset=1", NOTHING, json!([first_of(":.eu:b-value", 1, STRING)])),
        ("GET /schemas/ids/1", NOTHING, json!({ "schema": INT })),
        ("GET /schemas/ids/2", NOTHING, json!(40403)),
        ("GET /schemas/ids/1?subject=:.eu&fetchMaxId=true", NOTHING, json!({ "schema": STRING, "maxId": 2 })),
        ("GET /contexts/.eu/schemas/ids/1/subjects", NOTHING, json!([":.eu:b-value"])),
        // A subject without a context is also searched in the others.
        ("GET /schemas/ids/1?subject=b-value", NOTHING, in_eu),
        ("GET /subjects/b-value/versions/latest", NOTHING, first_of(":.eu:b-value", 1, STRING)),
        ("POST /subjects/b-value", schema(STRING), first_of(":.eu:b-value", 1, STRING)),
        ("GET /subjects/:.us:b-value/versions/latest", NOTHING, json!(40401)),
        ("POST /subjects/:.__GLOBAL:a/versions", schema(INT), json!(42208)),
    ]);
}

#[test]
fn only_an_empty_context_is_deleted_and_its_ids_are_not_reused() {
    let mut bed = two_contexts();
    bed.expect(&[
        ("DELETE /subjects/:.eu:b-value", NOTHING, json!([1])),
        ("DELETE /contexts/.eu", NOTHING, json!(42211)),
        ("DELETE /subjects/:.eu:b-value?permanent=true", NOTHING, json!([1])),
    ]);
    assert_eq!(bed.send("DELETE /contexts/:.eu:", &NOTHING).status, 204);
    bed.expect(&[
        ("GET /contexts", NOTHING, json!(["."])),
        ("POST /subjects/:.eu:c/versions", schema(INT), registered(2, 1)),
    ]);
    let key = br#"{"keytype":"CONTEXT","tenant":"default","context":".eu","magic":0}"#;
    assert_eq!(bed.topic.iter().filter(|record| record.key == key).count(), 3);
}

#[test]
fn settings_are_inherited_from_the_context_and_then_from_the_global_one() {
    let (set, level) =
        (|name: &str| json!({ "compatibility": name }), |name: &str| json!({ "compatibilityLevel": name }));
    let mode = |name: &str| json!({ "mode": name });
    two_contexts().expect(&[
        ("PUT /config", set("NONE"), set("NONE")),
        ("POST /subjects/:.eu:b-value/versions", schema(INT), json!(40901)),
        ("PUT /config/:.__GLOBAL:", set("FULL"), set("FULL")),
        ("GET /config/:.eu:b-value?defaultToGlobal=true", NOTHING, level("FULL")),
        ("GET /contexts/.eu/config", NOTHING, json!(40408)),
        ("PUT /contexts/.eu/config", set("NONE"), set("NONE")),
        ("POST /subjects/:.eu:b-value/versions", schema(INT), registered(2, 2)),
        ("PUT /mode/:.eu:", mode("IMPORT"), json!(42205)),
        ("PUT /mode/:.us:", mode("IMPORT"), mode("IMPORT")),
        ("POST /subjects/:.us:a/versions", json!({ "schema": STRING, "id": 1 }), registered(1, 1)),
        ("PUT /mode/:.us:a", mode("READONLY"), mode("READONLY")),
        ("DELETE /mode/:.us:?recursive=true", NOTHING, mode("IMPORT")),
        ("GET /mode/:.us:a", NOTHING, json!(40409)),
        ("PUT /mode", mode("READONLY_OVERRIDE"), mode("READONLY_OVERRIDE")),
        ("DELETE /subjects/:.eu:b-value", NOTHING, json!(42205)),
    ]);
}

#[test]
fn a_reference_points_into_the_context_of_its_schema() {
    let part =
        |kind: &str| schema(&format!(r#"{{"type":"record","name":"P","fields":[{{"name":"x","type":"{kind}"}}]}}"#));
    let whole = |subject: &str| {
        let references = json!([{ "name": "P", "subject": subject, "version": 1 }]);
        json!({ "schema": r#"{"type":"array","items":"P"}"#, "references": references })
    };
    let mut bed = TestBed::default();
    bed.expect(&[
        ("POST /subjects/part/versions", part("int"), registered(1, 1)),
        ("POST /subjects/:.eu:t-value/versions", whole("part"), json!(42201)),
        ("POST /subjects/:.eu:part/versions", part("boolean"), registered(1, 1)),
        ("POST /subjects/:.eu:t-value/versions", whole("part"), registered(2, 1)),
        ("POST /subjects/:.eu:u-value/versions", whole(":.:part"), registered(3, 1)),
        ("GET /subjects/:.eu:part/versions/1/referencedby", NOTHING, json!([2])),
        ("DELETE /subjects/part", NOTHING, json!(42206)),
    ]);
    let found = bed.send("GET /subjects/:.eu:t-value/versions/1?referenceFormat=qualified", &NOTHING).body;
    assert_eq!(found["references"][0]["subject"], ":.eu:part");
    let decoded = |id, topic| {
        let keys = bed.registry.identified(Identifier::Id(id), Some(topic));
        bed.registry.parsed_by_key(&keys[0]).expect("valid").decode(&[2, 0, 0])
    };
    assert_eq!([decoded(2, "t"), decoded(3, "u")], [Ok(json!([{ "x": false }])), Ok(json!([{ "x": 0 }]))]);
    assert!(bed.registry.identified(Identifier::Id(2), Some("u")).is_empty());
}

#[test]
fn an_alias_stands_for_its_subject() {
    let alias = |target: &str| json!({ "alias": target });
    let set = |target: &str| json!({ "alias": target, "compatibility": "BACKWARD" });
    let mut with_alias = first_of("a-value", 1, INT);
    with_alias["aliases"] = json!(["s-value"]);
    let mut bed = two_contexts();
    bed.expect(&[
        ("PUT /config/s-value", alias("a-value"), set("a-value")),
        ("GET /config/s-value", NOTHING, json!({ "alias": "a-value", "compatibilityLevel": "BACKWARD" })),
        ("GET /subjects/s-value/versions/1", NOTHING, first_of("a-value", 1, INT)),
        ("GET /schemas?aliases=true&subjectPrefix=s", NOTHING, json!([with_alias])),
        ("POST /subjects/s-value/versions", schema(STRING), json!(40901)),
        ("POST /compatibility/subjects/s-value/versions", schema(STRING), json!({ "is_compatible": false })),
        ("POST /subjects/s-value/versions", schema("\"long\""), registered(2, 2)),
        ("GET /subjects?subjectPrefix=", NOTHING, json!(["a-value"])),
        ("PUT /config/:.eu:e-value", alias("b-value"), set("b-value")),
        ("GET /schemas/ids/1/schema?subject=e-value", NOTHING, json!(STRING)),
        ("PUT /config", alias("a-value"), json!(42208)),
        ("PUT /config/x", alias(":.eu:"), json!(42208)),
    ]);
    assert_eq!([bed.ids.of("s", false), bed.ids.of("e", false)], [&[1, 2][..], &[1]]);
    bed.expect(&[
        ("PUT /config/s-value", alias(""), json!({ "compatibility": "BACKWARD" })),
        ("GET /subjects/s-value/versions", NOTHING, json!(40401)),
    ]);
    assert!(bed.ids.of("s", false).is_empty());
}

#[test]
fn neither_an_alias_nor_a_context_grants_permissions() {
    let mut bed = two_contexts();
    bed.send("PUT /config/mine-value", &json!({ "alias": "a-value" }));
    let [of_a, of_b] = ["a-value", "b-value"].map(|subject| {
        let found = bed.send(&format!("GET /subjects/{subject}/versions/1"), &NOTHING).body;
        format!("GET /schemas/guids/{}", found["guid"].as_str().expect("a GUID"))
    });
    let ask = |topics: &[&str], line: &str| {
        let decided =
            bed.registry.decide_for(&request(line, &schema(INT)), &|_: Access, topic| topics.contains(&topic));
        match decided.map_err(|denied| denied.topic)? {
            Decision::Answer(answer) | Decision::Write { answer, .. } => Ok(answer.body),
        }
    };
    let needs = |topic: &str| Err::<Value, _>(topic.to_owned());
    for line in
        ["GET /subjects/mine-value/versions/1", "POST /subjects/mine-value/versions", "DELETE /subjects/mine-value"]
    {
        assert_eq!([ask(&["mine"], line), ask(&["a"], line)], [needs("a"), needs("mine")], "{line}");
        assert!(ask(&["mine", "a"], line).is_ok(), "{line}");
    }
    for line in [
        "GET /schemas/ids/1",
        "GET /schemas/ids/1?subject=mine-value",
        "GET /contexts/.eu/config",
        "DELETE /contexts/.eu",
        &of_a,
        &format!("{of_b}/ids"),
    ] {
        assert_eq!(ask(&["b", "mine"], line), needs("_schemas"), "{line}");
    }
    for line in ["GET /schemas/ids/1?subject=b-value", "GET /contexts/.eu/schemas/ids/1?subject=hidden", &of_b] {
        assert_eq!(ask(&["b"], line).map(|found| found["schema"].clone()), Ok(json!(STRING)), "{line}");
        assert_eq!(ask(&["a"], line), needs("_schemas"), "{line}");
    }
    assert_eq!(ask(&["b"], "GET /subjects"), Ok(json!([":.eu:b-value"])));
    assert_eq!(bed.registry.subjects_of(SchemaId(1)), ["a-value"]);
}
