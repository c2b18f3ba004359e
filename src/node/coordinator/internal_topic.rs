//! The internal topics of coordinators. They are created with Kafka's settings when the first client looks for its
//! coordinator. One that the controller refuses is a stuck job until it exists.

use crate::Shard;
use coreline_cluster::controller::replica_placement::candidates;
use coreline_cluster::controller::{Command, CommandError, NewTopic, Outcome, RackSettings};
use coreline_cluster::settings::cluster_values;
use coreline_config::{self as config, BrokerConfig, DynamicValues, Key};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_jobs::Kind;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::rc::Rc;
use std::time::Duration;

/// The pause before a refused topic is asked for again.
const RETRY: Duration = Duration::from_secs(5);
const NEXT_STEP: &str = "start the missing brokers, or correct the setting that the message names";

/// The name of an internal topic, and the broker settings that apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InternalTopic {
    /// The topic's name.
    pub name: &'static str,
    /// The broker setting for the number of partitions.
    pub partitions_key: Key<i64>,
    /// The broker setting for the replication factor.
    pub replication_key: Key<i64>,
    /// The broker setting for the segment size.
    pub segment_bytes_key: Key<i64>,
    /// The topic's `compression.type`.
    pub compression: &'static str,
    /// The broker setting for `min.insync.replicas`; `None` if the topic takes the default of all topics.
    pub min_in_sync_key: Option<Key<i64>>,
}

impl InternalTopic {
    /// Returns the topic to create in a cluster of `brokers` brokers.
    ///
    /// The replication factor is the setting, or less where there are fewer brokers: the active controller adds the
    /// others when there are more. Kafka refuses to create the topic in that case, and no group or transaction works
    /// until the setting or the cluster is changed.
    pub fn new_topic(&self, config: &BrokerConfig, dynamic: DynamicValues<'_>, brokers: usize) -> NewTopic {
        let wanted = config.effective(dynamic, self.replication_key);
        let replicas = wanted.min(i64::try_from(brokers.max(1)).unwrap_or(i64::MAX));
        let settings = [
            ("cleanup.policy", "compact".to_owned()),
            ("compression.type", self.compression.to_owned()),
            ("segment.bytes", config.get(self.segment_bytes_key).to_string()),
        ];
        // Kafka sets them all. Leave out settings that this version does not support.
        let supported = |(key, value): &(&str, String)| {
            config::validate_topic(&std::iter::once(((*key).to_owned(), value.clone())).gather()).is_ok()
        };
        let min_in_sync =
            self.min_in_sync_key.map(|key| ("min.insync.replicas", config.effective(dynamic, key).to_string()));
        let known = settings.into_iter().chain(min_in_sync).filter(supported);
        NewTopic {
            name: self.name.to_owned(),
            partitions: config.get(self.partitions_key) as i32,
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            assignments: Vec::new(),
            configs: known.map(|(key, value)| (key.to_owned(), value)).gather::<BTreeMap<String, String>>(),
        }
    }

    /// Creates the topic if it does not exist.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE`: the client tries again.
    pub async fn ensure(&self, shard: &Rc<Shard>) -> Result<(), ErrorCode> {
        let Err(error) = self.create(shard).await else { return Ok(()) };
        let cause = format!("the topic cannot be created: {}", error.message.trim_end_matches('.'));
        let mut jobs = shard.missing_internal_topics.borrow_mut();
        let job = match jobs.entry(self.name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                tracing::warn!("failed to create topic {}; will retry: {}", self.name, error.message);
                shard.spawn_until_shutdown("internal topic", self.retry(Rc::clone(shard)));
                new.insert(shard.jobs.track(Kind::Coordinator, self.name))
            }
        };
        // Without an active controller, the next attempt may well succeed.
        match error.code {
            ErrorCode::RequestTimedOut | ErrorCode::NotController => {
                job.waits_for(cause, "check the controller quorum")
            }
            _ => job.blocked(cause, NEXT_STEP),
        }
        Err(ErrorCode::CoordinatorNotAvailable)
    }

    /// Ends the job once the topic exists, also if no client asks for it again.
    async fn retry(self, shard: Rc<Shard>) {
        loop {
            shard.runtime.sleep(RETRY).await;
            if self.ensure(&shard).await.is_ok() {
                shard.missing_internal_topics.borrow_mut().remove(self.name);
                return;
            }
        }
    }

    async fn create(&self, shard: &Shard) -> Result<(), CommandError> {
        let image = shard.image();
        if image.topic(self.name).is_some() {
            return Ok(());
        }
        let mut topic = self.new_topic(&shard.config, cluster_values(&image), candidates(&image).len());
        // With fewer replicas than `min.insync.racks`, the topic would be refused, and no client could ever find a coordinator.
        let racks = RackSettings::of_node(&shard.config).of_topic(&image, &topic.configs).min;
        topic.replication_factor = topic.replication_factor.max(i16::try_from(racks).unwrap_or(i16::MAX));
        let command = Command::CreateTopics { topics: vec![topic], validate_only: false };
        match shard.controller.submit(command).await? {
            Outcome::Topics(outcomes) => match outcomes.into_iter().next().map(|o| o.result) {
                // Another request may have created the topic meanwhile.
                Some(Err(error)) if error.code != ErrorCode::TopicAlreadyExists => Err(error),
                _ => Ok(()),
            },
            other => unreachable!("expected an outcome for each topic, got {other:?}"),
        }
    }
}
