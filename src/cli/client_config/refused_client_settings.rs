//! The settings that change what a command writes, reads, or whom it trusts. One that a command has not taken is refused, unless
//! its value asks for what the command does anyway. All others only tune a client, and are listed as unused.

use coreline_formats::{Error, failure};

/// What a command does with records. One file may serve all commands, so each looks only at the settings of its part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Part {
    /// It neither writes nor prints records for its user.
    Admin,
    /// It writes records.
    Producer,
    /// It reads records.
    Consumer,
}

/// The part; the key, by its name in Java or librdkafka; the values that change nothing, of a class without its package.
type Row = (Part, &'static str, &'static [&'static str]);

const SERIALIZERS: &[&str] = &["StringSerializer", "ByteArraySerializer", "ByteBufferSerializer", "BytesSerializer"];
const DESERIALIZERS: &[&str] =
    &["StringDeserializer", "ByteArrayDeserializer", "ByteBufferDeserializer", "BytesDeserializer"];

/// The rows of [`Part::Admin`] count for all commands.
const SETTINGS: &[Row] = &[
    (Part::Admin, "ssl.crl.location", &[]),
    (Part::Producer, "transactional.id", &[]),
    (Part::Producer, "acks", &["all", "-1"]),
    (Part::Producer, "compression.type", &["none"]),
    (Part::Producer, "partitioner.class", &["DefaultPartitioner"]),
    (Part::Producer, "partitioner", &["murmur2_random"]),
    (Part::Producer, "partitioner.ignore.keys", &["false"]),
    (Part::Producer, "interceptor.classes", &[]),
    (Part::Producer, "key.serializer", SERIALIZERS),
    (Part::Producer, "value.serializer", SERIALIZERS),
    (Part::Consumer, "group.id", &[]),
    (Part::Consumer, "isolation.level", &[]),
    (Part::Consumer, "auto.offset.reset", &[]),
    (Part::Consumer, "enable.auto.commit", &["true"]),
    (Part::Consumer, "allow.auto.create.topics", &["true"]),
    (Part::Consumer, "interceptor.classes", &[]),
    (Part::Consumer, "key.deserializer", DESERIALIZERS),
    (Part::Consumer, "value.deserializer", DESERIALIZERS),
];

/// Checks a setting that a command has not taken. Returns true if the command does what it says all the same.
///
/// # Errors
/// The result would differ from the one that the setting asks for.
pub(super) fn is_met(part: Part, key: &str, value: &str) -> Result<bool, Error> {
    let row = SETTINGS.iter().find(|(of, name, _)| *name == key && [part, Part::Admin].contains(of));
    let Some((_, _, harmless)) = row else { return Ok(false) };
    let name = value.rsplit('.').next().unwrap_or(value);
    if value.is_empty() || harmless.iter().any(|one| one.eq_ignore_ascii_case(name)) {
        return Ok(true);
    }
    let other = harmless.first().map(|one| format!(", or set it to {one}")).unwrap_or_default();
    Err(failure!(
        "{key}={value} would change the result, and this command cannot honour it: remove it from the client settings{other}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_counts_for_its_part_and_by_its_value() {
        for (part, key, value, expected) in [
            (Part::Producer, "transactional.id", "pay", None),
            (Part::Producer, "transactional.id", "", Some(true)),
            (Part::Consumer, "transactional.id", "pay", Some(false)),
            (Part::Admin, "isolation.level", "read_committed", Some(false)),
            (Part::Consumer, "ssl.crl.location", "/crl.pem", None),
            (Part::Producer, "partitioner", "consistent_random", None),
            (Part::Producer, "value.serializer", "org.apache.kafka.common.serialization.StringSerializer", Some(true)),
            (Part::Producer, "value.serializer", "io.confluent.kafka.serializers.KafkaAvroSerializer", None),
            (Part::Producer, "linger.ms", "5", Some(false)),
        ] {
            assert_eq!(is_met(part, key, value).ok(), expected, "{part:?}: {key}={value}");
        }
    }
}
