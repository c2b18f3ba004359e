//! Creates missing topics that clients name in Metadata requests. A cluster may have no active controller for a while:
//! the client is then told to ask again, and the topic is created in the background.

use super::names_reserved_for_mirrors::MirroredNames;
use coreline_cluster::controller::replica_placement::candidates;
use coreline_cluster::controller::{ClusterImage, Command, CommandError, NewTopic, Outcome};
use coreline_cluster::settings::cluster_values;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::topic_name;
use coreline_io::TaskGroup;
use coreline_node::Shard;
use coreline_node::coordinator::groups::offsets_topic;
use coreline_node::coordinator::transactions::state_topic;
use coreline_node::security::quota_usage::Usage;
use futures_util::future::{Either, LocalBoxFuture, select};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How long a request waits for new topics, so that they are in its response. The connection's next requests wait, too.
const CREATED_WITHIN: Duration = Duration::from_millis(200);
/// The same on a node that is a cluster of its own: only its disk can keep it from creating topics.
const CREATED_WITHIN_ALONE: Duration = Duration::from_secs(5);
/// The largest number of topics that are created in the background. Clients that ask for more have to ask again.
const LATE_MAX: usize = 10_000;

/// The result of a command.
type Created = Result<Outcome, CommandError>;

/// The topics that are still being created although their requests have been answered.
#[derive(Debug, Default)]
pub(in crate::handlers) struct MissingTopics {
    late: RefCell<BTreeSet<String>>,
    mirrored: MirroredNames,
}

impl MissingTopics {
    /// Creates the topics that do not exist, as far as mirrors and the client's quota allow it. Returns those that could not be
    /// created, or not yet, with their errors.
    pub(in crate::handlers) async fn create(
        self: &Rc<Self>,
        shard: &Shard,
        usage: &Usage,
        names: &BTreeSet<String>,
    ) -> BTreeMap<String, ErrorCode> {
        let image = shard.image();
        // As in Kafka, a reserved name is an unknown topic here; only CreateTopics reports that it is reserved.
        let is_allowed = |name: &str| topic_name::check(name).is_ok() && !topic_name::is_reserved(name);
        let mut missing = names.iter().filter(|name| image.topic(name).is_none() && is_allowed(name)).cloned().gather();
        // Boxed, because the future of every Metadata request would have space for it.
        Box::pin(self.mirrored.remove_from(&mut missing, &image, shard)).await;
        let (late, new): (BTreeSet<String>, BTreeSet<String>) =
            missing.into_iter().partition(|name| self.is_late(name));
        let brokers = candidates(&image).len();
        drop(image);
        let now = shard.runtime.now();
        let partitions = |topic: &NewTopic| usize::try_from(topic.partitions).unwrap_or(0);
        let may_create = |topic: &NewTopic| usage.may_create_missing(partitions(topic), now);
        let (topics, others): (Vec<NewTopic>, Vec<NewTopic>) =
            new.iter().map(|name| new_topic(shard, name, brokers)).partition(may_create);
        let mut refused = not_yet(late.iter().chain(others.iter().map(|topic| &topic.name)));
        if topics.is_empty() {
            return refused;
        }
        let new: BTreeSet<String> = topics.iter().map(|topic| topic.name.clone()).gather();
        let command = Command::CreateTopics { topics, validate_only: false };
        let controller = shard.controller.clone();
        // Begun by this request and not in the background, so that the log names its client.
        let creating: LocalBoxFuture<'static, Created> = Box::pin(async move { controller.submit(command).await });
        match select(creating, pin!(shard.runtime.sleep(self.patience(shard)))).await {
            Either::Left((created, _)) => refused.extend(errors(&new, created)),
            Either::Right(((), creating)) => {
                refused.extend(not_yet(&new));
                self.go_on(shard, new, creating);
            }
        }
        refused
    }

    /// Returns true for a topic whose request must not wait: it is being created, or there are too many of those.
    fn is_late(&self, name: &str) -> bool {
        let late = self.late.borrow();
        late.contains(name) || late.len() >= LATE_MAX
    }

    fn patience(&self, shard: &Shard) -> Duration {
        if shard.config.quorum.is_alone() {
            CREATED_WITHIN_ALONE
        } else if self.late.borrow().is_empty() {
            CREATED_WITHIN
        } else {
            // There seems to be no active controller. A client that asks for one topic after the other must not wait
            // for each.
            Duration::ZERO
        }
    }

    /// Creates topics in the background.
    fn go_on(self: &Rc<Self>, shard: &Shard, topics: BTreeSet<String>, creating: LocalBoxFuture<'static, Created>) {
        self.late.borrow_mut().extend(topics.iter().cloned());
        let (this, stop) = (Rc::clone(self), shard.shutdown.requested());
        drop(shard.runtime.spawn(TaskGroup::Requests, "create topics", async move {
            if let Either::Left((created, _)) = select(creating, pin!(stop)).await {
                // Logs what went wrong. Clients that ask again get an answer of their own.
                drop(errors(&topics, created));
            }
            this.late.borrow_mut().retain(|name| !topics.contains(name));
        }));
    }
}

/// Returns the topic to create for a client that has only named it.
fn new_topic(shard: &Shard, name: &str, brokers: usize) -> NewTopic {
    let image = shard.image();
    match name {
        offsets_topic::OFFSETS_TOPIC => {
            offsets_topic::OFFSETS.new_topic(&shard.config, cluster_values(&image), brokers)
        }
        state_topic::STATE_TOPIC => state_topic::STATE.new_topic(&shard.config, cluster_values(&image), brokers),
        _ => NewTopic {
            name: name.to_owned(),
            // As in Kafka, this broker's setting counts. A controller that is no broker may not have it.
            partitions: partitions_in_trash(&image, name).unwrap_or(shard.config.num_partitions),
            replication_factor: -1,
            assignments: Vec::new(),
            configs: BTreeMap::new(),
        },
    }
}

/// Returns the number of partitions of the last topic that went to the trash with this name. A producer that gets another number
/// would keep it for minutes after an undeletion, and send its keys to the wrong partitions.
fn partitions_in_trash(image: &ClusterImage, name: &str) -> Option<i32> {
    let trashed = image.formerly_named(name).filter(|(topic, _)| topic.is_trashed());
    trashed.max_by_key(|(_, at_ms)| *at_ms).and_then(|(topic, _)| topic.partitions.len().try_into().ok())
}

/// Returns the answer for topics that may exist in a moment. Clients ask again after this error; some give up after
/// `UNKNOWN_TOPIC_OR_PARTITION`, which Kafka answers.
fn not_yet<'a>(topics: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, ErrorCode> {
    topics.into_iter().map(|name| (name.clone(), ErrorCode::LeaderNotAvailable)).gather()
}

/// Returns the topics that were not created, with their errors.
fn errors(topics: &BTreeSet<String>, created: Created) -> BTreeMap<String, ErrorCode> {
    match created {
        Ok(Outcome::Topics(outcomes)) => {
            let errors = topics.iter().zip(outcomes).filter_map(|(name, outcome)| {
                let error = outcome.result.err()?;
                tracing::debug!(topic = %name, "topic was not created automatically: {}", error.message);
                Some((name.clone(), error.code))
            });
            errors.gather()
        }
        Ok(other) => unreachable!("expected an outcome for each topic, got {other:?}"),
        Err(error) => {
            tracing::warn!("failed to create topics automatically: {}", error.message);
            not_yet(topics)
        }
    }
}
