//! The whole of what responses say about a schema: its GUID, metadata and rules.

use super::{NOTHING, TestBed, schema};
use crate::wire::Identifier;
use serde_json::{Value, json};
use uuid::Uuid;

/// The output of `printf '"string"' | md5sum`.
const GUID: &str = "095d71cf-1255-6b9d-5e33-0ad575b3df5d";

fn rules(names: &[&str]) -> Value {
    json!({ "domainRules": names.iter().map(|name| json!({ "name": name, "type": "CEL" })).collect::<Vec<_>>() })
}

#[test]
fn a_schema_has_its_guid_on_every_route() {
    let mut bed = TestBed::default();
    let described = json!({ "guid": GUID, "schemaType": "AVRO", "schema": "\"string\"" });
    let with = |more: Value| crate::contract::merge(Some(described.clone()), Some(more)).expect("both exist");
    let version = with(json!({ "subject": "t-value", "version": 1, "id": 1, "deleted": false }));
    for (line, expected) in [
        ("POST /subjects/t-value/versions", with(json!({ "id": 1, "version": 1 }))),
        ("POST /subjects/t-value/versions", with(json!({ "id": 1, "version": 1 }))),
        ("POST /subjects/t-value", version.clone()),
        ("GET /subjects/t-value/versions/1", version.clone()),
        ("GET /schemas", json!([version])),
        ("GET /schemas/ids/1", described.clone()),
        ("POST /subjects/:.eu:u/versions", with(json!({ "id": 1, "version": 1 }))),
        (&format!("GET /schemas/guids/{GUID}"), described.clone()),
        (
            &format!("GET /schemas/guids/{GUID}/ids"),
            json!([{ "context": ".", "id": 1 }, { "context": ".eu", "id": 1 }]),
        ),
    ] {
        assert_eq!(bed.send(line, &schema("\"string\"")).body, expected, "{line}");
    }
    assert!(bed.ids.allowed("t", false).contains(Identifier::Guid(Uuid::try_parse(GUID).expect("valid"))));
    for subject in ["t-value", ":.eu:u"] {
        bed.send(&format!("DELETE /subjects/{subject}"), &NOTHING);
        bed.send(&format!("DELETE /subjects/{subject}?permanent=true"), &NOTHING);
    }
    bed.expect(&[
        (&format!("GET /schemas/guids/{GUID}"), NOTHING, json!(40403)),
        ("GET /schemas/guids/1", NOTHING, json!(40403)),
    ]);
}

#[test]
fn a_descriptor_is_served_as_text_with_the_options_of_its_references() {
    let options = r#"syntax = "proto3"; import "google/protobuf/descriptor.proto";
        extend google.protobuf.FieldOptions { string secret = 50000; }"#;
    let references = json!([{ "name": "options.proto", "subject": "options", "version": 1 }]);
    let body = |text: &Value| json!({ "schemaType": "PROTOBUF", "schema": text, "references": references });
    let with_options = || {
        let mut bed = TestBed::default();
        bed.send("POST /subjects/options/versions", &json!({ "schemaType": "PROTOBUF", "schema": options }));
        bed
    };
    for (field, shown) in [("int32 a = 1;", "int32 a = 1;"), (r#"int32 a = 1 [(secret) = "x"];"#, "secret) = \"x\"")] {
        let source = json!(format!(r#"syntax = "proto3"; import "options.proto"; message M {{ {field} }}"#));
        let descriptor =
            with_options().send("POST /subjects/s/versions?format=serialized", &body(&source)).body["schema"].clone();
        assert!(descriptor.as_str().is_some_and(|text| !text.contains(' ')), "{descriptor}");

        let mut bed = with_options();
        let registered = bed.send("POST /subjects/s/versions", &body(&descriptor)).body;
        let text = &registered["schema"];
        assert!(text.as_str().is_some_and(|text| text.contains(shown)), "{registered}");
        let by_guid = format!("GET /schemas/guids/{}", registered["guid"].as_str().expect("a GUID"));
        for line in ["GET /schemas/ids/2", "GET /subjects/s/versions/1", &by_guid] {
            assert_eq!(&bed.send(line, &NOTHING).body["schema"], text, "{line}");
        }
        assert_eq!(bed.send("GET /schemas/ids/2/schema?format=serialized", &NOTHING).body, descriptor);
        for sent in [text, &source, &descriptor] {
            assert_eq!(bed.send("POST /subjects/s/versions", &body(sent)).body, registered, "{sent}");
        }
    }
}

#[test]
fn the_answer_to_a_registration_has_the_rules_that_the_client_did_not_send() {
    let mut bed = TestBed::default();
    let contract =
        json!({ "schema": "\"int\"", "ruleSet": rules(&["a"]), "metadata": { "properties": { "owner": "x" } } });
    let first = bed.send("POST /subjects/s/versions", &contract).body;
    assert_eq!(bed.send("POST /subjects/s/versions", &schema("\"int\"")).body, first);
    let second = bed.send("POST /subjects/s/versions", &schema("\"long\"")).body;
    assert_eq!((&second["ruleSet"], &second["metadata"]), (&contract["ruleSet"], &contract["metadata"]));
    assert_eq!(second["guid"], bed.send("GET /schemas/ids/2", &NOTHING).body["guid"]);
    bed.send("POST /subjects/plain/versions", &schema("\"int\""));
    assert_eq!(bed.send("GET /schemas?ruleType=CEL", &NOTHING).body.as_array().map(Vec::len), Some(2));
}

#[test]
fn defaults_and_overrides_are_merged_into_new_versions() {
    let mut bed = TestBed::default();
    let properties = |value: Value| json!({ "properties": value });
    bed.send("POST /subjects/s/versions", &schema("\"int\""));
    bed.send(
        "PUT /config",
        &json!({ "overrideRuleSet": rules(&["last"]), "overrideMetadata": properties(json!({ "a": "3" })) }),
    );
    bed.send(
        "PUT /config/s",
        &json!({ "defaultRuleSet": rules(&["first"]), "defaultMetadata": properties(json!({ "b": "1", "c": "1" })) }),
    );
    let own = json!({ "schema": "\"int\"", "ruleSet": rules(&["own"]), "metadata": properties(json!({ "a": "2", "b": "2" })) });
    for (line, body) in
        [("POST /subjects/s/versions", &own), ("POST /subjects/s/versions", &own), ("POST /subjects/s", &own)]
    {
        let found = bed.send(line, body).body;
        assert_eq!((&found["version"], &found["ruleSet"]), (&json!(2), &rules(&["first", "own", "last"])), "{line}");
        assert_eq!(found["metadata"], properties(json!({ "a": "3", "b": "2", "c": "1" })));
    }
    // A serializer that knows nothing of the rules gets them, and adds no version each time that it starts.
    let versions = [(); 3].map(|()| bed.send("POST /subjects/s/versions", &schema("\"int\"")).body["version"].clone());
    assert_eq!(versions, [2, 2, 2]);
    let config = bed.send("GET /config/s?defaultToGlobal=true", &NOTHING).body;
    assert_eq!((&config["defaultRuleSet"], &config["overrideRuleSet"]), (&rules(&["first"]), &rules(&["last"])));
    bed.expect(&[
        ("PUT /config", json!({ "defaultRuleSet": rules(&["a", "a"]) }), json!(42210)),
        ("PUT /config", json!({ "defaultMetadata": properties(json!({ "a": "a".repeat(70_000) })) }), json!(422)),
    ]);
}

#[test]
fn an_old_schema_can_become_the_latest_version_again() {
    let stating =
        |version: &str| json!({ "schema": "\"int\"", "metadata": { "properties": { "confluent:version": version } } });
    let is = |id: i32, version: i32| json!({ "id": id, "version": version });
    let as_latest = json!({ "schema": "\"int\"", "version": -1 });
    let mut bed = TestBed::default();
    bed.expect(&[
        ("POST /subjects/s/versions", schema("\"int\""), is(1, 1)),
        ("POST /subjects/s/versions", schema("\"string\""), json!(40901)),
        ("POST /subjects/s/versions?force=true", schema("\"bytes\""), is(2, 2)),
        ("POST /subjects/s/versions?force=true", as_latest.clone(), is(3, 3)),
        ("POST /subjects/s/versions", as_latest, is(3, 3)),
        ("POST /subjects/s/versions", stating("4"), is(4, 4)),
        ("POST /subjects/s/versions", stating("4"), is(4, 4)),
        ("POST /subjects/s/versions", stating("3"), is(3, 3)),
    ]);
}

#[test]
fn what_is_not_supported_is_refused_by_its_name() {
    let mut bed = TestBed::default();
    bed.send(
        "POST /subjects/p/versions",
        &json!({ "schema": "syntax = \"proto3\"; message M {}", "schemaType": "PROTOBUF" }),
    );
    for (line, body, status, name) in [
        ("GET /schemas/ids/1?findTags=*", NOTHING, 422, "findTags"),
        ("GET /schemas/ids/1?format=ignore_extensions", NOTHING, 422, "format=ignore_extensions"),
        ("POST /subjects/a/versions?format=logical", schema("ROW<a INT>"), 422, "format=logical"),
        ("GET /schemas?resourceType=topic", NOTHING, 422, "resourceType"),
        ("POST /subjects/p/versions/1/tags", json!({}), 422, "tags"),
        ("POST /subjects/p/versions", json!({ "schemaTagsToAdd": [{}] }), 422, "schemaTagsToAdd"),
        ("PUT /config", json!({ "validateFields": true }), 422, "validateFields"),
        ("PUT /config", json!({ "compatibilityPolicy": "LENIENT" }), 422, "compatibilityPolicy"),
        ("PUT /config/a", json!({ "aliasForDeks": "b" }), 422, "aliasForDeks"),
        ("GET /exporters", NOTHING, 404, "/exporters"),
        ("GET /dek-registry/v1/keks", NOTHING, 404, "/dek-registry"),
        ("POST /associations", NOTHING, 404, "/associations"),
        ("POST /associations:batchGet", NOTHING, 404, "/associations:batchGet"),
    ] {
        let answer = bed.send(line, &body);
        let message = answer.body["message"].as_str().unwrap_or_default();
        assert!(
            answer.status == status && message.contains("not support") && message.contains(name),
            "{line}: {answer:?}"
        );
    }
    assert_eq!(bed.send("PUT /config", &json!({ "validateFields": false })).body["validateFields"], false);
}

#[test]
fn a_body_is_limited_by_what_it_becomes_in_memory() {
    let mut bed = TestBed::default();
    let objects = json!({ "other": vec![json!({ "a": 0 }); 25_000] });
    for (line, body) in [
        ("POST /subjects/s", json!({ "schema": "\"int\"", "metadata": objects })),
        ("PUT /config", json!({ "defaultMetadata": objects })),
        ("PUT /mode", json!({ "mode": "READONLY", "other": objects })),
    ] {
        assert_eq!(bed.send(line, &body).status, 413, "{line}");
    }
    let as_text = json!({ "schema": "\"int\"", "metadata": { "properties": { "a": objects.to_string() } } });
    assert_eq!(bed.send("POST /subjects/s/versions", &as_text).status, 200);
}
