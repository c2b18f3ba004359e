//! The effective settings of a topic. Its own settings take precedence over those of the broker, and these over the
//! defaults.

use super::BrokerConfig;
use super::broker::parse_durability;
use super::describe::{DynamicValues, Source};
use super::find_key::topic_key;
use super::key_definition::TopicDefinition;
use super::keys::topic::{self, TOPIC_KEYS};
use super::typed_key::{FromText, Key};
use super::value::{ConfigError, parse_value};
use coreline_formats::log::batch::Compression;
use coreline_formats::log::log_config::{Encoding, LogConfig, Ratio, Tiering, TimestampType};
use std::collections::BTreeMap;

/// Stored topics may have this key. It has no effect, because compressed batches are always validated.
pub(super) const RETIRED_TOPIC_KEY: &str = "coreline.validate.compressed";

/// Largest length of a value in characters, as in Kafka.
const VALUE_LEN_MAX: usize = i16::MAX as usize;

/// Checks the own settings of a topic.
///
/// # Errors
/// The first invalid setting.
pub fn validate_topic(settings: &BTreeMap<String, String>) -> Result<(), ConfigError> {
    for (name, text) in settings.iter().filter(|(name, _)| *name != RETIRED_TOPIC_KEY) {
        let key = &topic_key(name)?.key;
        check_len(text)?;
        parse_value(key.name, key.kind, key.rule, text)?;
    }
    lags_agree(|name| settings.get(name).cloned())
}

/// Checks the length of a value.
pub(super) fn check_len(text: &str) -> Result<(), ConfigError> {
    if text.len() > VALUE_LEN_MAX && text.encode_utf16().count() > VALUE_LEN_MAX {
        let message = "The configuration value cannot be added because it exceeds the maximum value size of";
        return Err(ConfigError::Conflict(format!("{message} {VALUE_LEN_MAX} bytes.")));
    }
    Ok(())
}

/// Checks that the effective settings of a topic do not contradict each other.
///
/// # Errors
/// The settings that contradict each other.
pub fn validate_effective(
    broker: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    own: &BTreeMap<String, String>,
) -> Result<(), ConfigError> {
    lags_agree(|name| topic_key(name).ok().map(|definition| effective(definition, broker, dynamic, own)))?;
    if !super::tiering::is_enabled(own) {
        return Ok(());
    }
    super::tiering::validate(broker, &resolve_topic(broker, dynamic, own).0)
}

/// Checks that `min.compaction.lag.ms` is not above `max.compaction.lag.ms`. Uses the default where `value` returns `None`.
fn lags_agree(value: impl Fn(&str) -> Option<String>) -> Result<(), ConfigError> {
    let number = |name| {
        let default = || topic_key(name).ok().and_then(|t| t.key.default.map(str::to_owned));
        value(name).or_else(default).and_then(|text| text.trim().parse::<i64>().ok())
    };
    let (min, max) = (number(topic::MIN_COMPACTION_LAG_MS.name), number(topic::MAX_COMPACTION_LAG_MS.name));
    match (min, max) {
        (Some(min), Some(max)) if min > max => Err(ConfigError::Conflict(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ))),
        _ => Ok(()),
    }
}

/// Returns the values that are set for a topic's key, in order of precedence. Each item has the source, the key at the
/// source, the value at the source, and the value in the unit of the topic's key.
pub(super) fn sources(
    definition: &TopicDefinition,
    broker: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    own: &BTreeMap<String, String>,
) -> Vec<(Source, &'static str, String, String)> {
    let mut found = Vec::new();
    if let Some(text) = own.get(definition.key.name) {
        found.push((Source::Topic, definition.key.name, text.clone(), text.clone()));
    }
    let find = |source: Source, name: &str| match source {
        Source::DynamicBroker => dynamic.broker?.get(name).map(String::as_str),
        Source::DynamicDefaultBroker => dynamic.default?.get(name).map(String::as_str),
        _ => broker.explicit(name),
    };
    found.extend(of_broker(definition, find));
    found
}

/// Returns the part of [`sources`] that a broker gives. `find` returns the text of a broker's key at a source.
fn of_broker<'a>(
    definition: &TopicDefinition,
    find: impl Fn(Source, &str) -> Option<&'a str>,
) -> Vec<(Source, &'static str, String, String)> {
    let mut found = Vec::new();
    for source in [Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker] {
        for (name, factor) in definition.synonyms {
            found.extend(find(source, name).map(|text| (source, *name, text.to_owned(), scaled(text, *factor))));
        }
    }
    found
}

/// The value in effect of a broker's setting that has keys in several units.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InEffect {
    /// The key that decides.
    pub key: &'static str,
    /// Where that key has its value from.
    pub source: Source,
    /// The value in the unit of the key that was asked for. It may have a fraction.
    pub value: String,
}

/// Returns what is in effect for a key such as `log.retention.ms` or `log.retention.hours`, by the rule that topics get their
/// values by; `None` if the key decides by itself. `find` returns the text of a broker's key at a source.
pub fn in_effect<'a>(key: &str, find: impl Fn(Source, &str) -> Option<&'a str>) -> Option<InEffect> {
    let unit_in = |topic: &TopicDefinition| topic.synonyms.iter().find(|(name, _)| *name == key).map(|(_, unit)| *unit);
    let mut with_units = TOPIC_KEYS.iter().filter(|topic| topic.synonyms.len() > 1);
    let (topic, unit) = with_units.find_map(|topic| Some((topic, unit_in(topic)?)))?;
    let (source, decides, value) = match of_broker(topic, find).into_iter().next() {
        Some((source, name, _, value)) => (source, name, value),
        None => (Source::Default, topic.synonyms.last()?.0, topic.key.default?.to_owned()),
    };
    let value = match value.parse::<i64>() {
        Ok(ms) if ms > 0 && unit > 1 => (ms as f64 / unit as f64).to_string(),
        _ => value,
    };
    (decides != key).then_some(InEffect { key: decides, source, value })
}

fn scaled(text: &str, factor: i64) -> String {
    match text.trim().parse::<i64>() {
        // -1 means "no limit" in all units.
        Ok(n) if factor != 1 && n >= 0 => n.saturating_mul(factor).to_string(),
        _ => text.trim().to_owned(),
    }
}

/// Returns the effective value of a topic's key, as text.
pub(super) fn effective(
    definition: &TopicDefinition,
    broker: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    own: &BTreeMap<String, String>,
) -> String {
    let default = definition.key.default.expect("every topic key has a default");
    sources(definition, broker, dynamic, own).into_iter().next().map_or_else(|| default.to_owned(), |(.., text)| text)
}

/// All settings that apply to one topic.
struct Layers<'a> {
    broker: &'a BrokerConfig,
    dynamic: DynamicValues<'a>,
    own: &'a BTreeMap<String, String>,
}

impl Layers<'_> {
    fn get<T: FromText>(&self, key: Key<T, TopicDefinition>) -> T {
        let text = effective(key.definition, self.broker, self.dynamic, self.own);
        let row = &key.definition.key;
        // Stored values are valid for their own key, but a broker's value may break the rule of the topic's key.
        let is_valid = parse_value(row.name, row.kind, row.rule, &text).is_ok();
        row.read(is_valid.then_some(text.as_str()))
    }
}

/// Returns the effective settings of a topic's log, and its `min.insync.replicas`.
pub fn resolve_topic(
    broker: &BrokerConfig,
    dynamic: DynamicValues<'_>,
    own: &BTreeMap<String, String>,
) -> (LogConfig, i32) {
    let layers = Layers { broker, dynamic, own };
    let number = |key: Key<i64, TopicDefinition>| layers.get(key);
    let positive = |key| u64::try_from(number(key)).unwrap_or(0);
    // Use the stored text here, not the parsed value: if the text does not parse, the default policy must not delete
    // records of a topic that did not ask for it.
    let policy = topic::CLEANUP_POLICY.definition;
    let deletes = effective(policy, broker, dynamic, own).split(',').any(|p| p.trim() == "delete");
    let encoding = |codec, level: Option<Key<i64, TopicDefinition>>| Encoding {
        codec,
        level: level.map(|key| number(key) as i32),
    };
    let compression = match layers.get(topic::COMPRESSION_TYPE).as_str() {
        "uncompressed" => Some(encoding(Compression::None, None)),
        "gzip" => Some(encoding(Compression::Gzip, Some(topic::COMPRESSION_GZIP_LEVEL))),
        "snappy" => Some(encoding(Compression::Snappy, None)),
        "lz4" => Some(encoding(Compression::Lz4, Some(topic::COMPRESSION_LZ4_LEVEL))),
        "zstd" => Some(encoding(Compression::Zstd, Some(topic::COMPRESSION_ZSTD_LEVEL))),
        _ => None,
    };
    let log_append = layers.get(topic::MESSAGE_TIMESTAMP_TYPE) == "LogAppendTime";
    let local = |key, total| Some(number(key)).filter(|n| *n != -2).unwrap_or_else(|| number(total));
    let tiering = super::tiering::is_enabled(own).then(|| {
        let local_retention_ms = local(topic::LOCAL_RETENTION_MS, topic::RETENTION_MS);
        let local_retention_bytes = local(topic::LOCAL_RETENTION_BYTES, topic::RETENTION_BYTES);
        let lag = |key, local: i64| Some(number(key)).filter(|n| *n != -1).unwrap_or(local);
        Tiering {
            local_retention_ms,
            local_retention_bytes,
            copies: !layers.get(topic::REMOTE_LOG_COPY_DISABLE),
            copy_lag_ms: lag(topic::REMOTE_COPY_LAG_MS, local_retention_ms),
            copy_lag_bytes: lag(topic::REMOTE_COPY_LAG_BYTES, local_retention_bytes),
            generation: super::tiering::generation(own),
        }
    });
    let config = LogConfig {
        tiering,
        segment_bytes: positive(topic::SEGMENT_BYTES),
        segment_ms: number(topic::SEGMENT_MS),
        segment_jitter_ms: number(topic::SEGMENT_JITTER_MS),
        deletes,
        retention_ms: number(topic::RETENTION_MS),
        retention_bytes: number(topic::RETENTION_BYTES),
        file_delete_delay_ms: number(topic::FILE_DELETE_DELAY_MS),
        segment_index_bytes: positive(topic::SEGMENT_INDEX_BYTES),
        index_interval_bytes: positive(topic::INDEX_INTERVAL_BYTES),
        max_decompressed_message_bytes: usize::try_from(positive(topic::MAX_DECOMPRESSED_MESSAGE_BYTES))
            .unwrap_or(usize::MAX),
        max_message_bytes: usize::try_from(positive(topic::MAX_MESSAGE_BYTES)).unwrap_or(usize::MAX),
        message_timestamp_type: if log_append { TimestampType::LogAppendTime } else { TimestampType::CreateTime },
        message_timestamp_before_max_ms: number(topic::MESSAGE_TIMESTAMP_BEFORE_MAX_MS),
        message_timestamp_after_max_ms: number(topic::MESSAGE_TIMESTAMP_AFTER_MAX_MS),
        compacted: layers.get(topic::CLEANUP_POLICY).iter().any(|p| p == "compact"),
        min_cleanable_dirty_ratio: Ratio::new(layers.get(topic::MIN_CLEANABLE_DIRTY_RATIO)),
        min_compaction_lag_ms: number(topic::MIN_COMPACTION_LAG_MS),
        max_compaction_lag_ms: number(topic::MAX_COMPACTION_LAG_MS),
        delete_retention_ms: number(topic::DELETE_RETENTION_MS),
        compression,
        validate_key_schemas: layers.get(topic::KEY_SCHEMA_VALIDATION),
        validate_value_schemas: layers.get(topic::VALUE_SCHEMA_VALIDATION),
        preallocate: layers.get(topic::PREALLOCATE),
        durability: parse_durability(&layers.get(topic::DURABILITY)),
        flush_messages: number(topic::FLUSH_MESSAGES),
        flush_ms: number(topic::FLUSH_MS),
        is_mirrored: false,
        trashed_ms: None,
        topic_name: None,
    };
    (config, i32::try_from(number(topic::MIN_INSYNC_REPLICAS)).unwrap_or(i32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use coreline_formats::log::log_config::Durability;

    #[test]
    fn topic_settings_override_broker_settings_and_defaults() {
        let broker = BrokerConfig::of(&[("log.segment.bytes", "2097152"), ("log.roll.hours", "2")]);
        let none = DynamicValues::default();
        let (config, insync) = resolve_topic(&broker, none, &map(&[]));
        assert_eq!((config.segment_bytes, config.segment_ms, insync), (2_097_152, 7_200_000, 1));
        let (config, insync) =
            resolve_topic(&broker, none, &map(&[("segment.bytes", "3145728"), ("min.insync.replicas", "2")]));
        assert_eq!((config.segment_bytes, insync), (3_145_728, 2));
        let dynamic = map(&[("log.roll.ms", "5000"), ("coreline.durability", "written")]);
        let (config, _) = resolve_topic(&broker, DynamicValues { broker: None, default: Some(&dynamic) }, &map(&[]));
        assert_eq!((config.segment_ms, config.durability), (5000, Durability::Written));
        assert_eq!(resolve_topic(&BrokerConfig::default(), none, &map(&[])).0, LogConfig::default());
    }

    #[test]
    fn a_stored_topic_may_have_the_retired_key() {
        let (broker, none) = (BrokerConfig::default(), DynamicValues::default());
        let stored = map(&[("coreline.validate.compressed", "false")]);
        assert!(validate_topic(&stored).is_ok() && validate_effective(&broker, none, &stored).is_ok());
        assert_eq!(resolve_topic(&broker, none, &stored).0, LogConfig::default());
    }

    #[test]
    fn schemas_are_checked_where_the_topic_or_its_broker_says_so() {
        let checks = |broker: &[(&str, &str)], own: &[(&str, &str)]| {
            let broker = BrokerConfig::from_settings(map(broker)).expect("valid");
            let (config, _) = resolve_topic(&broker, DynamicValues::default(), &map(own));
            (config.validate_key_schemas, config.validate_value_schemas)
        };
        const KEYS: &str = "coreline.key.schema.validation";
        const VALUES: &str = "coreline.value.schema.validation";
        assert_eq!(checks(&[], &[]), (false, false));
        assert_eq!(checks(&[], &[(VALUES, "true")]), (false, true));
        assert_eq!(checks(&[(KEYS, "true"), (VALUES, "true")], &[(VALUES, "false")]), (true, false));
        // Other brokers have the setting under another name.
        let error = validate_topic(&map(&[("confluent.value.schema.validation", "true")])).expect_err("unknown");
        assert!(error.to_string().ends_with("did you mean \"coreline.value.schema.validation\"?"), "{error}");
    }

    #[test]
    fn only_the_policy_delete_deletes() {
        let none = DynamicValues::default();
        for (policy, deletes) in [("delete", true), ("compact", false), ("compact, delete", true), ("", false)] {
            let (config, _) = resolve_topic(&BrokerConfig::default(), none, &map(&[("cleanup.policy", policy)]));
            assert_eq!(config.deletes, deletes, "{policy:?}");
        }
    }

    #[test]
    fn retention_has_three_units_and_no_limit() {
        let retention = |broker: &[(&str, &str)], own: &[(&str, &str)]| {
            let broker = BrokerConfig::of(broker);
            resolve_topic(&broker, DynamicValues::default(), &map(own)).0.retention_ms
        };
        assert_eq!(retention(&[("log.retention.hours", "2")], &[]), 7_200_000);
        assert_eq!(retention(&[("log.retention.hours", "2"), ("log.retention.minutes", "3")], &[]), 180_000);
        assert_eq!(retention(&[("log.retention.minutes", "3"), ("log.retention.ms", "5")], &[]), 5);
        assert_eq!(retention(&[("log.retention.hours", "-1")], &[]), -1);
        assert_eq!(retention(&[("log.retention.ms", "5")], &[("retention.ms", "0")]), 0);
        assert!(BrokerConfig::from_settings(map(&[("log.retention.ms", "0")])).is_err());
    }

    #[test]
    fn each_codec_uses_its_own_level() {
        let compression = |own: &[(&str, &str)]| {
            resolve_topic(&BrokerConfig::default(), DynamicValues::default(), &map(own)).0.compression
        };
        assert_eq!(compression(&[("compression.zstd.level", "7")]), None);
        let of = |codec, level| Some(Encoding { codec, level });
        assert_eq!(compression(&[("compression.type", "gzip")]), of(Compression::Gzip, Some(-1)));
        let zstd = [("compression.type", "zstd"), ("compression.zstd.level", "-7"), ("compression.gzip.level", "1")];
        assert_eq!(compression(&zstd), of(Compression::Zstd, Some(-7)));
        assert_eq!(compression(&[("compression.type", "lz4")]), of(Compression::Lz4, Some(9)));
        assert_eq!(compression(&[("compression.type", "uncompressed")]), of(Compression::None, None));
        let broker = BrokerConfig::of(&[("compression.type", "snappy")]);
        let of_broker = resolve_topic(&broker, DynamicValues::default(), &map(&[])).0.compression;
        assert_eq!(of_broker, of(Compression::Snappy, None));
    }

    #[test]
    fn compaction_lags_of_topic_and_broker_must_agree() {
        let broker = BrokerConfig::of(&[("log.cleaner.min.compaction.lag.ms", "1000")]);
        let dynamic = map(&[("log.cleaner.max.compaction.lag.ms", "5000")]);
        let dynamic = DynamicValues { broker: Some(&dynamic), default: None };
        let agrees = |own: &[(&str, &str)]| validate_effective(&broker, dynamic, &map(own)).map_err(|e| e.to_string());
        assert_eq!(agrees(&[]), Ok(()));
        assert!(agrees(&[("max.compaction.lag.ms", "999")]).is_err_and(|e| e.contains("(1000) > ")));
        assert!(agrees(&[("min.compaction.lag.ms", "5001")]).is_err_and(|e| e.contains("(5001) > ")));
        assert_eq!(agrees(&[("max.compaction.lag.ms", "999"), ("min.compaction.lag.ms", "999")]), Ok(()));
    }

    #[test]
    fn invalid_settings_are_refused() {
        let lags = [("min.compaction.lag.ms", "5000"), ("max.compaction.lag.ms", "4000")];
        let error = validate_topic(&map(&lags)).expect_err("contradict each other").to_string();
        assert!(error.contains("min.compaction.lag.ms (5000) > max.compaction.lag.ms (4000)"), "{error}");
        assert!(validate_topic(&map(&lags[..1])).is_ok());
        assert!(validate_topic(&map(&[("segment.bytes", "2097152")])).is_ok());
        assert!(validate_topic(&map(&[("segment.bytes", "-5")])).is_err());
        assert!(validate_topic(&map(&[("segment.byte", "5")])).is_err());
        let replicas = "0:1,".repeat(10_000);
        let long = |len| validate_topic(&map(&[("leader.replication.throttled.replicas", &replicas[..len])]));
        assert!(long(32_767).is_ok() && long(32_771).is_err_and(|e| e.to_string().contains("maximum value size")));
    }
}
