//! Checks that each key or value names a schema that is registered for the topic, as topics with
//! `coreline.key.schema.validation` or `coreline.value.schema.validation` demand. Nothing behind the id is read.

use super::batch::Record;
use super::log_config::LogConfig;
use super::schema_ids::{Allowed, Identifier, NOTHING, SchemaIds, TOPIC, header_name, id_headers, identify};

/// What is wrong with a key or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SchemaFault {
    is_key: bool,
    /// True if the fault is in the header that names its schema.
    is_in_header: bool,
    /// A schema that is not registered; `None` if none is named.
    pub(super) unregistered: Option<Identifier>,
}

/// The schemas that a batch's records may have.
#[derive(Clone, Copy, Debug)]
pub(super) struct SchemaCheck<'a> {
    topic: &'a str,
    /// The schemas that keys may have; `None` if keys are not checked.
    keys: Option<&'a Allowed>,
    /// The same for values.
    values: Option<&'a Allowed>,
    /// True if the cluster has schemas at all.
    has_schemas: bool,
}

impl<'a> SchemaCheck<'a> {
    /// Creates the check of a topic. Without `known`, no schema is registered.
    pub(super) fn new(config: &LogConfig, topic: &'a str, known: Option<&'a SchemaIds>) -> Self {
        let allowed = |is_key| known.map_or(&NOTHING, |known| known.allowed(topic, is_key));
        Self {
            topic,
            keys: config.validate_key_schemas.then(|| allowed(true)),
            values: config.validate_value_schemas.then(|| allowed(false)),
            has_schemas: known.is_some_and(|known| !known.is_empty()),
        }
    }

    /// Returns what is wrong with a record. A null key or value needs no schema.
    pub(super) fn fault(&self, record: &Record<'_>) -> Option<SchemaFault> {
        fault_of(record, true, self.keys).or_else(|| fault_of(record, false, self.values))
    }

    /// Says what was expected, and what came.
    pub(super) fn describe(&self, SchemaFault { is_key, is_in_header, unregistered }: SchemaFault) -> String {
        let (topic, part) = (self.topic, if is_key { "key" } else { "value" });
        let place = if is_in_header { format!("header {}", header_name(is_key)) } else { part.to_owned() };
        match unregistered {
            None => format!("the {place} does not begin with a schema id, which topic {topic} requires"),
            Some(schema) if self.has_schemas => {
                format!("the {place} begins with {schema}, which is not registered for the subject {topic}-{part}")
            }
            Some(schema) => format!(
                "the {place} begins with {schema}, but this cluster has no schemas: the topic {TOPIC} does not exist, \
                 or is empty"
            ),
        }
    }
}

/// As in deserializers, a header takes precedence over the prefix. Of several headers, Java reads the last and Python the first,
/// so all must be valid.
fn fault_of(record: &Record<'_>, is_key: bool, allowed: Option<&Allowed>) -> Option<SchemaFault> {
    let (allowed, bytes) = (allowed?, if is_key { record.key } else { record.value }?);
    let fault = |bytes: &[u8], is_in_header| {
        let schema = identify(bytes).map(|(schema, _)| schema);
        let is_registered = schema.is_some_and(|schema| allowed.contains(schema));
        (!is_registered).then_some(SchemaFault { is_key, is_in_header, unregistered: schema })
    };
    let mut headers = id_headers(record, is_key).peekable();
    if headers.peek().is_none() { fault(bytes, false) } else { headers.find_map(|header| fault(header, true)) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error_code::ErrorCode;
    use crate::ids::{LeaderEpoch, Offset};
    use crate::log::append_validation::{Accepted, Intake, Refused, Unregistered};
    use crate::log::batch::{BatchBuilder, Compression};
    use bytes::BytesMut;
    use uuid::Uuid;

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
    fn a_header_takes_precedence_over_the_prefix() {
        let mut ids = SchemaIds::default();
        ids.set("t", false, Allowed::from_iter([(258, Uuid::from_bytes([7; 16]))]));
        let check = SchemaCheck::new(&checked(false, true), "t", Some(&ids));
        let fault = |value: &[u8], headers: &[(&str, &[u8])]| {
            // Lengths below 64 take one byte, in zigzag encoding.
            let field = |bytes: &[u8]| [&[2 * bytes.len() as u8], bytes].concat();
            let fields = headers.iter().flat_map(|(name, value)| [field(name.as_bytes()), field(value)]).flatten();
            let headers: Vec<u8> = [2 * headers.len() as u8].into_iter().chain(fields).collect();
            let record = Record { offset: Offset(0), timestamp: 0, key: None, value: Some(value), headers: &headers };
            check.fault(&record).map(|fault| check.describe(fault))
        };
        let (name, known, unknown) = (header_name(false), &[&[1][..], &[7; 16], &[0]].concat()[..], &[1; 17][..]);
        assert_eq!(fault(b"v", &[("other", b"x"), (name, known)]), None);
        assert_eq!((fault(b"", &[(name, VALUE)]), fault(known, &[])), (None, None));
        let not_registered = "the header __value_schema_id begins with schema GUID 01010101-0101-0101-0101-010101010101, \
                              which is not registered for the subject t-value";
        for headers in [&[(name, unknown)][..], &[(name, known), (name, unknown)], &[(name, unknown), (name, known)]] {
            assert_eq!(fault(VALUE, headers).as_deref(), Some(not_registered));
        }
        assert!(
            fault(VALUE, &[(name, b"7")]).is_some_and(|why| why.starts_with("the header __value_schema_id does not"))
        );
        assert!(fault(b"v", &[(header_name(true), known)]).is_some_and(|why| why.starts_with("the value does not")));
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
        let expected = Unregistered { batch: batch(Compression::Zstd, &records), ids: vec![Identifier::Id(1)] };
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
