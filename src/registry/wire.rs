//! The beginning of a record's key or value, as serializers of all languages write it: a zero, the id of the schema in
//! four bytes, then the data.

use super::schema::SchemaId;
use coreline_pure::log::schema_ids;

pub use coreline_pure::log::schema_ids::PREFIX_LEN;

/// Returns the id of the schema, and the data; `None` if the bytes begin in another way.
#[must_use]
pub fn split(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    schema_ids::split(bytes).map(|(id, data)| (SchemaId(id), data))
}

/// Returns the topic whose keys (`true`) or values have the schemas of a subject, by the rule that serializers follow unless they
/// are told another one; `None` for a subject with another name.
#[must_use]
pub fn topic_of(subject: &str) -> Option<(&str, bool)> {
    let key = subject.strip_suffix("-key").map(|topic| (topic, true));
    key.or_else(|| subject.strip_suffix("-value").map(|topic| (topic, false)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_belongs_to_a_topic() {
        assert_eq!((topic_of("a-b-key"), topic_of("a-value")), (Some(("a-b", true)), Some(("a", false))));
        assert_eq!(topic_of("com.example.Order"), None);
    }
}
