//! The node's compaction settings: those of `log.cleaner.*` that are not defaults of topics.

use super::BrokerConfig;
use super::describe::DynamicValues;
use super::find_key::broker_key;
use super::value::{Value, parse_value};

/// Compaction settings of the whole node. Its shards share the buffers and the bandwidth.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CleanerConfig {
    /// `log.cleaner.backoff.ms`.
    pub backoff_ms: u64,
    /// `log.cleaner.dedupe.buffer.size`.
    pub dedupe_buffer_bytes: u64,
    /// The number of buffers of that size: 1 if the size is set, because it is the total then.
    pub dedupe_buffers: usize,
    /// `log.cleaner.io.buffer.size`.
    pub io_buffer_bytes: u64,
    /// `log.cleaner.io.buffer.load.factor`.
    pub load_factor: f64,
    /// `log.cleaner.io.max.bytes.per.second`.
    pub bytes_per_second: f64,
}

/// Returns the effective settings. Values set at run time take precedence over those set at start.
pub fn resolve_cleaner(broker: &BrokerConfig, dynamic: DynamicValues<'_>) -> CleanerConfig {
    let value = |name: &str| {
        let key = broker_key(name).expect("a key of the table");
        let set = [dynamic.broker, dynamic.default].into_iter().flatten().find_map(|values| values.get(name));
        let text = set.map(String::as_str).or_else(|| broker.explicit(name)).or(key.default);
        let value = parse_value(name, key.kind, key.rule, text.expect("it has a default"));
        value.expect("values are checked when they are set")
    };
    let integer = |name: &str| match value(name) {
        Value::Integer(n) => n.unsigned_abs(),
        other => unreachable!("{name} is a number, not {other:?}"),
    };
    let double = |name: &str| match value(name) {
        Value::Double(n) => n,
        other => unreachable!("{name} is a number, not {other:?}"),
    };
    let dedupe = "log.cleaner.dedupe.buffer.size";
    let is_set = broker.explicit(dedupe).is_some()
        || [dynamic.broker, dynamic.default].into_iter().flatten().any(|values| values.contains_key(dedupe));
    CleanerConfig {
        backoff_ms: integer("log.cleaner.backoff.ms"),
        dedupe_buffer_bytes: broker.dedupe_bytes_planned.filter(|_| !is_set).unwrap_or_else(|| integer(dedupe)),
        dedupe_buffers: if is_set { 1 } else { broker.dedupe_buffers_planned },
        io_buffer_bytes: integer("log.cleaner.io.buffer.size"),
        load_factor: double("log.cleaner.io.buffer.load.factor"),
        bytes_per_second: double("log.cleaner.io.max.bytes.per.second"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    #[test]
    fn values_set_at_run_time_take_precedence() {
        let broker = BrokerConfig::of(&[("log.cleaner.backoff.ms", "7")]);
        let at_start = resolve_cleaner(&broker, DynamicValues::default());
        assert_eq!((at_start.backoff_ms, at_start.dedupe_buffer_bytes, at_start.load_factor), (7, 128 << 20, 0.9));
        assert_eq!(at_start.bytes_per_second, f64::MAX);
        let all = BTreeMap::from([
            ("log.cleaner.backoff.ms".to_owned(), "8".to_owned()),
            ("log.cleaner.io.max.bytes.per.second".to_owned(), "1e6".to_owned()),
        ]);
        let now = resolve_cleaner(&broker, DynamicValues { broker: None, default: Some(&all) });
        assert_eq!((now.backoff_ms, now.bytes_per_second), (8, 1e6));
    }
}
