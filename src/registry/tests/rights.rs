//! What serializers, and those who manage schemas, may do with which permissions.

use super::*;
use crate::required_rights::Access::{self, Configure, Delete, Read, Write};

fn named(name: &str, field_type: &str) -> String {
    format!(r#"{{"type": "record", "name": "{name}", "fields": [{{"name": "a", "type": "{field_type}"}}]}}"#)
}

/// Returns the body for a record whose field has the type of another record, in version 1 of the subject with that name.
fn importing(name: &str, imported: &str) -> Value {
    json!({ "schema": named(name, imported), "references": [{ "name": imported, "subject": imported, "version": 1 }] })
}

/// `orders-value` imports `Money`, which imports `Cents`. Nothing imports version 2 of `Cents`, or `Secret`.
fn with_imports() -> TestBed {
    let mut bed = TestBed::default();
    for (subject, body) in [
        ("Cents", schema(&named("Cents", "int"))),
        ("Money", importing("Money", "Cents")),
        ("orders-value", importing("Order", "Money")),
        ("Cents", schema(&named("Cents", "long"))),
        ("Secret", schema(&named("Secret", "int"))),
        ("copy-value", schema(&named("Cents", "int"))),
    ] {
        assert_eq!(bed.send(&format!("POST /subjects/{subject}/versions"), &body).status, 200, "{subject}");
    }
    bed
}

/// Returns the permission that a user with only one lacks for a request; `None` if it is allowed.
fn lacks(bed: &TestBed, held: (Access, &str), line: &str, body: &Value) -> Option<(Access, String)> {
    let decided = bed.registry.decide_for(&request(line, body), &|access, name| (access, name) == held);
    decided.err().map(|denied| (denied.access, denied.topic))
}

#[test]
fn each_request_needs_its_own_operation() {
    let (bed, body) = (with_imports(), schema(r#""string""#));
    for (subject, name) in [("orders-value", "orders"), ("Secret", "_schemas:Secret")] {
        for (line, enough) in [
            ("GET /subjects/S/versions/1", &[Read, Write][..]),
            ("GET /config/S", &[Read, Write]),
            ("POST /subjects/S", &[Read, Write]),
            ("POST /compatibility/subjects/S/versions", &[Read, Write]),
            ("POST /subjects/S/versions", &[Write]),
            ("POST /subjects/S/versions?force=true", &[]),
            ("DELETE /subjects/S", &[Delete]),
            ("DELETE /subjects/S/versions/1?permanent=true", &[Delete]),
            ("PUT /config/S", &[Configure]),
            ("DELETE /config/S", &[Configure]),
            ("PUT /mode/S", &[Configure]),
        ] {
            let line = line.replace("/S", &format!("/{subject}"));
            for access in [Read, Write, Delete, Configure] {
                let allowed =
                    [name, "_schemas", "other"].map(|name| lacks(&bed, (access, name), &line, &body).is_none());
                let expected = enough.contains(&access);
                assert_eq!(allowed, [expected, expected, false], "{line} with {access:?}");
            }
        }
    }
}

#[test]
fn the_rights_on_a_topic_cover_the_versions_that_its_schemas_import() {
    let (bed, cents) = (with_imports(), |field_type| schema(&named("Cents", field_type)));
    for access in [Read, Write] {
        for (line, body, is_allowed) in [
            ("GET /subjects/Money/versions/1?deleted=true", NOTHING, true),
            ("GET /subjects/Cents/versions/1", NOTHING, true),
            ("GET /schemas/ids/1", NOTHING, true),
            ("POST /subjects/Cents", cents("int"), true),
            ("POST /subjects/Money", importing("Money", "Cents"), true),
            ("POST /subjects/Money/versions", importing("Money", "Cents"), true),
            ("POST /subjects/orders-value", importing("Order", "Money"), true),
            ("GET /subjects/Cents/versions/2", NOTHING, false),
            ("GET /subjects/Cents/versions/latest", NOTHING, false),
            ("GET /subjects/Cents/versions/3", NOTHING, false),
            ("GET /subjects/Cents/versions", NOTHING, false),
            ("GET /schemas/ids/4", NOTHING, false),
            ("POST /subjects/Cents", cents("long"), false),
            ("POST /subjects/Cents/versions", cents("double"), false),
            ("DELETE /subjects/Money", NOTHING, false),
            ("GET /subjects/Secret/versions/1", NOTHING, false),
            ("GET /subjects/copy-value/versions/1", NOTHING, false),
            ("POST /subjects/orders-value", importing("Order", "Secret"), false),
            ("POST /subjects/Money", importing("Money", "Secret"), false),
        ] {
            assert_eq!(lacks(&bed, (access, "orders"), line, &body).is_none(), is_allowed, "{line} with {access:?}");
        }
    }
    let register =
        |held, imported| lacks(&bed, held, "POST /subjects/orders-value/versions", &importing("Order", imported));
    assert_eq!(register((Write, "orders"), "Cents"), None);
    assert_eq!(register((Write, "orders"), "Secret"), Some((Read, "_schemas:Secret".to_owned())));
    assert!(lacks(&bed, (Read, "other"), "GET /subjects/Money/versions/1", &NOTHING).is_some());
    let shared =
        |field_type| lacks(&bed, (Read, "_schemas:Cents"), "POST /subjects/Cents/versions", &cents(field_type));
    assert_eq!(["long", "double"].map(shared), [None, Some((Write, "_schemas:Cents".to_owned()))]);
}
