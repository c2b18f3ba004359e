//! Refuses a node whose file would take away what protects its cluster: the ACLs, the backups, or the encryption of credentials.
//! Startup and `coreline config check` both decide here.
//!
//! Only a key that is missing counts, as in a file that is older than the setting. Each message names the way to mean it.
//!
//! The controller cannot see the defaults in the files of brokers. So each broker notes those that it has applied, and refuses new
//! ones with which a protected topic would lose records sooner.

use crate::controller::ClusterImage;
use crate::settings::{cluster_values, dynamic_values};
use coreline_config::changes_that_delete_records::{Sources, defaults_of_file};
use coreline_config::tiering::{URL, is_enabled};
use coreline_config::topic_protection_and_trash::{is_protected, protected_message};
use coreline_config::{AUTHORIZER_KEY, BrokerConfig, DynamicValues, Source, backup};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_formats::log::checked_lines::comment_for;
use coreline_formats::{Error, failure};
use coreline_security::keyring::{KEY, KeyId, KeyIds, OLD_KEYS};
use std::collections::BTreeMap;

/// The file in the metadata directory with the defaults for retention and compaction that the broker has applied last.
pub const RETENTION_FILE: &str = "retention-defaults";

/// Whether the credentials of a cluster are encrypted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Encryption {
    /// They are stored in plain form.
    #[default]
    Off,
    /// With this key; `None` if that is not known, as to a client.
    On(Option<KeyId>),
}

impl Encryption {
    /// Returns what the metadata say.
    pub fn of(image: &ClusterImage) -> Self {
        image.encryption.active.map_or(Self::Off, |key| Self::On(Some(key)))
    }

    /// Returns true if a node with these keys would switch it off, and has not kept the key as an old one to say so.
    pub fn is_dropped_by(self, keys: &KeyIds) -> bool {
        let Self::On(active) = self else { return false };
        keys.wanted.is_none() && active.map_or(keys.all.is_empty(), |active| !keys.all.contains(&active))
    }
}

/// What a cluster relies on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Protections {
    /// It has at least one ACL.
    pub has_acls: bool,
    /// It has used an object store, or is set to take backups.
    pub has_store: bool,
    /// Whether its credentials are encrypted.
    pub encryption: Encryption,
}

impl Protections {
    /// Returns what the metadata say.
    pub fn of(image: &ClusterImage) -> Self {
        let interval = cluster_values(image).default.and_then(|stored| stored.get(backup::INTERVAL));
        Self {
            has_acls: image.security.acls.iter().next().is_some(),
            has_store: image.object_store.location.is_some() || interval.is_some_and(|ms| ms.trim() != "0"),
            encryption: Encryption::of(image),
        }
    }

    /// Returns a reason for each one that a node with these settings would drop. It may start only if there is none.
    pub fn dropped_by(self, config: &BrokerConfig) -> Vec<String> {
        let mut reasons = Vec::new();
        if self.has_acls && config.explicit(AUTHORIZER_KEY).is_none() {
            reasons.push(format!(
                "the cluster has ACLs, but this node lacks {AUTHORIZER_KEY}, so it would allow every client everything. Add \
                 that setting and super.users to its file. To go without an authorizer, write the key with an empty value"
            ));
        }
        if self.has_store && config.quorum.is_broker && config.explicit(URL).is_none() {
            reasons.push(format!(
                "the cluster uses an object store, but this broker lacks {URL}, so it would stop backups and tiering. Add the \
                 settings of the store to its file. To go without the store, first disable tiered storage for every topic, \
                 then write the key with an empty value"
            ));
        }
        if self.encryption.is_dropped_by(config.credential_keys.ids()) {
            reasons.push(format!(
                "the credentials of the cluster are encrypted, but this node lacks {KEY}, so it could not read them, and would \
                 switch encryption off. Add the key to its file, or a new one if it is lost. To switch encryption off, put the \
                 key into {OLD_KEYS}"
            ));
        }
        reasons
    }
}

/// Returns the text of the [`RETENTION_FILE`] of a broker that applies these settings.
pub fn retention_note(config: &BrokerConfig) -> String {
    encode(&defaults_of_file(config))
}

fn encode(defaults: &BTreeMap<String, String>) -> String {
    let values = defaults.iter().fold(String::new(), |text, (key, value)| text + key + "=" + value + "\n");
    comment_for(&values) + &values
}

fn decode(note: &[u8]) -> Option<BTreeMap<String, String>> {
    let text = std::str::from_utf8(note).ok()?;
    let pairs = text.lines().skip(1).filter_map(|line| line.split_once('='));
    let defaults: BTreeMap<String, String> = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).gather();
    (encode(&defaults) == text).then_some(defaults)
}

/// The name of a topic, and its own settings.
pub type TopicSettings<'a> = (&'a str, &'a BTreeMap<String, String>);

/// Returns those of all topics.
pub fn topic_settings(image: &ClusterImage) -> impl Iterator<Item = TopicSettings<'_>> {
    image.topics().map(|topic| (&*topic.name, &topic.configs))
}

/// Checks a broker that has no object store.
///
/// # Errors
/// A topic is tiered.
pub fn check_without_store<'a>(mut topics: impl Iterator<Item = TopicSettings<'a>>) -> Result<(), Error> {
    let tiered = topics.find(|(_, own)| is_enabled(own));
    tiered.map_or(Ok(()), |(name, _)| Err(failure!("topic {name} is tiered: set {URL} as on the other brokers")))
}

/// Compares the settings of a broker with the [note](retention_note) of those that it has applied before. Earlier releases
/// leave none; `coreline config check` then asks the running node.
///
/// # Errors
/// A protected topic would lose records sooner, or a corrupt note cannot tell.
pub fn check_retention(image: &ClusterImage, config: &BrokerConfig, note: Option<&[u8]>) -> Result<(), Error> {
    check_retention_of(topic_settings(image), dynamic_values(image, BrokerId(config.node_id)), config, note)
}

/// As [`check_retention`], for a caller without the metadata.
///
/// # Errors
/// As there.
pub fn check_retention_of<'a>(
    topics: impl Iterator<Item = TopicSettings<'a>>,
    dynamic: DynamicValues<'_>,
    config: &BrokerConfig,
    note: Option<&[u8]>,
) -> Result<(), Error> {
    let Some(note) = note else { return Ok(()) };
    let now = defaults_of_file(config);
    if note == encode(&now).as_bytes() {
        return Ok(());
    }
    let before = decode(note);
    for (name, own) in topics.filter(|(_, own)| is_protected(own)) {
        let Some(before) = &before else {
            return Err(failure!(
                "{} is corrupt, so this node cannot tell whether its settings delete records of the protected topic {name} \
                 sooner than before. If they do not, delete that file",
                config.data_dir.join(RETENTION_FILE).display()
            ));
        };
        let stored = Sources::default()
            .with(Source::Topic, Some(own))
            .with(Source::DynamicBroker, dynamic.broker)
            .with(Source::DynamicDefaultBroker, dynamic.default);
        let [old, new] = [before, &now].map(|of_file| stored.clone().with(Source::StaticBroker, Some(of_file)));
        if old.tightened(&new).is_some() {
            let changed = before.iter().filter(|(key, value)| now.get(*key) != Some(*value));
            let former: Vec<String> = changed.map(|(key, value)| format!("{key}={value}")).collect();
            return Err(failure!(
                "this node's file would delete records sooner than with {}. Give the topic its own value first; if this \
                 node must run for that, start it with the former. {}",
                former.join(", "),
                protected_message(name)
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{ConfigResource, MetadataRecord};
    use coreline_config::topic_protection_and_trash::PROTECTION;
    use coreline_formats::ids::TopicId;
    use coreline_security::keyring::Keyring;

    #[test]
    fn a_file_does_not_shorten_the_life_of_protected_records() {
        let id = TopicId(uuid::Uuid::from_u128(1));
        let mut image = ClusterImage::from_records(1, &[MetadataRecord::TopicCreated { id, name: "t".into() }]);
        let set = |name: &str, value: &str| MetadataRecord::ConfigChanged {
            resource: ConfigResource::Topic(id),
            name: name.into(),
            value: Some(value.into()),
        };
        let config = |hours: &str| BrokerConfig::of(&[("log.retention.hours", hours)]);
        let note = retention_note(&config("48"));
        let corrupt = note.replace("=1728", "=0728");
        let (note, corrupt) = (Some(note.as_bytes()), Some(corrupt.as_bytes()));
        let starts = |image: &ClusterImage| {
            [("1", note), ("48", note), ("-1", note), ("48", corrupt), ("48", None)]
                .map(|(hours, note)| check_retention(image, &config(hours), note).is_ok())
        };
        assert_eq!(starts(&image), [true; 5]);
        image.apply(&set(PROTECTION, "true"));
        assert_eq!(starts(&image), [false, true, true, false, true]);
        image.apply(&set("retention.ms", "5000"));
        assert_eq!(starts(&image), [true, true, true, false, true]);
    }

    #[test]
    fn only_a_missing_key_drops_a_protection() {
        let (a, b) = ("a".repeat(32), "b".repeat(32));
        let (a, b, none) = (a.as_str(), b.as_str(), Protections::default());
        let (acls, store) = (Protections { has_acls: true, ..none }, Protections { has_store: true, ..none });
        let encrypted = Protections { encryption: Encryption::On(Keyring::of(Some('a'), &[]).ids().wanted), ..none };
        for (cluster, settings, named) in [
            (none, &[][..], None),
            (acls, &[], Some(AUTHORIZER_KEY)),
            (acls, &[(AUTHORIZER_KEY, "")], None),
            (store, &[], Some(URL)),
            (store, &[(URL, "")], None),
            (encrypted, &[], Some(KEY)),
            (encrypted, &[(OLD_KEYS, b)], Some(KEY)),
            (encrypted, &[(OLD_KEYS, a)], None),
            (encrypted, &[(KEY, b)], None),
        ] {
            let reasons = cluster.dropped_by(&BrokerConfig::of(settings));
            assert_eq!(reasons.len(), usize::from(named.is_some()), "{settings:?}: {reasons:?}");
            assert!(reasons.iter().zip(named).all(|(reason, key)| reason.contains(key)), "{reasons:?}");
        }
    }
}
