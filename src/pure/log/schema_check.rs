//! Checks that each key or value begins with the id of a schema that is registered for the topic, as topics with
//! `coreline.key.schema.validation` or `coreline.value.schema.validation` demand. Nothing behind the id is read.

use super::batch::Record;
use super::log_config::LogConfig;
use super::schema_ids::{SchemaIds, TOPIC, split};

/// What is wrong with a key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SchemaFault {
    /// `key` or `value`.
    part: &'static str,
    /// The id of a schema that is not registered; `None` if there is no id.
    pub(super) unregistered: Option<i32>,
}

/// The ids that a batch's records may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct SchemaCheck<'a> {
    topic: &'a str,
    /// The ids that keys may have, sorted; `None` if keys are not checked.
    keys: Option<&'a [i32]>,
    /// The same for values.
    values: Option<&'a [i32]>,
    /// True if the cluster has schemas at all.
    has_schemas: bool,
}

impl<'a> SchemaCheck<'a> {
    /// Creates the check of a topic. Without `known`, no id is registered.
    pub(super) fn new(config: &LogConfig, topic: &'a str, known: Option<&'a SchemaIds>) -> Self {
        let ids = |is_key| known.map_or(&[][..], |known| known.of(topic, is_key));
        Self {
            topic,
            keys: config.validate_key_schemas.then(|| ids(true)),
            values: config.validate_value_schemas.then(|| ids(false)),
            has_schemas: known.is_some_and(|known| !known.is_empty()),
        }
    }

    /// Returns what is wrong with a record. A null key or value needs no schema.
    pub(super) fn fault(&self, record: &Record<'_>) -> Option<SchemaFault> {
        fault_of(record.key, self.keys, "key").or_else(|| fault_of(record.value, self.values, "value"))
    }

    /// Says what was expected, and what came.
    pub(super) fn describe(&self, SchemaFault { part, unregistered }: SchemaFault) -> String {
        let topic = self.topic;
        match unregistered {
            None => format!("the {part} does not begin with a schema id, which topic {topic} requires"),
            Some(id) if self.has_schemas => {
                format!("the {part} begins with schema id {id}, which is not registered for the subject {topic}-{part}")
            }
            Some(id) => format!(
                "the {part} begins with schema id {id}, but this cluster has no schemas: the topic {TOPIC} does not exist, \
                 or is empty"
            ),
        }
    }
}

fn fault_of(bytes: Option<&[u8]>, ids: Option<&[i32]>, part: &'static str) -> Option<SchemaFault> {
    let (id, ids) = (split(bytes?).map(|(id, _)| id), ids?);
    let is_registered = id.is_some_and(|id| ids.binary_search(&id).is_ok());
    (!is_registered).then_some(SchemaFault { part, unregistered: id })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_code::ErrorCode;
    use crate::ids::{LeaderEpoch, Offset};
    use crate::log::append_validation::{Accepted, Intake, Refused, Unregistered};
    use crate::log::batch::{BatchBuilder, Compression};
    use bytes::BytesMut;

    /// Key and value.
    type Sent<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

    fn ids() -> SchemaIds {
        let mut ids = SchemaIds::default();
        ids.allow("t", true, 1);
        ids.allow("t", false, 258);
        ids
    }

    fn batch(codec: Compression, records: &[Sent<'_>]) -> BytesMut {
        let mut builder = BatchBuilder::default().compression(codec);
        for (key, value) in records {
            builder.push(1000, *key, *value);
        }
        BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
    }

    fn checked(keys: bool, values: bool) -> LogConfig {
        LogConfig { validate_key_schemas: keys, validate_value_schemas: values, ..LogConfig::default() }
    }

    fn accept(
        config: &LogConfig,
        own: bool,
        schemas: Option<&SchemaIds>,
        records: BytesMut,
    ) -> Result<Accepted, Refused> {
        Intake { config, topic: "t", partition: 0, now_ms: 1000, own, schemas }.accept(records)
    }

    const KEY: &[u8] = &[0, 0, 0, 0, 1, b'k'];
    const VALUE: &[u8] = &[0, 0, 0, 1, 2, b'v'];

    #[test]
    fn keys_and_values_must_begin_with_an_id_of_their_own_subject() {
        let no_id = "does not begin with a schema id, which topic t requires";
        let table: [((bool, bool), Sent<'_>, Option<String>); 9] = [
            ((true, true), (Some(KEY), Some(VALUE)), None),
            ((true, true), (None, None), None),
            ((false, false), (Some(b"k"), Some(b"v")), None),
            ((true, false), (Some(KEY), Some(b"v")), None),
            ((false, true), (Some(b"k"), Some(VALUE)), None),
            ((true, true), (Some(b"k"), Some(VALUE)), Some(format!("the key {no_id}"))),
            ((true, true), (Some(KEY), Some(b"")), Some(format!("the value {no_id}"))),
            (
                (true, true),
                (Some(VALUE), None),
                Some("the key begins with schema id 258, which is not registered for the subject t-key".to_owned()),
            ),
            (
                (false, true),
                (None, Some(KEY)),
                Some("the value begins with schema id 1, which is not registered for the subject t-value".to_owned()),
            ),
        ];
        for ((keys, values), record, expected) in table {
            for codec in [Compression::None, Compression::Lz4] {
                let found = accept(&checked(keys, values), false, Some(&ids()), batch(codec, &[record]));
                let errors = found.err().map(|refused| {
                    assert_eq!(refused.code, ErrorCode::InvalidRecord);
                    refused.record_errors.into_iter().map(|error| error.message).collect::<Vec<_>>()
                });
                assert_eq!(errors, expected.clone().map(|message| vec![message]), "{record:?}");
            }
        }
    }

    #[test]
    fn a_cluster_without_schemas_is_told_so() {
        for schemas in [None, Some(&SchemaIds::default())] {
            let found = accept(&checked(false, true), false, schemas, batch(Compression::None, &[(None, Some(VALUE))]));
            let refused = found.expect_err("nothing is registered");
            let message = &refused.record_errors[0].message;
            assert!(message.ends_with("the topic _schemas does not exist, or is empty"), "{message}");
        }
    }

    #[test]
    fn only_unregistered_ids_are_worth_a_second_look() {
        let unknown: Sent<'_> = (None, Some(KEY));
        let returned = |records: &[Sent<'_>]| {
            let refused = accept(&checked(false, true), false, Some(&ids()), batch(Compression::Zstd, records));
            refused.expect_err("refused").unregistered
        };
        let records = [unknown, (None, Some(VALUE)), unknown];
        let expected = Unregistered { batch: batch(Compression::Zstd, &records), ids: vec![1] };
        assert_eq!(returned(&records), Some(expected));
        assert_eq!(returned(&[unknown, (None, Some(b"v"))]), None, "one record is wrong in any case");
        let numbers = (0..20_u8).map(|n| [0, 0, 0, n, 7]).collect::<Vec<_>>();
        let records = numbers.iter().map(|number| (None, Some(&number[..]))).collect::<Vec<Sent<'_>>>();
        assert_eq!(returned(&records), None, "no serializer has written that");
    }

    #[test]
    fn batches_of_the_node_itself_have_no_schemas() {
        let accepted = accept(&checked(true, true), true, None, batch(Compression::None, &[(Some(b"k"), Some(b"v"))]));
        accepted.expect("not checked");
    }
}
