//! Policies: rules for the topics with certain prefixes, in place of Kafka's policy plugins. They are dynamic settings of the
//! cluster, so the usual tools manage them, and backups have them.
//!
//! ```text
//! coreline.policy.prod.prefixes=prod.
//! coreline.policy.prod.replication.factor=3..
//! coreline.policy.prod.cleanup.policy=delete,compact
//! ```
//!
//! A rule refuses only what makes a topic worse. One that has 200 partitions where 100 are allowed gets no more of them, but
//! its settings can still change.

use super::find_key::topic_key;
use super::key_definition::{Definition, Kind, Rule};
use super::topic::effective;
use super::value::{items, parse_value};
use super::{BrokerConfig, DynamicValues};
use coreline_formats::cold::Gather;
use coreline_formats::pattern::Pattern;
use coreline_formats::{Error, failure};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

/// How the keys of all policies begin.
pub const PREFIX: &str = "coreline.policy.";
/// The most policies of a cluster.
pub(crate) const POLICIES_MAX: usize = 100;
/// The longest value of a rule, in bytes.
const VALUE_LEN_MAX: usize = 4096;

const PREFIXES: &str = "prefixes";
const EXCLUDED: &str = "excluded.prefixes";
const MODE: &str = "mode";
const PATTERN: &str = "name.pattern";
const PARTITIONS: &str = "partitions";
const REPLICAS: &str = "replication.factor";

const LIST: Definition = Definition::new(PREFIX, Kind::List)
    .with_rule(Rule::NotEmpty)
    .with_doc("The topics that a policy applies to. See policies.md.")
    .dynamic();
const TEXT: Definition = Definition::new(PREFIX, Kind::String)
    .with_rule(Rule::NotEmpty)
    .with_doc("A rule of a policy for topics. See policies.md.")
    .dynamic();

/// Settings by key.
pub type Settings = BTreeMap<String, String>;

/// Returns true for a key that belongs to a policy, or is meant to.
pub fn is_key(key: &str) -> bool {
    key.starts_with(PREFIX)
}

/// Returns the name of the policy and of the rule.
fn split(key: &str) -> Option<(&str, &str)> {
    key.strip_prefix(PREFIX)?.split_once('.')
}

/// Returns the definition of a key of a policy.
pub(super) fn definition(key: &str) -> Option<&'static Definition> {
    is_key(key).then(|| if matches!(split(key), Some((_, PREFIXES | EXCLUDED))) { &LIST } else { &TEXT })
}

fn settings_of_policies(cluster: &Settings) -> impl Iterator<Item = (&String, &String)> {
    cluster.range(PREFIX.to_owned()..).take_while(|(key, _)| is_key(key))
}

/// What a topic is before or after a change.
#[derive(Clone, Copy, Debug)]
pub struct Shape<'a> {
    /// Its name.
    pub name: &'a str,
    /// Its number of partitions.
    pub partitions: usize,
    /// The number of replicas of the partitions that the change is about.
    pub replicas: usize,
    /// Its own settings.
    pub settings: &'a Settings,
}

impl Shape<'_> {
    /// Returns the effective value of what a rule limits.
    fn value(&self, what: &str, defaults: &Settings) -> String {
        let text = match what {
            PARTITIONS => return self.partitions.to_string(),
            REPLICAS => return self.replicas.to_string(),
            _ => self.settings.get(what).or_else(|| defaults.get(what)).map(String::as_str),
        };
        let text = text.or_else(|| topic_key(what).ok()?.key.default).unwrap_or_default().trim();
        match what.strip_prefix("local.") {
            Some(whole) if text == "-2" => self.value(whole, defaults),
            _ => text.to_owned(),
        }
    }
}

/// Reads a number. A retention of -1 is longer than any other.
fn number(what: &str, text: &str) -> Option<f64> {
    let number = text.trim().parse::<f64>().ok().filter(|number| number.is_finite())?;
    let is_retention = what.ends_with("retention.ms") || what.ends_with("retention.bytes");
    Some(if is_retention && number < 0.0 { f64::INFINITY } else { number })
}

/// Returns the items of a value. An empty list counts as an item, because an empty `cleanup.policy` has a meaning.
fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(',').map(|word| word.trim().to_lowercase())
}

/// The values that a rule allows.
#[derive(Debug)]
enum Allowed {
    /// From the first to the second, both included.
    Range(f64, f64),
    Words(Vec<String>),
}

impl Allowed {
    fn parse(what: &str, text: &str) -> Result<Self, Error> {
        let setting = match what {
            PARTITIONS | REPLICAS => None,
            _ => Some(topic_key(what).map_err(|error| {
                failure!(
                    "expected {PREFIXES}, {EXCLUDED}, {MODE}, {PATTERN}, {PARTITIONS}, {REPLICAS} or a topic setting after \
                     the name of the policy; {error}"
                )
            })?),
        };
        if let Some(key) = setting.map(|setting| &setting.key)
            && matches!(key.kind, Kind::Boolean | Kind::String | Kind::List)
        {
            for item in text.split(',') {
                parse_value(key.name, key.kind, key.rule, item).map_err(|error| error.to_string())?;
            }
            return Ok(Self::Words(words(text).collect()));
        }
        let (low, high) = text.split_once("..").unwrap_or((text, text));
        let bound = |text: &str, open: f64| if text.trim().is_empty() { Some(open) } else { number(what, text) };
        match (bound(low, f64::NEG_INFINITY), bound(high, f64::INFINITY)) {
            (Some(low), Some(high)) if low <= high => Ok(Self::Range(low, high)),
            _ => Err("expected a number without a unit, or a range such as 3.., ..100 or 1..12".into()),
        }
    }

    /// Returns true if a value is allowed, or no further from that than `before`.
    fn accepts(&self, what: &str, before: Option<&str>, after: &str) -> bool {
        match self {
            Self::Range(low, high) => {
                let before = before.and_then(|text| number(what, text));
                let (low, high) = before.map_or((*low, *high), |before| (low.min(before), high.max(before)));
                number(what, after).is_some_and(|after| (low..=high).contains(&after))
            }
            Self::Words(allowed) => words(after).all(|word| {
                allowed.contains(&word) || before.is_some_and(|before| words(before).any(|had| had == word))
            }),
        }
    }
}

#[derive(Debug)]
struct Limit {
    /// The name of a topic setting, [`PARTITIONS`] or [`REPLICAS`].
    what: String,
    /// As it was set.
    text: String,
    allowed: Allowed,
}

/// One policy.
#[derive(Debug, Default)]
pub struct Policy {
    name: String,
    prefixes: Vec<String>,
    excluded: Vec<String>,
    /// True if violations are only logged.
    pub only_warns: bool,
    pattern: Option<String>,
    /// Most commands create no topic with these prefixes, so this waits for the first name.
    compiled: OnceCell<Option<Pattern>>,
    limits: Vec<Limit>,
}

impl Policy {
    fn add(&mut self, rule: &str, text: &str) -> Result<(), Error> {
        let text = text.trim();
        match rule {
            PREFIXES | EXCLUDED => {
                let is_of_name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
                let is_all = rule == PREFIXES && text == "*";
                if !is_all && !items(text).all(|prefix| prefix.chars().all(is_of_name)) {
                    return Err(
                        "expected the beginnings of topic names, without wildcards; prefixes=* is for all topics"
                            .into(),
                    );
                }
                let list = if is_all { vec![String::new()] } else { items(text).map(str::to_owned).collect() };
                *(if rule == PREFIXES { &mut self.prefixes } else { &mut self.excluded }) = list;
            }
            MODE if text == "enforce" || text == "warn" => self.only_warns = text == "warn",
            MODE => return Err("expected enforce or warn".into()),
            PATTERN => self.pattern = Some(text.to_owned()),
            _ => self.limits.push(Limit {
                what: rule.to_owned(),
                text: text.to_owned(),
                allowed: Allowed::parse(rule, text)?,
            }),
        }
        Ok(())
    }

    /// Returns true if the rules are for a topic with this name.
    pub fn applies_to(&self, topic: &str) -> bool {
        let has = |prefixes: &[String]| prefixes.iter().any(|prefix| topic.starts_with(prefix.as_str()));
        has(&self.prefixes) && !has(&self.excluded)
    }

    /// Returns a sentence for each rule that a change violates. `before` is `None` for a new topic. `defaults` are the values
    /// of topic settings that a topic does not have itself.
    pub fn violations(&self, before: Option<Shape<'_>>, after: Shape<'_>, defaults: &Settings) -> Vec<String> {
        self.sentences(before, after, defaults, "would be")
    }

    /// Returns a sentence for each rule that an existing topic violates.
    pub fn violations_of(&self, topic: Shape<'_>, defaults: &Settings) -> Vec<String> {
        self.sentences(None, topic, defaults, "is")
    }

    fn sentences(&self, before: Option<Shape<'_>>, after: Shape<'_>, defaults: &Settings, verb: &str) -> Vec<String> {
        if !self.applies_to(after.name) {
            return Vec::new();
        }
        // A topic that gets another name may be new to this policy.
        let before = before.filter(|before| self.applies_to(before.name));
        let sentence = |rule: &str, text: &str, found: String| {
            format!("Topic '{}' violates {PREFIX}{}.{rule}={text}: {found}.", after.name, self.name)
        };
        let mut all = Vec::new();
        if let Some(text) = self.pattern.as_ref().filter(|_| before.is_none_or(|before| before.name != after.name)) {
            let pattern = self.compiled.get_or_init(|| Pattern::new(text).ok());
            if pattern.as_ref().is_some_and(|pattern| !pattern.is_match(after.name)) {
                all.push(sentence(PATTERN, text, "the name does not match".to_owned()));
            }
        }
        for Limit { what, text, allowed } in &self.limits {
            let value = after.value(what, defaults);
            if !allowed.accepts(what, before.map(|before| before.value(what, defaults)).as_deref(), &value) {
                let is_default = ![PARTITIONS, REPLICAS].contains(&what.as_str()) && !after.settings.contains_key(what);
                let source = if is_default { ", by default" } else { "" };
                all.push(sentence(what, text, format!("{what} {verb} {value}{source}")));
            }
        }
        all
    }
}

/// Checks the new value of one key of a policy.
///
/// # Errors
/// What was expected.
pub fn check(key: &str, value: &str) -> Result<(), Error> {
    let is_name = |name: &str| {
        (1..=64).contains(&name.len()) && name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '-'))
    };
    let Some((_, rule)) = split(key).filter(|(name, _)| is_name(name)) else {
        return Err(failure!("expected {PREFIX}NAME.RULE, with 1 to 64 letters, digits, '_' or '-' in the name"));
    };
    if value.len() > VALUE_LEN_MAX {
        return Err(failure!("expected at most {VALUE_LEN_MAX} bytes"));
    }
    if rule == PATTERN {
        Pattern::new(value.trim()).map_err(|error| failure!("expected a regular expression: {error}"))?;
    }
    Policy::default().add(rule, value)
}

/// Returns the policies among the dynamic settings of a cluster.
pub fn read(cluster: &Settings) -> Vec<Policy> {
    let mut all: BTreeMap<&str, Policy> = BTreeMap::new();
    for ((name, rule), value) in settings_of_policies(cluster).filter_map(|(key, value)| Some((split(key)?, value))) {
        let policy = all.entry(name).or_insert_with(|| Policy { name: name.to_owned(), ..Policy::default() });
        // Values were checked when they were set.
        let _ = policy.add(rule, value);
    }
    all.into_values().collect()
}

/// Checks the policies of a cluster as a whole. A misspelled name must not make a policy that applies to no topic.
///
/// # Errors
/// There are too many, or one has no prefixes.
pub fn check_all(cluster: &Settings) -> Result<(), Error> {
    let all = read(cluster);
    if all.len() > POLICIES_MAX {
        return Err(failure!("A cluster can have {POLICIES_MAX} policies. Delete one first."));
    }
    match all.iter().find(|policy| policy.prefixes.is_empty()) {
        None => Ok(()),
        Some(Policy { name, .. }) => Err(failure!(
            "Policy '{name}' would have no {PREFIX}{name}.{PREFIXES}. Set that too (* for all topics), or delete all settings \
             of the policy at once."
        )),
    }
}

/// Returns the topic settings on which the rules of a cluster's policies depend.
pub fn limited_keys(cluster: &Settings) -> BTreeSet<&str> {
    let rules = settings_of_policies(cluster).filter_map(|(key, _)| Some(split(key)?.1));
    let names = rules.flat_map(|rule| [rule, rule.trim_start_matches("local.")]);
    names.filter(|name| super::TOPIC_KEYS.iter().any(|topic| topic.key.name == *name)).gather()
}

/// Returns a node's defaults of the topic settings that the policies of its cluster limit.
pub fn defaults(config: &BrokerConfig, dynamic: DynamicValues<'_>) -> Settings {
    let names = dynamic.default.map(limited_keys).unwrap_or_default();
    let keys = super::TOPIC_KEYS.iter().filter(|topic| names.contains(topic.key.name));
    keys.map(|topic| (topic.key.name.to_owned(), effective(topic, config, dynamic, &Settings::new()))).gather()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use proptest::prelude::*;

    fn cluster(rules: &[(&str, &str)]) -> Settings {
        let rules = [(PREFIXES, "a.,b.")].iter().chain(rules).map(|(rule, text)| (format!("{PREFIX}p.{rule}"), *text));
        rules
            .inspect(|(key, text)| assert_eq!(check(key, text), Ok(())))
            .map(|(key, text)| (key, text.to_owned()))
            .collect()
    }

    fn shape<'a>(name: &'a str, settings: &'a Settings) -> Shape<'a> {
        Shape { name, partitions: 1, replicas: 1, settings }
    }

    #[test]
    fn a_change_may_only_bring_a_topic_closer_to_the_rule() {
        let table = [
            ("retention.ms", "10..20", None, "10", true),
            ("retention.ms", "10..20", None, "21", false),
            ("retention.ms", "10..20", None, "-1", false),
            ("retention.ms", "10..", None, "-1", true),
            ("retention.ms", "10..20", Some("-1"), "-1", true),
            ("retention.ms", "10..20", Some("-1"), "99", true),
            ("retention.ms", "10..20", Some("-1"), "9", false),
            ("retention.ms", "10..20", Some("30"), "31", false),
            ("retention.ms", "10..20", Some("15"), "21", false),
            ("min.insync.replicas", "2", None, "3", false),
            ("min.cleanable.dirty.ratio", "0.1..0.5", None, "0.25", true),
            ("cleanup.policy", "delete", None, "compact,delete", false),
            ("cleanup.policy", "delete", None, "", false),
            ("cleanup.policy", "delete", Some("compact"), "compact, delete", true),
            ("unclean.leader.election.enable", "false", Some("false"), "TRUE", false),
            ("unclean.leader.election.enable", "false", None, "False", true),
        ];
        for (key, rule, before, after, is_allowed) in table {
            let (old, new) = (before.map(|value| map(&[(key, value)])), map(&[(key, after)]));
            let old = old.as_ref().map(|old| shape("a.t", old));
            let found = read(&cluster(&[(key, rule)]))[0].violations(old, shape("a.t", &new), &Settings::new());
            assert_eq!(found.is_empty(), is_allowed, "{key}={rule}: from {before:?} to {after}: {found:?}");
        }
    }

    #[test]
    fn defaults_count_in_the_unit_of_the_topic_setting() {
        let (cluster, none) = (cluster(&[("local.retention.ms", "..3600000")]), Settings::new());
        let violations = |hours| {
            let config = BrokerConfig::of(&[("log.retention.hours", hours)]);
            let defaults = defaults(&config, DynamicValues { broker: None, default: Some(&cluster) });
            read(&cluster)[0].violations(None, shape("a.t", &none), &defaults)
        };
        let told = "Topic 'a.t' violates coreline.policy.p.local.retention.ms=..3600000: local.retention.ms would be 7200000, \
                    by default.";
        assert_eq!((violations("1"), violations("2")), (vec![], vec![told.to_owned()]));
    }

    #[test]
    fn a_name_is_checked_when_it_is_new_and_has_a_prefix() {
        let (all, none) =
            (read(&cluster(&[(PATTERN, r"a\.[a-z]+"), (EXCLUDED, "a.X"), (REPLICAS, "2..")])), Settings::new());
        let count = |before: Option<&str>, after| {
            all[0].violations(before.map(|name| shape(name, &none)), shape(after, &none), &none).len()
        };
        assert_eq!(["a.t", "a.T", "b.t", "a.X1", "c.T"].map(|name| count(None, name)), [1, 2, 2, 0, 0]);
        assert_eq!(["a.T", "b.T", "c.T"].map(|name| count(Some(name), "a.T")), [0, 1, 2]);
    }

    #[test]
    fn mistakes_in_a_policy_are_named() {
        let table = [
            ("prefixes", "a", "NAME.RULE"),
            ("p.prefixes", "a*", "without wildcards"),
            ("p.mode", "on", "enforce or warn"),
            ("p.name.pattern", "(", "regular expression"),
            ("p.partitions", "9..1", "range"),
            ("p.retention.ms", "..7d", "without a unit"),
            ("p.retension.ms", "1", "did you mean \"retention.ms\""),
            ("p.cleanup.policy", "erase", "erase"),
        ];
        for (key, value, expected) in table {
            let error = check(&format!("{PREFIX}{key}"), value).expect_err(key);
            assert!(error.message().contains(expected), "{key}: {error}");
        }
        assert!(
            check_all(&map(&[("coreline.policy.q.partitions", "1")]))
                .is_err_and(|error| error.message().contains("q.prefixes"))
        );
        let in_file = BrokerConfig::from_settings(cluster(&[])).expect_err("not in a file");
        assert!(in_file[0].to_string().contains("coreline setting set"), "{in_file:?}");
    }

    proptest! {
        #[test]
        fn no_rule_refuses_a_topic_that_stays_as_it_is(
            key in prop::sample::select(crate::TOPIC_KEYS.iter().map(|topic| topic.key.name).collect::<Vec<_>>()),
            rule in "[0-9.,-]{1,6}|true|delete|.{1,4}",
        ) {
            if check(&format!("{PREFIX}p.{key}"), &rule).is_ok() {
                let none = Settings::new();
                let topic = shape("a.t", &none);
                prop_assert!(read(&cluster(&[(key, rule.as_str())]))[0].violations(Some(topic), topic, &none).is_empty());
            }
        }
    }
}
