//! Subscriptions to client metrics (KIP-714), and their keys.

use super::describe::{Described, Source, Synonym};
use super::key_definition::{Definition, Kind, Rule};
use super::value::items;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::pattern::{Pattern, PatternError};
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;

/// What error messages call the subscriptions.
pub const SUBSCRIPTIONS: &str = "Subscriptions to client metrics";
/// The most subscriptions of a cluster. Each client is compared with all of them.
pub const SUBSCRIPTIONS_MAX: usize = 100;
/// The push interval of a client that no subscription with a shorter one matches.
pub const INTERVAL_DEFAULT_MS: i32 = 300_000;
/// What `match` can select clients by.
pub const SELECTORS: [&str; 6] = [
    "client_instance_id",
    "client_id",
    "client_software_name",
    "client_software_version",
    "client_source_address",
    "client_source_port",
];

/// The keys of a subscription.
pub(super) const SUBSCRIPTION_KEYS: &[Definition] = &[
    Definition::new("interval.ms", Kind::Int)
        .with_default("300000")
        .with_rule(Rule::Between(100, 3_600_000))
        .with_doc("How often clients push their metrics. Values above the default count as the default.")
        .dynamic(),
    Definition::new("match", Kind::List)
        .with_default("")
        .with_doc("Selects the clients, as SELECTOR=REGEX items that must all match. The selectors are client_instance_id, client_id, client_software_name, client_software_version, client_source_address and client_source_port. An empty list selects all clients.")
        .dynamic(),
    Definition::new("metrics", Kind::List)
        .with_default("")
        .with_doc("The prefixes of the names of the metrics that clients push, or * for all metrics.")
        .dynamic(),
];

/// Returns the definition of a subscription's key.
pub(super) fn key(name: &str) -> Result<&'static Definition, CommandError> {
    let message = || format!("Unknown client metrics configuration: {name}. Expected interval.ms, match or metrics.");
    SUBSCRIPTION_KEYS
        .iter()
        .find(|key| key.name == name)
        .ok_or_else(|| CommandError::new(ErrorCode::InvalidRequest, message()))
}

/// Checks the value of a subscription's key, with Kafka's error codes.
pub(super) fn check(key: &str, value: &str) -> Result<(), CommandError> {
    match (key, value.trim().parse::<i32>()) {
        ("interval.ms", Ok(ms)) if !(100..=3_600_000).contains(&ms) => {
            let message =
                format!("Invalid value {ms} for interval.ms, interval must be between 100 and 3600000 (1 hour)");
            Err(CommandError::new(ErrorCode::InvalidRequest, message))
        }
        ("match", _) => patterns(value, Pattern::new)
            .map(drop)
            .map_err(|why| CommandError::new(ErrorCode::InvalidConfig, why.into_message())),
        _ => Ok(()),
    }
}

/// Parses the value of `match`: each pattern with the index of its selector in [`SELECTORS`]. As in Kafka, the last pattern
/// of a selector counts.
fn patterns(text: &str, compile: fn(&str) -> Result<Pattern, PatternError>) -> Result<Vec<(usize, Pattern)>, Error> {
    let mut last = BTreeMap::new();
    for item in items(text) {
        let expected = || {
            failure!(
                "Illegal client matching pattern: {item}. Expected SELECTOR=REGEX, with one of the selectors {}.",
                SELECTORS.join(", ")
            )
        };
        let (name, pattern) = item.split_once('=').ok_or_else(expected)?;
        last.insert(
            SELECTORS.iter().position(|known| *known == name.trim()).ok_or_else(expected)?,
            pattern.trim().to_owned(),
        );
    }
    let compile = |(selector, pattern): (usize, String)| {
        compile(&pattern)
            .map(|compiled| (selector, compiled))
            .map_err(|error| failure!("Illegal client matching pattern: {pattern}: {error}"))
    };
    last.into_iter().map(compile).collect()
}

/// Describes all keys of a subscription.
pub fn describe(own: &BTreeMap<String, String>) -> Vec<Described> {
    let entry = |key: &Definition| {
        let (source, value) =
            own.get(key.name).map_or((Source::Default, key.default), |text| (Source::ClientMetrics, Some(text)));
        let value = value.map(str::to_owned);
        let synonyms = vec![Synonym { name: key.name.to_owned(), value: value.clone(), source }];
        Described { name: key.name.into(), value, source, read_only: false, kind: key.kind, doc: key.doc, synonyms }
    };
    SUBSCRIPTION_KEYS.iter().map(entry).collect()
}

/// The parsed settings of a subscription.
#[derive(Clone, Debug)]
pub struct Subscription {
    /// The prefixes of the metrics.
    pub metrics: Vec<String>,
    /// The push interval.
    pub interval_ms: i32,
    patterns: Vec<(usize, Pattern)>,
}

impl Subscription {
    /// Parses the settings. Returns `None` if one is invalid, which only imported settings can be.
    pub fn parse(own: &BTreeMap<String, String>) -> Option<Self> {
        let text = |key: &str| own.get(key).map_or("", |text| text.trim());
        Some(Self {
            metrics: items(text("metrics")).map(Into::into).collect(),
            interval_ms: text("interval.ms").parse().unwrap_or(INTERVAL_DEFAULT_MS),
            patterns: patterns(text("match"), Pattern::stored).ok()?,
        })
    }

    /// Returns true if the subscription selects a client with these values of the [`SELECTORS`].
    pub fn matches(&self, values: &[String; SELECTORS.len()]) -> bool {
        self.patterns.iter().all(|(selector, pattern)| pattern.is_match(&values[*selector]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use proptest::prelude::*;

    #[test]
    fn all_patterns_must_match_whole_values() {
        let client = ["i", "orders-1", "librdkafka", "2.1", "10.0.0.1", "9"].map(str::to_owned);
        for (patterns, expected) in [
            ("", true),
            ("client_id=orders-.*", true),
            ("client_id=orders", false),
            // Release 0.3.0 accepted this syntax.
            ("client_id=(?x)[a-z&&[^x]]+ -1", true),
            ("client_id=x|orders", false),
            ("client_id=orders-1, client_software_name = librd.*", true),
            ("client_id=orders-1,client_source_port=8", false),
        ] {
            assert_eq!(
                Subscription::parse(&map(&[("match", patterns)])).expect("valid").matches(&client),
                expected,
                "{patterns}"
            );
        }
        for invalid in ["client_id", "user=a", "client_id=a)|(b", "client_id=(a{999}){999}", "client_id=(?x)a"] {
            assert_eq!(check("match", invalid).map_err(|error| error.code), Err(ErrorCode::InvalidConfig), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn accepted_patterns_can_be_used(text in "(client_id=|,|[a-c()|*=\\[\\]{}1]){0,12}") {
            prop_assert!(check("match", &text).is_err() || Subscription::parse(&map(&[("match", &text)])).is_some());
        }
    }
}
