//! The beginning of a record's key or value, as serializers of all languages write it: a zero, the id of the schema in
//! four bytes, then the data. Newer serializers can write the GUID of the schema instead, and can put either into a header.

use super::schema::SchemaId;
use super::subject;
use coreline_formats::log::schema_ids;
use std::borrow::Cow;

pub use coreline_formats::log::schema_ids::{Identifier, header_name, id_headers, identify};

/// Returns a key or value as if its schema were named in a prefix. `header` is the value of its [`header_name`] header, which has
/// the same format as a prefix, including the message indexes of Protobuf.
pub fn with_prefix<'a>(header: Option<&[u8]>, bytes: &'a [u8]) -> Cow<'a, [u8]> {
    header.map_or(Cow::Borrowed(bytes), |header| [header, bytes].concat().into())
}

/// Returns the integer that Kafka's `LongSerializer` would have written as these bytes, if they also look like a prefix: all
/// positive integers below 2^56 do.
pub fn ambiguous_integer(bytes: &[u8]) -> Option<i64> {
    split(bytes).and(bytes.try_into().ok()).map(i64::from_be_bytes)
}

/// Returns the id of the schema, and the data; `None` if the bytes begin in another way.
pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    schema_ids::split(bytes).map(|(id, data)| (SchemaId(id), data))
}

/// Returns the topic whose keys (`true`) or values have the schemas of a subject, by the rule that serializers follow unless they
/// are told another one; `None` for a subject with another name. The context of the subject makes no difference.
pub fn topic_of(subject: &str) -> Option<(&str, bool)> {
    let (_, subject) = subject::split(subject);
    let key = subject.strip_suffix("-key").map(|topic| (topic, true));
    key.or_else(|| subject.strip_suffix("-value").map(|topic| (topic, false)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_8_bytes_with_a_leading_zero_are_ambiguous() {
        let found = [&255_i64.to_be_bytes()[..], &(-1_i64).to_be_bytes(), &[0; 7], &[0; 9]].map(ambiguous_integer);
        assert_eq!(found, [Some(255), None, None, None]);
    }

    #[test]
    fn a_subject_belongs_to_a_topic() {
        assert_eq!((topic_of("a-b-key"), topic_of("a-value")), (Some(("a-b", true)), Some(("a", false))));
        assert_eq!((topic_of("com.example.Order"), topic_of(":.eu:a-key")), (None, Some(("a", true))));
    }
}
