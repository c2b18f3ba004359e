//! The optional features of a seed. Each is drawn by itself, beside all others, by a generator of its own.

use crate::cluster::Beginning;
use crate::groups::GroupPlan;
use crate::records::Codec;
use crate::scenario::{Scenario, TopicPlan, pick};
use crate::topics::ServerNumber;
use coreline_io::sim::SimRng;

/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x6665_6174;
const OWN_OF_TRASH: u64 = 0x0074_7261_7368;
const OWN_OF_GOVERNANCE: u64 = 0x7275_6c65;
const OWN_OF_AUDIT: u64 = 0x0061_7564_6974;
const OWN_OF_CORES: u64 = 0x0063_6f72_6573;
const OWN_OF_SCRUB: u64 = 0x0073_6372_7562;

/// The features that are on.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Features {
    /// Topics that may be tiered are.
    pub(crate) tiering: bool,
    /// The cluster backs itself up.
    pub(crate) backups: bool,
    /// The number of racks; 0 if brokers have none.
    pub(crate) racks: usize,
    /// A topic has `min.insync.racks=2`.
    pub(crate) promises_racks: bool,
    /// `coreline.stall.keep.racks=false`.
    pub(crate) prefers_latency: bool,
    /// `coreline.leader.racks`.
    pub(crate) leader_racks: Option<&'static str>,
    /// Share consumers work off a queue.
    pub(crate) queue: bool,
    /// A second cluster mirrors topics of this one, and this one a topic of the second.
    pub(crate) mirrors: bool,
    /// A topic allows unclean elections.
    pub(crate) unclean: bool,
    /// A compacted topic has keys that are deleted for good.
    pub(crate) deleted_keys: bool,
    /// The servers' files switch retention off, and a topic has old records.
    pub(crate) archive: bool,
    /// The run may use the trash, policies, the audit log, limits of cores and a minimum of racks. Kafka's features are raised at once.
    pub(crate) has_extras: bool,
    /// An operator deletes a topic into the trash, and undeletes it.
    pub(crate) trash: bool,
    /// The cluster has a policy, and encrypts its credentials.
    pub(crate) governed: bool,
    /// The servers write an audit log.
    pub(crate) audit: bool,
    /// An operator changes `coreline.max.cores` of topics.
    pub(crate) limits_cores: bool,
    /// The scrubber runs all the time. It must find nothing.
    pub(crate) scrubs: bool,
    /// The interval of uploads and of backups.
    interval_ms: u64,
}

/// What an operator has forgotten on one server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Omissions {
    /// The setting that switches retention off.
    pub(crate) retention: bool,
    /// The settings of the object store.
    pub(crate) store_url: bool,
    /// To mount the object store.
    pub(crate) store_mount: bool,
}

impl Features {
    pub(crate) const fn has_object_store(self) -> bool {
        self.tiering || self.backups
    }

    /// Returns the settings of a server.
    pub(crate) fn settings(self, server: ServerNumber, omissions: Omissions) -> Vec<(&'static str, String)> {
        let mut settings = Vec::new();
        if self.has_object_store() && !omissions.store_url {
            // The servers get the simulated store instead.
            settings.push(("coreline.remote.storage.url", "file:///bucket".to_owned()));
            settings.push(("remote.log.manager.task.interval.ms", self.interval_ms.to_string()));
        }
        if self.backups && !omissions.store_url {
            settings.push(("coreline.backup.interval.ms", (4 * self.interval_ms).to_string()));
            settings.push(("coreline.backup.delete.delay.ms", (4 * self.interval_ms).to_string()));
            settings.push(("coreline.backup.keep.ms", (12 * self.interval_ms).to_string()));
        }
        if self.queue {
            settings.push(("group.share.min.record.lock.duration.ms", "1000".to_owned()));
        }
        if self.archive && !omissions.retention {
            settings.push(("log.retention.ms", "-1".to_owned()));
        }
        if self.trash {
            // A full disk is one of the faults, and must not take the topic away.
            settings.push(("coreline.topic.trash.min.free.percent", "0".to_owned()));
        }
        settings
            .extend(self.governed.then(|| ("coreline.credential.encryption.key", crate::governance::KEY.to_owned())));
        settings.extend(self.scrubs.then(|| ("coreline.scrub.interval.ms", (10 * self.interval_ms).to_string())));
        settings.extend(self.audit.then(|| ("coreline.audit.enable", "true".to_owned())));
        settings.extend(self.rack(server).map(|rack| ("broker.rack", rack)));
        settings.extend(self.prefers_latency.then(|| ("coreline.stall.keep.racks", "false".to_owned())));
        settings.extend(self.leader_racks.map(|racks| ("coreline.leader.racks", racks.to_owned())));
        settings
    }

    pub(crate) fn rack(self, server: ServerNumber) -> Option<String> {
        (self.racks > 0).then(|| format!("rack-{}", server % self.racks))
    }
}

/// The features that all seeds have, where they can.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Wanted {
    /// Tiering and backups.
    pub(crate) object_store: bool,
    pub(crate) queue: bool,
    pub(crate) mirrors: bool,
    pub(crate) users: bool,
    pub(crate) streams: bool,
    pub(crate) racks: bool,
    pub(crate) trash: bool,
    pub(crate) cores: bool,
}

/// Returns a scenario for a test with tiering and backups, and no other feature.
pub(crate) fn with_object_store(scenario: Scenario) -> Scenario {
    Scenario {
        features: Features { tiering: true, backups: true, interval_ms: 100, ..Features::default() },
        ..scenario
    }
}

/// Draws the features of a seed.
pub(crate) fn choose(seed: u64, mut scenario: Scenario, wanted: Wanted) -> Scenario {
    let (rng, is_cluster) = (SimRng::new(seed ^ OWN), scenario.cluster.is_some());
    let is_replicated = scenario.replication().is_some();
    scenario.features = Features {
        tiering: rng.one_in(4) || wanted.object_store,
        backups: rng.one_in(5) || wanted.object_store,
        racks: if is_cluster { pick(&rng, if wanted.racks { &[2, 2, 2, 3] } else { &[0, 0, 2, 3] }) } else { 0 },
        interval_ms: if is_cluster { pick(&rng, &[100, 400]) } else { pick(&rng, &[10, 40]) },
        queue: rng.one_in(if is_cluster { 4 } else { 10 }) || wanted.queue,
        mirrors: rng.one_in(if is_cluster { 5 } else { 20 }) || wanted.mirrors,
        unclean: rng.one_in(3) && is_replicated,
        deleted_keys: rng.one_in(if is_replicated { 2 } else { 8 }),
        archive: rng.one_in(if is_replicated { 3 } else { 8 }),
        has_extras: !rng.one_in(3),
        scrubs: SimRng::new(seed ^ OWN_OF_SCRUB).one_in(3),
        ..Features::default()
    };
    scenario.features.has_extras |= wanted.trash || wanted.racks || wanted.cores;
    let limits_cores = SimRng::new(seed ^ OWN_OF_CORES).one_in(3) || wanted.cores;
    scenario.features.limits_cores = limits_cores && scenario.features.has_extras;
    let has_trash = SimRng::new(seed ^ OWN_OF_TRASH).one_in(if is_cluster { 3 } else { 8 }) || wanted.trash;
    scenario.features.trash = has_trash && scenario.features.has_extras;
    let is_governed = SimRng::new(seed ^ OWN_OF_GOVERNANCE).one_in(if is_cluster { 4 } else { 10 });
    scenario.features.governed = is_governed && scenario.features.has_extras;
    scenario.features.audit = SimRng::new(seed ^ OWN_OF_AUDIT).one_in(4) && scenario.features.has_extras;
    if rng.one_in(4) && scenario.group_members > 0 || wanted.streams {
        (scenario.group_plan, scenario.group_members) = (GroupPlan::Streams, scenario.group_members.max(1));
    }
    let has_users = rng.one_in(4) || wanted.users;
    if let Some(plan) = &mut scenario.cluster {
        plan.has_old_format = plan.beginning == Beginning::Formatted && seed.is_multiple_of(2);
        // A server that begins alone has the default listeners.
        plan.has_users = has_users && plan.beginning != Beginning::Grown;
    }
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
