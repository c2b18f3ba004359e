//! Compares a file with the defaults for retention and compaction that its node has applied so far.
//!
//! Startup does so by the note in the data directory. 0.5.0 writes none, and after a downgrade it leaves an outdated one. So at an
//! upgrade only the running node can tell, and only this check can ask it.

use super::cluster_facts::ClusterFacts;
use super::upgrade_notices::named;
use coreline_cluster::startup_refusals::{TopicSettings, check_retention_of, retention_note};
use coreline_config::BrokerConfig;
use coreline_formats::{Error, failure};
use std::iter::once;

/// The defaults that delete nothing. A topic that loses no records sooner than with these loses none sooner than with any.
const KEEP_ALL: [(&str, &str); 5] = [
    ("log.cleanup.policy", ""),
    ("log.retention.ms", "-1"),
    ("log.retention.bytes", "-1"),
    ("log.cleaner.delete.retention.ms", "9223372036854775807"),
    ("log.cleaner.min.compaction.lag.ms", "9223372036854775807"),
];

/// Returns the protected topics that may lose records sooner with this file, depending on what the former one had.
pub(super) fn dependent_topics(config: &BrokerConfig, facts: &ClusterFacts) -> Vec<String> {
    let keep_all = BrokerConfig::from_settings(KEEP_ALL.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let note = retention_note(&keep_all.expect("they are valid"));
    let depends = |topic: &TopicSettings<'_>| {
        check_retention_of(once(*topic), facts.dynamic(), config, Some(note.as_bytes())).is_err()
    };
    facts.each_topic().filter(depends).map(|(name, _)| name.to_owned()).collect()
}

/// Checks the file against the note, as startup will, and against the running node.
///
/// # Errors
/// A protected topic would lose records sooner, or it may and the node has not told.
pub(super) fn check(config: &BrokerConfig, facts: &ClusterFacts) -> Result<(), Error> {
    let compare = |note: Option<&[u8]>| check_retention_of(facts.each_topic(), facts.dynamic(), config, note);
    compare(facts.retention_note.as_deref())?;
    let why = match &facts.running_retention {
        None => return Ok(()),
        Some(Ok(note)) => return compare(Some(note.as_bytes())),
        Some(Err(why)) => why,
    };
    let topics = dependent_topics(config, facts);
    // A node that is only a controller has no records, and no such listener.
    let Some(listener) = config.listeners.first().filter(|_| !topics.is_empty()) else { return Ok(()) };
    Err(failure!(
        "the check cannot tell whether this file deletes records of these protected topics sooner than before: {}. Only the \
         running node knows its former defaults, and asking it failed ({why}). If it runs, repeat the check with \
         `--bootstrap-server {}` and, for TLS or a login, `--command-config FILE`. If it is down, make sure that \
         log.retention.*, log.cleanup.policy and log.cleaner.* are as when it last ran, and start it: that startup does not \
         compare them",
        named(&topics, ", "),
        config.advertised_at(listener, listener.address.port)
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_config::topic_protection_and_trash::PROTECTION;
    use coreline_formats::cold::Gather;
    use std::collections::BTreeMap;

    fn map(text: &str) -> BTreeMap<String, String> {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).gather()
    }

    fn config(text: &str) -> BrokerConfig {
        BrokerConfig::from_settings(map(text)).expect("valid")
    }

    /// The topic `orders` is protected and has these settings; `clicks` is not.
    fn cluster(own: &str) -> ClusterFacts {
        let topics = [("orders".to_owned(), map(&format!("{PROTECTION}=true {own}"))), ("clicks".to_owned(), map(""))];
        ClusterFacts { topic_settings: topics.into(), ..ClusterFacts::default() }
    }

    #[test]
    fn every_default_that_decides_has_a_value_that_keeps_all() {
        let defaults = coreline_config::changes_that_delete_records::defaults_of_file(&config(""));
        assert!(defaults.keys().all(|key| KEEP_ALL.iter().any(|(known, _)| key == known)), "{defaults:?}");
    }

    #[test]
    fn a_topic_depends_on_the_former_file_if_a_default_of_this_one_deletes_its_records() {
        for (own, stored, file, depends) in [
            ("", "", "", true),
            ("", "", "log.retention.hours=-1", false),
            ("", "log.retention.ms=-1", "log.retention.hours=1", false),
            ("retention.ms=-1", "", "", false),
            ("retention.ms=-1", "", "log.retention.bytes=1000", true),
            ("retention.ms=-1", "", "log.cleanup.policy=compact", true),
            // The former policy may have been another one.
            ("retention.ms=5000", "", "", true),
            ("retention.ms=5000 cleanup.policy=delete", "", "log.retention.hours=1", false),
            ("cleanup.policy=compact", "", "", true),
            ("cleanup.policy=compact delete.retention.ms=1 min.compaction.lag.ms=0", "", "", false),
        ] {
            let found = dependent_topics(&config(file), &ClusterFacts { stored: map(stored), ..cluster(own) });
            assert_eq!(found, Vec::from_iter(depends.then_some("orders")), "{own}; {stored}; {file}");
        }
    }

    #[test]
    fn an_outdated_note_does_not_hide_what_the_running_node_applies() {
        let note = |hours: i32| retention_note(&config(&format!("log.retention.hours={hours}")));
        for (noted, running, passes) in
            [(None, 48, true), (None, 49, false), (Some(48), 49, false), (Some(49), 48, false), (Some(1), 2, true)]
        {
            let facts = ClusterFacts {
                retention_note: noted.map(|hours| note(hours).into_bytes()),
                running_retention: Some(Ok(note(running))),
                ..cluster("")
            };
            assert_eq!(check(&config("log.retention.hours=48"), &facts).is_ok(), passes, "{noted:?}, {running}");
        }
    }

    #[test]
    fn a_node_that_has_not_told_fails_only_for_topics_that_depend_on_it() {
        let silent = |own: &str| ClusterFacts { running_retention: Some(Err("no login".into())), ..cluster(own) };
        let config = config("listeners=PLAINTEXT://one:9094");
        assert_eq!(check(&config, &silent("retention.ms=-1")), Ok(()));
        let why = check(&config, &silent("")).expect_err("orders depends on it");
        for part in ["than before: orders. ", "(no login)", "`--bootstrap-server one:9094`"] {
            assert!(why.message().contains(part), "{why}");
        }
    }
}
