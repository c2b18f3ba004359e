//! The node's compaction settings: those of `log.cleaner.*` that are not defaults of topics.

use super::describe::DynamicValues;
use super::typed_key::Key;
use super::{BrokerConfig, keys};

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
    let integer = |key: Key<i64>| broker.effective(dynamic, key).unsigned_abs();
    let dedupe = keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE;
    let is_set = broker.newest(dynamic, dedupe.name).is_some();
    CleanerConfig {
        backoff_ms: integer(keys::LOG_CLEANER_BACKOFF_MS),
        dedupe_buffer_bytes: broker.dedupe_bytes_planned.filter(|_| !is_set).unwrap_or_else(|| integer(dedupe)),
        dedupe_buffers: if is_set { 1 } else { broker.dedupe_buffers_planned },
        io_buffer_bytes: integer(keys::LOG_CLEANER_IO_BUFFER_SIZE),
        load_factor: broker.effective(dynamic, keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR),
        bytes_per_second: broker.effective(dynamic, keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND),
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
