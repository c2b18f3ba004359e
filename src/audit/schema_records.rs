//! Changes of schemas. Besides the REST interface, `coreline schema` and registries that run elsewhere make them by writing to
//! `_schemas`, so the broker reads them from the records of such clients.

use crate::changes::Changes;
use crate::event::{Action, Status, Verb};
use coreline_formats::log::batch::{for_each_record, parse_header};
use serde::Deserialize;
use serde_json::from_slice;

/// A subject gets a version.
pub const REGISTERED: Action = Action::new(Verb::Create, "subject", "schema registered");
/// A subject loses versions.
pub const DELETED: Action = Action::new(Verb::Delete, "subject", "schema deleted");
/// The compatibility level or the mode changes. The name of the resource is empty for the whole registry.
pub const CONFIGURED: Action = Action::new(Verb::Update, "subject", "schema settings changed");
/// Any other change.
pub const OTHER: Action = Action::new(Verb::Update, "subject", "schema registry changed");

/// The most bytes of a batch's records that are read.
const RECORD_BYTES_MAX: usize = 16 << 20;

#[derive(Deserialize)]
struct Key {
    keytype: String,
    subject: Option<String>,
    version: Option<i64>,
}

// Each type of value has only its own field. The registry ignores the others, so they must not make a value unreadable here.
#[derive(Deserialize)]
struct Schema {
    deleted: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Config {
    compatibility_level: Option<String>,
}

#[derive(Deserialize)]
struct Mode {
    mode: Option<String>,
}

/// Returns the changes that a batch makes. This can take milliseconds.
pub fn changes_of(batch: &[u8], status: Status) -> Changes {
    let mut changes = Changes::default();
    let read = parse_header(batch).and_then(|header| {
        for_each_record(&header, batch, RECORD_BYTES_MAX, |record| {
            if let Some((action, subject, details)) = change_of(record.key.unwrap_or_default(), record.value) {
                changes.add(action, &subject, status, details);
            }
        })
    });
    if read.is_err() {
        changes.add(OTHER, "", status, "a batch that is too large to describe");
    }
    changes
}

fn change_of(key: &[u8], value: Option<&[u8]>) -> Option<(Action, String, String)> {
    let Ok(Key { keytype, subject, version }) = from_slice::<Key>(key) else {
        return Some((OTHER, String::new(), "a record with an invalid key".to_owned()));
    };
    let version = version.unwrap_or_default();
    let (action, details) = match (keytype.as_str(), value) {
        ("SCHEMA", None) => (DELETED, format!("version {version} permanently")),
        ("SCHEMA", Some(value)) => match from_slice::<Schema>(value) {
            Ok(Schema { deleted: Some(true) }) => (DELETED, format!("version {version}")),
            Ok(_) => (REGISTERED, format!("version {version}")),
            Err(_) => (OTHER, format!("version {version} with an invalid value")),
        },
        ("DELETE_SUBJECT", Some(_)) => (DELETED, "all versions".to_owned()),
        ("CLEAR_SUBJECT", Some(_)) => (DELETED, "all deleted versions permanently".to_owned()),
        ("CONFIG" | "MODE", None) => (CONFIGURED, format!("{} removed", keytype.to_lowercase())),
        ("CONFIG", Some(value)) => (
            CONFIGURED,
            from_slice::<Config>(value).ok().and_then(|value| value.compatibility_level).unwrap_or_default(),
        ),
        ("MODE", Some(value)) => {
            (CONFIGURED, from_slice::<Mode>(value).ok().and_then(|value| value.mode).unwrap_or_default())
        }
        ("NOOP" | "CONTEXT" | "DELETE_SUBJECT" | "CLEAR_SUBJECT", _) => return None,
        _ => (OTHER, keytype.clone()),
    };
    Some((action, subject.unwrap_or_default(), details))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};
    use coreline_formats::log::batch::BatchBuilder;
    use proptest::prelude::*;

    #[test]
    fn records_are_told_in_words() {
        let schema = |version: u8| format!(r#"{{"keytype":"SCHEMA","subject":"s","version":{version},"magic":1}}"#);
        let mut builder = BatchBuilder::default();
        for (key, value) in [
            (r#"{"keytype":"NOOP","magic":0}"#.to_owned(), None),
            (schema(1), Some(r#"{"schema":"{\"deleted\":true}","deleted":false}"#)),
            (schema(1), Some(r#"{"deleted": true}"#)),
            (schema(2), None),
            (r#"{"keytype":"CONFIG","subject":null}"#.to_owned(), Some(r#"{"compatibilityLevel":"NONE"}"#)),
        ] {
            builder.push(0, Some(key.as_bytes()), value.map(str::as_bytes));
        }
        let changes = changes_of(&builder.finish(Offset(0), LeaderEpoch(-1)), Status::Done);
        let found: Vec<_> = changes.all().iter().map(|c| (c.action, &*c.name, &*c.details)).collect();
        let deleted = (DELETED, "s", "version 1, version 2 permanently");
        assert_eq!(found, [(REGISTERED, "s", "version 1"), deleted, (CONFIGURED, "", "NONE")]);
    }

    proptest! {
        #[test]
        fn other_fields_do_not_change_what_a_record_means(
            subject in ".{1,20}",
            version in 1..i32::MAX,
            others in prop::collection::vec(
                (
                    prop::sample::select(vec!["deleted", "compatibilityLevel", "mode", "schema"]),
                    prop::sample::select(vec!["null", "false", "7", r#""IMPORT""#, "[]", r#"{"deleted":false}"#]),
                ),
                0..4,
            ),
        ) {
            for (keytype, field, value, action, details) in [
                ("SCHEMA", "deleted", "true", DELETED, format!("version {version}")),
                ("SCHEMA", "deleted", "null", REGISTERED, format!("version {version}")),
                ("CONFIG", "compatibilityLevel", r#""NONE""#, CONFIGURED, "NONE".to_owned()),
                ("MODE", "mode", r#""READONLY""#, CONFIGURED, "READONLY".to_owned()),
            ] {
                let key = serde_json::json!({ "keytype": keytype, "subject": subject, "version": version }).to_string();
                let fields = others.iter().copied().filter(|(name, _)| *name != field).chain([(field, value)]);
                let fields: Vec<String> = fields.map(|(name, value)| format!("{name:?}:{value}")).collect();
                let found = change_of(key.as_bytes(), Some(format!("{{{}}}", fields.join(",")).as_bytes()));
                prop_assert_eq!(found, Some((action, subject.clone(), details)));
            }
        }

        #[test]
        fn what_cannot_be_read_is_recorded_too(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let batch = BatchBuilder::default().push(0, Some(&bytes), Some(&bytes)).build(Offset(0), LeaderEpoch(-1));
            prop_assert_eq!(changes_of(&batch, Status::Done).all()[0].action, OTHER);
            prop_assert!(changes_of(&bytes, Status::Done).all().iter().all(|change| change.action == OTHER));
        }
    }
}
