//! Finds out whether a change of settings deletes records, and how many.
//!
//! The count is an upper bound: brokers delete whole segments, and compaction only records whose key appears again.

use super::{BrokerConfig, DynamicValues, Source, keys, topic, topic_key};
use coreline_formats::cold::Gather;
use std::collections::BTreeMap;

/// The settings of a topic that decide which records it keeps.
pub const KEYS: [&str; 6] = [
    keys::topic::CLEANUP_POLICY.name,
    keys::topic::RETENTION_MS.name,
    keys::topic::RETENTION_BYTES.name,
    keys::topic::DELETE_RETENTION_MS.name,
    keys::topic::MIN_COMPACTION_LAG_MS.name,
    keys::topic::REMOTE_STORAGE_ENABLE.name,
];

/// New values by key; `None` resets a setting.
pub type Changes = BTreeMap<String, Option<String>>;

/// Returns true for one of [`KEYS`], and for a setting of brokers that gives one its default.
pub fn decides(key: &str) -> bool {
    KEYS.iter().any(|own| *own == key || synonyms(own).iter().any(|(name, _)| *name == key))
}

fn synonyms(key: &str) -> &'static [(&'static str, i64)] {
    topic_key(key).expect("a key of the table").synonyms
}

/// Returns the defaults of [`KEYS`] that hold on a node while the metadata has none, each under its first key for brokers.
pub fn defaults_of_file(config: &BrokerConfig) -> BTreeMap<String, String> {
    let default = |key: &&str| {
        let definition = topic_key(key).ok()?;
        let value = topic::effective(definition, config, DynamicValues::default(), &BTreeMap::new());
        Some((definition.synonyms.first()?.0.to_owned(), value))
    };
    KEYS.iter().filter_map(default).gather()
}

/// The values of [`KEYS`] for one topic from all sources, as DescribeConfigs lists them among the synonyms. The key of the map
/// has the name of the setting at its source, and the number of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sources(pub BTreeMap<(String, i8), String>);

impl Sources {
    /// Adds those of a source's values that [decide](decides) what is kept.
    #[must_use]
    pub fn with(mut self, source: Source, values: Option<&BTreeMap<String, String>>) -> Self {
        let deciding = values.into_iter().flatten().filter(|(key, _)| decides(key));
        self.0.extend(deciding.map(|(key, value)| ((key.clone(), source.wire()), value.clone())));
        self
    }

    /// Returns the rules that changes of the topic, and of one broker or all, make stricter: on the broker that has told the
    /// values, or on one without values of its own, which would hide the changes.
    pub fn cut_by(&self, of_topic: &Changes, (source, of_brokers): (Source, &Changes)) -> Option<Cut> {
        let mut of_others = self.clone();
        of_others.0.retain(|(_, known), _| source == Source::DynamicBroker || *known != Source::DynamicBroker.wire());
        let cut =
            |before: &Self| before.tightened(&before.changed(Source::Topic, of_topic).changed(source, of_brokers));
        cut(&of_others).or_else(|| cut(self))
    }

    /// Returns the values after changes at one source.
    #[must_use]
    pub fn changed(&self, source: Source, changes: &Changes) -> Self {
        let mut values = self.0.clone();
        for (key, value) in changes {
            match value {
                Some(value) => values.insert((key.clone(), source.wire()), value.clone()),
                None => values.remove(&(key.clone(), source.wire())),
            };
        }
        Self(values)
    }

    /// Returns the value that applies, and the factor of its unit. Names take precedence over sources, as in Kafka.
    fn effective(&self, key: &str) -> (&str, i64) {
        let first = |name: &str| self.0.iter().find(|((known, _), _)| known == name).map(|(_, value)| value.trim());
        let inherited = || synonyms(key).iter().find_map(|(name, factor)| Some((first(name)?, *factor)));
        let default = || (topic_key(key).ok().and_then(|topic| topic.key.default).unwrap_or_default(), 1);
        // Brokers store the keys of topics, too, but do not apply them.
        let own = self.0.get(&(key.to_owned(), Source::Topic.wire()));
        own.map(|own| (own.trim(), 1)).or_else(inherited).unwrap_or_else(default)
    }

    fn has_policy(&self, word: &str) -> bool {
        self.effective("cleanup.policy").0.split(',').any(|policy| policy.trim() == word)
    }

    /// Returns the limit of a key; `None` if there is none, or if the topic deletes no segments.
    fn limit(&self, key: &str) -> Option<i64> {
        let (text, factor) = self.effective(key);
        let limit = text.parse::<i64>().ok().filter(|limit| *limit >= 0 && self.has_policy("delete"));
        limit.map(|limit| limit.saturating_mul(factor))
    }

    /// Returns the rules that are stricter `after` a change; `None` if none is.
    pub fn tightened(&self, after: &Self) -> Option<Cut> {
        let lowered = |key| after.limit(key).filter(|new| self.limit(key).is_none_or(|old| *new < old));
        let is_tiered = |sources: &Self| sources.effective("remote.storage.enable").0.eq_ignore_ascii_case("true");
        let ms = |sources: &Self, key: &str| sources.effective(key).0.parse::<i64>().ok();
        let compacts_sooner =
            ["min.compaction.lag.ms", "delete.retention.ms"].iter().any(|key| ms(after, key) < ms(self, key));
        let cut = Cut {
            age_ms: lowered("retention.ms"),
            bytes: lowered("retention.bytes"),
            may_hit_any: after.has_policy("compact") && (!self.has_policy("compact") || compacts_sooner)
                || is_tiered(self) && !is_tiered(after),
        };
        (cut != Cut::default()).then_some(cut)
    }
}

/// Which records a change puts at risk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Cut {
    /// Those that are older than this.
    pub age_ms: Option<i64>,
    /// Those beyond this size of a partition.
    pub bytes: Option<i64>,
    /// Any of them: compaction begins or comes sooner, tiered storage ends, or the topic is deleted.
    pub may_hit_any: bool,
}

/// What the leader of a partition has told.
#[derive(Clone, Copy, Debug)]
pub struct Log {
    /// The log start offset.
    pub start: i64,
    /// The high watermark.
    pub end: i64,
    /// The offset of the first record that is young enough for [`Cut::age_ms`]; `None` if there is none, or if it is unknown.
    pub first_young: Option<i64>,
    /// Its size, if that is known.
    pub bytes: Option<u64>,
}

impl Cut {
    /// The cut of a deletion.
    pub const ALL: Self = Self { age_ms: None, bytes: None, may_hit_any: true };

    /// Returns how many records of a partition are at risk. For a size, all records are taken to be equally large.
    pub fn records(&self, log: Log) -> i64 {
        let all = log.end.saturating_sub(log.start).max(0);
        let by_age = self.age_ms.map(|_| log.first_young.map_or(all, |first| first.saturating_sub(log.start)));
        let by_size = self.bytes.map(|limit| match log.bytes.map(u128::from) {
            None => all,
            Some(size) => {
                let excess = size.saturating_sub(limit.unsigned_abs().into());
                (excess * u128::from(all.unsigned_abs())).div_ceil(size.max(1)) as i64
            }
        });
        if self.may_hit_any { all } else { by_age.max(by_size).unwrap_or(0).clamp(0, all) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(text: &str) -> Changes {
        let change =
            |one: &str| one.split_once('=').map_or((one.into(), None), |(key, to)| (key.into(), Some(to.into())));
        text.split_whitespace().map(change).collect()
    }

    #[test]
    fn the_own_value_of_one_broker_hides_no_cut() {
        let own = (("log.retention.ms".to_owned(), Source::DynamicBroker.wire()), "999999999999".to_owned());
        let before = Sources(BTreeMap::from([own]));
        let age_ms = |source, text| before.cut_by(&Changes::new(), (source, &changes(text)))?.age_ms;
        assert_eq!(age_ms(Source::DynamicDefaultBroker, "log.retention.ms=30"), Some(30));
        assert_eq!(age_ms(Source::DynamicBroker, "log.retention.ms"), Some(604_800_000));
    }

    #[test]
    fn only_stricter_rules_cut() {
        let of_file = Sources(BTreeMap::from([(("log.retention.hours".to_owned(), 4), "1".to_owned())]));
        let age = |ms| Some(Cut { age_ms: Some(ms), ..Cut::default() });
        for (own, of_topic, of_cluster, expected) in [
            ("", "retention.ms=30", "", age(30)),
            ("", "retention.ms=3600000", "", None),
            ("", "retention.ms=-1 segment.ms=1", "", None),
            ("retention.ms=-1", "retention.ms", "", age(3_600_000)),
            ("retention.ms=-1", "retention.ms", "log.retention.ms=-1", None),
            ("retention.ms=-1", "", "log.retention.ms=5", None),
            ("", "", "log.retention.ms=5", age(5)),
            ("", "retention.bytes=9", "", Some(Cut { bytes: Some(9), ..Cut::default() })),
            ("cleanup.policy=compact", "retention.ms=30", "", None),
            ("cleanup.policy=compact", "cleanup.policy", "", age(3_600_000)),
            ("", "cleanup.policy=compact,delete", "", Some(Cut::ALL)),
            ("cleanup.policy=compact min.compaction.lag.ms=9", "min.compaction.lag.ms", "", Some(Cut::ALL)),
            ("cleanup.policy=compact", "", "log.cleaner.delete.retention.ms=9", Some(Cut::ALL)),
            ("cleanup.policy=compact", "min.compaction.lag.ms=9", "", None),
            ("", "delete.retention.ms=9", "", None),
            ("remote.storage.enable=true", "remote.storage.enable", "", Some(Cut::ALL)),
        ] {
            let before = of_file.changed(Source::Topic, &changes(own));
            let cut = before.cut_by(&changes(of_topic), (Source::DynamicDefaultBroker, &changes(of_cluster)));
            assert_eq!(cut, expected, "{own}; {of_topic}; {of_cluster}");
        }
    }

    #[test]
    fn what_is_unknown_counts_as_lost() {
        let log = Log { start: 100, end: 200, first_young: Some(130), bytes: Some(1000) };
        let (by_age, by_size) = (Cut { age_ms: Some(1), ..Cut::default() }, Cut { bytes: Some(250), ..Cut::default() });
        assert_eq!([by_age, by_size, Cut::ALL].map(|cut| cut.records(log)), [30, 75, 100]);
        assert_eq!(by_size.records(Log { bytes: Some(250), ..log }), 0);
        assert_eq!([by_age, by_size].map(|cut| cut.records(Log { first_young: None, bytes: None, ..log })), [100, 100]);
    }
}
