//! The one place that builds the administrative requests, Kafka's and Coreline's. Commands, the `kafka-*` tools and the console
//! parse their input, call [`Admin`], and print the result. Its methods are in the module of their subject:
//!
//! | module | requests |
//! | --- | --- |
//! | `nodes` | DescribeCluster, UnregisterBroker |
//! | `topic_partitions` | Metadata |
//! | `features` | ApiVersions, UpdateFeatures |
//! | `settings` | DescribeConfigs, IncrementalAlterConfigs, ListConfigResources |
//! | `topic_changes` | CreateTopics, CreatePartitions, DeleteTopics, DeleteRecords |
//! | `reassignments` | ListPartitionReassignments, AlterPartitionReassignments |
//! | `elections` | ElectLeaders |
//! | `log_dirs` | DescribeLogDirs, AlterReplicaLogDirs |
//! | `acls`, `quotas`, `users`, `tokens` | those for ACLs, client quotas, SCRAM credentials and delegation tokens |
//! | `quorum` | AddRaftVoter, RemoveRaftVoter |
//! | `roles` | DescribeRoles, AlterRoles |
//! | `mirrors` | those that describe and change mirrors |
//! | `trash` | ManageTrash |
//! | `inspection` | those with which a node tells about itself, such as DescribeHealth and DescribeLatency |
//! | `broker_tasks` | CompactTopic, Scrub, MovePartition, DiscardUnreadable, CloseConnections, SelfTest |
//!
//! Requests about groups and transactions must find their coordinator first: see `groups` and `transactions`.
//! Those of `balance`, `last_backup`, `group_lag` and `topic_use` go to the brokers that these modules choose.

use coreline_connection::Client;

/// How long the cluster may take for a change.
pub(crate) const TIMEOUT_MS: i32 = 60_000;

/// Sends administrative requests to the node at the other end of a connection. The caller chooses that node, and whether to
/// retry.
///
/// A method that returns a `ClientResult` leaves the error codes in the response to its caller: Kafka's tools and our commands
/// word them differently, and some callers tolerate certain codes.
#[derive(Debug)]
pub struct Admin<'a> {
    pub(crate) client: &'a mut Client,
}

impl<'a> Admin<'a> {
    pub const fn new(client: &'a mut Client) -> Self {
        Self { client }
    }
}
