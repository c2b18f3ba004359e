//! The broker settings on which all brokers of a cluster should agree, because they decide which records are deleted and how
//! durable records are. Each leader applies its own value, and its followers delete what it deletes.
//!
//! Brokers tell each other, and `coreline status`, their values by DescribeConfigs, which all versions answer. A broker that
//! joins for the first time [compares](join) them with its own:
//!
//! | the other brokers | its own settings | result |
//! | --- | --- | --- |
//! | `log.retention.hours=-1` | nothing | it takes over `log.retention.ms=-1` |
//! | `log.retention.hours=24` | `log.retention.minutes=1440` | it joins |
//! | `log.retention.hours=24` | `log.retention.hours=48` | it joins, and the [difference](differences) is reported |
//! | `log.retention.hours=24` | `log.retention.hours=1` | it is refused |
//! | some 24 hours, some 48 | nothing | it takes over 48 hours |

use super::describe::{DynamicValues, Source, describe_broker};
use super::find_key::broker_key;
use super::key_definition::TopicDefinition;
use super::resource_type::BROKER;
use super::value::{Value, items, parse_value};
use super::{BrokerConfig, TOPIC_KEYS, read_properties};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The file in the metadata directory with the values that a broker has taken over.
pub const FILE: &str = "cluster-defaults.properties";

/// The sources of the value that a broker uses, in order of precedence.
const EFFECTIVE: &[Source] = &[Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker];
/// The same without the default that is set for all brokers, which a new one has, too, and only until it is removed.
const OWN: &[Source] = &[Source::DynamicBroker, Source::StaticBroker];

/// Which of two values puts fewer records at risk.
#[derive(Clone, Copy, Debug)]
enum Safer {
    /// A negative number means no limit.
    Higher,
    Lower,
    Word(&'static str),
    /// A list that has only items of the other one.
    Subset,
}

/// One setting, under the key that takes precedence if it has several.
#[derive(Clone, Copy, Debug)]
struct Setting(&'static str, Safer);

const SETTINGS: [Setting; 17] = [
    Setting("log.retention.ms", Safer::Higher),
    Setting("log.retention.bytes", Safer::Higher),
    Setting("log.cleanup.policy", Safer::Subset),
    Setting("log.cleaner.min.compaction.lag.ms", Safer::Higher),
    Setting("log.cleaner.delete.retention.ms", Safer::Higher),
    Setting("offsets.retention.minutes", Safer::Higher),
    Setting("min.insync.replicas", Safer::Higher),
    Setting(super::racks::MIN_RACKS, Safer::Higher),
    Setting("unclean.leader.election.enable", Safer::Word("false")),
    Setting("coreline.durability", Safer::Word("durable")),
    Setting("log.flush.interval.messages", Safer::Lower),
    Setting("log.flush.interval.ms", Safer::Lower),
    Setting("default.replication.factor", Safer::Higher),
    Setting("offsets.topic.replication.factor", Safer::Higher),
    Setting("transaction.state.log.replication.factor", Safer::Higher),
    Setting("transaction.state.log.min.isr", Safer::Higher),
    Setting(super::audit::ENABLE, Safer::Word("true")),
];

impl Setting {
    fn of_topics(self) -> Option<&'static TopicDefinition> {
        TOPIC_KEYS.iter().find(|topic| topic.synonyms.first().is_some_and(|(key, _)| *key == self.0))
    }

    /// Returns its keys in order of precedence, each with the factor to the unit of the first.
    fn keys(self) -> Vec<(&'static str, i64)> {
        self.of_topics().map_or_else(|| vec![(self.0, 1)], |topic| topic.synonyms.to_vec())
    }

    fn default(self) -> &'static str {
        let key = self.of_topics().map(|topic| &topic.key).or_else(|| broker_key(self.0).ok());
        key.and_then(|key| key.default).expect("each of these settings has a default")
    }

    /// Returns a number that grows with the safety of a canonical value.
    fn safety(self, value: &str) -> i64 {
        let number = || value.parse::<i64>().expect("a canonical number");
        match self.1 {
            Safer::Higher if number() < 0 => i64::MAX,
            Safer::Higher => number(),
            Safer::Lower => -number(),
            Safer::Word(word) => (value == word).into(),
            Safer::Subset => -(items(value).count() as i64),
        }
    }

    fn is_as_safe(self, value: &str, other: &str) -> bool {
        match self.1 {
            Safer::Subset => items(value).all(|item| items(other).any(|theirs| theirs == item)),
            _ => self.safety(value) >= self.safety(other),
        }
    }
}

fn keys() -> impl Iterator<Item = (&'static str, i64)> {
    SETTINGS.into_iter().flat_map(Setting::keys)
}

/// Returns true for a key of one of these settings.
#[must_use]
pub fn is_key(name: &str) -> bool {
    keys().any(|(key, _)| key == name)
}

/// Returns the one text of all that mean the same, in the unit of the setting's first key.
fn canonical(name: &str, text: &str) -> Result<String, String> {
    let (_, factor) = keys().find(|(key, _)| *key == name).ok_or_else(|| format!("unexpected key {name}"))?;
    let key = broker_key(name).map_err(|error| error.to_string())?;
    Ok(match parse_value(name, key.kind, key.rule, text).map_err(|error| error.to_string())? {
        Value::Integer(number) => number.saturating_mul(factor).max(-1).to_string(),
        Value::Boolean(flag) => flag.to_string(),
        Value::List(_) => Vec::from_iter(items(text).collect::<BTreeSet<_>>()).join(","),
        Value::Double(_) | Value::Text(_) => text.trim().to_owned(),
    })
}

/// What one broker has set of these settings: canonical values by their source and key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerDefaults(BTreeMap<(i8, String), String>);

impl BrokerDefaults {
    /// Returns the request that asks a broker for them.
    #[must_use]
    pub fn request(broker: i32) -> DescribeConfigsRequest {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(StrBytes::from_string(broker.to_string()))
            .with_configuration_keys(Some(keys().map(|(key, _)| StrBytes::from_static_str(key)).collect()));
        DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true)
    }

    /// Reads the response to that request.
    ///
    /// # Errors
    /// The broker has refused the request, or has a value that this version does not know.
    pub fn from_response(response: &DescribeConfigsResponse) -> Result<Self, String> {
        let [result] = &response.results[..] else {
            return Err(format!("expected the settings of 1 broker, got {}", response.results.len()));
        };
        if result.error_code != 0 {
            let message = result.error_message.as_deref().unwrap_or_default();
            return Err(format!("DescribeConfigs failed with error code {}: {message}", result.error_code));
        }
        let synonyms = result.configs.iter().flat_map(|config| &config.synonyms);
        Self::from_rows(synonyms.filter_map(|row| Some((row.source, row.name.as_str(), row.value.as_deref()?))))
    }

    /// Returns those of this broker.
    ///
    /// # Errors
    /// The metadata has a value that this version does not know.
    pub fn of(config: &BrokerConfig, dynamic: DynamicValues<'_>) -> Result<Self, String> {
        let described = describe_broker(config, dynamic);
        let synonyms = described.iter().flat_map(|key| &key.synonyms);
        Self::from_rows(synonyms.filter_map(|row| Some((row.source.wire(), row.name.as_str(), row.value.as_deref()?))))
    }

    fn from_rows<'a>(rows: impl Iterator<Item = (i8, &'a str, &'a str)>) -> Result<Self, String> {
        let rows = rows.filter(|(_, key, _)| is_key(key));
        let rows = rows.map(|(source, key, text)| Ok(((source, key.to_owned()), canonical(key, text)?)));
        rows.collect::<Result<_, String>>().map(Self)
    }

    fn find(&self, setting: Setting, sources: &[Source]) -> Option<&str> {
        let keys = setting.keys();
        let at = |source: &Source| keys.iter().find_map(|(key, _)| self.0.get(&(source.wire(), (*key).to_owned())));
        sources.iter().find_map(at).map(String::as_str)
    }

    fn value(&self, setting: Setting, sources: &[Source]) -> &str {
        self.find(setting, sources).unwrap_or_else(|| setting.default())
    }
}

/// A setting in which brokers differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The key that takes precedence, such as `log.retention.ms` for the retention time in any unit.
    pub key: &'static str,
    /// Each effective value with its brokers, the safest first.
    pub values: Vec<(String, Vec<i32>)>,
}

/// Returns the settings whose effective values differ between these brokers.
#[must_use]
pub fn differences(brokers: &BTreeMap<i32, BrokerDefaults>) -> Vec<Difference> {
    let difference = |setting: Setting| {
        let mut by_value: BTreeMap<String, Vec<i32>> = BTreeMap::new();
        for (id, defaults) in brokers {
            by_value.entry(defaults.value(setting, EFFECTIVE).to_owned()).or_default().push(*id);
        }
        let mut values = Vec::from_iter(by_value);
        values.sort_by_key(|(value, _)| Reverse(setting.safety(value)));
        Difference { key: setting.0, values }
    };
    SETTINGS.into_iter().map(difference).filter(|difference| difference.values.len() > 1).collect()
}

/// Returns the values that a new broker takes over from the `others`: see the [module](self).
///
/// # Errors
/// The broker would put more records at risk than each of the others. The message names all such settings.
pub fn join(
    mut own: BrokerDefaults,
    others: &BTreeMap<i32, BrokerDefaults>,
) -> Result<BTreeMap<String, String>, String> {
    let (mut taken, mut weaker) = (BTreeMap::new(), Vec::new());
    for setting in SETTINGS {
        let safest = |sources| {
            let values = others.iter().map(|(id, other)| (id, other.value(setting, sources)));
            values.min_by_key(|(_, value)| Reverse(setting.safety(value)))
        };
        let (Some((_, inherited)), Some((broker, theirs))) = (safest(OWN), safest(EFFECTIVE)) else { continue };
        // A broker's own value may be lowered for a while, as when its disk fills up. What is taken over stays.
        let of_files = safest(&[Source::StaticBroker]).map_or(inherited, |(_, value)| value);
        let inherited = if setting.is_as_safe(inherited, of_files) { inherited } else { of_files };
        if own.find(setting, &[Source::StaticBroker]).is_none() && inherited != setting.default() {
            own.0.insert((Source::StaticBroker.wire(), setting.0.to_owned()), inherited.to_owned());
            taken.insert(setting.0.to_owned(), inherited.to_owned());
        }
        let value = own.value(setting, EFFECTIVE);
        let is_safe = |value| others.values().any(|other| setting.is_as_safe(value, other.value(setting, EFFECTIVE)));
        // A replacement finds the value that was set for its predecessor, which only a running broker can remove.
        if !is_safe(value) && !is_safe(own.value(setting, &[Source::DynamicDefaultBroker, Source::StaticBroker])) {
            let key = setting.0;
            weaker.push(format!("its settings amount to {key}={value}, but broker {broker} has {key}={theirs}"));
        }
    }
    if weaker.is_empty() { Ok(taken) } else { Err(weaker.join("; ")) }
}

/// Returns the `own` settings of a node, and those `inherited` ones of which they have no key.
pub(super) fn fill_in(
    own: &BTreeMap<String, String>,
    inherited: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = own.clone();
    for keys in SETTINGS.map(Setting::keys).iter().filter(|keys| keys.iter().all(|(key, _)| !own.contains_key(*key))) {
        all.extend(keys.iter().filter_map(|(key, _)| Some(((*key).to_owned(), inherited.get(*key)?.clone()))));
    }
    all
}

/// Returns the text of the [`FILE`].
#[must_use]
pub fn encode(inherited: &BTreeMap<String, String>) -> String {
    let head = "# Taken over from the other brokers when this one joined. Its own settings take precedence.\n";
    inherited.iter().fold(head.to_owned(), |text, (key, value)| text + key + "=" + value + "\n")
}

/// Reads the [`FILE`], which an operator may have edited.
///
/// # Errors
/// It has another key than those of these settings, or an invalid value.
pub fn decode(file: &[u8]) -> Result<BTreeMap<String, String>, String> {
    let lines = read_properties(file).map_err(|error| error.to_string())?;
    lines.into_iter().map(|line| canonical(&line.key, &line.value).map(|_| (line.key, line.value))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use proptest::prelude::*;

    type Settings = &'static [(&'static str, &'static str)];

    const HOURS: &str = "log.retention.hours";
    const MS: &str = "log.retention.ms";
    const POLICY: &str = "log.cleanup.policy";

    /// Returns brokers 1, 2, … with these files, and with the same defaults that were set at run time.
    fn brokers(files: &[Settings], for_all: Settings) -> BTreeMap<i32, BrokerDefaults> {
        let for_all = map(for_all);
        let dynamic = DynamicValues { broker: None, default: Some(&for_all) };
        (1..)
            .zip(files.iter().map(|file| BrokerDefaults::of(&BrokerConfig::of(file), dynamic).expect("valid")))
            .collect()
    }

    #[test]
    fn each_setting_is_known_by_its_first_key_and_has_a_canonical_default() {
        for setting in SETTINGS {
            assert_eq!(canonical(setting.0, setting.default()).as_deref(), Ok(setting.default()));
            assert_eq!(keys().filter(|(key, _)| *key == setting.0).count(), 1, "{setting:?}");
            assert!(setting.is_as_safe(setting.default(), setting.default()));
        }
    }

    #[test]
    fn a_new_broker_takes_over_what_it_does_not_set_and_is_refused_if_it_is_less_safe() {
        let table: [(&[Settings], Settings, Result<Settings, &str>); 12] = [
            (&[], &[(HOURS, "1")], Ok(&[])),
            (&[&[]], &[], Ok(&[])),
            (&[&[(HOURS, "-1"), ("min.insync.replicas", "2")]], &[], Ok(&[(MS, "-1"), ("min.insync.replicas", "2")])),
            (&[&[(HOURS, "1")]], &[], Ok(&[(MS, "3600000")])),
            (&[&[(HOURS, "24")]], &[("log.retention.minutes", "1440")], Ok(&[])),
            (&[&[(HOURS, "24")]], &[(HOURS, "-1")], Ok(&[])),
            (
                &[&[(HOURS, "-1")]],
                &[(HOURS, "1")],
                Err("log.retention.ms=3600000, but broker 1 has log.retention.ms=-1"),
            ),
            // During a rolling change.
            (&[&[(HOURS, "1")], &[(HOURS, "2")]], &[], Ok(&[(MS, "7200000")])),
            (&[&[(HOURS, "1")], &[(HOURS, "2")]], &[(HOURS, "1")], Ok(&[])),
            (&[&[(POLICY, "compact")]], &[(POLICY, "delete")], Err("log.cleanup.policy=compact")),
            (&[&[]], &[("coreline.durability", "written")], Err("coreline.durability=durable")),
            (&[&[]], &[("unclean.leader.election.enable", "TRUE")], Err("unclean.leader.election.enable=false")),
        ];
        for (others, own, expected) in table {
            let joined = join(brokers(&[own], &[]).remove(&1).expect("one"), &brokers(others, &[]));
            match expected {
                Ok(taken) => assert_eq!(joined, Ok(map(taken)), "{own:?} joins {others:?}"),
                Err(part) => assert!(joined.as_ref().is_err_and(|why| why.contains(part)), "{joined:?}"),
            }
        }
    }

    #[test]
    fn a_default_for_all_brokers_hides_their_files_only_while_it_is_set() {
        let (files, for_all): ([Settings; 3], Settings) = ([&[(HOURS, "-1")], &[(HOURS, "1")], &[]], &[(MS, "5")]);
        let mut all = brokers(&files, for_all);
        assert_eq!(differences(&all), []);
        let (unset, lower) = (all.remove(&3).expect("there"), all.remove(&2).expect("there"));
        assert_eq!(join(lower, &all), Ok(map(&[])));
        assert_eq!(join(unset, &all), Ok(map(&[(MS, "-1")])));
    }

    #[test]
    fn a_lower_value_for_one_broker_is_not_taken_over_and_does_not_refuse_its_replacement() {
        let short = map(&[(MS, "5")]);
        let dynamic = DynamicValues { broker: Some(&short), default: None };
        let lowered = || BrokerDefaults::of(&BrokerConfig::of(&[]), dynamic).expect("valid");
        let plain = || brokers(&[&[]], &[]);
        assert_eq!(join(plain().remove(&1).expect("one"), &[(1, lowered())].into()), Ok(map(&[])));
        assert_eq!(join(lowered(), &plain()), Ok(map(&[])));
    }

    #[test]
    fn only_effective_values_differ() {
        let same: [Settings; 3] = [
            &[(HOURS, "168"), (POLICY, "delete,compact")],
            &[(MS, "604800000"), (HOURS, "1"), (POLICY, "compact, delete")],
            &[(POLICY, "compact,delete"), ("num.partitions", "9")],
        ];
        assert_eq!(differences(&brokers(&same, &[])), []);
        let values = vec![("-1".to_owned(), vec![2, 3]), ("604800000".to_owned(), vec![1])];
        let found = differences(&brokers(&[&[], &[(HOURS, "-1")], &[(MS, "-1")]], &[]));
        assert_eq!(found, [Difference { key: MS, values }]);
    }

    #[test]
    fn the_file_has_only_valid_values_of_these_settings() {
        let inherited = map(&[(MS, "-1"), (POLICY, "compact,delete")]);
        assert_eq!(decode(encode(&inherited).as_bytes()), Ok(inherited));
        assert!(decode(b"node.id=7").is_err() && decode(b"min.insync.replicas=many").is_err());
    }

    proptest! {
        #[test]
        fn any_accepted_value_can_be_compared(at in 0..SETTINGS.len(), text in "-?[0-9]{1,19}|[a-z, ]{0,16}") {
            let setting = SETTINGS[at];
            for value in setting.keys().iter().filter_map(|(key, _)| canonical(key, &text).ok()) {
                prop_assert!(setting.is_as_safe(&value, &value));
                let inherited = BTreeMap::from([(setting.0.to_owned(), value)]);
                prop_assert_eq!(decode(encode(&inherited).as_bytes()), Ok(inherited));
            }
        }
    }
}
