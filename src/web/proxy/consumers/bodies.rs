//! The request bodies of the consumer routes, and their validation.

use super::coordinator::{Commits, Topics};
use crate::proxy::fetch::is_read_committed;
use coreline_client::groups::TopicPartition;
use coreline_connection::OffsetSpec;
use coreline_formats::cold::{Gather, Order};
use coreline_rest_messages::{ApiError, Format, code, quoted};
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// The default of `consumer.request.timeout.ms`.
const WAIT_MS: u64 = 1000;

/// Clients send the settings that are numbers or booleans either as such or as strings.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewConsumer {
    name: Option<String>,
    /// The former name of `name`.
    id: Option<String>,
    format: Option<String>,
    #[serde(rename = "auto.offset.reset")]
    reset: Option<String>,
    #[serde(rename = "auto.commit.enable", alias = "enable.auto.commit")]
    auto_commit: Option<Value>,
    #[serde(rename = "fetch.min.bytes")]
    bytes_min: Option<Value>,
    #[serde(rename = "consumer.request.timeout.ms")]
    wait_ms: Option<Value>,
    #[serde(rename = "isolation.level")]
    isolation: Option<String>,
}

/// The settings of a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Settings {
    pub(super) format: Format,
    /// Where to begin without a valid committed offset; `None` makes that an error.
    pub(super) reset: Option<OffsetSpec>,
    pub(super) auto_commit: bool,
    pub(super) is_read_committed: bool,
    /// How many bytes of keys and values a read waits for; 0 for any record.
    pub(super) bytes_min: usize,
    /// How long a read waits by default.
    pub(super) wait: Duration,
}

fn invalid_setting(name: &str, expected: &str, found: &str) -> ApiError {
    ApiError::new(code::INVALID_CONSUMER_CONFIG, format!("{name}: expected {expected}, got {}", quoted(found)))
}

fn setting<T: FromStr>(name: &str, expected: &str, value: Option<&Value>) -> Result<Option<T>, ApiError> {
    let text = value.map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_lowercase));
    text.map(|text| text.parse().map_err(|_| invalid_setting(name, expected, &text))).transpose()
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(code::UNPROCESSABLE, message)
}

impl NewConsumer {
    pub(super) fn into_name(self) -> Option<String> {
        self.id.or(self.name)
    }

    pub(super) fn settings(&self) -> Result<Settings, ApiError> {
        let name = self.format.as_deref().unwrap_or("binary");
        let format = Format::parse(name).filter(|format| format.media_type().is_some());
        let reset = match self.reset.as_deref().unwrap_or("latest") {
            "latest" => Some(OffsetSpec::Latest),
            "earliest" => Some(OffsetSpec::Earliest),
            "none" => None,
            other => return Err(invalid_setting("auto.offset.reset", "earliest, latest or none", other)),
        };
        let bytes_min = setting::<i32>("fetch.min.bytes", "an integer", self.bytes_min.as_ref())?;
        let wait_ms = setting("consumer.request.timeout.ms", "an integer from 0", self.wait_ms.as_ref())?;
        Ok(Settings {
            format: format
                .ok_or_else(|| invalid_setting("format", "binary, json, avro, jsonschema or protobuf", name))?,
            reset,
            auto_commit: setting("auto.commit.enable", "true or false", self.auto_commit.as_ref())?.unwrap_or(true),
            is_read_committed: is_read_committed(self.isolation.as_deref())
                .map_err(|why| ApiError::new(code::INVALID_CONSUMER_CONFIG, why))?,
            bytes_min: bytes_min.filter(|bytes| *bytes > 1).map_or(0, |bytes| bytes as usize),
            wait: Duration::from_millis(wait_ms.unwrap_or(WAIT_MS)),
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Subscription {
    topics: Option<Vec<String>>,
    topic_pattern: Option<String>,
}

impl Subscription {
    pub(super) fn into_topics(self) -> Result<Topics, ApiError> {
        match (self.topics, self.topic_pattern) {
            (Some(names), None) => Ok(Topics::Named(names)),
            (None, Some(pattern)) if !pattern.is_empty() => Ok(Topics::Matching(pattern)),
            (Some(_), Some(_)) => Err(ApiError::new(code::ILLEGAL_STATE, "expected topics or topic_pattern, got both")),
            (None, _) => Err(invalid("expected topics or topic_pattern")),
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Partition {
    topic: String,
    partition: i32,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Partitions {
    partitions: Vec<Partition>,
}

impl Partitions {
    /// Returns each partition once.
    pub(super) fn into_keys(self) -> Vec<TopicPartition> {
        let mut all: Vec<_> = self.partitions.into_iter().map(|at| (at.topic, at.partition)).collect();
        all.order();
        all.dedup();
        all
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Offset {
    topic: String,
    partition: i32,
    offset: i64,
    metadata: Option<String>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Commit {
    offsets: Option<Vec<Offset>>,
}

impl Commit {
    /// Returns what to commit; `None` if the request leaves that to the consumer. As in Confluent REST Proxy, the request has the
    /// offset of the last processed record, whereas Kafka stores the next one.
    pub(super) fn into_commits(self) -> Result<Option<Commits>, ApiError> {
        let commit = |Offset { topic, partition, offset, metadata }| {
            let next = offset.checked_add(1).filter(|next| *next >= 0);
            let next = next.ok_or_else(|| invalid(format!("expected the offset of a record or -1, got {offset}")))?;
            Ok(((topic, partition), (next, metadata.unwrap_or_default())))
        };
        self.offsets.map(|offsets| offsets.into_iter().map(commit).try_gather()).transpose()
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Time {
    topic: String,
    partition: i32,
    timestamp: String,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Seek {
    offsets: Option<Vec<Offset>>,
    timestamps: Option<Vec<Time>>,
}

/// Where a seek leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Target {
    Offset(i64),
    Lookup(OffsetSpec),
}

impl Seek {
    pub(super) fn into_targets(self) -> Result<BTreeMap<TopicPartition, Target>, ApiError> {
        let by_offset = |Offset { topic, partition, offset, metadata }| match (offset, metadata.as_deref()) {
            (..0, _) => Err(invalid(format!("expected an offset from 0, got {offset}"))),
            (_, None | Some("")) => Ok(((topic, partition), Target::Offset(offset))),
            (_, Some(_)) => Err(invalid("metadata is supported only in a commit")),
        };
        let by_time = |Time { topic, partition, timestamp }| {
            let time = timestamp.parse::<Timestamp>().ok().filter(|time| *time >= Timestamp::UNIX_EPOCH);
            let time = time.ok_or_else(|| {
                invalid(format!("expected a time since 1970 such as 2026-01-31T12:30:00Z, got {}", quoted(&timestamp)))
            })?;
            Ok(((topic, partition), Target::Lookup(OffsetSpec::At(time.as_millisecond()))))
        };
        let offsets = self.offsets.into_iter().flatten().map(by_offset);
        offsets.chain(self.timestamps.into_iter().flatten().map(by_time)).try_gather()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    fn settings(body: Value) -> Result<Settings, ApiError> {
        from_value::<NewConsumer>(body).expect("known fields").settings()
    }

    #[test]
    fn settings_may_be_strings() {
        let typed = settings(json!({ "auto.commit.enable": false, "consumer.request.timeout.ms": 5 })).expect("valid");
        assert_eq!((typed.auto_commit, typed.wait, typed.format), (false, Duration::from_millis(5), Format::Binary));
        assert_eq!(settings(json!({ "auto.commit.enable": "False", "consumer.request.timeout.ms": "5" })), Ok(typed));
    }

    #[test]
    fn an_invalid_setting_is_named() {
        for name in ["format", "auto.offset.reset", "auto.commit.enable", "fetch.min.bytes", "isolation.level"] {
            let error = settings(json!({ name: "string" })).expect_err(name);
            assert!(error.code == 42204 && error.message.starts_with(name), "{error:?}");
        }
    }

    #[test]
    fn a_commit_stores_the_next_offset() {
        let stored = |offset: i64| {
            let commit: Commit =
                from_value(json!({ "offsets": [{ "topic": "t", "partition": 0, "offset": offset }] })).ok()?;
            Some(commit.into_commits().ok()??.pop_first()?.1.0)
        };
        assert_eq!([-2, -1, 7, i64::MAX].map(stored), [None, Some(0), Some(8), None]);
    }
}
