//! The keys of single groups.

use crate::key_definition::Rule::{AtLeast, OneOf};

group_keys! {
    table GROUP_KEYS;

    /// The heartbeat interval of the members of this consumer group.
    CONSUMER_HEARTBEAT_INTERVAL_MS("consumer.heartbeat.interval.ms"):
        Int from GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS min GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS
        max GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS;
    /// The session timeout of this consumer group. A member that sends no heartbeat for this long is removed.
    CONSUMER_SESSION_TIMEOUT_MS("consumer.session.timeout.ms"):
        Int from GROUP_CONSUMER_SESSION_TIMEOUT_MS min GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS
        max GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS;
    /// Accepted for compatibility, and has no effect: partitions are assigned as soon as the members change.
    CONSUMER_ASSIGNMENT_INTERVAL_MS("consumer.assignment.interval.ms"): Int = "1000", AtLeast(0);
    /// Accepted for compatibility, and has no effect: partitions are assigned as soon as the members change.
    SHARE_ASSIGNMENT_INTERVAL_MS("share.assignment.interval.ms"): Int = "1000", AtLeast(0);
    SHARE_HEARTBEAT_INTERVAL_MS("share.heartbeat.interval.ms"):
        Int from GROUP_SHARE_HEARTBEAT_INTERVAL_MS min GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS
        max GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS;
    SHARE_SESSION_TIMEOUT_MS("share.session.timeout.ms"):
        Int from GROUP_SHARE_SESSION_TIMEOUT_MS min GROUP_SHARE_MIN_SESSION_TIMEOUT_MS
        max GROUP_SHARE_MAX_SESSION_TIMEOUT_MS;
    STREAMS_ASSIGNMENT_INTERVAL_MS("streams.assignment.interval.ms"):
        Int from GROUP_STREAMS_ASSIGNMENT_INTERVAL_MS min GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS
        max GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS;
    /// The task assignor of a Streams group. There is only one.
    STREAMS_ASSIGNOR_NAME("streams.assignor.name"): String, OneOf(&["sticky"]);
    STREAMS_HEARTBEAT_INTERVAL_MS("streams.heartbeat.interval.ms"):
        Int from GROUP_STREAMS_HEARTBEAT_INTERVAL_MS min GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS
        max GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS;
    STREAMS_INITIAL_REBALANCE_DELAY_MS("streams.initial.rebalance.delay.ms"):
        Int from GROUP_STREAMS_INITIAL_REBALANCE_DELAY_MS;
    STREAMS_NUM_STANDBY_REPLICAS("streams.num.standby.replicas"):
        Int from GROUP_STREAMS_NUM_STANDBY_REPLICAS max GROUP_STREAMS_MAX_STANDBY_REPLICAS;
    STREAMS_RACK_AWARE_ASSIGNMENT_TAGS("streams.rack.aware.assignment.tags"):
        List from GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS;
    STREAMS_SESSION_TIMEOUT_MS("streams.session.timeout.ms"):
        Int from GROUP_STREAMS_SESSION_TIMEOUT_MS min GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS
        max GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS;
    /// Where a share group begins in a partition for which it has no start offset: latest, earliest, or
    /// by_duration:PnDTnHnMn.nS for the records of that period.
    SHARE_AUTO_OFFSET_RESET("share.auto.offset.reset"): String = "latest";
    /// How long a consumer holds an acquired record. After that, the record is delivered again.
    SHARE_RECORD_LOCK_DURATION_MS("share.record.lock.duration.ms"):
        Int from GROUP_SHARE_RECORD_LOCK_DURATION_MS min GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS
        max GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS, AtLeast(1000);
    /// The maximum number of deliveries of a record.
    SHARE_DELIVERY_COUNT_LIMIT("share.delivery.count.limit"):
        Int from GROUP_SHARE_DELIVERY_COUNT_LIMIT min GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT
        max GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT, AtLeast(2);
    /// The number of delivered but unfinished records in a partition from which no new records are delivered.
    SHARE_PARTITION_MAX_RECORD_LOCKS("share.partition.max.record.locks"):
        Int from GROUP_SHARE_PARTITION_MAX_RECORD_LOCKS min GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS
        max GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS, AtLeast(100);
    /// With read_committed, the records of open and aborted transactions are not delivered.
    SHARE_ISOLATION_LEVEL("share.isolation.level"):
        String = "read_uncommitted", OneOf(&["read_committed", "read_uncommitted"]);
    /// Whether consumers may renew the locks of records.
    SHARE_RENEW_ACKNOWLEDGE_ENABLE("share.renew.acknowledge.enable"): Boolean = "true";
    /// The topic that gets a dead letter for each record that is rejected or reaches the delivery limit; empty for
    /// none.
    ERRORS_DEADLETTERQUEUE_TOPIC_NAME("errors.deadletterqueue.topic.name"): String = "";
    /// Whether a dead letter has the key, value and headers of its record. Otherwise it only has headers that identify
    /// the record.
    ERRORS_DEADLETTERQUEUE_COPY_RECORD_ENABLE("errors.deadletterqueue.copy.record.enable"): Boolean = "false";
    /// The delay before a record is delivered again after a release or an expired lock. It doubles with each further
    /// delivery.
    SHARE_REDELIVERY_BACKOFF_MS("coreline.share.redelivery.backoff.ms"): Int = "0", AtLeast(0);
    /// The limit up to which coreline.share.redelivery.backoff.ms doubles.
    SHARE_REDELIVERY_BACKOFF_MAX_MS("coreline.share.redelivery.backoff.max.ms"): Int = "60000", AtLeast(0);
}
