//! What each API asks for, and what it answers to who may not: the table that handlers follow, as Kafka 4.4 has it.
//!
//! The programs that compare Coreline with Kafka read this file: each row stays on one line.

use super::acl_binding::{Operation as O, ResourceKind as R};
use Answer::{LeftOut, Partly, Refused};

/// What a client gets that lacks a right.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The whole request fails with the error of the resource's kind. Without an error code for that, each item has it.
    Refused,
    /// What the client may not use gets the error of the resource's kind; the rest is answered.
    Partly,
    /// What the client may not see is missing from the answer.
    LeftOut,
}

/// A right that requests of an API need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequiredRight {
    /// The API, by its name in Kafka's protocol.
    pub api: &'static str,
    /// The first and the last version whose requests need the right.
    pub versions: (i16, i16),
    /// The operation.
    pub operation: O,
    /// On what. For `Cluster`, on the cluster; else on each resource of this kind that the request is about.
    pub on: R,
    /// What a client gets that lacks the right.
    pub answer: Answer,
    /// Another right that is enough.
    pub or: Option<(O, R)>,
    /// When the right is needed; empty if always.
    pub when: &'static str,
}

impl RequiredRight {
    const fn from(self, first: i16) -> Self {
        Self { versions: (first, self.versions.1), ..self }
    }

    const fn up_to(self, last: i16) -> Self {
        Self { versions: (self.versions.0, last), ..self }
    }

    const fn or(self, operation: O, on: R) -> Self {
        Self { or: Some((operation, on)), ..self }
    }

    const fn when(self, when: &'static str) -> Self {
        Self { when, ..self }
    }
}

const fn needs(api: &'static str, operation: O, on: R, answer: Answer) -> RequiredRight {
    RequiredRight { api, versions: (0, i16::MAX), operation, on, answer, or: None, when: "" }
}

/// The rights that requests need. An API may have several rows: it asks in their order.
#[rustfmt::skip]
pub const REQUIRED_RIGHTS: &[RequiredRight] = &[
    needs("Produce", O::Write, R::TransactionalId, Refused).when("a batch is part of a transaction"),
    needs("Produce", O::Write, R::Topic, Partly),
    needs("Fetch", O::Read, R::Topic, Partly),
    needs("ListOffsets", O::Describe, R::Topic, Partly),
    needs("Metadata", O::Describe, R::Topic, Partly).when("it names topics"),
    needs("Metadata", O::Describe, R::Topic, LeftOut).when("it asks for all topics"),
    needs("Metadata", O::Create, R::Topic, Partly).or(O::Create, R::Cluster).when("it creates a missing topic"),
    needs("Metadata", O::Describe, R::Cluster, LeftOut).from(8).up_to(10).when("it asks for authorized operations"),
    needs("OffsetCommit", O::Read, R::Group, Refused),
    needs("OffsetCommit", O::Read, R::Topic, Partly),
    needs("OffsetFetch", O::Describe, R::Group, Partly),
    needs("OffsetFetch", O::Describe, R::Topic, Partly).when("it names topics"),
    needs("OffsetFetch", O::Describe, R::Topic, LeftOut).when("it asks for all topics"),
    needs("FindCoordinator", O::Describe, R::Group, Partly).when("it names groups"),
    needs("FindCoordinator", O::Describe, R::TransactionalId, Partly).when("it names transactional ids"),
    needs("FindCoordinator", O::ClusterAction, R::Cluster, Refused).when("it names share groups"),
    needs("JoinGroup", O::Read, R::Group, Refused),
    needs("Heartbeat", O::Read, R::Group, Refused),
    needs("LeaveGroup", O::Read, R::Group, Refused),
    needs("SyncGroup", O::Read, R::Group, Refused),
    needs("DescribeGroups", O::Describe, R::Group, Partly),
    needs("ListGroups", O::Describe, R::Group, LeftOut).or(O::Describe, R::Cluster),
    needs("CreateTopics", O::Create, R::Topic, Partly).or(O::Create, R::Cluster),
    needs("CreateTopics", O::DescribeConfigs, R::Topic, LeftOut).from(5).when("it returns the settings of new topics"),
    needs("DeleteTopics", O::Delete, R::Topic, Partly).or(O::Delete, R::Cluster),
    needs("DeleteRecords", O::Delete, R::Topic, Partly),
    needs("InitProducerId", O::Write, R::TransactionalId, Refused).when("it has a transactional id"),
    needs("InitProducerId", O::IdempotentWrite, R::Cluster, Refused).or(O::Write, R::Topic).when("it has none"),
    needs("OffsetForLeaderEpoch", O::Describe, R::Topic, Partly).or(O::ClusterAction, R::Cluster),
    needs("AddPartitionsToTxn", O::Write, R::TransactionalId, Refused).up_to(3),
    needs("AddPartitionsToTxn", O::Write, R::Topic, Partly).up_to(3),
    needs("AddPartitionsToTxn", O::ClusterAction, R::Cluster, Refused).from(4),
    needs("AddOffsetsToTxn", O::Write, R::TransactionalId, Refused),
    needs("AddOffsetsToTxn", O::Read, R::Group, Refused),
    needs("EndTxn", O::Write, R::TransactionalId, Refused),
    needs("WriteTxnMarkers", O::ClusterAction, R::Cluster, Refused).or(O::Alter, R::Cluster),
    needs("TxnOffsetCommit", O::Write, R::TransactionalId, Refused),
    needs("TxnOffsetCommit", O::Read, R::Group, Refused),
    needs("TxnOffsetCommit", O::Read, R::Topic, Partly),
    needs("DescribeAcls", O::Describe, R::Cluster, Refused),
    needs("CreateAcls", O::Alter, R::Cluster, Refused),
    needs("DeleteAcls", O::Alter, R::Cluster, Refused),
    needs("DescribeConfigs", O::DescribeConfigs, R::Topic, Partly).when("it names topics"),
    needs("DescribeConfigs", O::DescribeConfigs, R::Group, Partly).when("it names groups"),
    needs("DescribeConfigs", O::DescribeConfigs, R::Cluster, Partly).when("it names brokers"),
    needs("AlterConfigs", O::AlterConfigs, R::Topic, Partly).when("it names topics"),
    needs("AlterConfigs", O::AlterConfigs, R::Group, Partly).when("it names groups"),
    needs("AlterConfigs", O::AlterConfigs, R::Cluster, Partly).when("it names brokers"),
    needs("AlterReplicaLogDirs", O::Alter, R::Cluster, Refused),
    needs("DescribeLogDirs", O::Describe, R::Cluster, Refused),
    needs("CreatePartitions", O::Alter, R::Topic, Partly),
    needs("CreateDelegationToken", O::CreateTokens, R::User, Refused).from(3).when("the token is for somebody else"),
    needs("DescribeDelegationToken", O::Describe, R::DelegationToken, LeftOut).or(O::DescribeTokens, R::User),
    needs("DeleteGroups", O::Delete, R::Group, Partly),
    needs("ElectLeaders", O::Alter, R::Cluster, Refused),
    needs("IncrementalAlterConfigs", O::AlterConfigs, R::Topic, Partly).when("it names topics"),
    needs("IncrementalAlterConfigs", O::AlterConfigs, R::Group, Partly).when("it names groups"),
    needs("IncrementalAlterConfigs", O::AlterConfigs, R::Cluster, Partly).when("it names brokers"),
    needs("AlterPartitionReassignments", O::Alter, R::Cluster, Refused),
    needs("ListPartitionReassignments", O::Describe, R::Cluster, Refused),
    needs("OffsetDelete", O::Delete, R::Group, Refused),
    needs("OffsetDelete", O::Read, R::Topic, Partly),
    needs("DescribeClientQuotas", O::DescribeConfigs, R::Cluster, Refused),
    needs("AlterClientQuotas", O::AlterConfigs, R::Cluster, Refused),
    needs("DescribeUserScramCredentials", O::Describe, R::Cluster, Refused),
    needs("AlterUserScramCredentials", O::Alter, R::Cluster, Refused),
    needs("DescribeQuorum", O::Describe, R::Cluster, Refused),
    needs("UpdateFeatures", O::Alter, R::Cluster, Refused),
    needs("DescribeCluster", O::Describe, R::Cluster, LeftOut).when("it asks a broker for authorized operations"),
    needs("DescribeCluster", O::Alter, R::Cluster, Refused).when("it asks a controller"),
    needs("DescribeProducers", O::Read, R::Topic, Partly),
    needs("UnregisterBroker", O::Alter, R::Cluster, Refused),
    needs("DescribeTransactions", O::Describe, R::TransactionalId, Partly),
    needs("DescribeTransactions", O::Describe, R::Topic, LeftOut),
    needs("ListTransactions", O::Describe, R::TransactionalId, LeftOut),
    needs("ConsumerGroupHeartbeat", O::Read, R::Group, Refused),
    needs("ConsumerGroupHeartbeat", O::Describe, R::Topic, Refused).when("it names topics"),
    needs("ConsumerGroupHeartbeat", O::Describe, R::Topic, LeftOut).when("it has a regular expression"),
    needs("ConsumerGroupDescribe", O::Describe, R::Group, Partly),
    needs("ConsumerGroupDescribe", O::Describe, R::Topic, Partly).when("members have partitions"),
    needs("ListConfigResources", O::DescribeConfigs, R::Cluster, Refused),
    needs("DescribeTopicPartitions", O::Describe, R::Topic, Partly).when("it names topics"),
    needs("DescribeTopicPartitions", O::Describe, R::Topic, LeftOut).when("it asks for all topics"),
    needs("ShareGroupHeartbeat", O::Read, R::Group, Refused),
    needs("ShareGroupHeartbeat", O::Describe, R::Topic, Refused).when("it names topics"),
    needs("ShareGroupDescribe", O::Describe, R::Group, Partly),
    needs("ShareGroupDescribe", O::Describe, R::Topic, Partly).when("members have partitions"),
    needs("ShareFetch", O::Read, R::Group, Refused),
    needs("ShareFetch", O::Read, R::Topic, Partly),
    needs("ShareAcknowledge", O::Read, R::Group, Refused),
    needs("ShareAcknowledge", O::Read, R::Topic, Partly),
    needs("DescribeShareGroupOffsets", O::Describe, R::Group, Partly),
    needs("DescribeShareGroupOffsets", O::Describe, R::Topic, Partly).when("it names topics"),
    needs("DescribeShareGroupOffsets", O::Describe, R::Topic, LeftOut).when("it asks for all topics"),
    needs("AlterShareGroupOffsets", O::Read, R::Group, Refused),
    needs("AlterShareGroupOffsets", O::Read, R::Topic, Partly),
    needs("DeleteShareGroupOffsets", O::Delete, R::Group, Refused),
    needs("DeleteShareGroupOffsets", O::Read, R::Topic, Partly),
    needs("AddRaftVoter", O::Alter, R::Cluster, Refused),
    needs("RemoveRaftVoter", O::Alter, R::Cluster, Refused),
    needs("InitializeShareGroupState", O::ClusterAction, R::Cluster, Refused),
    needs("ReadShareGroupState", O::ClusterAction, R::Cluster, Refused),
    needs("WriteShareGroupState", O::ClusterAction, R::Cluster, Refused),
    needs("DeleteShareGroupState", O::ClusterAction, R::Cluster, Refused),
    needs("ReadShareGroupStateSummary", O::ClusterAction, R::Cluster, Refused),
    needs("StreamsGroupHeartbeat", O::Read, R::Group, Refused),
    needs("StreamsGroupHeartbeat", O::Describe, R::Topic, Refused).when("it has a topology"),
    needs("StreamsGroupDescribe", O::Describe, R::Group, Partly),
    needs("StreamsGroupDescribe", O::Describe, R::Topic, Partly).when("the group has a topology"),
    needs("UnregisterController", O::Alter, R::Cluster, Refused),
    // Coreline's own APIs need what the nearest one of Kafka needs.
    needs("CompactTopic", O::AlterConfigs, R::Topic, Refused).when("it starts a compaction"),
    needs("CompactTopic", O::Describe, R::Topic, Refused).when("it only asks"),
    needs("ManageTrash", O::Describe, R::Topic, LeftOut).when("it lists the trash"),
    needs("ManageTrash", O::Delete, R::Topic, Refused).when("it undeletes or purges the topic"),
    needs("ManageTrash", O::Create, R::Topic, Refused).when("a topic comes back under this name"),
    needs("ManageTrash", O::AlterConfigs, R::Topic, Refused).when("the topic comes back with other settings"),
    needs("ManageTrash", O::Read, R::Topic, Refused).when("the topic comes back under another name"),
    needs("DescribeLatency", O::Describe, R::Cluster, Refused),
    needs("DescribeConnections", O::Describe, R::Cluster, Refused).up_to(0),
    needs("DescribeConnections", O::Alter, R::Cluster, Refused).from(1),
    needs("DescribeClientMetrics", O::Describe, R::Cluster, Refused),
    needs("DescribeHealth", O::Describe, R::Cluster, Refused),
    needs("DescribeRacks", O::Describe, R::Cluster, Refused),
    needs("DescribeRacks", O::Describe, R::Topic, LeftOut).when("it names partitions"),
    needs("DescribeRoles", O::Describe, R::Cluster, Refused),
    needs("AlterRoles", O::Alter, R::Cluster, Refused),
    needs("DiscardUnreadable", O::Alter, R::Cluster, Refused),
    needs("DescribeLoad", O::Describe, R::Cluster, Refused),
    needs("DescribeObjective", O::Describe, R::Cluster, Refused),
    needs("DescribeBalance", O::Describe, R::Cluster, Refused),
    needs("AlterBalance", O::Alter, R::Cluster, Refused),
    needs("DescribeMirror", O::Describe, R::Cluster, Refused),
    needs("AlterMirror", O::Alter, R::Cluster, Refused),
    needs("RestoreRecords", O::Alter, R::Cluster, Refused),
    needs("RedriveRecords", O::Read, R::Group, Refused),
    needs("RedriveRecords", O::Read, R::Topic, Refused),
    needs("BackupCall", O::ClusterAction, R::Cluster, Refused).when("it is a step of a backup"),
    needs("BackupCall", O::Describe, R::Cluster, Refused).when("it asks for the last backup"),
    needs("BackupCall", O::Alter, R::Cluster, Refused).when("it asks for a new backup"),
    needs("ShareCall", O::ClusterAction, R::Cluster, Refused),
    needs("PaceMoves", O::ClusterAction, R::Cluster, Refused),
    needs("ReplicaLoads", O::ClusterAction, R::Cluster, Refused),
    needs("DescribeTraffic", O::Describe, R::Cluster, Refused).when("it asks for the load, or for the clients of topics"),
    needs("DescribeTraffic", O::Describe, R::Group, Refused).from(1).when("it names a group; lists leave out other groups"),
    needs("DescribeTraffic", O::Describe, R::Topic, LeftOut).from(1),
    needs("DescribeTraffic", O::ClusterAction, R::Cluster, Refused).from(1).when("another broker measures lags, or passes on when topics were used"),
    needs("DescribeDiagnostics", O::Alter, R::Cluster, Refused),
    needs("DescribeDiagnostics", O::DescribeConfigs, R::Cluster, Refused),
    needs("SelfTest", O::Alter, R::Cluster, Refused).when("it starts a measurement or a scrub, or lists directories"),
    needs("SelfTest", O::ClusterAction, R::Cluster, Refused).when("it is the traffic of another broker's measurement or scrub"),
    needs("MovePartition", O::Alter, R::Cluster, Refused).when("it moves a partition"),
    needs("MovePartition", O::Describe, R::Cluster, Refused).when("it only asks"),
    needs("NodeCall", O::ClusterAction, R::Cluster, Refused),
    needs("ReplicaFetch", O::ClusterAction, R::Cluster, Refused),
    needs("Forward", O::ClusterAction, R::Cluster, Refused),
];

/// The APIs that need no right, each with the reason.
#[rustfmt::skip]
pub const WITHOUT_RIGHTS: &[(&str, &str)] = &[
    ("SaslHandshake", "it comes before the login"),
    ("ApiVersions", "it comes before the login"),
    ("SaslAuthenticate", "it is the login"),
    ("StreamsGroupTopologyDescriptionUpdate", "it is refused to everybody, as in Kafka without a plugin"),
    ("GetTelemetrySubscriptions", "every client may report its own metrics"),
    ("PushTelemetry", "every client may report its own metrics"),
    ("RenewDelegationToken", "the token's owner and renewers may"),
    ("ExpireDelegationToken", "the token's owner and renewers may"),
    ("DescribeNode", "as DescribeCluster, which tells everybody the brokers"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_make_sense() {
        for row in REQUIRED_RIGHTS {
            assert!(row.versions.0 <= row.versions.1, "{row:?}");
            // Kafka asks for Delete on the cluster, although nobody can be told that this operation exists there.
            let is_known = |(operation, on): (O, R)| on.operations().contains(&operation) || operation == O::Delete;
            assert!([Some((row.operation, row.on)), row.or].into_iter().flatten().all(is_known), "{row:?}");
            assert!(WITHOUT_RIGHTS.iter().all(|(api, _)| *api != row.api), "{row:?}");
        }
    }
}
