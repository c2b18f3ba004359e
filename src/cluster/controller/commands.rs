//! Commands change the metadata: each is checked against an image and turned into records.
//!
//! | file | commands about |
//! | --- | --- |
//! | `create_topics` | new topics |
//! | `delete_topics`, `undelete_and_purge` | deleted topics, and those in the trash |
//! | `create_partitions`, `new_replica_assignment` | new partitions, and their brokers; moves to other cores |
//! | `reassignments` | other replicas for partitions that exist |
//! | `internal_topic_replication` | more replicas for internal topics when the cluster grows |
//! | `alter_partition`, `elect_leaders` | in-sync replicas; elections |
//! | `replicas_with_lost_records` | replicas that may not lead, because they may lack records |
//! | `stalled_broker_demotion` | demotions of brokers that are slow or stalled |
//! | `elect_longest_log`, `refused_truncations` | elections after a comparison of logs, and after a follower's refusal |
//! | `balancer_runs_and_moves`, `decommission_and_maintenance` | the balancer's moves; maintenance and decommissioning |
//! | `mirror_lifecycle`, `mirror_reversal` | links to other clusters, and the states of their topics |
//! | `mirrored_acls_and_quotas` | the ACLs and quotas that a mirror copies |
//! | `mirrored_topics` | the topics that a mirror creates and updates |
//! | `moved_applications` | the applications that have moved here from the source of a mirror |
//! | `alter_configs` | settings |
//! | `policy_checks` | the policies that all changes of topics must meet |
//! | `audit_log` | the topic of the audit log |
//! | `producer_ids` | blocks of producer ids |
//! | `broker_registration`, `broker_heartbeat_and_fencing` | registrations; heartbeats |
//! | `broker_unregistration` | the removal of brokers |
//! | `core_count_changes` | a broker that starts with another number of cores |
//! | `voter_updates` | the addresses and feature levels of voters |
//! | `acls_scram_quotas_and_tokens` | ACLs, credentials, quotas, delegation tokens |
//!
//! A command that concerns all partitions returns a `Sweep`, which an [`Evaluation`] applies to one topic at a time.

mod acls_scram_quotas_and_tokens;
mod alter_configs;
mod alter_partition;
mod audit_log;
mod balancer_runs_and_moves;
mod broker_heartbeat_and_fencing;
mod broker_registration;
mod broker_unregistration;
mod core_count_changes;
mod core_moves;
mod create_partitions;
mod create_topics;
mod decommission_and_maintenance;
mod delete_topics;
mod elect_leaders;
mod elect_longest_log;
mod epoch_renewals;
mod internal_topic_replication;
mod mirror_lifecycle;
mod mirror_reversal;
mod mirrored_acls_and_quotas;
mod mirrored_topics;
mod moved_applications;
mod new_replica_assignment;
mod partition_sweep;
mod policy_checks;
mod producer_ids;
mod protected_topic_retention;
mod rack_checks;
mod reassignments;
mod refused_truncations;
mod replicas_with_lost_records;
mod stalled_broker_demotion;
mod stepwise_evaluation;
mod undelete_and_purge;
mod voter_updates;

pub use acls_scram_quotas_and_tokens::{
    QuotaAlteration, RoleAlteration, ScramAlteration, SecurityCommand, delete_acls,
};
pub use audit_log::AuditLogSettings;
pub use balancer_runs_and_moves::{BalanceCommand, Move, check_is_cluster};
pub use core_moves::{may_move, may_move_replica, obstacle_to_move};
pub use elect_leaders::check_election;
pub use internal_topic_replication::more_internal_replicas;
pub use mirror_lifecycle::{MirrorCommand, check_new_link, find_link};
pub use mirror_reversal::{ReversedTopic, RewindStep};
pub use moved_applications::ended_moves;
pub use policy_checks::{PolicyCheck, Violations};
pub use producer_ids::PRODUCER_ID_BLOCK;
pub use reassignments::is_reassigning;
pub use refused_truncations::RefusedTruncation;
pub use stepwise_evaluation::Evaluation;

pub use coreline_formats::error_code::CommandError;
pub use delete_topics::{TrashRule, find_topic, stored_trash_ms};
pub use mirrored_acls_and_quotas::{SourceSecurity, security_records};
pub use mirrored_topics::SourceTopic;
pub use undelete_and_purge::{PurgeReason, TrashEntry, UndeleteChanges};

use super::broker_sessions::DiskState;
use super::core_placement;
use super::elections::{ElectionRules, ElectionSettings};
use super::feature_updates::{FeatureUpdate, update_features};
use super::features::SupportedLevels;
use super::image::{ClusterImage, Member, TopicImage};
use super::leader_racks::LeaderRacks;
use super::longest_log_and_unclean_elections::{Comparison, LogReport};
use super::records::MetadataRecord;
use super::voters::Voter;
use crate::stalls::Standing;
use coreline_config::{AlterOperation, Scope};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, TopicId};
use coreline_formats::log::journal::salvage::{LogEnd, LogEnds};
use coreline_security::Acl;
use partition_sweep::{BrokerChange, Sweep};
use reassignments::ReassignmentRules;
use replicas_with_lost_records::Loss;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use stepwise_evaluation::Decision;

/// Maximum number of partitions that one request may create, as in Kafka.
pub const PARTITIONS_PER_COMMAND_MAX: i64 = 10_000;

/// A topic to create. `partitions` or `replication_factor` of -1 stands for the broker's default. `assignments`, if
/// given, replaces both: they must be -1 then.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTopic {
    /// Name of the new topic.
    pub name: String,
    /// Number of partitions.
    pub partitions: i32,
    /// Number of replicas of each partition.
    pub replication_factor: i16,
    /// Partition indexes and their replicas; empty if the controller chooses.
    pub assignments: Vec<(i32, Vec<i32>)>,
    /// Settings of the new topic.
    pub configs: BTreeMap<String, String>,
}

/// A topic by name or by id.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum TopicRef {
    /// By name.
    Name(String),
    /// By id.
    Id(TopicId),
}

/// A request to add partitions to a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MorePartitions {
    /// Name of the topic.
    pub name: String,
    /// The new total number of partitions.
    pub count: i32,
    /// Replicas of the new partitions; `None` if the controller chooses.
    pub assignments: Option<Vec<Vec<i32>>>,
}

/// A request to give a partition other replicas (AlterPartitionReassignments, KIP-455).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reassignment {
    /// Name of the topic.
    pub topic: String,
    /// Index of the partition.
    pub partition: i32,
    /// Node ids of the new replicas, the preferred leader first; `None` cancels what is going on.
    pub replicas: Option<Vec<i32>>,
}

/// The resource whose settings change, as clients name it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ResourceRef {
    /// A topic by name.
    Topic(String),
    /// A broker, or all brokers (`None`).
    Broker(Option<BrokerId>),
    /// A group by id; it need not exist.
    Group(String),
    /// A subscription to client metrics by name. It exists as long as it has a setting.
    ClientMetrics(String),
}

impl ResourceRef {
    /// Returns the kind of resource.
    pub const fn scope(&self) -> Scope {
        match self {
            Self::Topic(_) => Scope::Topic,
            Self::Broker(_) => Scope::Broker,
            Self::Group(_) => Scope::Group,
            Self::ClientMetrics(_) => Scope::ClientMetrics,
        }
    }
}

/// Changes of the settings of one resource.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// The resource whose settings change.
    pub resource: ResourceRef,
    /// Keys, and what to do with their values. The active controller does it: two nodes may add to one list at once.
    pub operations: Vec<(String, AlterOperation, Option<String>)>,
    /// True if settings without an operation are removed (AlterConfigs, not IncrementalAlterConfigs).
    pub replace: bool,
}

/// Other in-sync replicas for a partition, as its leader asks for them (AlterPartition, KIP-497).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IsrChange {
    /// The partition.
    pub partition: PartitionId,
    /// The epoch of the leader. Another one is refused.
    pub leader_epoch: LeaderEpoch,
    /// The epoch of the partition that the leader knows. Another one is refused.
    pub partition_epoch: i32,
    /// Node ids of the in-sync replicas, each with the epoch of the registration under which it has followed. A process
    /// that has started since may lack records (KIP-903).
    pub isr: Vec<(BrokerId, i64)>,
}

/// The kind of an election. Clients ask for the first two (KIP-460).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Election {
    /// The first replica leads, if it is in sync.
    Preferred,
    /// The most complete running replica leads where nobody does, and the records that it lacks are lost. The result is
    /// `LEADER_NOT_AVAILABLE` until the replicas have reported their logs.
    Unclean,
    /// An in-sync replica with room on its disk leads, if the disk of the leader is full. Only the active controller asks
    /// for it: older versions do not know it.
    WithRoom,
    /// Another in-sync replica leads in the place of this broker, which cannot read records that a replica lacks. The broker
    /// itself asks for it.
    InPlaceOf(BrokerId),
}

/// A change of the metadata. Any node may ask for one; the active controller makes it. Items are checked one by one: an
/// invalid topic does not fail the others of its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Create topics.
    CreateTopics {
        /// The topics to create.
        topics: Vec<NewTopic>,
        /// Check the command without carrying it out.
        validate_only: bool,
    },
    /// As [`Self::TrashTopics`], from a node that knows of no trash. The metadata of the controller may know of one.
    DeleteTopics {
        /// The topics to delete.
        topics: Vec<TopicRef>,
    },
    /// Delete topics, into the trash where the settings say so.
    TrashTopics {
        /// The topics to delete.
        topics: Vec<TopicRef>,
        /// What the node that asks knows.
        rule: TrashRule,
    },
    /// Bring topics back from the trash: all of them or none.
    UndeleteTopics {
        /// The topics, each with the name that it gets.
        topics: Vec<(TrashEntry, String)>,
        /// What changes in the same step.
        changes: UndeleteChanges,
        /// Whether a topic may have lost records in the trash.
        accept_loss: bool,
        /// Check the command without carrying it out.
        validate_only: bool,
    },
    /// Delete topics in the trash permanently: all of them or none.
    PurgeTopics {
        /// The topics.
        topics: Vec<TrashEntry>,
        /// Why, for the log.
        reason: PurgeReason,
    },
    /// Add partitions to topics.
    CreatePartitions {
        /// The topics and their new number of partitions.
        topics: Vec<MorePartitions>,
        /// Check the command without carrying it out.
        validate_only: bool,
    },
    /// Give partitions other replicas.
    AlterReassignments {
        /// The partitions, each with its new replicas.
        reassignments: Vec<Reassignment>,
        /// Whether partitions may get another number of replicas (KIP-860).
        factor_may_change: bool,
        /// The `unclean.leader.election.enable` of the node that asks, for topics without a setting of their own.
        unclean: bool,
    },
    /// Give partitions of internal topics more replicas, some at a time.
    AddInternalReplicas {
        /// Names of the topics, and the number of replicas that each partition should have.
        factors: Vec<(String, i16)>,
    },
    /// Change settings. The request's handler has compared the values with the broker's own settings, which the active
    /// controller does not know.
    AlterConfigs {
        /// The changes, one for each resource.
        changes: Vec<ConfigChange>,
        /// Check the command without carrying it out.
        validate_only: bool,
    },
    /// Allocate a block of producer ids.
    AllocateProducerIds,
    /// Register a broker that has started.
    RegisterBroker {
        /// Node id of the broker.
        id: BrokerId,
        /// Host name that other brokers connect to.
        host: String,
        /// Port that other brokers connect to.
        port: u16,
        /// The broker's rack.
        rack: Option<String>,
        /// Epoch of the last registration under which the broker has served from its directory, if it is known there.
        served: Option<i64>,
        /// What it tells the others; `None` for a node that is a cluster of its own.
        member: Option<Member>,
    },
    /// A registered broker says that it is alive, and whether it serves clients.
    Heartbeat {
        /// Node id of the broker.
        id: BrokerId,
        /// Epoch of the broker's registration.
        epoch: i64,
        /// False while it starts or stops.
        serves: bool,
        /// The broker's disk. It counts as one with room if an older version does not tell it.
        #[serde(default)]
        disk: DiskState,
    },
    /// Fence brokers that have not been heard of for too long.
    FenceBrokers {
        /// Node ids of the brokers, and the epochs of their registrations.
        brokers: Vec<(BrokerId, i64)>,
    },
    /// Store the address of a voter of the metadata quorum, and what its program supports.
    UpdateVoter {
        /// The voter, with its new address.
        voter: Voter,
        /// The levels of features that its program supports.
        levels: SupportedLevels,
    },
    /// Remove a broker that is gone for good.
    UnregisterBroker {
        /// Node id of the broker.
        id: BrokerId,
    },
    /// Change the in-sync replicas of partitions that a broker leads.
    AlterIsr {
        /// Node id of the leader.
        leader: BrokerId,
        /// Epoch of the leader's registration.
        epoch: i64,
        /// The changes, one for each partition.
        changes: Vec<IsrChange>,
    },
    /// A broker may lack records of these partitions that it had: it leaves the replicas that may lead them, and
    /// another one leads. Where no other one can, the partition stays as it is. But if all that may lead it wait with
    /// salvaged journals, they leave it to the one whose log reaches furthest. If another one may serve soon, as after an
    /// outage, the broker gets `LEADER_NOT_AVAILABLE`, and should ask again.
    LoseRecords {
        /// Node id of the broker.
        broker: BrokerId,
        /// Epoch of the broker's registration.
        epoch: i64,
        /// The partitions.
        partitions: Vec<PartitionId>,
        /// How far the logs of the broker reach, if it waits with a salvaged journal until others can lead. Older
        /// versions do not tell it.
        #[serde(default)]
        log_ends: LogEnds,
    },
    /// As [`Self::LoseRecords`], after the disk of these replicas was replaced: the broker leaves them even if no other
    /// replica can lead.
    LoseReplicas {
        /// Node id of the broker.
        broker: BrokerId,
        /// Epoch of the broker's registration.
        epoch: i64,
        /// The partitions.
        partitions: Vec<PartitionId>,
    },
    /// Treat a broker as stalled in these partitions only, because the disk of its replicas hangs.
    DemoteReplicas {
        /// Node id of the broker.
        broker: BrokerId,
        /// Epoch of the broker's registration.
        epoch: i64,
        /// The partitions.
        partitions: Vec<PartitionId>,
    },
    /// Elect leaders of these partitions.
    ElectLeaders {
        /// The kind of the elections.
        election: Election,
        /// The partitions.
        partitions: Vec<PartitionId>,
    },
    /// Elect a leader for each partition without one, where the settings allow it. A new active controller asks for
    /// this, because its own settings may differ from those of the last one, one that has read its settings again, and one
    /// that has seen a broker for the first time.
    ElectMissingLeaders,
    /// Elect other leaders in place of slow and stalled brokers, and remove stalled ones from the ISR. Only the active
    /// controller asks for this.
    DemoteBrokers,
    /// An eligible replica reports its logs of partitions without a leader, which get one if enough candidates have reported.
    /// The caller notes the reports in [`Context::comparison`] first.
    ReportLogs {
        /// Node id of the broker.
        broker: BrokerId,
        /// Epoch of the broker's registration.
        epoch: i64,
        /// The reports, one for each partition.
        reports: Vec<LogReport>,
    },
    /// Elect leaders of partitions that do not wait for the reports of absent candidates any more. Only the active
    /// controller asks for it.
    ElectLongestLogs {
        /// The partitions.
        partitions: Vec<PartitionId>,
    },
    /// A follower has committed records that its leaders lack, and does not remove them.
    RefuseTruncations {
        /// Node id of the follower.
        broker: BrokerId,
        /// Epoch of the follower's registration.
        epoch: i64,
        /// The refusals, one for each partition.
        refusals: Vec<RefusedTruncation>,
    },
    /// Begin new leader epochs, with the same leader. It has removed batches that its followers may have, and must not reuse
    /// their offsets in the same epoch.
    RenewLeaderEpochs {
        /// Node id of the leader.
        leader: BrokerId,
        /// Epoch of the leader's registration.
        epoch: i64,
        /// The partitions, each with the leader epoch that must end. Another one is refused.
        partitions: Vec<(PartitionId, LeaderEpoch)>,
    },
    /// Set the cluster id of a new cluster.
    Format {
        /// 22 characters of base64.
        cluster_id: String,
    },
    /// Move a partition to another shard. Before the caller submits this, the old shard must have closed the partition.
    MovePartition {
        /// The partition to move.
        partition: PartitionId,
        /// The epoch of the partition that the old shard has closed. Another one is refused: a command that comes late
        /// would move a partition that is in use. Older versions do not tell it.
        #[serde(default)]
        partition_epoch: Option<i32>,
        /// The new shard.
        to: u16,
    },
    /// As [`Command::MovePartition`], for one of several replicas.
    MoveReplica {
        /// The partition.
        partition: PartitionId,
        /// The epoch of the partition that the old shard has closed.
        partition_epoch: i32,
        /// The broker that moves its replica.
        broker: BrokerId,
        /// The epoch of its registration.
        epoch: i64,
        /// The new shard.
        to: u16,
    },
    /// Place all partitions of a broker again, for a new number of shards.
    ChangeShards {
        /// The broker; `None` for a node that is a cluster of its own.
        broker: Option<BrokerId>,
        /// Epoch of the broker's registration. Another one is refused: the next process may have other shards. Older
        /// versions do not tell it, and a node that is a cluster of its own need not.
        #[serde(default)]
        epoch: Option<i64>,
        /// The new number of shards.
        shards: u16,
    },
    /// Change the levels of features: all of them or none.
    UpdateFeatures {
        /// This node, which error messages name.
        controller: BrokerId,
        /// The new levels.
        updates: Vec<FeatureUpdate>,
        /// Check the command without carrying it out.
        validate_only: bool,
    },
    /// Change ACLs, credentials, quotas or delegation tokens.
    Security(SecurityCommand),
    /// Give the balancer a task, or carry out its decisions.
    Balance {
        /// What to do.
        command: BalanceCommand,
        /// The time of the decision, in milliseconds since the Unix epoch.
        at_ms: i64,
        /// Check the command without carrying it out.
        validate_only: bool,
    },
    /// Change the mirror with this name.
    Mirror(String, MirrorCommand),
    /// Give the cluster a [lineage](super::object_store::ObjectStoreImage::lineage) unless it has one.
    IdentifyObjectStore {
        /// The [location](super::object_store::ObjectStoreImage::location) that a broker has found in its object store.
        location: Option<u64>,
    },
    /// Create the topic of the audit log, or set its retention.
    PrepareAuditLog(AuditLogSettings),
    /// A broker has no files of these [departed replicas](super::departed_replicas).
    ForgetDepartures(BrokerId, Vec<super::departed_replicas::Departure>),
    /// Notes the keys of a node, and takes the next step of the [encryption](super::credential_encryption) that they allow.
    UpdateEncryption {
        /// The node that asks.
        node: BrokerId,
        /// Its keys.
        keys: coreline_security::keyring::KeyIds,
    },
    /// Sets a default of the cluster, unless it has one with this name.
    AddDefault {
        /// The name of the setting.
        name: String,
        /// Its value.
        value: String,
    },
}

/// The result for one topic of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicOutcome {
    /// Name of the topic, if known.
    pub name: Option<String>,
    /// Id of the topic, if known.
    pub id: TopicId,
    /// Number of partitions and replication factor (-1 if not reported), or the error.
    pub result: Result<(i32, i16), CommandError>,
}

/// The result of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// One result for each topic, in the order of the command.
    Topics(Vec<TopicOutcome>),
    /// One result for each change, in the order of the command.
    Configs(Vec<Result<(), CommandError>>),
    /// Whether the partition was moved.
    Moved(Result<(), CommandError>),
    /// Whether a broker's registration, heartbeat or removal was accepted.
    Broker(Result<(), CommandError>),
    /// Whether the features have their new levels.
    Features(Result<(), CommandError>),
    /// One result for each partition, in the order of the command.
    Partitions(Vec<Result<(), CommandError>>),
    /// One result for each item of a [`SecurityCommand`], in the order of the command.
    Items(Vec<Result<(), CommandError>>),
    /// The ACLs that each filter has found. They are deleted.
    DeletedAcls(Vec<Vec<Acl>>),
    /// What a [`BalanceCommand`], a [`MirrorCommand`] or a command about the trash has decided, in words.
    Decisions(Result<Vec<String>, CommandError>),
    /// The first id of a block of [`PRODUCER_ID_BLOCK`].
    ProducerIds(i64),
    /// Success, with nothing to report.
    Done,
}

/// Settings, time and randomness that commands need besides the image.
pub struct Context<'a> {
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`; -1 if the controller's file does not set it.
    pub replication_factor: i16,
    /// `delete.topic.enable`.
    pub delete_topics: bool,
    /// The wall clock of the active controller, in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Settings about leaders, for topics of which the metadata have none.
    pub elections: ElectionSettings,
    /// Checks changes of topics, and collects the violations.
    pub policies: &'a PolicyCheck,
    /// Source of random numbers, for new topic ids and secrets.
    pub random: &'a mut dyn FnMut() -> u64,
    /// Tells whether a broker, or a voter that is no broker, has been heard of lately.
    pub is_alive: &'a dyn Fn(BrokerId) -> bool,
    /// Tells whether the process that has registered a broker last has certainly not ended.
    pub is_running: &'a dyn Fn(BrokerId) -> bool,
    /// Tells whether a broker may have ended before this controller has started, although the image says that it serves.
    pub may_have_ended: &'a dyn Fn(BrokerId) -> bool,
    /// Tells whether a broker that does not serve clients may do so soon, with all its records of a partition.
    pub may_serve_soon: &'a dyn Fn(BrokerId, PartitionId) -> bool,
    /// Tells how far the log of a partition reaches on a broker that waits with a salvaged journal; `None` for all other
    /// brokers.
    pub salvaged_end: &'a dyn Fn(BrokerId, PartitionId) -> Option<LogEnd>,
    /// Tells what is known of the disk of a broker.
    pub disk_of: &'a dyn Fn(BrokerId) -> DiskState,
    /// Tells whether a broker is stalled, or was a short time ago.
    pub standing_of: &'a dyn Fn(BrokerId) -> Standing,
    /// The logs that candidates have reported; `None` in tests that elect without comparing logs.
    pub comparison: Option<Comparison<'a>>,
}

impl Context<'_> {
    /// Returns the rules for the partitions of a topic, while the brokers serve clients for which `is_active` is true.
    fn election_rules<'a>(
        &'a self,
        image: &'a ClusterImage,
        topic: &'a TopicImage,
        is_active: &'a dyn Fn(BrokerId) -> bool,
    ) -> ElectionRules<'a> {
        let (settings, compares_logs) = (self.elections.of_topic(image, topic), self.comparison.is_some());
        let (may_have_ended, leader_racks) = (self.may_have_ended, LeaderRacks::of_topic(image, topic));
        ElectionRules {
            image,
            is_active,
            emptied: None,
            may_have_ended,
            standing_of: self.standing_of,
            settings,
            leader_racks,
            preferred: None,
            compares_logs,
        }
    }
}

impl std::fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Context").field("num_partitions", &self.num_partitions).finish_non_exhaustive()
    }
}

/// The records to commit, and the result to report once they are committed.
type Evaluated = (Vec<MetadataRecord>, Outcome);

/// Checks a command against an image. Returns the records to commit, and the result to report once they are committed.
pub fn evaluate(image: &ClusterImage, command: &Command, context: &mut Context<'_>) -> (Vec<MetadataRecord>, Outcome) {
    Evaluation::begin(image, command, context).finish(context)
}

/// Evaluates a command without its sweep, and without the reassignments that it completes.
fn decide(image: &ClusterImage, command: &Command, context: &mut Context<'_>) -> Decision {
    let only = |sweep| Decision { sweep, records: Vec::new(), outcome: Outcome::Done };
    Decision::from(match command {
        Command::CreateTopics { topics, validate_only } => {
            create_topics::create_topics(image, topics, *validate_only, context)
        }
        Command::DeleteTopics { topics } => delete_topics::delete_topics(image, topics, TrashRule::default(), context),
        Command::TrashTopics { topics, rule } => delete_topics::delete_topics(image, topics, *rule, context),
        Command::UndeleteTopics { topics, changes, accept_loss, validate_only } => {
            undelete_and_purge::undelete(image, topics, changes, *accept_loss, *validate_only, context)
        }
        Command::PurgeTopics { topics, reason } => undelete_and_purge::purge(image, topics, reason),
        Command::CreatePartitions { topics, validate_only } => {
            create_partitions::create_partitions(image, topics, *validate_only, context)
        }
        Command::AlterReassignments { reassignments, factor_may_change, unclean } => {
            let rules = ReassignmentRules { factor_may_change: *factor_may_change, unclean: *unclean };
            reassignments::alter(image, reassignments, rules, context)
        }
        Command::AddInternalReplicas { factors } => (internal_topic_replication::add(image, factors), Outcome::Done),
        Command::AlterConfigs { changes, validate_only } => {
            let altered =
                alter_configs::alter_configs(image, changes, *validate_only, context.elections.racks, context.policies);
            elect_leaders::follow_settings(image, altered, context)
        }
        Command::AddDefault { name, value } => {
            let added = alter_configs::add_default(image, name, value, context.elections.racks);
            elect_leaders::follow_settings(image, added, context)
        }
        Command::UpdateEncryption { node, keys } => {
            (super::credential_encryption::update(image, *node, keys), Outcome::Done)
        }
        Command::AllocateProducerIds => producer_ids::allocate(image),
        Command::RegisterBroker { id, host, port, rack, served, member } => {
            if let Err(error) = broker_registration::check_registration(image, *id, member.as_ref(), context) {
                return (Vec::new(), Outcome::Broker(Err(error))).into();
            }
            let record = MetadataRecord::BrokerRegistered {
                id: *id,
                host: host.clone(),
                port: *port,
                rack: rack.clone(),
                epoch: broker_registration::next_epoch(image, *id, *served),
                member: member.clone(),
            };
            let mut records = vec![record];
            if member.as_ref().is_some_and(|member| broker_registration::is_emptied(image, *id, member, *served)) {
                // The new directory may come from a backup, with journals of other cores than the metadata say. This
                // makes the broker empty them before it places its partitions again.
                records
                    .push(MetadataRecord::ShardsChanged { broker: Some(*id), shards: core_placement::CORES_UNKNOWN });
            }
            let sweep = broker_registration::leave_partitions(image, *id, member.as_ref(), *served);
            return Decision { sweep, records, outcome: Outcome::Broker(Ok(())) };
        }
        Command::Heartbeat { id, epoch, serves, .. } => {
            return broker_heartbeat_and_fencing::heartbeat(image, (*id, *epoch), *serves);
        }
        Command::FenceBrokers { brokers } => return broker_heartbeat_and_fencing::fence(image, brokers, context),
        Command::UnregisterBroker { id } => return broker_unregistration::unregister(image, *id, context),
        Command::UpdateVoter { voter, levels } => voter_updates::update_voter(image, voter, levels),
        Command::AlterIsr { leader, epoch, changes } => {
            alter_partition::alter(image, (*leader, *epoch), changes, context)
        }
        Command::LoseRecords { broker, epoch, partitions, .. } => {
            replicas_with_lost_records::lose_records(image, (*broker, *epoch), partitions, Loss::Possible, context)
        }
        Command::LoseReplicas { broker, epoch, partitions } => {
            replicas_with_lost_records::lose_records(image, (*broker, *epoch), partitions, Loss::Certain, context)
        }
        Command::DemoteReplicas { broker, epoch, partitions } => {
            stalled_broker_demotion::demote_replicas(image, (*broker, *epoch), partitions, context)
        }
        Command::ElectLeaders { election, partitions } => elect_leaders::elect(image, *election, partitions, context),
        Command::ElectMissingLeaders => return only(Sweep::settle(image, BrokerChange::default())),
        Command::DemoteBrokers => return only(Some(stalled_broker_demotion::demote(image, context))),
        Command::ReportLogs { reports, .. } => {
            elect_longest_log::elect(image, reports.iter().map(|r| r.partition), context)
        }
        Command::ElectLongestLogs { partitions } => {
            elect_longest_log::elect(image, partitions.iter().copied(), context)
        }
        Command::RefuseTruncations { broker, epoch, refusals } => {
            refused_truncations::decide(image, (*broker, *epoch), refusals, context)
        }
        Command::RenewLeaderEpochs { leader, epoch, partitions } => {
            epoch_renewals::renew(image, (*leader, *epoch), partitions)
        }
        Command::Format { cluster_id } => {
            (vec![MetadataRecord::ClusterFormatted { cluster_id: cluster_id.clone() }], Outcome::Done)
        }
        Command::MovePartition { partition, partition_epoch, to } => {
            core_moves::move_partition(image, *partition, *partition_epoch, *to)
        }
        Command::MoveReplica { partition, partition_epoch, broker, epoch, to } => {
            core_moves::move_replica(image, (*partition, *partition_epoch), (*broker, *epoch), *to)
        }
        Command::ChangeShards { broker, epoch, shards } => {
            core_count_changes::change_shards(image, *broker, *epoch, *shards)
        }
        Command::UpdateFeatures { controller, updates, validate_only } => {
            match update_features(image, *controller, updates) {
                Ok(records) if !validate_only => (records, Outcome::Features(Ok(()))),
                checked => (Vec::new(), Outcome::Features(checked.map(drop))),
            }
        }
        Command::Balance { command, at_ms, validate_only } => {
            balancer_runs_and_moves::evaluate(image, command, (*at_ms, *validate_only), context)
        }
        Command::Mirror(name, command) => mirror_lifecycle::evaluate(image, name, command, context),
        Command::IdentifyObjectStore { location } => {
            (Vec::from_iter(super::object_store::identify(image, *location, &mut *context.random)), Outcome::Done)
        }
        Command::PrepareAuditLog(settings) => audit_log::prepare(image, *settings, context),
        Command::ForgetDepartures(broker, departures) => {
            (Vec::from_iter(super::departed_replicas::forget(image, *broker, departures)), Outcome::Done)
        }
        Command::Security(command) => {
            let (mut records, outcome) = acls_scram_quotas_and_tokens::evaluate(image, command);
            acls_scram_quotas_and_tokens::add_unknown_users_secret(image, &mut records, context.random);
            (records, outcome)
        }
    })
}

#[cfg(test)]
#[path = "commands_tests.rs"]
mod tests;
