//! The optional features of a seed. Each is drawn by itself, beside all others, by a generator of its own.

use crate::records::Codec;
use crate::scenario::{Scenario, TopicPlan, pick};
use crate::topics::ServerNumber;
use coreline_io::sim::SimRng;

/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x6665_6174;

/// The features that are on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Features {
    /// Topics that may be tiered are.
    pub(crate) tiering: bool,
    /// The cluster backs itself up.
    pub(crate) backups: bool,
    /// The number of racks; 0 if brokers have none.
    pub(crate) racks: usize,
    /// The interval of uploads and of backups.
    interval_ms: u64,
}

impl Features {
    pub(crate) const fn has_object_store(self) -> bool {
        self.tiering || self.backups
    }

    /// Returns the settings of a server.
    pub(crate) fn settings(self, server: ServerNumber) -> Vec<(&'static str, String)> {
        let mut settings = Vec::new();
        if self.has_object_store() {
            // The servers get the simulated store instead.
            settings.push(("coreline.remote.storage.url", "file:///bucket".to_owned()));
            settings.push(("remote.log.manager.task.interval.ms", self.interval_ms.to_string()));
        }
        if self.backups {
            settings.push(("coreline.backup.interval.ms", (4 * self.interval_ms).to_string()));
        }
        if self.racks > 0 {
            settings.push(("broker.rack", format!("rack-{}", server % self.racks)));
        }
        settings
    }
}

/// Draws the features of a seed. With `wants_store`, it has tiering and backups.
pub(crate) fn choose(seed: u64, mut scenario: Scenario, wants_store: bool) -> Scenario {
    let (rng, is_cluster) = (SimRng::new(seed ^ OWN), scenario.cluster.is_some());
    scenario.features = Features {
        tiering: rng.one_in(4) || wants_store,
        backups: rng.one_in(5) || wants_store,
        racks: if is_cluster { pick(&rng, &[0, 0, 2, 3]) } else { 0 },
        interval_ms: if is_cluster { pick(&rng, &[100, 400]) } else { pick(&rng, &[10, 40]) },
    };
    if is_cluster && rng.one_in(3) {
        for producer in &mut scenario.producers {
            producer.codec = pick(&rng, &[Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd]);
        }
    }
    if scenario.features.tiering {
        let fit = scenario.topics.iter_mut().filter(|topic| !topic.auto && !topic.cleanup.compacted);
        fit.for_each(|topic| tier(&rng, topic));
    }
    scenario
}

/// Tiers a topic, with so little local retention that its readers need the object store.
fn tier(rng: &SimRng, topic: &mut TopicPlan) {
    topic.cleanup.tiered = true;
    topic.configs.push(("remote.storage.enable", "true".to_owned()));
    if !topic.configs.iter().any(|(key, _)| *key == "segment.ms") {
        topic.configs.push(("segment.ms", (10 + rng.below(200)).to_string()));
    }
    let local_ms = (1 + rng.below(100) as i64).min(topic.cleanup.retention_ms.unwrap_or(i64::MAX));
    if local_ms > 0 {
        topic.configs.push(("local.retention.ms", local_ms.to_string()));
    }
}
