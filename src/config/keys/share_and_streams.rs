//! The keys of brokers about share groups and Streams groups: their membership, and the delivery of records.

use super::INT_MAX;
use crate::key_definition::Rule::{Any, AtLeast, Between};

broker_keys! {
    table MEMBERSHIP_KEYS;

    /// The session timeout of a share group. A member that sends no heartbeat for this long is removed.
    GROUP_SHARE_SESSION_TIMEOUT_MS("group.share.session.timeout.ms"): Int = "45000", AtLeast(1), Cluster;
    /// The minimum of share.session.timeout.ms.
    GROUP_SHARE_MIN_SESSION_TIMEOUT_MS("group.share.min.session.timeout.ms"): Int = "45000", AtLeast(1), Cluster;
    /// The maximum of share.session.timeout.ms.
    GROUP_SHARE_MAX_SESSION_TIMEOUT_MS("group.share.max.session.timeout.ms"): Int = "60000", AtLeast(1), Cluster;
    /// The heartbeat interval of the members of a share group.
    GROUP_SHARE_HEARTBEAT_INTERVAL_MS("group.share.heartbeat.interval.ms"): Int = "5000", AtLeast(1), Cluster;
    /// The minimum of share.heartbeat.interval.ms.
    GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS("group.share.min.heartbeat.interval.ms"): Int = "5000", AtLeast(1), Cluster;
    /// The maximum of share.heartbeat.interval.ms.
    GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS("group.share.max.heartbeat.interval.ms"): Int = "15000", AtLeast(1), Cluster;
    /// The maximum number of members of a share group.
    GROUP_SHARE_MAX_SIZE("group.share.max.size"): Int = "200", Between(1, 1000), Cluster;
    /// The session timeout of a Streams group. A member that sends no heartbeat for this long is removed.
    GROUP_STREAMS_SESSION_TIMEOUT_MS("group.streams.session.timeout.ms"): Int = "45000", AtLeast(1), Cluster;
    /// The minimum of streams.session.timeout.ms.
    GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS("group.streams.min.session.timeout.ms"): Int = "45000", AtLeast(1), Cluster;
    /// The maximum of streams.session.timeout.ms.
    GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS("group.streams.max.session.timeout.ms"): Int = "60000", AtLeast(1), Cluster;
    /// The heartbeat interval of the members of a Streams group.
    GROUP_STREAMS_HEARTBEAT_INTERVAL_MS("group.streams.heartbeat.interval.ms"): Int = "5000", AtLeast(1), Cluster;
    /// The minimum of streams.heartbeat.interval.ms.
    GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS("group.streams.min.heartbeat.interval.ms"):
        Int = "5000", AtLeast(1), Cluster;
    /// The maximum of streams.heartbeat.interval.ms.
    GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS("group.streams.max.heartbeat.interval.ms"):
        Int = "15000", AtLeast(1), Cluster;
    /// The maximum number of members of a Streams group.
    GROUP_STREAMS_MAX_SIZE("group.streams.max.size"): Int = INT_MAX, AtLeast(1), Cluster;
    /// The number of standby replicas of each stateful task of a Streams group.
    GROUP_STREAMS_NUM_STANDBY_REPLICAS("group.streams.num.standby.replicas"): Int = "0", AtLeast(0), Cluster;
    /// The maximum of streams.num.standby.replicas.
    GROUP_STREAMS_MAX_STANDBY_REPLICAS("group.streams.max.standby.replicas"): Int = "2", AtLeast(0), Cluster;
    /// How long an empty Streams group waits for further members before it assigns tasks.
    GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS("group.streams.initial.rebalance.delay.ms"):
        Int = "3000", AtLeast(0), Cluster;
    /// The minimum time between two assignments of a Streams group.
    GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS("group.streams.assignment.interval.ms"): Int = "1000", AtLeast(0), Cluster;
    /// The minimum of streams.assignment.interval.ms.
    GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS("group.streams.min.assignment.interval.ms"):
        Int = "0", AtLeast(0), Cluster;
    /// The maximum of streams.assignment.interval.ms.
    GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS("group.streams.max.assignment.interval.ms"):
        Int = "15000", AtLeast(0), Cluster;
    /// The client tags, such as zone, whose values should differ between the replicas of a task of a Streams group.
    GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS("group.streams.rack.aware.assignment.tags"): List = "", Any, Cluster;
}

broker_keys! {
    table DELIVERY_KEYS;

    /// The default of share.record.lock.duration.ms for share groups.
    GROUP_SHARE_RECORD_LOCK_DURATION_MS("group.share.record.lock.duration.ms"):
        Int = "30000", Between(1000, 3_600_000), Cluster;
    /// The minimum share.record.lock.duration.ms of a share group.
    GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS("group.share.min.record.lock.duration.ms"):
        Int = "15000", Between(1000, 30_000), Cluster;
    /// The maximum share.record.lock.duration.ms of a share group.
    GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS("group.share.max.record.lock.duration.ms"):
        Int = "60000", Between(30_000, 3_600_000), Cluster;
    /// The default of share.delivery.count.limit for share groups.
    GROUP_SHARE_DELIVERY_COUNT_LIMIT("group.share.delivery.count.limit"): Int = "5", Between(2, 10), Cluster;
    /// The minimum share.delivery.count.limit of a share group.
    GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT("group.share.min.delivery.count.limit"): Int = "2", Between(2, 5), Cluster;
    /// The maximum share.delivery.count.limit of a share group.
    GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT("group.share.max.delivery.count.limit"): Int = "10", Between(5, 25), Cluster;
    /// The default of share.partition.max.record.locks for share groups.
    GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS("group.share.partition.max.record.locks"):
        Int = "2000", Between(100, 10_000), Cluster;
    /// The minimum share.partition.max.record.locks of a share group.
    GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS("group.share.min.partition.max.record.locks"):
        Int = "100", Between(100, 2000), Cluster;
    /// The maximum share.partition.max.record.locks of a share group.
    GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS("group.share.max.partition.max.record.locks"):
        Int = "4000", Between(2000, 10_000), Cluster;
    /// The maximum number of share sessions on this broker. A share consumer has one on each broker that it fetches
    /// from.
    GROUP_SHARE_MAX_SHARE_SESSIONS("group.share.max.share.sessions"): Int = "2000", AtLeast(1), Node;
    /// Whether to create the dead-letter topic of a share group if it does not exist.
    ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE("errors.deadletterqueue.auto.create.topics.enable"):
        Boolean = "false", Any, Cluster, dynamic;
    /// The prefix that the names of dead-letter topics must have; empty to allow any name.
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX("errors.deadletterqueue.topic.name.prefix"): String = "dlq.", Any, Cluster;
}
