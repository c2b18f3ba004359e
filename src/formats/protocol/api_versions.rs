//! The APIs and versions that this broker serves. ApiVersions responses are made from this table. `broker/handlers`
//! matches on [`ApiKey`], so an API without a handler does not compile.

use super::schema::{self, Schema};

/// First key of Coreline's own APIs, far above those of Kafka.
const OWN_KEYS_FROM: i16 = 32_001;
/// First number of the APIs that are sent under the key of another one. These numbers are never on the wire.
const WITHOUT_KEY_FROM: i16 = 32_700;

/// The first version of OffsetCommit and OffsetFetch that names topics by id.
pub const OFFSETS_BY_TOPIC_ID: i16 = 10;
/// The first version of WriteTxnMarkers with the transaction version (KIP-1228). Brokers send each other this version.
pub const MARKERS_WITH_TRANSACTION_VERSION: i16 = 2;

/// Keys of the served APIs, with Kafka's names and numbers. [`ApiKey::code`] returns the number on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(i16)]
#[allow(missing_docs, reason = "Kafka's own names")]
pub enum ApiKey {
    Produce = 0,
    Fetch = 1,
    ListOffsets = 2,
    Metadata = 3,
    OffsetCommit = 8,
    OffsetFetch = 9,
    FindCoordinator = 10,
    JoinGroup = 11,
    Heartbeat = 12,
    LeaveGroup = 13,
    SyncGroup = 14,
    DescribeGroups = 15,
    ListGroups = 16,
    SaslHandshake = 17,
    ApiVersions = 18,
    CreateTopics = 19,
    DeleteTopics = 20,
    DeleteRecords = 21,
    InitProducerId = 22,
    OffsetForLeaderEpoch = 23,
    AddPartitionsToTxn = 24,
    AddOffsetsToTxn = 25,
    EndTxn = 26,
    WriteTxnMarkers = 27,
    TxnOffsetCommit = 28,
    DescribeAcls = 29,
    CreateAcls = 30,
    DeleteAcls = 31,
    DescribeConfigs = 32,
    AlterConfigs = 33,
    AlterReplicaLogDirs = 34,
    DescribeLogDirs = 35,
    SaslAuthenticate = 36,
    CreatePartitions = 37,
    CreateDelegationToken = 38,
    RenewDelegationToken = 39,
    ExpireDelegationToken = 40,
    DescribeDelegationToken = 41,
    DeleteGroups = 42,
    ElectLeaders = 43,
    IncrementalAlterConfigs = 44,
    AlterPartitionReassignments = 45,
    ListPartitionReassignments = 46,
    OffsetDelete = 47,
    DescribeClientQuotas = 48,
    AlterClientQuotas = 49,
    DescribeUserScramCredentials = 50,
    AlterUserScramCredentials = 51,
    DescribeQuorum = 55,
    UpdateFeatures = 57,
    DescribeCluster = 60,
    DescribeProducers = 61,
    UnregisterBroker = 64,
    DescribeTransactions = 65,
    ListTransactions = 66,
    ConsumerGroupHeartbeat = 68,
    ConsumerGroupDescribe = 69,
    GetTelemetrySubscriptions = 71,
    PushTelemetry = 72,
    ListConfigResources = 74,
    DescribeTopicPartitions = 75,
    ShareGroupHeartbeat = 76,
    ShareGroupDescribe = 77,
    ShareFetch = 78,
    ShareAcknowledge = 79,
    AddRaftVoter = 80,
    RemoveRaftVoter = 81,
    InitializeShareGroupState = 83,
    ReadShareGroupState = 84,
    WriteShareGroupState = 85,
    DeleteShareGroupState = 86,
    ReadShareGroupStateSummary = 87,
    StreamsGroupHeartbeat = 88,
    StreamsGroupDescribe = 89,
    DescribeShareGroupOffsets = 90,
    AlterShareGroupOffsets = 91,
    DeleteShareGroupOffsets = 92,
    StreamsGroupTopologyDescriptionUpdate = 93,
    UnregisterController = 94,
    /// Coreline's own API, see [`super::compact_topic`].
    CompactTopic = OWN_KEYS_FROM,
    /// Coreline's own API, see [`super::describe_latency`].
    DescribeLatency = OWN_KEYS_FROM + 1,
    /// Coreline's own API, see [`super::move_partition`].
    MovePartition = OWN_KEYS_FROM + 2,
    /// Coreline's own API, see [`super::describe_node`].
    DescribeNode = OWN_KEYS_FROM + 3,
    /// Coreline's own API, see [`super::node_call`].
    NodeCall = OWN_KEYS_FROM + 4,
    /// Coreline's own API, see [`super::replica_fetch`].
    ReplicaFetch = OWN_KEYS_FROM + 5,
    /// Coreline's own API, see [`super::forward`].
    Forward = OWN_KEYS_FROM + 6,
    /// Coreline's own API, see [`super::describe_load`].
    DescribeLoad = OWN_KEYS_FROM + 7,
    /// Coreline's own API, see [`super::describe_health`].
    DescribeHealth = OWN_KEYS_FROM + 8,
    /// Coreline's own API, see [`super::describe_objective`].
    DescribeObjective = OWN_KEYS_FROM + 9,
    /// Coreline's own API, see [`super::describe_traffic`].
    DescribeTraffic = OWN_KEYS_FROM + 10,
    /// Coreline's own API, see [`super::self_test`].
    SelfTest = OWN_KEYS_FROM + 11,
    /// Coreline's own API, see [`super::describe_diagnostics`].
    DescribeDiagnostics = OWN_KEYS_FROM + 12,
    /// Coreline's own API, see [`super::balance`].
    DescribeBalance = OWN_KEYS_FROM + 13,
    /// Coreline's own API, see [`super::balance`].
    AlterBalance = OWN_KEYS_FROM + 14,
    /// Coreline's own API, see [`super::replica_loads`].
    ReplicaLoads = OWN_KEYS_FROM + 15,
    /// Coreline's own API, see [`super::describe_client_metrics`].
    DescribeClientMetrics = OWN_KEYS_FROM + 16,
    /// Coreline's own API, see [`super::pace_moves`].
    PaceMoves = OWN_KEYS_FROM + 17,
    /// Coreline's own API, see [`super::describe_connections`].
    DescribeConnections = OWN_KEYS_FROM + 19,
    /// Coreline's own API, see [`super::mirror`].
    DescribeMirror = OWN_KEYS_FROM + 20,
    /// Coreline's own API, see [`super::mirror`].
    AlterMirror = OWN_KEYS_FROM + 21,
    /// Coreline's own API, see [`super::backup`].
    RestoreRecords = OWN_KEYS_FROM + 23,
    /// Coreline's own API, see [`super::backup`].
    BackupCall = OWN_KEYS_FROM + 24,
    /// Coreline's own API, see [`super::share::call`].
    ShareCall = OWN_KEYS_FROM + 25,
    /// Coreline's own API, see [`super::share::redrive`].
    RedriveRecords = OWN_KEYS_FROM + 26,
    /// Coreline's own API, see [`super::manage_trash`].
    ManageTrash = OWN_KEYS_FROM + 30,
    /// Coreline's own API, see [`super::describe_racks`].
    DescribeRacks = OWN_KEYS_FROM + 31,
    /// Coreline's own API, see [`super::roles`].
    DescribeRoles = OWN_KEYS_FROM + 32,
    /// Coreline's own API, see [`super::roles`].
    AlterRoles = OWN_KEYS_FROM + 33,
    /// Coreline's own API, see [`super::discard_unreadable`].
    DiscardUnreadable = OWN_KEYS_FROM + 34,
    /// Coreline's own API, see [`super::scrub`].
    Scrub = WITHOUT_KEY_FROM,
    /// Coreline's own API, see [`super::usage`].
    DescribeUsage = WITHOUT_KEY_FROM + 1,
    /// Coreline's own API, see [`super::close_connections`].
    CloseConnections = WITHOUT_KEY_FROM + 2,
}

impl ApiKey {
    /// Returns the API whose key this one has on the wire. Release 0.5.0 sends three APIs as version 1 of three others.
    pub const fn on_wire(self) -> Self {
        match self {
            Self::Scrub => Self::SelfTest,
            Self::DescribeUsage => Self::DescribeTraffic,
            Self::CloseConnections => Self::DescribeConnections,
            key => key,
        }
    }

    /// Returns the key in the header of a request.
    pub const fn code(self) -> i16 {
        self.on_wire() as i16
    }

    /// Returns the name of the API's key [on the wire](Self::on_wire), as in Kafka's protocol definition. Metrics, logs and the audit
    /// log show it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Produce => "Produce",
            Self::Fetch => "Fetch",
            Self::ListOffsets => "ListOffsets",
            Self::Metadata => "Metadata",
            Self::OffsetCommit => "OffsetCommit",
            Self::OffsetFetch => "OffsetFetch",
            Self::FindCoordinator => "FindCoordinator",
            Self::JoinGroup => "JoinGroup",
            Self::Heartbeat => "Heartbeat",
            Self::LeaveGroup => "LeaveGroup",
            Self::SyncGroup => "SyncGroup",
            Self::DescribeGroups => "DescribeGroups",
            Self::ListGroups => "ListGroups",
            Self::SaslHandshake => "SaslHandshake",
            Self::ApiVersions => "ApiVersions",
            Self::CreateTopics => "CreateTopics",
            Self::DeleteTopics => "DeleteTopics",
            Self::DeleteRecords => "DeleteRecords",
            Self::InitProducerId => "InitProducerId",
            Self::OffsetForLeaderEpoch => "OffsetForLeaderEpoch",
            Self::AddPartitionsToTxn => "AddPartitionsToTxn",
            Self::AddOffsetsToTxn => "AddOffsetsToTxn",
            Self::EndTxn => "EndTxn",
            Self::WriteTxnMarkers => "WriteTxnMarkers",
            Self::TxnOffsetCommit => "TxnOffsetCommit",
            Self::DescribeAcls => "DescribeAcls",
            Self::CreateAcls => "CreateAcls",
            Self::DeleteAcls => "DeleteAcls",
            Self::DescribeConfigs => "DescribeConfigs",
            Self::AlterConfigs => "AlterConfigs",
            Self::AlterReplicaLogDirs => "AlterReplicaLogDirs",
            Self::DescribeLogDirs => "DescribeLogDirs",
            Self::SaslAuthenticate => "SaslAuthenticate",
            Self::CreatePartitions => "CreatePartitions",
            Self::CreateDelegationToken => "CreateDelegationToken",
            Self::RenewDelegationToken => "RenewDelegationToken",
            Self::ExpireDelegationToken => "ExpireDelegationToken",
            Self::DescribeDelegationToken => "DescribeDelegationToken",
            Self::DeleteGroups => "DeleteGroups",
            Self::ElectLeaders => "ElectLeaders",
            Self::IncrementalAlterConfigs => "IncrementalAlterConfigs",
            Self::AlterPartitionReassignments => "AlterPartitionReassignments",
            Self::ListPartitionReassignments => "ListPartitionReassignments",
            Self::OffsetDelete => "OffsetDelete",
            Self::DescribeClientQuotas => "DescribeClientQuotas",
            Self::AlterClientQuotas => "AlterClientQuotas",
            Self::DescribeUserScramCredentials => "DescribeUserScramCredentials",
            Self::AlterUserScramCredentials => "AlterUserScramCredentials",
            Self::DescribeQuorum => "DescribeQuorum",
            Self::UpdateFeatures => "UpdateFeatures",
            Self::DescribeCluster => "DescribeCluster",
            Self::DescribeProducers => "DescribeProducers",
            Self::UnregisterBroker => "UnregisterBroker",
            Self::DescribeTransactions => "DescribeTransactions",
            Self::ListTransactions => "ListTransactions",
            Self::ConsumerGroupHeartbeat => "ConsumerGroupHeartbeat",
            Self::ConsumerGroupDescribe => "ConsumerGroupDescribe",
            Self::GetTelemetrySubscriptions => "GetTelemetrySubscriptions",
            Self::PushTelemetry => "PushTelemetry",
            Self::ListConfigResources => "ListConfigResources",
            Self::DescribeTopicPartitions => "DescribeTopicPartitions",
            Self::ShareGroupHeartbeat => "ShareGroupHeartbeat",
            Self::ShareGroupDescribe => "ShareGroupDescribe",
            Self::ShareFetch => "ShareFetch",
            Self::ShareAcknowledge => "ShareAcknowledge",
            Self::AddRaftVoter => "AddRaftVoter",
            Self::RemoveRaftVoter => "RemoveRaftVoter",
            Self::InitializeShareGroupState => "InitializeShareGroupState",
            Self::ReadShareGroupState => "ReadShareGroupState",
            Self::WriteShareGroupState => "WriteShareGroupState",
            Self::DeleteShareGroupState => "DeleteShareGroupState",
            Self::ReadShareGroupStateSummary => "ReadShareGroupStateSummary",
            Self::StreamsGroupHeartbeat => "StreamsGroupHeartbeat",
            Self::StreamsGroupDescribe => "StreamsGroupDescribe",
            Self::DescribeShareGroupOffsets => "DescribeShareGroupOffsets",
            Self::AlterShareGroupOffsets => "AlterShareGroupOffsets",
            Self::DeleteShareGroupOffsets => "DeleteShareGroupOffsets",
            Self::StreamsGroupTopologyDescriptionUpdate => "StreamsGroupTopologyDescriptionUpdate",
            Self::UnregisterController => "UnregisterController",
            Self::CompactTopic => "CompactTopic",
            Self::DescribeLatency => "DescribeLatency",
            Self::MovePartition => "MovePartition",
            Self::DescribeNode => "DescribeNode",
            Self::NodeCall => "NodeCall",
            Self::ReplicaFetch => "ReplicaFetch",
            Self::Forward => "Forward",
            Self::DescribeLoad => "DescribeLoad",
            Self::DescribeHealth => "DescribeHealth",
            Self::DescribeObjective => "DescribeObjective",
            Self::DescribeTraffic | Self::DescribeUsage => "DescribeTraffic",
            Self::SelfTest | Self::Scrub => "SelfTest",
            Self::DescribeDiagnostics => "DescribeDiagnostics",
            Self::DescribeBalance => "DescribeBalance",
            Self::AlterBalance => "AlterBalance",
            Self::ReplicaLoads => "ReplicaLoads",
            Self::PaceMoves => "PaceMoves",
            Self::DescribeClientMetrics => "DescribeClientMetrics",
            Self::DescribeConnections | Self::CloseConnections => "DescribeConnections",
            Self::DescribeMirror => "DescribeMirror",
            Self::AlterMirror => "AlterMirror",
            Self::RestoreRecords => "RestoreRecords",
            Self::BackupCall => "BackupCall",
            Self::ShareCall => "ShareCall",
            Self::RedriveRecords => "RedriveRecords",
            Self::ManageTrash => "ManageTrash",
            Self::DescribeRacks => "DescribeRacks",
            Self::DescribeRoles => "DescribeRoles",
            Self::AlterRoles => "AlterRoles",
            Self::DiscardUnreadable => "DiscardUnreadable",
        }
    }

    /// Returns true if the connection's next request may be handled before this one is answered.
    pub const fn is_pipelined(self) -> bool {
        matches!(self, Self::Produce | Self::OffsetCommit | Self::NodeCall | Self::ReplicaFetch)
    }

    /// Returns true for an API of Kafka. ApiVersions does not list Coreline's own APIs, because Kafka's clients report
    /// keys that they do not know.
    pub const fn is_kafkas(self) -> bool {
        (self as i16) < OWN_KEYS_FROM
    }

    /// Returns true for ApiVersions: a client that does not know the broker's versions yet must get an answer
    /// (KIP-511).
    pub(crate) const fn answers_any_version(self) -> bool {
        matches!(self, Self::ApiVersions)
    }
}

/// The served versions of one API, and the schema of its requests.
#[derive(Debug, PartialEq, Eq)]
pub struct Api {
    /// The API's key.
    pub key: ApiKey,
    /// The lowest served version.
    pub min: i16,
    /// The highest served version.
    pub max: i16,
    /// The lowest version that ApiVersions lists. It is below `min` only for Produce, as in Kafka 4: clients based on
    /// librdkafka do not compress if the broker lacks Produce 0 (KIP-896).
    pub listed_min: i16,
    /// The lowest flexible version: those have compact types and tagged fields (KIP-482).
    pub flexible_from: i16,
    /// The schema of the requests. Array lengths are checked against it before decoding.
    pub schema: Schema,
}

const fn api(key: ApiKey, min: i16, max: i16, flexible_from: i16, schema: Schema) -> Api {
    Api { key, min, max, listed_min: min, flexible_from, schema }
}

/// The served APIs, sorted by key.
static APIS: &[Api] = &[
    Api { listed_min: 0, ..api(ApiKey::Produce, 3, 13, 9, schema::PRODUCE) },
    api(ApiKey::Fetch, 4, 18, 12, schema::FETCH),
    api(ApiKey::ListOffsets, 1, 11, 6, schema::LIST_OFFSETS),
    api(ApiKey::Metadata, 0, 13, 9, schema::METADATA),
    api(ApiKey::OffsetCommit, 2, 10, 8, schema::OFFSET_COMMIT),
    api(ApiKey::OffsetFetch, 1, 10, 6, schema::OFFSET_FETCH),
    api(ApiKey::FindCoordinator, 0, 6, 3, schema::FIND_COORDINATOR),
    api(ApiKey::JoinGroup, 0, 9, 6, schema::JOIN_GROUP),
    api(ApiKey::Heartbeat, 0, 4, 4, schema::HEARTBEAT),
    api(ApiKey::LeaveGroup, 0, 5, 4, schema::LEAVE_GROUP),
    api(ApiKey::SyncGroup, 0, 5, 4, schema::SYNC_GROUP),
    api(ApiKey::DescribeGroups, 0, 6, 5, schema::DESCRIBE_GROUPS),
    api(ApiKey::ListGroups, 0, 5, 3, schema::LIST_GROUPS),
    api(ApiKey::SaslHandshake, 0, 1, 2, schema::security::SASL_HANDSHAKE),
    api(ApiKey::ApiVersions, 0, 5, 3, schema::API_VERSIONS),
    api(ApiKey::CreateTopics, 2, 7, 5, schema::CREATE_TOPICS),
    api(ApiKey::DeleteTopics, 1, 6, 4, schema::DELETE_TOPICS),
    api(ApiKey::DeleteRecords, 0, 2, 2, schema::DELETE_RECORDS),
    api(ApiKey::InitProducerId, 0, 5, 2, schema::INIT_PRODUCER_ID),
    api(ApiKey::OffsetForLeaderEpoch, 2, 4, 4, schema::OFFSET_FOR_LEADER_EPOCH),
    api(ApiKey::AddPartitionsToTxn, 0, 5, 3, schema::ADD_PARTITIONS_TO_TXN),
    api(ApiKey::AddOffsetsToTxn, 0, 4, 3, schema::ADD_OFFSETS_TO_TXN),
    api(ApiKey::EndTxn, 0, 5, 3, schema::END_TXN),
    api(ApiKey::WriteTxnMarkers, 1, 2, 1, schema::WRITE_TXN_MARKERS),
    api(ApiKey::TxnOffsetCommit, 0, 6, 3, schema::TXN_OFFSET_COMMIT),
    api(ApiKey::DescribeAcls, 1, 3, 2, schema::security::DESCRIBE_ACLS),
    api(ApiKey::CreateAcls, 1, 3, 2, schema::security::CREATE_ACLS),
    api(ApiKey::DeleteAcls, 1, 3, 2, schema::security::DELETE_ACLS),
    api(ApiKey::DescribeConfigs, 1, 4, 4, schema::DESCRIBE_CONFIGS),
    api(ApiKey::AlterConfigs, 0, 2, 2, schema::ALTER_CONFIGS),
    api(ApiKey::AlterReplicaLogDirs, 1, 2, 2, schema::cluster::ALTER_REPLICA_LOG_DIRS),
    api(ApiKey::DescribeLogDirs, 1, 5, 2, schema::DESCRIBE_LOG_DIRS),
    api(ApiKey::SaslAuthenticate, 0, 2, 2, schema::security::SASL_AUTHENTICATE),
    api(ApiKey::CreatePartitions, 0, 3, 2, schema::CREATE_PARTITIONS),
    api(ApiKey::CreateDelegationToken, 1, 3, 2, schema::security::CREATE_DELEGATION_TOKEN),
    api(ApiKey::RenewDelegationToken, 1, 2, 2, schema::security::RENEW_DELEGATION_TOKEN),
    api(ApiKey::ExpireDelegationToken, 1, 2, 2, schema::security::EXPIRE_DELEGATION_TOKEN),
    api(ApiKey::DescribeDelegationToken, 1, 3, 2, schema::security::DESCRIBE_DELEGATION_TOKEN),
    api(ApiKey::DeleteGroups, 0, 3, 2, schema::DELETE_GROUPS),
    api(ApiKey::ElectLeaders, 0, 2, 2, schema::cluster::ELECT_LEADERS),
    api(ApiKey::IncrementalAlterConfigs, 0, 1, 1, schema::INCREMENTAL_ALTER_CONFIGS),
    api(ApiKey::AlterPartitionReassignments, 0, 1, 0, schema::cluster::ALTER_PARTITION_REASSIGNMENTS),
    api(ApiKey::ListPartitionReassignments, 0, 0, 0, schema::cluster::LIST_PARTITION_REASSIGNMENTS),
    api(ApiKey::OffsetDelete, 0, 0, 1, schema::OFFSET_DELETE),
    api(ApiKey::DescribeClientQuotas, 0, 1, 1, schema::security::DESCRIBE_CLIENT_QUOTAS),
    api(ApiKey::AlterClientQuotas, 0, 1, 1, schema::security::ALTER_CLIENT_QUOTAS),
    api(ApiKey::DescribeUserScramCredentials, 0, 0, 0, schema::security::DESCRIBE_USER_SCRAM_CREDENTIALS),
    api(ApiKey::AlterUserScramCredentials, 0, 0, 0, schema::security::ALTER_USER_SCRAM_CREDENTIALS),
    api(ApiKey::DescribeQuorum, 0, 2, 0, schema::cluster::DESCRIBE_QUORUM),
    api(ApiKey::UpdateFeatures, 0, 2, 0, schema::UPDATE_FEATURES),
    api(ApiKey::DescribeCluster, 0, 2, 0, schema::DESCRIBE_CLUSTER),
    api(ApiKey::DescribeProducers, 0, 0, 0, schema::DESCRIBE_PRODUCERS),
    api(ApiKey::UnregisterBroker, 0, 0, 0, schema::cluster::UNREGISTER_BROKER),
    api(ApiKey::DescribeTransactions, 0, 0, 0, schema::DESCRIBE_TRANSACTIONS),
    api(ApiKey::ListTransactions, 0, 2, 0, schema::LIST_TRANSACTIONS),
    api(ApiKey::ConsumerGroupHeartbeat, 0, 1, 0, schema::CONSUMER_GROUP_HEARTBEAT),
    api(ApiKey::ConsumerGroupDescribe, 0, 1, 0, schema::CONSUMER_GROUP_DESCRIBE),
    api(ApiKey::GetTelemetrySubscriptions, 0, 0, 0, schema::telemetry::GET_TELEMETRY_SUBSCRIPTIONS),
    api(ApiKey::PushTelemetry, 0, 0, 0, schema::telemetry::PUSH_TELEMETRY),
    api(ApiKey::ListConfigResources, 0, 1, 0, schema::LIST_CONFIG_RESOURCES),
    api(ApiKey::DescribeTopicPartitions, 0, 0, 0, schema::DESCRIBE_TOPIC_PARTITIONS),
    api(ApiKey::ShareGroupHeartbeat, 1, 1, 0, schema::share_groups::SHARE_GROUP_HEARTBEAT),
    api(ApiKey::ShareGroupDescribe, 1, 1, 0, schema::CONSUMER_GROUP_DESCRIBE),
    api(ApiKey::ShareFetch, 1, 2, 0, schema::share_groups::SHARE_FETCH),
    api(ApiKey::ShareAcknowledge, 1, 2, 0, schema::share_groups::SHARE_ACKNOWLEDGE),
    api(ApiKey::AddRaftVoter, 0, 1, 0, schema::cluster::ADD_RAFT_VOTER),
    api(ApiKey::RemoveRaftVoter, 0, 0, 0, schema::cluster::REMOVE_RAFT_VOTER),
    api(ApiKey::InitializeShareGroupState, 0, 0, 0, schema::share_groups::INITIALIZE_SHARE_GROUP_STATE),
    api(ApiKey::ReadShareGroupState, 0, 0, 0, schema::share_groups::READ_SHARE_GROUP_STATE),
    api(ApiKey::WriteShareGroupState, 0, 1, 0, schema::share_groups::WRITE_SHARE_GROUP_STATE),
    api(ApiKey::DeleteShareGroupState, 0, 0, 0, schema::share_groups::DELETE_SHARE_GROUP_STATE),
    api(ApiKey::ReadShareGroupStateSummary, 0, 1, 0, schema::share_groups::READ_SHARE_GROUP_STATE),
    api(ApiKey::StreamsGroupHeartbeat, 0, 1, 0, schema::streams_groups::STREAMS_GROUP_HEARTBEAT),
    api(ApiKey::StreamsGroupDescribe, 0, 1, 0, schema::streams_groups::STREAMS_GROUP_DESCRIBE),
    api(ApiKey::DescribeShareGroupOffsets, 0, 1, 0, schema::share_groups::DESCRIBE_SHARE_GROUP_OFFSETS),
    api(ApiKey::AlterShareGroupOffsets, 0, 0, 0, schema::share_groups::ALTER_SHARE_GROUP_OFFSETS),
    api(ApiKey::DeleteShareGroupOffsets, 0, 0, 0, schema::share_groups::DELETE_SHARE_GROUP_OFFSETS),
    api(ApiKey::StreamsGroupTopologyDescriptionUpdate, 0, 0, 0, schema::streams_groups::TOPOLOGY_DESCRIPTION_UPDATE),
    api(ApiKey::UnregisterController, 0, 0, 0, schema::cluster::UNREGISTER_CONTROLLER),
    api(ApiKey::CompactTopic, 0, 0, 1, schema::COMPACT_TOPIC),
    api(ApiKey::DescribeLatency, 0, 0, 1, schema::DESCRIBE_LATENCY),
    api(ApiKey::MovePartition, 0, 0, 1, schema::MOVE_PARTITION),
    api(ApiKey::DescribeNode, 0, 0, 1, schema::DESCRIBE_NODE),
    api(ApiKey::NodeCall, 0, 0, 1, schema::NODE_CALL),
    api(ApiKey::ReplicaFetch, 0, 1, 2, schema::REPLICA_FETCH),
    api(ApiKey::Forward, 0, 1, 2, schema::FORWARD),
    api(ApiKey::DescribeLoad, 0, 0, 1, schema::DESCRIBE_LOAD),
    api(ApiKey::DescribeHealth, 0, 1, 2, schema::DESCRIBE_HEALTH),
    api(ApiKey::DescribeObjective, 0, 0, 1, schema::DESCRIBE_OBJECTIVE),
    api(ApiKey::DescribeTraffic, 0, 0, 1, schema::DESCRIBE_TRAFFIC),
    api(ApiKey::SelfTest, 0, 0, 1, schema::SELF_TEST),
    api(ApiKey::DescribeDiagnostics, 0, 0, 1, schema::DESCRIBE_DIAGNOSTICS),
    api(ApiKey::DescribeBalance, 0, 0, 1, schema::DESCRIBE_BALANCE),
    api(ApiKey::AlterBalance, 0, 0, 1, schema::ALTER_BALANCE),
    api(ApiKey::ReplicaLoads, 0, 0, 1, schema::REPLICA_LOADS),
    api(ApiKey::DescribeClientMetrics, 0, 0, 1, schema::telemetry::DESCRIBE_CLIENT_METRICS),
    api(ApiKey::PaceMoves, 0, 0, 1, schema::PACE_MOVES),
    api(ApiKey::DescribeConnections, 0, 0, 1, schema::DESCRIBE_CONNECTIONS),
    api(ApiKey::DescribeMirror, 0, 0, 1, schema::mirror::DESCRIBE_MIRROR),
    api(ApiKey::AlterMirror, 0, 0, 1, schema::mirror::ALTER_MIRROR),
    api(ApiKey::RestoreRecords, 0, 0, 1, schema::RESTORE_RECORDS),
    api(ApiKey::BackupCall, 0, 0, 1, schema::BACKUP_CALL),
    api(ApiKey::ShareCall, 0, 0, 1, schema::share_groups::SHARE_CALL),
    api(ApiKey::RedriveRecords, 0, 0, 1, schema::share_groups::REDRIVE_RECORDS),
    api(ApiKey::ManageTrash, 0, 0, 1, schema::MANAGE_TRASH),
    api(ApiKey::DescribeRacks, 0, 0, 1, schema::DESCRIBE_RACKS),
    api(ApiKey::DescribeRoles, 0, 0, 1, schema::DESCRIBE_ROLES),
    api(ApiKey::AlterRoles, 0, 0, 1, schema::ALTER_ROLES),
    api(ApiKey::DiscardUnreadable, 0, 0, 1, schema::DISCARD_UNREADABLE),
    api(ApiKey::Scrub, 1, 1, 2, schema::SCRUB),
    api(ApiKey::DescribeUsage, 1, 1, 2, schema::DESCRIBE_USAGE),
    api(ApiKey::CloseConnections, 1, 1, 2, schema::CLOSE_CONNECTIONS),
];

impl Api {
    /// Returns all served APIs, sorted by key.
    pub fn all() -> &'static [Self] {
        APIS
    }

    /// Returns the API that owns this key on the wire, if it is served.
    pub fn find(key: i16) -> Option<&'static Self> {
        Self::entry(key).filter(|_| key < WITHOUT_KEY_FROM)
    }

    /// Returns the API of a request with this header. That is the owner of the key if no API serves the version.
    pub fn requested(key: i16, version: i16) -> Option<&'static Self> {
        let owner = Self::find(key)?;
        if owner.serves(version) {
            return Some(owner);
        }
        owner.with_same_key().find(|api| api.serves(version)).or(Some(owner))
    }

    /// Returns the table's entry for an API.
    pub fn of(key: ApiKey) -> &'static Self {
        Self::entry(key as i16).expect("every key is in the table, see the test")
    }

    fn entry(number: i16) -> Option<&'static Self> {
        // The first keys have no gaps, and Produce and Fetch are among them.
        let in_place = APIS.get(number as usize).filter(|api| api.key as i16 == number);
        in_place.or_else(|| APIS.binary_search_by_key(&number, |api| api.key as i16).ok().map(|i| &APIS[i]))
    }

    fn with_same_key(&self) -> impl Iterator<Item = &'static Self> {
        APIS.iter().filter(|api| api.key.code() == self.key.code())
    }

    /// Returns the highest version that is served under this API's key on the wire.
    pub(super) fn max_on_wire(&self) -> i16 {
        self.with_same_key().map(|api| api.max).fold(self.max, i16::max)
    }

    /// Returns true if this version is served.
    pub const fn serves(&self, version: i16) -> bool {
        version >= self.min && version <= self.max
    }

    /// Returns true if this version is flexible: it has compact types and tagged fields.
    pub const fn flexible(&self, version: i16) -> bool {
        version >= self.flexible_from
    }

    /// Returns true if the response header has tagged fields. The header of ApiVersions never has them, because its
    /// client does not know the broker's versions yet (KIP-511).
    pub const fn flexible_response_header(&self, version: i16) -> bool {
        self.flexible(version) && !matches!(self.key, ApiKey::ApiVersions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::ApiKey as CodecKey;

    #[test]
    fn names_and_headers_match_those_of_the_codec() {
        assert!(APIS.is_sorted_by_key(|api| api.key as i16));
        for api in APIS.iter().filter(|api| api.key.is_kafkas()) {
            let codec = CodecKey::try_from(api.key as i16).expect("the codec has all APIs of Kafka");
            assert_eq!(format!("{codec:?}"), api.key.name());
            assert_eq!(codec.valid_versions().min, api.min, "{}", api.key.name());
            assert!(codec.valid_versions().max >= api.max, "{}", api.key.name());
            for version in api.min..=api.max {
                assert_eq!(codec.request_header_version(version), if api.flexible(version) { 2 } else { 1 });
                let flexible = i16::from(api.flexible_response_header(version));
                assert_eq!(codec.response_header_version(version), flexible, "{} {version}", api.key.name());
            }
        }
    }

    #[test]
    fn three_apis_are_version_1_of_others_on_the_wire() {
        for (code, name, owner, guest) in [
            (32_011, "DescribeTraffic", ApiKey::DescribeTraffic, ApiKey::DescribeUsage),
            (32_012, "SelfTest", ApiKey::SelfTest, ApiKey::Scrub),
            (32_020, "DescribeConnections", ApiKey::DescribeConnections, ApiKey::CloseConnections),
        ] {
            let found = [0, 1, 2].map(|version| Api::requested(code, version).map(|api| api.key));
            assert_eq!(found, [owner, guest, owner].map(Some));
            assert_eq!((guest.code(), guest.name(), Api::of(owner).max_on_wire()), (code, name, 1));
            assert_eq!(Api::requested(guest as i16, 1), None, "{guest:?} has no key of its own");
        }
    }
}
