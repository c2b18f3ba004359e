//! The formatters of `kafka-console-consumer`, by the names of Kafka's classes.

use crate::internal_records::{InternalTopic, Undecoded, record as internal_record};
use bytes::Bytes;
use clap::ValueEnum;
use coreline_client::fetched_records::{Fetched, Record};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::io::{self, Write};

/// Settings of [`MessageFormatter`].
const PROPERTIES: [&str; 16] = [
    "header.deserializer",
    "headers.deserializer",
    "headers.separator",
    "key.deserializer",
    "key.separator",
    "line.separator",
    "null.literal",
    "print.delivery",
    "print.epoch",
    "print.headers",
    "print.key",
    "print.offset",
    "print.partition",
    "print.timestamp",
    "print.value",
    "value.deserializer",
];

/// Types of records in `__consumer_offsets`.
const OFFSET_COMMITS: &[i16] = &[0, 1];
const GROUP_METADATA: &[i16] = &[2];
/// The type of records in `__transaction_state`.
const TRANSACTIONS: &[i16] = &[0];

#[derive(Debug)]
pub(super) enum Formatter {
    Message(Box<MessageFormatter>),
    /// Also logs key and value of each record.
    Logging(Box<MessageFormatter>),
    NoOp,
    /// Prints the records of an internal topic as JSON, if they have one of these types.
    Internal(InternalTopic, &'static [i16]),
}

impl Formatter {
    /// Creates the formatter of a class with the settings of the user.
    pub(super) fn new(class: &str, settings: &BTreeMap<String, String>) -> Result<Self, Error> {
        let message = || MessageFormatter::new(settings).map(Box::new);
        Ok(match class.rsplit('.').next().unwrap_or_default() {
            "DefaultMessageFormatter" => Self::Message(message()?),
            "LoggingMessageFormatter" => Self::Logging(message()?),
            "NoOpMessageFormatter" => Self::NoOp,
            "OffsetsMessageFormatter" => Self::Internal(InternalTopic::Offsets, OFFSET_COMMITS),
            "GroupMetadataMessageFormatter" => Self::Internal(InternalTopic::Offsets, GROUP_METADATA),
            "TransactionLogMessageFormatter" => Self::Internal(InternalTopic::Transactions, TRANSACTIONS),
            _ => {
                return Err(failure!(
                    "formatter {class} is not supported; expected one of these, in org.apache.kafka.tools.consumer: \
                     DefaultMessageFormatter, LoggingMessageFormatter, NoOpMessageFormatter, \
                     OffsetsMessageFormatter, GroupMetadataMessageFormatter, TransactionLogMessageFormatter"
                ));
            }
        })
    }

    /// Writes a record. The error `InvalidData` says that the record does not fit the formatter.
    pub(super) fn write(&self, out: &mut dyn Write, part: &Fetched, record: &Record) -> io::Result<()> {
        let invalid = |why: Error| {
            let place = format!("offset {} of {}-{}", record.offset, part.topic, part.partition);
            io::Error::new(io::ErrorKind::InvalidData, format!("{place}: {why}"))
        };
        match self {
            Self::NoOp => Ok(()),
            Self::Message(formatter) => out.write_all(&formatter.format(part, record).map_err(invalid)?),
            Self::Logging(formatter) => {
                let text = |bytes: &Option<Bytes>| {
                    bytes.as_ref().map_or_else(|| "null".into(), |b| String::from_utf8_lossy(b).into_owned())
                };
                let (time, key, value) = (timestamp(record), text(&record.key), text(&record.value));
                tracing::info!("{time}, key:{key}, value:{value}");
                out.write_all(&formatter.format(part, record).map_err(invalid)?)
            }
            Self::Internal(topic, types) => {
                let Some(key) = &record.key else { return Ok(()) };
                match internal_record(*topic, key, record.value.as_deref(), false) {
                    Ok(decoded) if types.contains(&decoded.kind) => out.write_all(decoded.line().as_bytes()),
                    Ok(_) | Err(Undecoded::Type(_)) => Ok(()),
                    Err(Undecoded::Bytes(why)) => Err(invalid(why.into())),
                }
            }
        }
    }
}

/// Kafka's deserializers, by their class names without the package.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "PascalCase")]
#[allow(clippy::enum_variant_names, reason = "Kafka's own names")]
enum Deserializer {
    ByteArrayDeserializer,
    StringDeserializer,
    BooleanDeserializer,
    ShortDeserializer,
    IntegerDeserializer,
    LongDeserializer,
    FloatDeserializer,
    DoubleDeserializer,
    #[value(name = "UUIDDeserializer")]
    UuidDeserializer,
}

impl Deserializer {
    fn parse(class: &str) -> Result<Self, Error> {
        let name = class.strip_prefix("org.apache.kafka.common.serialization.").unwrap_or(class);
        Self::from_str(name, false).map_err(|_| {
            let known: Vec<String> = Self::value_variants()
                .iter()
                .filter_map(|v| Some(v.to_possible_value()?.get_name().to_owned()))
                .collect();
            failure!("deserializer {class} is not supported; expected one of: {}", known.join(", "))
        })
    }

    /// Returns the text that Kafka's deserializer and `toString` produce.
    fn text(self, bytes: &Bytes) -> Result<Bytes, Error> {
        fn fixed<const N: usize>(bytes: &Bytes) -> Result<[u8; N], Error> {
            bytes[..]
                .try_into()
                .map_err(|_| failure!("Size of data received by the deserializer is {}, not {N}", bytes.len()))
        }
        Ok(match self {
            Self::ByteArrayDeserializer => bytes.clone(),
            Self::StringDeserializer | Self::UuidDeserializer => String::from_utf8_lossy(bytes).into_owned().into(),
            Self::BooleanDeserializer => (fixed::<1>(bytes)?[0] == 1).to_string().into(),
            Self::ShortDeserializer => i16::from_be_bytes(fixed(bytes)?).to_string().into(),
            Self::IntegerDeserializer => i32::from_be_bytes(fixed(bytes)?).to_string().into(),
            Self::LongDeserializer => i64::from_be_bytes(fixed(bytes)?).to_string().into(),
            Self::FloatDeserializer => {
                let number = f32::from_be_bytes(fixed(bytes)?);
                java_number(&number.to_string(), &format!("{number:e}")).into()
            }
            Self::DoubleDeserializer => {
                let number = f64::from_be_bytes(fixed(bytes)?);
                java_number(&number.to_string(), &format!("{number:e}")).into()
            }
        })
    }
}

/// Formats a number like Java, which writes an exponent below 0.001 and from 10 million on. The arguments are the
/// number's two formats in Rust.
pub(super) fn java_number(plain: &str, scientific: &str) -> String {
    let with_fraction = |text: &str| if text.contains('.') { text.to_owned() } else { format!("{text}.0") };
    match scientific.split_once('e').map(|(digits, exponent)| (digits, exponent.parse::<i32>())) {
        Some((_, Ok(-3..7))) => with_fraction(plain),
        Some((digits, Ok(exponent))) => format!("{}E{exponent}", with_fraction(digits)),
        // Not a number, or infinite.
        _ => plain.replace("inf", "Infinity"),
    }
}

/// Returns the timestamp that counts, after its type.
fn timestamp(record: &Record) -> String {
    match record.append_time {
        Some(time) => format!("LogAppendTime:{time}"),
        None => format!("CreateTime:{}", record.timestamp),
    }
}

/// Kafka's `DefaultMessageFormatter`.
#[derive(Debug)]
pub(super) struct MessageFormatter {
    timestamp: bool,
    partition: bool,
    offset: bool,
    delivery: bool,
    epoch: bool,
    headers: bool,
    key: bool,
    value: bool,
    key_separator: String,
    line_separator: String,
    headers_separator: String,
    null: String,
    key_as: Deserializer,
    value_as: Deserializer,
    headers_as: Deserializer,
}

impl MessageFormatter {
    fn new(given: &BTreeMap<String, String>) -> Result<Self, Error> {
        if let Some(name) = given.keys().find(|name| !PROPERTIES.contains(&name.as_str())) {
            return Err(failure!(
                "--formatter-property: {name} is not supported; expected one of: {}",
                PROPERTIES.join(", ")
            ));
        }
        let flag = |name: &str, default| given.get(name).map_or(default, |v| v.trim().eq_ignore_ascii_case("true"));
        let text = |name: &str, default: &str| given.get(name).cloned().unwrap_or_else(|| default.to_owned());
        let class = |name: &str| {
            given.get(name).map_or(Ok(Deserializer::ByteArrayDeserializer), |class| Deserializer::parse(class))
        };
        let headers_as = if given.contains_key("headers.deserializer") { "headers" } else { "header" };
        Ok(Self {
            timestamp: flag("print.timestamp", false),
            partition: flag("print.partition", false),
            offset: flag("print.offset", false),
            delivery: flag("print.delivery", false),
            epoch: flag("print.epoch", false),
            headers: flag("print.headers", false),
            key: flag("print.key", false),
            value: flag("print.value", true),
            key_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null: text("null.literal", "null"),
            key_as: class("key.deserializer")?,
            value_as: class("value.deserializer")?,
            headers_as: class(&format!("{headers_as}.deserializer"))?,
        })
    }

    fn text(&self, as_: Deserializer, bytes: Option<&Bytes>) -> Result<Bytes, Error> {
        bytes.map_or_else(|| Ok(Bytes::from(self.null.clone())), |bytes| as_.text(bytes))
    }

    fn format(&self, part: &Fetched, record: &Record) -> Result<Vec<u8>, Error> {
        let partition = part.partition;
        let mut parts: Vec<Bytes> = Vec::with_capacity(8);
        if self.timestamp {
            parts.push(timestamp(record).into());
        }
        if self.partition {
            parts.push(format!("Partition:{partition}").into());
        }
        if self.offset {
            parts.push(format!("Offset:{}", record.offset).into());
        }
        if self.delivery {
            // Only members of share groups know it.
            let count = part.deliveries.range(record.offset..).next().map(|(_, count)| count.to_string());
            parts.push(format!("Delivery:{}", count.as_deref().unwrap_or("NOT_PRESENT")).into());
        }
        if self.epoch {
            parts.push(format!("Epoch:{}", record.leader_epoch).into());
        }
        if self.headers {
            parts.push(self.headers_text(record)?);
        }
        if self.key {
            parts.push(self.text(self.key_as, record.key.as_ref())?);
        }
        if self.value {
            parts.push(self.text(self.value_as, record.value.as_ref())?);
        }
        let mut line = parts.join(self.key_separator.as_bytes());
        if !parts.is_empty() {
            line.extend_from_slice(self.line_separator.as_bytes());
        }
        Ok(line)
    }

    fn headers_text(&self, record: &Record) -> Result<Bytes, Error> {
        if record.headers.is_empty() {
            return Ok(Bytes::from_static(b"NO_HEADERS"));
        }
        let mut text = Vec::new();
        for (name, value) in &record.headers {
            if !text.is_empty() {
                text.extend_from_slice(self.headers_separator.as_bytes());
            }
            text.extend_from_slice(name.as_bytes());
            text.push(b':');
            text.extend_from_slice(&self.text(self.headers_as, value.as_ref())?);
        }
        Ok(text.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_coordinators::groups::records::{Key, OffsetCommitValue};

    const PACKAGE: &str = "org.apache.kafka.tools.consumer";

    fn part() -> Fetched {
        Fetched { topic: "t".into(), partition: 2, ..Fetched::default() }
    }

    fn record() -> Record {
        Record {
            offset: 7,
            timestamp: 99,
            append_time: None,
            transaction: None,
            leader_epoch: 3,
            key: None,
            value: Some(Bytes::from_static(&[0, 0, 0, 5])),
            headers: vec![("h".into(), Some("x".into())), ("n".into(), None)],
        }
    }

    fn formatter(class: &str, settings: &str) -> Result<Formatter, Error> {
        let pairs = settings.split(' ').filter(|s| !s.is_empty()).map(|s| s.split_once('=').expect("name=value"));
        Formatter::new(class, &pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    fn written(class: &str, settings: &str, record: &Record) -> io::Result<String> {
        let mut out = Vec::new();
        formatter(class, settings).expect("valid").write(&mut out, &part(), record)?;
        Ok(String::from_utf8(out).expect("text"))
    }

    #[test]
    fn records_are_formatted_like_kafkas() {
        let format = |settings: &str| written("DefaultMessageFormatter", settings, &record()).expect("to memory");
        let all = "print.timestamp=true print.partition=true print.offset=true print.delivery=true print.epoch=true \
                   print.headers=true print.key=true \
                   value.deserializer=org.apache.kafka.common.serialization.IntegerDeserializer";
        let expected = "CreateTime:99\tPartition:2\tOffset:7\tDelivery:NOT_PRESENT\tEpoch:3\th:x,n:null\tnull\t5\n";
        assert_eq!(format(all), expected);
        assert_eq!(format("print.key=true key.separator=, print.value=false null.literal=-"), "-\n");
        assert_eq!(format("print.value=false"), "", "nothing to print, not even a line end");
        assert_eq!(format("line.separator=|"), "\0\0\0\x05|");
        let appended = Record { append_time: Some(100), ..record() };
        let time = written("DefaultMessageFormatter", "print.timestamp=true print.value=false", &appended);
        assert_eq!(time.expect("to memory"), "LogAppendTime:100\n");
    }

    #[test]
    fn a_formatter_has_the_name_of_kafkas_class() {
        assert_eq!(written(&format!("{PACKAGE}.NoOpMessageFormatter"), "", &record()).expect("to memory"), "");
        let logged = written(&format!("{PACKAGE}.LoggingMessageFormatter"), "", &record()).expect("to memory");
        assert_eq!(logged, "\0\0\0\x05\n");
    }

    #[test]
    fn records_of_internal_topics_are_json() {
        let key = Key::OffsetCommit { group: "g".into(), topic: "t".into(), partition: 2 };
        let commit = Record {
            key: Some(key.encode()),
            value: Some(OffsetCommitValue { offset: 7, ..OffsetCommitValue::default() }.encode()),
            ..record()
        };
        let offsets = written("OffsetsMessageFormatter", "", &commit).expect("to memory");
        assert!(
            offsets.starts_with(r#"{"key":{"type":1,"data":{"group":"g","topic":"t","partition":2}},"#),
            "{offsets}"
        );
        assert_eq!(written("GroupMetadataMessageFormatter", "", &commit).expect("to memory"), "", "another type");
        let damaged = Record { value: Some(Bytes::from_static(&[0])), ..commit };
        let error = written("OffsetsMessageFormatter", "", &damaged).expect_err("no value").to_string();
        assert!(error.starts_with("offset 7 of t-2: "), "{error}");
    }

    #[test]
    fn errors_name_what_is_not_supported() {
        let wrong = |class: &str, settings: &str| formatter(class, settings).expect_err("unknown").into_message();
        assert!(wrong("DefaultMessageFormatter", "print.kee=true").contains("print.kee"));
        assert!(wrong("com.example.Mine", "").contains("com.example.Mine"));
        assert!(wrong("DefaultMessageFormatter", "key.deserializer=Avro").contains("Avro"));
        let long = "value.deserializer=LongDeserializer";
        let error = written("DefaultMessageFormatter", long, &record()).expect_err("4 bytes").to_string();
        assert_eq!(error, "offset 7 of t-2: Size of data received by the deserializer is 4, not 8");
    }

    #[test]
    fn numbers_have_the_format_of_java() {
        let double = |number: f64| {
            let bytes = Bytes::copy_from_slice(&number.to_be_bytes());
            Deserializer::DoubleDeserializer.text(&bytes).map(|text| String::from_utf8_lossy(&text).into_owned())
        };
        for (number, expected) in [
            (0.0, "0.0"),
            (-1.5, "-1.5"),
            (0.001, "0.001"),
            (0.000_25, "2.5E-4"),
            (9_999_999.0, "9999999.0"),
            (1e7, "1.0E7"),
            (f64::NEG_INFINITY, "-Infinity"),
            (f64::NAN, "NaN"),
        ] {
            assert_eq!(double(number).as_deref(), Ok(expected));
        }
    }
}
