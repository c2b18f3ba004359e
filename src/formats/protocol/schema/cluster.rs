//! Schemas of requests about replicas, leaders, brokers and the metadata quorum.

use super::{Schema, int8, int16, int32, int32s, structs, text, uuid};

pub(in crate::protocol) const ALTER_REPLICA_LOG_DIRS: Schema =
    &[structs("dirs", &[text("path"), structs("topics", &[text("name"), int32s("partitions")])])];

pub(in crate::protocol) const ELECT_LEADERS: Schema = &[
    int8("election_type").from(1),
    structs("topic_partitions", &[text("topic"), int32s("partitions")]),
    int32("timeout_ms"),
];

pub(in crate::protocol) const ALTER_PARTITION_REASSIGNMENTS: Schema = &[
    int32("timeout_ms"),
    int8("allow_replication_factor_change").from(1),
    structs("topics", &[text("name"), structs("partitions", &[int32("partition_index"), int32s("replicas")])]),
];

pub(in crate::protocol) const LIST_PARTITION_REASSIGNMENTS: Schema =
    &[int32("timeout_ms"), structs("topics", &[text("name"), int32s("partition_indexes")])];

pub(in crate::protocol) const DESCRIBE_QUORUM: Schema =
    &[structs("topics", &[text("topic_name"), structs("partitions", &[int32("partition_index")])])];

pub(in crate::protocol) const UNREGISTER_BROKER: Schema = &[int32("broker_id")];

pub(in crate::protocol) const ADD_RAFT_VOTER: Schema = &[
    text("cluster_id"),
    int32("timeout_ms"),
    int32("voter_id"),
    uuid("voter_directory_id"),
    structs("listeners", &[text("name"), text("host"), int16("port")]),
    int8("ack_when_committed").from(1),
];

pub(in crate::protocol) const REMOVE_RAFT_VOTER: Schema =
    &[text("cluster_id"), int32("voter_id"), uuid("voter_directory_id")];

pub(in crate::protocol) const UNREGISTER_CONTROLLER: Schema = &[int32("controller_id")];
