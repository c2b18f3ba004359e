//! Settings that change while the node runs, because its file was read again, or it has taken defaults from its cluster.

use super::BrokerConfig;
use super::find_key::broker_row;
use super::keys::topic::TOPIC_KEYS;
use super::shared_defaults::fill_in;
use coreline_formats::cold::Gather;
use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

/// The texts of all settings, once for each change: readers on other cores never wait. Clones share them.
#[derive(Clone)]
pub(super) struct Reloads(Arc<Shared>);

struct Shared {
    first: Next,
    /// What counts where the file has no value: see [`BrokerConfig::inherit`]. Locked while texts are added.
    inherited: Mutex<BTreeMap<String, String>>,
    /// Has a message after a change.
    changed: (flume::Sender<()>, flume::Receiver<()>),
}

struct Reload {
    texts: BTreeMap<String, String>,
    next: Next,
}

type Next = OnceLock<Box<Reload>>;

impl Default for Reloads {
    fn default() -> Self {
        Self(Arc::new(Shared { first: Next::new(), inherited: Mutex::default(), changed: flume::bounded(1) }))
    }
}

impl PartialEq for Reloads {
    fn eq(&self, other: &Self) -> bool {
        self.newest() == other.newest()
    }
}

impl std::fmt::Debug for Reloads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Some texts are secret.
        write!(f, "{}", self.all().count())
    }
}

impl Reloads {
    fn all(&self) -> impl Iterator<Item = &Reload> {
        successors(self.0.first.get(), |reload| reload.next.get()).map(|reload| &**reload)
    }

    /// Returns the texts after the last change; `None` if nothing has changed since the start.
    pub(super) fn newest(&self) -> Option<&BTreeMap<String, String>> {
        self.all().last().map(|reload| &reload.texts)
    }

    fn inherited(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.inherited.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn add(&self, texts: BTreeMap<String, String>) {
        let end = self.all().last().map_or(&self.0.first, |last| &last.next);
        let is_added = end.set(Box::new(Reload { texts, next: Next::new() })).is_ok();
        assert!(is_added, "texts are added under the lock");
        // A message that still waits tells of this change, too.
        let _ = self.0.changed.0.try_send(());
    }
}

/// What has become of the settings in a file that was read again.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reloaded {
    /// Settings that count from now on, as `key=value`; without a value if the file does not have them any more.
    pub applied: Vec<String>,
    /// Keys whose new values count after a restart.
    pub need_restart: Vec<String>,
}

impl BrokerConfig {
    /// Takes over what may change while the node runs from settings that were read later. The fields stay as they are.
    pub fn reload(&self, later: &Self) -> Reloaded {
        let inherited = self.reloads.inherited();
        let (old, new) = (self.texts(), &fill_in(later.texts(), &inherited));
        let (mut texts, mut reloaded) = (old.clone(), Reloaded::default());
        let keys: BTreeSet<&String> = old.keys().chain(new.keys()).gather();
        for key in keys.into_iter().filter(|key| old.get(*key) != new.get(*key) && counts_in_file(key)) {
            if !changes_at_run_time(key) {
                let has_changed = value_or_default(old, key) != value_or_default(new, key);
                reloaded.need_restart.extend(has_changed.then(|| key.clone()));
            } else if let Some(value) = new.get(key) {
                reloaded.applied.push(format!("{key}={value}"));
                texts.insert(key.clone(), value.clone());
            } else {
                reloaded.applied.push(key.clone());
                texts.remove(key);
            }
        }
        if !reloaded.applied.is_empty() {
            self.reloads.add(texts);
        }
        reloaded
    }

    /// Takes over [defaults of the cluster](super::shared_defaults). Each counts as long as the file sets no key of the same
    /// setting. Returns all that were taken over so far. The fields stay as they are.
    pub fn inherit(&self, defaults: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut inherited = self.reloads.inherited();
        inherited.extend(defaults);
        let texts = fill_in(self.texts(), &inherited);
        if texts != *self.texts() {
            self.reloads.add(texts);
        }
        inherited.clone()
    }

    /// Returns how often settings have changed since the start.
    pub fn changes(&self) -> usize {
        self.reloads.all().count()
    }

    /// Waits until settings have changed since the last call. Only one task of a node may wait.
    pub async fn changed(&self) {
        self.reloads.0.changed.1.recv_async().await.expect("the sender is here, too");
    }
}

fn counts_in_file(key: &str) -> bool {
    broker_row(key).is_none_or(|known| known.counts_in_file)
}

/// Returns true if a new value counts without a restart: what IncrementalAlterConfigs can change, too, and everything
/// that topics inherit.
fn changes_at_run_time(key: &str) -> bool {
    let mut inherited = TOPIC_KEYS.iter().flat_map(|topic| topic.synonyms);
    inherited.any(|(name, _)| *name == key) || broker_row(key).is_some_and(|known| known.dynamic)
}

fn value_or_default<'a>(texts: &'a BTreeMap<String, String>, key: &str) -> Option<&'a str> {
    let default = || broker_row(key)?.default;
    texts.get(key).map(|text| text.trim()).or_else(default)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use crate::{DynamicValues, keys, resolve_cleaner, resolve_topic};
    use futures_util::FutureExt;

    #[test]
    fn only_what_may_change_at_run_time_does() {
        let node =
            BrokerConfig::of(&[("log.retention.hours", "1"), ("num.partitions", "2"), ("message.max.bytes", "9")]);
        let of_core = node.clone();
        let later = BrokerConfig::of(&[
            ("log.retention.minutes", "3"),
            ("num.partitions", "3"),
            ("message.max.bytes", "9"),
            ("log.cleaner.backoff.ms", "7"),
            // As by default.
            ("node.id", "1"),
            ("leader.replication.throttled.rate", "5"),
        ]);
        let reloaded = node.reload(&later);
        assert_eq!(reloaded.applied, ["log.cleaner.backoff.ms=7", "log.retention.hours", "log.retention.minutes=3"]);
        assert_eq!(reloaded.need_restart, ["num.partitions"]);
        let none = DynamicValues::default();
        assert_eq!(resolve_topic(&of_core, none, &map(&[])).0.retention_ms, 180_000);
        assert_eq!(resolve_cleaner(&of_core, none).backoff_ms, 7);
        assert_eq!((of_core.num_partitions, of_core.get(keys::NUM_PARTITIONS)), (2, 2));
        assert_eq!(of_core.explicit("leader.replication.throttled.rate"), None);
        // Settings that were made for this broker take precedence, as before.
        let made = map(&[("log.retention.ms", "5")]);
        let made = DynamicValues { broker: Some(&made), default: None };
        assert_eq!(resolve_topic(&of_core, made, &map(&[])).0.retention_ms, 5);
        // The same file again: what needs a restart is named each time.
        let again = Reloaded { applied: Vec::new(), need_restart: reloaded.need_restart };
        assert_eq!((node.reload(&later), node.changes()), (again, 1));
    }

    #[test]
    fn an_inherited_default_counts_until_the_file_sets_it_in_any_unit() {
        let node = BrokerConfig::of(&[("min.insync.replicas", "3")]);
        node.inherit(map(&[("log.retention.ms", "-1"), ("min.insync.replicas", "2")]));
        let effective = || {
            let (log, min_in_sync) = resolve_topic(&node, DynamicValues::default(), &map(&[]));
            (log.retention_ms, min_in_sync)
        };
        assert_eq!(effective(), (-1, 3));
        node.reload(&BrokerConfig::of(&[("log.retention.hours", "1")]));
        assert_eq!(effective(), (3_600_000, 2));
        node.reload(&BrokerConfig::of(&[]));
        assert_eq!(effective(), (-1, 2));
    }

    #[test]
    fn settings_return_to_those_of_the_start_and_each_change_is_told_once() {
        let start = [("min.insync.replicas", "2")];
        let node = BrokerConfig::of(&start);
        assert!(node.changed().now_or_never().is_none());
        node.reload(&BrokerConfig::of(&[("min.insync.replicas", "3")]));
        assert_eq!((node.get(keys::MIN_INSYNC_REPLICAS), node.changes()), (3, 1));
        assert!(node.changed().now_or_never().is_some() && node.changed().now_or_never().is_none());
        node.reload(&BrokerConfig::of(&start));
        node.reload(&BrokerConfig::of(&[]));
        assert_eq!((node.get(keys::MIN_INSYNC_REPLICAS), node.changes()), (1, 3));
        assert!(node.changed().now_or_never().is_some() && node.changed().now_or_never().is_none());
    }
}
