//! Compares the settings that [belong to the cluster](KeyScope) between brokers. Unless a value is stored in the metadata, each
//! broker applies that of its own file: a leader deletes by its own retention, and admits clients by its own rules.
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
//! | `auto.create.topics.enable=false` | nothing | it takes that over |
//! | `authorizer.class.name=…` | nothing | it [lacks](lacking) that, because only a file can set it |

mod admission;
mod inherited_file;
mod setting;

pub use admission::{Admitted, admit, may_stop_backups, readmit};
pub use inherited_file::{COPY, FILE, decode, encode, read};

use super::BrokerConfig;
use super::describe::{DynamicValues, Source, describe_broker};
use super::key_definition::KeyScope;
use super::resource_type::BROKER;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::{Error, failure};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};
use kafka_protocol::protocol::StrBytes;
use setting::{SETTINGS, Setting};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// The sources of the value that a broker uses, in order of precedence.
const EFFECTIVE: &[Source] = &[Source::DynamicBroker, Source::DynamicDefaultBroker, Source::StaticBroker];
/// The same without the default that is set for all brokers, which a new one has, too, and only until it is removed.
const OWN: &[Source] = &[Source::DynamicBroker, Source::StaticBroker];

const OF_FILE: &[Source] = &[Source::StaticBroker];

/// Returns true for a key of one of these settings.
pub fn is_key(name: &str) -> bool {
    Setting::of(name).is_some()
}

/// What one broker has set of these settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokerDefaults {
    /// Canonical values by their source and key.
    values: BTreeMap<(i8, String), String>,
    /// The settings that it has not told, because its version lacks them or it was not asked. They are not compared.
    unknown: BTreeSet<&'static str>,
}

impl BrokerDefaults {
    /// Returns the request that asks a broker for them.
    pub fn request(broker: i32) -> DescribeConfigsRequest {
        let keys = SETTINGS.iter().flat_map(|setting| &setting.keys).map(|(key, _)| StrBytes::from_static_str(key));
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(StrBytes::from_string(broker.to_string()))
            .with_configuration_keys(Some(keys.collect()));
        DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_synonyms(true)
    }

    /// Reads the response to such a request.
    ///
    /// # Errors
    /// The broker has refused the request, or has a value that this version does not know.
    pub fn from_response(response: &DescribeConfigsResponse) -> Result<Self, Error> {
        let [result] = &response.results[..] else {
            return Err(failure!("expected the settings of 1 broker, got {}", response.results.len()));
        };
        if result.error_code != 0 {
            let message = result.error_message.as_deref().unwrap_or_default();
            return Err(failure!("DescribeConfigs failed with error code {}: {message}", result.error_code));
        }
        let synonyms = result.configs.iter().flat_map(|config| &config.synonyms);
        let found = Self::from_rows(synonyms.map(|row| (row.source, row.name.as_str(), row.value.as_deref())))?;
        let told: BTreeSet<&str> = result.configs.iter().map(|config| config.name.as_str()).gather();
        let unknown = SETTINGS.iter().map(|setting| setting.key.name).filter(|name| !told.contains(name)).gather();
        Ok(Self { unknown, ..found })
    }

    /// Returns those of this broker.
    ///
    /// # Errors
    /// The metadata has a value that this version does not know.
    pub fn of(config: &BrokerConfig, dynamic: DynamicValues<'_>) -> Result<Self, Error> {
        let described = describe_broker(config, dynamic);
        let synonyms = described.iter().flat_map(|key| &key.synonyms);
        Self::from_rows(synonyms.map(|row| (row.source.wire(), row.name.as_str(), row.value.as_deref())))
    }

    /// Returns those of a file, which may be Kafka's. Its other keys do not matter.
    ///
    /// # Errors
    /// One of these settings has an invalid value.
    pub fn of_file(settings: &BTreeMap<String, String>) -> Result<Self, Error> {
        Self::from_rows(settings.iter().map(|(key, text)| (Source::StaticBroker.wire(), key.as_str(), Some(&**text))))
    }

    /// A row without a value is that of a secret.
    fn from_rows<'a>(rows: impl Iterator<Item = (i8, &'a str, Option<&'a str>)>) -> Result<Self, Error> {
        let mut values = BTreeMap::new();
        for (source, key, text) in rows.filter(|(source, ..)| *source != Source::Default.wire()) {
            let Some(setting) = Setting::of(key) else { continue };
            let Some(text) = text.or(setting.is_private().then_some(setting::SET)) else { continue };
            // Kafka and later versions accept other values. Only those that are put in order must be understood.
            let as_given = |why| if setting.protects_records() { Err(why) } else { Ok(text.trim().to_owned()) };
            values.insert((source, key.to_owned()), setting.canonical(key, text).or_else(as_given)?);
        }
        Ok(Self { values, unknown: BTreeSet::new() })
    }

    /// Returns the effective values that are not the defaults, each under the key that takes precedence. Secrets and the location
    /// of the object store are left out.
    pub fn chosen(&self) -> BTreeMap<String, String> {
        let values = SETTINGS.iter().filter(|setting| !setting.is_private()).filter_map(|setting| {
            let value = self.find(setting, EFFECTIVE).filter(|value| *value != setting.default)?;
            Some((setting.key.name.to_owned(), value.to_owned()))
        });
        values.gather()
    }

    /// Returns the values of the broker's file that [decide](crate::changes_that_delete_records::decides) which records are kept, each under the key
    /// that takes precedence.
    pub fn retention_of_file(&self) -> BTreeMap<String, String> {
        let deciding = SETTINGS.iter().filter(|setting| crate::changes_that_delete_records::decides(setting.key.name));
        deciding
            .filter_map(|setting| Some((setting.key.name.to_owned(), self.find(setting, OF_FILE)?.to_owned())))
            .gather()
    }

    /// Returns the canonical form of a `value` that another cluster had for `key`, if this broker should take it over: the broker has
    /// no value of its own, and the default is another one that puts no fewer records at risk.
    pub fn would_take(&self, key: &str, value: &str) -> Option<String> {
        let setting = Setting::of(key).filter(|setting| setting.key.name == key && !setting.is_private())?;
        let value = setting.canonical(key, value).ok().filter(|value| *value != setting.default)?;
        (self.find(setting, EFFECTIVE).is_none() && setting.is_as_safe(&value, &setting.default)).then_some(value)
    }

    fn find(&self, setting: &Setting, sources: &[Source]) -> Option<&str> {
        let at = |source: &Source| {
            setting.keys.iter().find_map(|(key, _)| self.values.get(&(source.wire(), (*key).to_owned())))
        };
        sources.iter().find_map(at).map(String::as_str)
    }

    fn value(&self, setting: &'static Setting, sources: &[Source]) -> &str {
        self.find(setting, sources).unwrap_or(&setting.default)
    }
}

/// A setting in which brokers differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The key that takes precedence, such as `log.retention.ms` for the retention time in any unit.
    pub key: &'static str,
    /// Each effective value with its brokers: the safest first, and otherwise the most common. Empty means that it is not set.
    pub values: Vec<(String, Vec<i32>)>,
}

impl Difference {
    /// Returns true if it affects security or backups.
    pub fn is_serious(&self) -> bool {
        KeyScope::of(self.key).is_some_and(KeyScope::must_agree)
    }
}

/// Returns the values of a setting, as in a [`Difference`].
fn values_of(
    setting: &'static Setting,
    brokers: &BTreeMap<i32, BrokerDefaults>,
    sources: &[Source],
) -> Vec<(String, Vec<i32>)> {
    let mut by_value: BTreeMap<String, Vec<i32>> = BTreeMap::new();
    for (id, defaults) in brokers.iter().filter(|(_, defaults)| !defaults.unknown.contains(setting.key.name)) {
        by_value.entry(defaults.value(setting, sources).to_owned()).or_default().push(*id);
    }
    let mut values = Vec::from_iter(by_value);
    // A line is forgotten more often than it is added by mistake.
    values.order_by_key(|(value, ids)| Reverse((setting.safety(value), ids.len(), *value != setting.default)));
    values
}

/// Returns the settings whose effective values differ between these brokers.
pub fn differences(brokers: &BTreeMap<i32, BrokerDefaults>) -> Vec<Difference> {
    let values = |setting: &'static Setting| values_of(setting, brokers, EFFECTIVE);
    let all = SETTINGS.iter().map(|setting| Difference { key: setting.key.name, values: values(setting) });
    all.filter(|difference| difference.values.len() > 1).collect()
}

/// Returns the settings whose values in the files have no effect, because a stored value overrides them: the files differ, or all
/// have another value than the stored one.
pub fn overridden_differences(brokers: &BTreeMap<i32, BrokerDefaults>) -> Vec<Difference> {
    let overridden = |setting: &'static Setting| {
        let [effective, values] = [EFFECTIVE, OF_FILE].map(|sources| values_of(setting, brokers, sources));
        let is_in_a_file = brokers.values().any(|defaults| defaults.find(setting, OF_FILE).is_some());
        (is_in_a_file && effective.len() == 1 && values != effective)
            .then_some(Difference { key: setting.key.name, values })
    };
    SETTINGS.iter().filter_map(overridden).collect()
}

/// Returns the values that a new broker takes over from the `others`: see the [module](self).
///
/// # Errors
/// The broker would put more records at risk than each of the others. The message names all such settings.
pub fn join(
    mut own: BrokerDefaults,
    others: &BTreeMap<i32, BrokerDefaults>,
) -> Result<BTreeMap<String, String>, Error> {
    let (mut taken, mut weaker) = (BTreeMap::new(), Vec::new());
    let has_store = Setting::of(super::tiering::URL).is_some_and(|url| own.value(url, OF_FILE) != url.default);
    for setting in SETTINGS.iter().filter(|setting| setting.is_inherited()) {
        let key = setting.key.name;
        let first = |sources| values_of(setting, others, sources).into_iter().next();
        let (Some((of_files, _)), Some((inherited, _)), Some((theirs, brokers))) =
            (first(OF_FILE), first(OWN), first(EFFECTIVE))
        else {
            continue;
        };
        // A broker's own value may be lowered for a while, as when its disk fills up. What is taken over stays.
        let is_safer = setting.protects_records() && setting.is_as_safe(&inherited, &of_files);
        let inherited = if is_safer { inherited } else { of_files };
        let is_usable = setting.canonical(key, &inherited).is_ok() && (has_store || key != super::backup::INTERVAL);
        if own.find(setting, OF_FILE).is_none() && inherited != setting.default && is_usable {
            own.values.insert((Source::StaticBroker.wire(), key.to_owned()), inherited.clone());
            taken.insert(key.to_owned(), inherited);
        }
        let value = own.value(setting, EFFECTIVE);
        let is_safe = |value| others.values().any(|other| setting.is_as_safe(value, other.value(setting, EFFECTIVE)));
        // A replacement finds the value that was set for its predecessor, which only a running broker can remove.
        if !is_safe(value) && !is_safe(own.value(setting, &[Source::DynamicDefaultBroker, Source::StaticBroker])) {
            let broker = brokers[0];
            weaker.push(format!("its settings amount to {key}={value}, but broker {broker} has {key}={theirs}"));
        }
    }
    if weaker.is_empty() { Ok(taken) } else { Err(weaker.join("; ").into()) }
}

/// Returns the settings that the files of all `others` have, and for which a broker has no value at all: as `key=value`, or only
/// the key if the value is not told.
pub fn lacking(own: &BrokerDefaults, others: &BTreeMap<i32, BrokerDefaults>) -> Vec<String> {
    let unset = SETTINGS.iter().filter(|setting| own.find(setting, EFFECTIVE).is_none());
    let lacking = unset.filter_map(|setting| {
        let (key, values) = (setting.key.name, values_of(setting, others, OF_FILE));
        let (value, _) = values.first().filter(|_| values.iter().all(|(value, _)| *value != setting.default))?;
        Some(if setting.is_private() { key.to_owned() } else { format!("{key}={value}") })
    });
    lacking.collect()
}

/// Returns the `own` settings of a node, and those `inherited` ones of which they have no key.
pub(super) fn fill_in(
    own: &BTreeMap<String, String>,
    inherited: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = own.clone();
    let settings = SETTINGS.iter().map(|setting| &setting.keys);
    for keys in settings.filter(|keys| keys.iter().all(|(key, _)| !own.contains_key(*key))) {
        all.extend(keys.iter().filter_map(|(key, _)| Some(((*key).to_owned(), inherited.get(*key)?.clone()))));
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rule;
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

    /// Returns a valid value that is not the default.
    fn other_value(setting: &Setting) -> String {
        let next = setting.default.parse::<i64>().ok().into_iter().flat_map(|n| [n.saturating_add(1), n - 1]);
        let words = match setting.key.rule {
            Rule::OneOf(words) | Rule::AnyOf(words) | Rule::SomeOf(words) => words,
            _ => &["true", "false", "0.25", "5", "/a"][..],
        };
        let mut values = next.map(|n| n.to_string()).chain(words.iter().map(|word| (*word).to_owned()));
        let is_other = |text: &String| setting.canonical(setting.key.name, text).is_ok_and(|it| it != setting.default);
        values.find(is_other).unwrap_or_else(|| panic!("{setting:?} has only one value"))
    }

    #[test]
    fn each_setting_of_the_cluster_is_noticed_if_one_file_lacks_it() {
        assert!(SETTINGS.len() > 100);
        for setting in SETTINGS.iter() {
            let (key, value) = (setting.key.name, other_value(setting));
            let file = |more: &[(&str, &str)]| {
                let store = [(crate::tiering::URL, "file:///a")].into_iter().filter(|(url, _)| *url != key);
                BrokerDefaults::of_file(&map(&Vec::from_iter(store.chain(more.iter().copied())))).expect("valid")
            };
            let mut all = BTreeMap::from([(1, file(&[(key, &value)])), (2, file(&[])), (3, file(&[(key, &value)]))]);
            let found = differences(&all);
            let is_named = |it: &Difference| it.key == key && it.values.contains(&(setting.default.clone(), vec![2]));
            assert!(matches!(&found[..], [only] if is_named(only)), "{key}: {found:?}");
            // As a new broker, it gets the value, or is told what it lacks.
            let own = all.remove(&2).expect("there");
            let taken = join(own.clone(), &all).expect(key);
            assert_eq!(taken.contains_key(key), setting.is_inherited(), "{key}");
            assert_eq!(decode(encode(&taken).as_bytes()).as_ref(), Ok(&taken));
            assert!(matches!(&lacking(&own, &all)[..], [only] if only.starts_with(key)), "{key}");
            assert_eq!(lacking(&file(&[(key, &value)]), &all), [""; 0]);
        }
    }

    #[test]
    fn only_security_and_backups_are_serious_and_stores_and_secrets_are_not_shown() {
        let full: Settings = &[
            ("super.users", "User:a;User:b"),
            ("delegation.token.secret.key", "hidden"),
            (crate::tiering::URL, "file:///hidden"),
            ("num.partitions", "2"),
        ];
        let same: Settings = &[
            ("super.users", "User:b; User:a"),
            ("delegation.token.secret.key", "other"),
            (crate::tiering::URL, "file:///b"),
            ("num.partitions", "2"),
        ];
        assert_eq!(differences(&brokers(&[full, same], &[])), []);
        let all = brokers(&[full, &[]], &[]);
        let found = differences(&all);
        let harmless: Vec<_> = found.iter().filter(|it| !it.is_serious()).map(|it| it.key).collect();
        assert_eq!((found.len(), harmless), (4, vec!["num.partitions"]));
        assert!(!format!("{all:?}").contains("hidden"));
        assert_eq!(all[&1].chosen(), map(&[full[0], full[3]]));
    }

    #[test]
    fn a_broker_is_compared_only_by_what_it_has_told() {
        use kafka_protocol::messages::describe_configs_response as response;
        let key = "auto.create.topics.enable";
        let stored = response::DescribeConfigsSynonym::default()
            .with_name(key.into())
            .with_value(Some("false".into()))
            .with_source(Source::DynamicDefaultBroker.wire());
        let config =
            response::DescribeConfigsResourceResult::default().with_name(key.into()).with_synonyms(vec![stored]);
        let result = response::DescribeConfigsResult::default().with_configs(vec![config]);
        let told = BrokerDefaults::from_response(&DescribeConfigsResponse::default().with_results(vec![result]));
        // The other broker has told nothing of the retention.
        let mut all = brokers(&[&[(HOURS, "1")]], &[("auto.create.topics.enable", "false")]);
        all.insert(2, told.expect("valid"));
        assert_eq!(differences(&all), []);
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
                Err(part) => assert!(joined.as_ref().is_err_and(|why| why.message().contains(part)), "{joined:?}"),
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
            &[(POLICY, "compact,delete"), ("fetch.max.bytes", "9999")],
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
        let of_0_5 = b"log.retention.ms=-1\n#+ auto.create.topics.enable=false\n";
        assert_eq!(decode(of_0_5), Ok(map(&[(MS, "-1"), ("auto.create.topics.enable", "false")])));
        assert!(decode(b"super.users=User:a").is_err());
        assert!(decode(b"node.id=7").is_err() && decode(b"min.insync.replicas=many").is_err());
    }

    proptest! {
        #[test]
        fn any_accepted_value_can_be_compared(at in 0..SETTINGS.len(), text in "-?[0-9]{1,19}|[a-zä, \\\\\n#]{0,16}") {
            let setting = &SETTINGS[at];
            for value in setting.keys.iter().filter_map(|(key, _)| setting.canonical(key, &text).ok()) {
                prop_assert!(setting.is_as_safe(&value, &value));
                let is_inherited = setting.is_inherited() && setting.canonical(setting.key.name, &value).is_ok();
                let inherited = BTreeMap::from([(setting.key.name.to_owned(), value)]);
                prop_assert_eq!(decode(encode(&inherited).as_bytes()).ok(), is_inherited.then_some(inherited));
            }
        }
    }
}
