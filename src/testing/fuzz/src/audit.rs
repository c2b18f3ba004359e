//! The targets and the seeds for the JSON that the audit log reads.

use crate::registry::request;
use coreline_audit::{Status, schema_records};
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch::BatchBuilder;
use coreline_registry::{Decision, Registry};

const KEY: &str = r#"{"keytype":"SCHEMA","subject":"s","version":1,"magic":1}"#;
const VALUE: &str = r#"{"id":1,"schema":"\"int\""}"#;

/// Gives a record of `_schemas` to the audit log and to a registry. The input is `KEY|VALUE`, or the key of a tombstone.
///
/// # Panics
/// If the registry deletes a version, and the audit log says nothing, or that one was registered.
pub(crate) fn schema_record(data: &[u8]) {
    let mut parts = data.splitn(2, |byte| *byte == b'|');
    let (key, value) = (parts.next(), parts.next());
    let batch = BatchBuilder::default().push(0, key, value).build(Offset(0), LeaderEpoch(-1));
    let changes = schema_records::changes_of(&batch, Status::Done);

    let read = request("GET /subjects/s/versions/1", "").expect("a request");
    let has_version =
        |registry: &Registry| matches!(registry.decide(&read), Decision::Answer(answer) if answer.status != 404);
    let mut registry = Registry::default();
    assert_eq!(registry.apply(Some(KEY.as_bytes()), Some(VALUE.as_bytes())), Ok(()));
    assert!(has_version(&registry));
    if registry.apply(key, value).is_ok() && !has_version(&registry) {
        assert!(changes.all().iter().any(|change| change.action != schema_records::REGISTERED), "{changes:?}");
    }
}

pub(crate) fn schema_record_seeds() -> Vec<Vec<u8>> {
    let deleted = format!(r#"{KEY}|{{"id":1,"schema":"\"int\"","deleted":true,"mode":7}}"#);
    let others = [
        r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}|{"subject":"s","version":1}"#,
        r#"{"keytype":"CONFIG","subject":"s","magic":0}|{"compatibilityLevel":"NONE"}"#,
        r#"{"keytype":"MODE","subject":null,"magic":0}|{"mode":"READONLY"}"#,
    ];
    [KEY, &format!("{KEY}|{VALUE}"), &deleted].into_iter().chain(others).map(Vec::from).collect()
}

pub(crate) fn event_seeds() -> Vec<Vec<u8>> {
    let change = r#"{"time":1769860804000,"message":"records deleted","status_id":1,"api":{"operation":"DeleteRecords"},
"metadata":{"event_code":"change","uid":"2-00000000000000ab-7"},"actor":{"user":{"name":"a\nb\u001b[2J"}},
"resources":[{"type":"topic","name":"orders"}],"src_endpoint":{"ip":"10.0.0.7"},"unmapped":{"node_id":2,"details":"partition 0"}}"#;
    let login = r#"{"time":-9000000000000000000,"status_id":2,"status_code":"X","count":3,"user":{"name":"é"},"auth_protocol":"TLS"}"#;
    vec![change.into(), login.into()]
}
