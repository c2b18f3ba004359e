//! The controller: the cluster's metadata as a replicated state machine. Pure: its driver is `src/controller`.
//!
//! A [`Command`] is checked against the newest [`ClusterImage`] and turned into [`MetadataRecord`]s. The records are
//! committed through Raft, even if the quorum has one node. Every node applies committed records to its image, in
//! order.
//!
//! | file | job |
//! | --- | --- |
//! | `commands` | checks commands and turns them into records |
//! | `features`, `feature_updates` | feature levels, and their changes |
//! | `replica_placement`, `core_placement` | decide which brokers get a new partition, and which of their cores |
//! | `elections` | the rules by which partitions get leaders |
//! | `hand_overs` | when a planned change of leaders loses no record |
//! | `leader_racks` | the order in which replicas lead |
//! | `leaders_to_replace` | working leaders that should hand over |
//! | `preferred_leader_return` | when leadership returns to preferred leaders |
//! | `longest_log_and_unclean_elections`, `eligible_replica_wait`, `unclean_election_history` | which of the restarted replicas leads; which committed records may be removed |
//! | `min_insync_replicas` | whether the in-sync replicas are enough, in number and in racks |
//! | `default_replicas` | the replication factor and `min.insync.replicas` where nothing sets them |
//! | `rack_settings` | what a topic's settings say about racks |
//! | `rack_spread`, `rack_survey` | how brokers without a rack count in placement; what the loss of each rack would mean |
//! | `replication_factor` | changes the number of replicas of partitions that exist |
//! | `balancing` | modes of brokers, and the moves and decisions of the balancer |
//! | `core_balancing` | decides which partition moves to another shard |
//! | `topic_cores`, `topic_peaks` | the limit on the cores of a topic, and the load from which it is recommended |
//! | `image`, `broker_list`, `moved_replicas` | the metadata at one index of the log |
//! | `image_queue` | the images that wait for the shards |
//! | `partition_names` | names many partitions in one line of the log |
//! | `core_loads`, `replicas_by_core` | how many partitions each core has, and which ones |
//! | `security` | ACLs, credentials, quotas and delegation tokens |
//! | `credential_encryption` | which key encrypts the credentials |
//! | `object_store` | which object store is the cluster's, and whose objects may be deleted |
//! | `departed_replicas` | which directories of replicas that have moved away may be freed |
//! | `trash` | deleted topics that can be brought back |
//! | `records`, `encoding` | records of the log |
//! | `raft_node` | one node of the quorum |
//! | `voters`, `automatic_voters` | who the voters are, and when a node becomes one without being told to |
//! | `broker_sessions`, `broker_crash_detection` | which brokers are alive |
//! | `quorum_followers` | which nodes follow the leader of the quorum |
//! | `metadata_lag` | how long a node has been behind the active controller |
//! | `raft_log`, `raft_wire` | format of the log on disk, and of messages between voters |
//! | `node_messages` | what the nodes of a cluster say to each other |
//! | `format` | the files of a new directory |
//! | `meta_properties` | which node, cluster and format a data directory has |
//! | `salvage` | recovers a damaged log |
//! | `quorum_recovery` | makes one directory the only voter |

pub mod automatic_voters;
pub mod balancing;
pub mod broker_crash_detection;
mod broker_list;
pub mod broker_sessions;
pub mod commands;
pub mod core_balancing;
mod core_loads;
pub mod core_placement;
pub mod credential_encryption;
pub mod default_replicas;
pub mod departed_replicas;
pub mod elections;
pub(crate) mod eligible_replica_wait;
mod encoding;
pub mod feature_updates;
pub mod features;
pub mod format;
pub mod hand_overs;
pub mod image;
pub mod image_queue;
pub mod leader_racks;
mod leaders_to_replace;
pub mod longest_log_and_unclean_elections;
pub mod meta_properties;
pub mod metadata_lag;
mod min_insync_replicas;
pub mod mirrors;
mod moved_replicas;
pub mod node_messages;
pub mod object_store;
pub mod partition_names;
pub mod preferred_leader_return;
pub mod quorum_followers;
pub mod quorum_recovery;
mod rack_settings;
pub mod rack_spread;
pub mod rack_survey;
pub mod raft_log;
pub mod raft_node;
pub mod raft_wire;
pub mod records;
pub mod replica_placement;
mod replicas_by_core;
pub mod replication_factor;
pub mod required_levels;
pub mod salvage;
pub mod security;
pub mod topic_cores;
pub mod topic_peaks;
pub mod trash;
pub(crate) mod unclean_election_history;
pub mod voters;

pub use broker_list::BrokerList;
pub use commands::{Command, CommandError, Context, NewTopic, Outcome, TopicOutcome, evaluate};
pub use encoding::DecodeError;
pub use image::{ClusterImage, Member, NamedAddress, PartitionImage, Registration, TopicImage};
pub use min_insync_replicas::{InSyncRule, Shortfall};
pub use moved_replicas::MovedReplicas;
pub use rack_settings::RackSettings;
pub use records::{ConfigResource, MetadataRecord};
pub use replicas_by_core::ReplicasByCore;
