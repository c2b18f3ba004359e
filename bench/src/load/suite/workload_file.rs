//! Reads a workload file of the OpenMessaging Benchmark: one YAML mapping of scalars.

use super::spec::{Pace, Spec};
use crate::load::batch::STAMP_BYTES;
use coreline_formats::{Error, failure};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use yaml_rust2::parser::{Event, Parser};

/// The largest file.
pub const WORKLOAD_BYTES_MAX: usize = 64 << 10;
/// The most partitions of a workload.
const PARTITIONS_MAX: u64 = 1_000_000;
/// Larger records would be refused with the default of `max.message.bytes`.
const RECORD_BYTES_MAX: u64 = 1_000_000;
const MINUTES_MAX: f64 = 7.0 * 24.0 * 60.0;

/// Settings that are accepted without an effect, and why.
const WITHOUT_EFFECT: [(&str, &str); 5] = [
    ("payloadFile", "records are generated and not compressed, so only messageSize matters"),
    ("useRandomizedPayloads", "records are not compressed"),
    ("randomBytesRatio", "records are not compressed"),
    ("randomizedPayloadPoolSize", "records are not compressed"),
    ("backlogDrainRatio", "the run ends when the backlog has been read"),
];

/// The settings of a file that have not been used yet, each with its line.
struct Settings(BTreeMap<String, (String, usize)>);

impl Settings {
    /// Reads the events one by one: a document tree would expand aliases and recurse into nested values.
    fn parse(text: &str) -> Result<Self, Error> {
        let mut parser = Parser::new_from_str(text);
        let (mut settings, mut key, mut has_mapping) = (BTreeMap::new(), None::<String>, false);
        loop {
            let (event, at) = parser.next_token().map_err(|error| failure!("invalid YAML: {error}"))?;
            match event {
                Event::StreamEnd => return Ok(Self(settings)),
                Event::MappingStart(..) if !has_mapping => has_mapping = true,
                Event::StreamStart | Event::DocumentStart | Event::DocumentEnd | Event::MappingEnd | Event::Nothing => {
                }
                Event::Scalar(text, ..) if has_mapping => match key.take() {
                    None if settings.contains_key(&text) => {
                        return Err(failure!("line {}: {text} is set twice", at.line()));
                    }
                    None => key = Some(text),
                    Some(key) => drop(settings.insert(key, (text, at.line()))),
                },
                _ => {
                    let of = key.map(|key| format!(" for {key}")).unwrap_or_default();
                    return Err(failure!(
                        "line {}: expected one workload of lines like 'topics: 1', with a single value{of}",
                        at.line()
                    ));
                }
            }
        }
    }

    /// Takes a setting. One without a value counts as absent.
    fn take(&mut self, key: &str) -> Option<(String, usize)> {
        self.0.remove(key).filter(|(value, _)| !matches!(value.trim(), "" | "~" | "null"))
    }

    fn number<T>(&mut self, key: &str, default: Option<T>, range: RangeInclusive<T>) -> Result<T, Error>
    where
        T: std::str::FromStr + PartialOrd + std::fmt::Display,
    {
        let Some((text, line)) = self.take(key) else { return default.ok_or_else(|| failure!("{key} is missing")) };
        let number = text.trim().replace('_', "").parse().ok().filter(|number| range.contains(number));
        number.ok_or_else(|| {
            failure!("line {line}: {key}: expected a number from {} to {}, found {text:?}", range.start(), range.end())
        })
    }

    fn count(&mut self, key: &str, range: RangeInclusive<u64>) -> Result<usize, Error> {
        self.number(key, None, range).map(|count| count as usize)
    }
}

/// Parses a workload. `file_name` is its name if it has none.
///
/// # Errors
/// A message that names the line and the setting.
pub fn parse_workload(text: &str, file_name: &str) -> Result<Spec, Error> {
    if text.len() > WORKLOAD_BYTES_MAX {
        return Err(failure!("expected a workload of at most {WORKLOAD_BYTES_MAX} bytes, found {}", text.len()));
    }
    // Text that is copied from a web page often has these, and YAML does not take them for white space.
    let mut settings = Settings::parse(&text.replace('\u{a0}', " "))?;
    if settings.0.contains_key("driverClass") {
        return Err(
            "expected a workload, found a driver: use --command-config, --replication-factor and --topic-config".into(),
        );
    }
    let mut notes = Vec::new();
    for (key, why) in WITHOUT_EFFECT {
        notes.extend(settings.take(key).map(|_| format!("{key} has no effect: {why}.")));
    }
    if settings.take("keyDistributor").is_some_and(|(value, _)| value != "NO_KEY") {
        notes.push("keyDistributor has no effect: records have no keys, and go to all partitions in turn.".to_owned());
    }
    let spec = Spec {
        name: settings.take("name").map_or_else(|| file_name.to_owned(), |(name, _)| name),
        topics: settings.count("topics", 1..=PARTITIONS_MAX)?,
        partitions_per_topic: settings.count("partitionsPerTopic", 1..=PARTITIONS_MAX)?,
        record_bytes: settings.count("messageSize", STAMP_BYTES as u64..=RECORD_BYTES_MAX)?,
        producers_per_topic: settings.count("producersPerTopic", 1..=100_000)?,
        subscriptions: settings.count("subscriptionsPerTopic", 0..=100)?,
        consumers_per_subscription: settings.number("consumerPerSubscription", Some(1), 0..=100_000)?,
        pace: match settings.number("producerRate", Some(0), 0..=1_000_000_000)? {
            0 => Pace::Sweep,
            rate => Pace::Fixed(rate),
        },
        backlog_bytes: settings.number::<u64>("consumerBacklogSizeGB", Some(0), 0..=1 << 20)? << 30,
        warmup_seconds: 60.0 * settings.number("warmupDurationMinutes", Some(1.0), 0.0..=MINUTES_MAX)?,
        seconds: 60.0 * settings.number("testDurationMinutes", None, 0.001..=MINUTES_MAX)?,
        notes,
    };
    if let Some((key, (_, line))) = settings.0.first_key_value() {
        return Err(failure!("line {line}: {key} is not a setting of a workload; correct or remove it"));
    }
    check(spec)
}

fn check(mut spec: Spec) -> Result<Spec, Error> {
    if spec.consumers_per_subscription == 0 {
        spec.subscriptions = 0;
    }
    let partitions = spec.topics as u64 * spec.partitions_per_topic as u64;
    if partitions > PARTITIONS_MAX {
        return Err(failure!("expected at most {PARTITIONS_MAX} partitions in all topics, found {partitions}"));
    }
    if spec.backlog_bytes > 0 && (spec.pace == Pace::Sweep || spec.subscriptions == 0) {
        return Err("consumerBacklogSizeGB needs a producerRate above 0, and consumers".into());
    }
    Ok(spec)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const FILE: &str = "# comment\nname: \"orders: peak\"\ntopics: 2\npartitionsPerTopic: 8\nmessageSize: 512 # bytes\n\
        payloadFile: 'payload/512.data'\nsubscriptionsPerTopic: 3\nconsumerPerSubscription: 4\nproducersPerTopic: 5\n\
        producerRate: 50_000\nconsumerBacklogSizeGB: 0\ntestDurationMinutes: 15\nwarmupDurationMinutes:\n";

    #[test]
    fn a_workload_is_read_and_its_ignored_settings_are_named() {
        let spec = parse_workload(FILE, "file").expect("valid");
        let counts =
            [spec.topics, spec.partitions_per_topic, spec.record_bytes, spec.subscriptions, spec.producers_per_topic];
        assert_eq!((&*spec.name, counts, spec.pace), ("orders: peak", [2, 8, 512, 3, 5], Pace::Fixed(50_000)));
        assert_eq!((spec.warmup_seconds, spec.seconds, spec.notes.len()), (60.0, 900.0, 1));
        assert!(spec.notes[0].starts_with("payloadFile has no effect"));
        assert_eq!(parse_workload(&FILE.replace('\n', "\r\n").replace(": ", ":\u{a0}"), "file"), Ok(spec));
    }

    #[test]
    fn mistakes_are_named_with_their_line() {
        let table = [
            ("topics: 2", "topics: two", "line 3: topics: expected a number from 1 to 1000000, found \"two\""),
            (
                "topics: 2",
                "topics: [2]",
                "line 3: expected one workload of lines like 'topics: 1', with a single value for topics",
            ),
            ("topics: 2", "topics: 2\ntopics: 3", "line 4: topics is set twice"),
            ("topics: 2", "topics: 2\ntopic: 2", "line 4: topic is not a setting"),
            ("topics: 2", "topics: 1000000", "found 8000000"),
            ("topics: 2", "", "topics is missing"),
            ("topics: 2", "topics: \"2", "invalid YAML"),
            ("topics: 2", "driverClass: x", "found a driver"),
            ("Minutes: 15", "Minutes: NaN", "testDurationMinutes: expected a number"),
            ("50_000\nconsumerBacklogSizeGB: 0", "0\nconsumerBacklogSizeGB: 1", "needs a producerRate"),
        ];
        for (right, wrong, expected) in table {
            let said = parse_workload(&FILE.replace(right, wrong), "file").expect_err(wrong);
            assert!(said.message().contains(expected), "{wrong}: {said}");
        }
        assert!(parse_workload(&format!("a: {}", "[".repeat(60_000)), "file").is_err());
    }

    proptest! {
        #[test]
        fn any_edit_gives_a_workload_that_can_run_or_an_error(at in 0..FILE.len(), text in "[ -~\n]{0,12}") {
            if let Ok(spec) = parse_workload(&format!("{}{text}{}", &FILE[..at], &FILE[at..]), "file") {
                prop_assert!(spec.topics * spec.partitions_per_topic > 0 && spec.record_bytes >= STAMP_BYTES && spec.seconds > 0.0);
            }
        }
    }
}
