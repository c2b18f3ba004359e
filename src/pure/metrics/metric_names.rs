//! The names, types, labels and descriptions of all metrics.
//!
//! Metrics that Kafka has, too, get the names that the JMX exporter's usual rules give Kafka's, so that existing
//! dashboards find them. Metrics of the process begin with `process_`, all others with `coreline_`. In the text, names
//! of counters end with `_total`.
//!
//! The last part of the table is there only for Kafka's dashboards and alert rules: `coreline.metrics.kafka.names=off`
//! leaves it out.

use super::Kind;

macro_rules! families {
    ($($variant:ident $kind:ident $name:literal [$($label:literal)*] $help:literal;)*) => {
        /// A family: all samples of one metric, which differ in their labels.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[allow(missing_docs, reason = "each has a description in the table")]
        pub enum Family { $($variant,)* }

        impl Family {
            /// All families, in the order of the text.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the family's name, for counters without `_total`.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns the family's description.
            #[must_use]
            pub const fn help(self) -> &'static str {
                match self { $(Self::$variant => $help,)* }
            }

            /// Returns the type of the family's samples.
            #[must_use]
            pub const fn kind(self) -> Kind {
                match self { $(Self::$variant => Kind::$kind,)* }
            }

            /// Returns true if the family exists only for Kafka's dashboards and alert rules.
            #[must_use]
            pub const fn is_for_kafka_dashboards(self) -> bool {
                self as usize >= Self::BrokerState as usize
            }

            /// Returns the names of the family's labels.
            #[must_use]
            pub const fn labels(self) -> &'static [&'static str] {
                match self { $(Self::$variant => &[$($label),*],)* }
            }
        }
    };
}

families! {
    TopicBytesIn Counter "kafka_server_brokertopicmetrics_bytesin" ["topic"]
        "Bytes of records appended to a topic.";
    TopicBytesOut Counter "kafka_server_brokertopicmetrics_bytesout" ["topic"]
        "Bytes of records of a topic sent to consumers.";
    TopicMessagesIn Counter "kafka_server_brokertopicmetrics_messagesin" ["topic"]
        "Records appended to a topic.";
    TopicsLeftOut Gauge "coreline_topics_left_out" []
        "Topics above coreline.metrics.topics.max. They are summed up as topic=(others).";
    Requests Counter "kafka_network_requestmetrics_requests" ["shard" "request"]
        "Requests answered, by API.";
    Errors Counter "kafka_network_requestmetrics_errors" ["shard" "request" "error"]
        "Errors in responses to Produce and Fetch, counted for each partition.";
    RequestSeconds Histogram "coreline_request_seconds" ["request"]
        "Time from receiving the last byte of a request to writing its response to the socket, over all shards.";
    StageSeconds Counter "coreline_request_stage_seconds" ["request" "stage"]
        "The sum of the same time by stage.";
    RecentSeconds Summary "coreline_request_recent_seconds" ["request" "stage" "quantile"]
        "The same time by stage, for the last 10 to 20 seconds. Quantile 1 is the longest time.";
    Connections Gauge "kafka_server_socketservermetrics_connection_count" ["shard"]
        "Connections of clients.";
    Accepted Counter "coreline_connections_accepted" ["shard"]
        "Connections accepted, including those for metrics.";
    Broken Counter "coreline_connections_refused" ["shard"]
        "Connections closed because the client sent invalid data.";
    Authenticated Counter "kafka_server_socketservermetrics_successful_authentication" ["shard"]
        "Connections whose clients have authenticated: by SASL, or by TLS where there is no SASL.";
    Unauthenticated Counter "kafka_server_socketservermetrics_failed_authentication" ["shard"]
        "Connections closed because their clients have not authenticated. The log says why.";
    Reauthenticated Counter "kafka_server_socketservermetrics_successful_reauthentication" ["shard"]
        "How often clients have authenticated again on an open connection (connections.max.reauth.ms).";
    NotReauthenticated Counter "kafka_server_socketservermetrics_failed_reauthentication" ["shard"]
        "Connections closed because their clients have not authenticated again.";
    MutedProducers Gauge "kafka_server_produce_queue_size" ["shard"]
        "Connections whose clients wait because of their quota producer_byte_rate.";
    MutedConsumers Gauge "kafka_server_fetch_queue_size" ["shard"]
        "Connections whose clients wait because of their quota consumer_byte_rate.";
    MutedByTime Gauge "kafka_server_request_queue_size" ["shard"]
        "Connections whose clients wait because of their quota request_percentage.";
    MutedByChanges Gauge "kafka_server_controllermutation_queue_size" ["shard"]
        "Connections whose clients wait because of their quota controller_mutation_rate.";
    FetchSessions Gauge "kafka_server_fetchsessioncache_numincrementalfetchsessions" ["shard"]
        "Incremental fetch sessions.";
    FetchSessionEvictions Counter "kafka_server_fetchsessioncache_incrementalfetchsessionevictions" ["shard"]
        "Fetch sessions evicted to make room for others.";
    RoutedRequests Counter "coreline_routed_requests" ["shard" "where"]
        "Requests only for partitions of the connection's own core (here), and requests that also need other cores (elsewhere).";
    ConnectionMoves Counter "coreline_connection_moves" ["shard" "direction"]
        "Connections that moved to another core (left) or came from another core (came).";
    ReceivedBytes Counter "coreline_received_bytes" ["shard"]
        "Bytes received from sockets.";
    SentBytes Counter "coreline_sent_bytes" ["shard"]
        "Bytes sent to sockets.";
    DiskFull Gauge "coreline_disk_full" []
        "1 while records or changes of the metadata are refused because the disk of the data directory is full, otherwise 0.";
    NodeProblem Gauge "coreline_node_problem" ["cause"]
        "1 while the node has the problem, otherwise 0: stopped_core, hung_disk, fenced, full_disk, no_provider_keys or slow_disk.";
    DiskFreeBytes Gauge "coreline_disk_free_bytes" []
        "Bytes that can still be written to the disk of the data directory.";
    DiskBytes Gauge "coreline_disk_size_bytes" []
        "Size of the disk of the data directory.";
    Partitions Gauge "kafka_server_replicamanager_partitioncount" ["shard"]
        "Partitions.";
    LoadedPartitions Gauge "coreline_loaded_partitions" ["shard"]
        "Partitions whose state is in memory because they were used since the start.";
    OfflinePartitions Gauge "kafka_server_replicamanager_offlinereplicacount" ["shard"]
        "Partitions whose replica on this node could not be loaded.";
    UnderReplicated Gauge "kafka_server_replicamanager_underreplicatedpartitions" []
        "Partitions that this node leads with replicas that are not in sync.";
    UnderMinIsr Gauge "kafka_server_replicamanager_underminisrpartitioncount" []
        "Partitions that this node leads with fewer in-sync replicas than min.insync.replicas. Writes with acks=all are refused there.";
    AtMinIsr Gauge "kafka_server_replicamanager_atminisrpartitioncount" []
        "Partitions that this node leads with exactly min.insync.replicas in sync.";
    IsrShrinks Counter "kafka_server_replicamanager_isrshrinks" []
        "How often replicas of partitions that this node leads have fallen out of sync.";
    IsrExpands Counter "kafka_server_replicamanager_isrexpands" []
        "How often replicas of partitions that this node leads have come in sync.";
    ReplicaLag Gauge "coreline_replica_lag" ["follower"]
        "Records that a follower lacks in the partition where it is furthest behind this node, by the follower's node id.";
    ReplicaLagSeconds Gauge "coreline_replica_lag_seconds" ["follower"]
        "For how long a follower has lacked records of this node. After replica.lag.time.max.ms it is not in sync any more.";
    ReplicationBytesIn Counter "kafka_server_brokertopicmetrics_replicationbytesin" ["shard"]
        "Bytes received from the leaders of partitions that this node follows.";
    ReplicationBytesOut Counter "kafka_server_brokertopicmetrics_replicationbytesout" ["shard"]
        "Bytes of records sent to followers.";
    Topics Gauge "kafka_controller_kafkacontroller_globaltopiccount" []
        "Topics.";
    ActiveController Gauge "kafka_controller_kafkacontroller_activecontrollercount" []
        "1 if this node is the active controller of its cluster, otherwise 0. Only controllers have this metric.";
    FencedBrokers Gauge "kafka_controller_kafkacontroller_fencedbrokercount" []
        "Registered brokers to which no clients are sent: they start, have stopped, or are not heard of. Only controllers have this metric.";
    WithoutLeader Gauge "kafka_controller_kafkacontroller_offlinepartitionscount" []
        "Partitions that nobody can use: without a leader, or their leader could not load them. Only controllers have this metric.";
    NotPreferred Gauge "kafka_controller_kafkacontroller_preferredreplicaimbalancecount" []
        "Partitions whose leader is not their first replica. Only controllers have this metric.";
    UncleanElections Counter "kafka_controller_controllerstats_uncleanleaderelections" []
        "Partitions that got a leader which was not in sync: records are lost. Only controllers have this metric.";
    Segments Gauge "coreline_segments" ["shard"]
        "Segments of loaded partitions.";
    TopicLogBytes Gauge "coreline_topic_log_bytes" ["topic"]
        "Bytes in the segments of a topic's loaded partitions.";
    Batches Counter "coreline_batches" ["shard"]
        "Batches appended.";
    GroupCommits Counter "coreline_group_commits" ["shard"]
        "Group commits. Each is one write to the journal and, if records must be durable, one flush.";
    FlushSeconds Histogram "coreline_flush_seconds" ["shard"]
        "Time to write and flush a group commit.";
    JournalBytes Counter "coreline_journal_bytes" ["shard"]
        "Bytes written to the journal, padding included.";
    DirectWrites Counter "coreline_direct_writes" ["shard"]
        "Writes of large batches directly to a segment.";
    SegmentBytes Counter "coreline_segment_bytes" ["shard"]
        "Bytes written to segments, padding included.";
    NotDurableBytes Gauge "coreline_not_durable_bytes" ["shard"]
        "Acknowledged bytes that are not flushed to the device yet (coreline.durability=written).";
    UnflushedBytes Gauge "coreline_unflushed_bytes" ["shard"]
        "Acknowledged bytes that are in the journal, but not in a segment yet.";
    CacheBytes Gauge "coreline_cache_bytes" ["shard"]
        "Bytes of recent records kept in memory for consumers after they were written to segments.";
    OpenFiles Gauge "coreline_open_files" ["shard"]
        "Open segment and index files.";
    ColdBytes Counter "coreline_cold_read_bytes" ["shard"]
        "Bytes of segments read for consumers, from the device or shared with another reader.";
    DeviceReadBytes Counter "coreline_device_read_bytes" ["shard"]
        "Bytes read from the device for consumers.";
    SharedReadBytes Counter "coreline_shared_read_bytes" ["shard"]
        "Bytes that consumers got from reads for others, without reading the device again.";
    RetentionSegments Counter "coreline_retention_segments" ["shard"]
        "Segments deleted because all their records are before the log start offset, which retention and DeleteRecords advance.";
    RetentionBytes Counter "coreline_retention_bytes" ["shard"]
        "Bytes of the segments in coreline_retention_segments.";
    SetAsideRecords Counter "coreline_set_aside_records" ["shard"]
        "Records that followers removed from their logs after unclean elections. Copies are in directories whose names end with -truncated.";
    UncleanableCount Gauge "kafka_log_logcleanermanager_uncleanable_partitions_count" ["shard"]
        "Partitions that cannot be compacted.";
    Uncleanable Gauge "coreline_uncleanable_partition" ["topic" "partition"]
        "1 for each partition that cannot be compacted, at most 1,000 for each shard. The broker's log has the reason.";
    Compactions Counter "coreline_compactions" ["shard"]
        "Completed compactions of partitions.";
    CompactedRecords Counter "coreline_compacted_records" ["shard"]
        "Records removed by compactions.";
    CompactionReadBytes Counter "coreline_compaction_read_bytes" ["shard"]
        "Bytes read by compactions.";
    CompactionWrittenBytes Counter "coreline_compaction_written_bytes" ["shard"]
        "Bytes written by compactions, padding included.";
    CompactionWaiting Gauge "coreline_compaction_waiting_partitions" ["shard"]
        "Partitions that the next search for work of compaction will examine.";
    Groups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroups" ["shard"]
        "Groups, including those that have only committed offsets.";
    Members Gauge "coreline_group_members" ["shard"]
        "Members of all groups.";
    GroupLag Gauge "coreline_group_lag" ["group" "topic"]
        "Records of a topic that a group has not committed yet, over all loaded partitions. Only the 1,000 largest.";
    Rebalances Counter "coreline_group_rebalances" ["shard"]
        "Rebalances of groups.";
    TransactionalIds Gauge "coreline_transactional_ids" ["shard" "state"]
        "Transactional ids, by the state of their transaction.";
    OpenTransactions Gauge "coreline_open_transactions" ["shard"]
        "Open transactions, counted once for each loaded partition that they write to.";
    LateTransactions Gauge "kafka_server_replicamanager_partitionswithlatetransactionscount" ["shard"]
        "Loaded partitions that this node leads with a transaction that may hang: open for longer than transaction.max.timeout.ms plus five minutes.";
    Stalls Counter "coreline_stalls" ["shard"]
        "Number of times that a task blocked its core for more than 10 ms.";
    LongestStall Gauge "coreline_longest_stall_seconds" ["shard"]
        "The longest time that a task blocked its core.";
    LongestScrapeStep Gauge "coreline_longest_scrape_step_seconds" ["shard"]
        "The longest time that the work for a scrape held the core before it looked whether other tasks wait.";
    CoreCpuSeconds Counter "coreline_core_cpu_seconds" ["shard"]
        "Processor time that the core's thread has used.";
    SystemCalls Counter "coreline_system_calls" ["shard" "call"]
        "System calls on sockets and operations on files. Does not include the system calls of io_uring itself.";
    IoBackend Gauge "coreline_io_backend" ["shard" "backend"]
        "Always 1. The label tells how the core reads and writes files: io_uring or epoll, which takes more CPU.";
    CopiedBytes Counter "coreline_copied_bytes" ["shard" "where"]
        "Bytes copied in user space, by reason. frame: requests that arrived in pieces. batch: batches that are a small part of their request. chunk: small batches that are combined in memory. write: buffers for writes. read: reads that returned several pieces.";
    Allocations Counter "coreline_allocations" ["shard"]
        "Memory allocations on the core's thread.";
    ResidentBytes Gauge "process_resident_memory_bytes" []
        "Resident memory of the process.";
    CpuSeconds Counter "process_cpu_seconds" []
        "User and system CPU time of the process.";
    OpenFds Gauge "process_open_fds" []
        "Open file descriptors.";

    BrokerState Gauge "kafka_server_kafkaserver_brokerstate" []
        "3 while the node serves, 7 while it stops.";
    LeaderCount Gauge "kafka_server_replicamanager_leadercount" []
        "Partitions that this node leads.";
    MaxReplicaLag Gauge "kafka_server_replicafetchermanager_maxlag" []
        "The largest coreline_replica_lag.";
    ActiveBrokers Gauge "kafka_controller_kafkacontroller_activebrokercount" []
        "Brokers to which clients are sent.";
    GlobalPartitions Gauge "kafka_controller_kafkacontroller_globalpartitioncount" []
        "Partitions of the cluster.";
    QuorumLeader Gauge "kafka_server_raftmetrics_current_leader" []
        "Node id of the active controller; -1 while this node knows of none.";
    QuorumEpoch Gauge "kafka_server_raftmetrics_current_epoch" []
        "The leader epoch of the metadata. It grows with every election.";
    CommittedMetadata Gauge "kafka_server_raftmetrics_high_watermark" []
        "Number of the last committed change of the metadata that this node knows.";
    AppliedMetadata Gauge "kafka_server_brokermetadatametrics_last_applied_record_offset" []
        "Number of the last change of the metadata that all cores of this broker use. The largest one of the cluster minus this is its lag.";
    MetadataTimestamp Gauge "kafka_server_brokermetadatametrics_last_applied_record_timestamp" []
        "When this broker last had all metadata of the active controller, in milliseconds since the Unix epoch.";
    MetadataLag Gauge "kafka_server_brokermetadatametrics_last_applied_record_lag_ms" []
        "Milliseconds since this broker last had all metadata of the active controller. Up to 1,000 are usual, also while nothing changes; the number grows while the broker is cut off.";
    OfflineDirectories Gauge "kafka_log_logmanager_offlinelogdirectorycount" []
        "1 while records or changes of the metadata are refused because the disk of the data directory is full, otherwise 0.";
    ProduceRequests Counter "kafka_server_brokertopicmetrics_totalproducerequests" ["topic"]
        "Batches sent to partitions of a topic.";
    FailedProduceRequests Counter "kafka_server_brokertopicmetrics_failedproducerequests" ["topic"]
        "Batches for partitions of a topic that were refused.";
    FetchRequests Counter "kafka_server_brokertopicmetrics_totalfetchrequests" ["topic"]
        "Reads of partitions of a topic by Fetch requests.";
    FailedFetchRequests Counter "kafka_server_brokertopicmetrics_failedfetchrequests" ["topic"]
        "Reads of partitions of a topic by Fetch requests that failed.";
    ListenerConnections Gauge "kafka_server_socket_server_metrics_connection_count" ["shard"]
        "Connections of clients.";
    ListenerAuthenticated Counter "kafka_server_socket_server_metrics_successful_authentication" ["shard"]
        "The same as kafka_server_socketservermetrics_successful_authentication.";
    ListenerUnauthenticated Counter "kafka_server_socket_server_metrics_failed_authentication" ["shard"]
        "The same as kafka_server_socketservermetrics_failed_authentication.";
    NetworkIdle Gauge "kafka_network_socketserver_networkprocessoravgidle_percent" []
        "Share of time that the cores were idle, from 0 to 1. Not present with coreline.poll=dedicated.";
    HandlerIdle Gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent" []
        "The same: each core does both kinds of work.";
    DiskRead Gauge "kafka_server_kafkaserver_linux_disk_read_bytes" []
        "Bytes that the process has read from disks.";
    DiskWritten Gauge "kafka_server_kafkaserver_linux_disk_write_bytes" []
        "Bytes that the process has written to disks.";
    CommittedOffsets Gauge "kafka_coordinator_group_groupmetadatamanager_numoffsets" ["shard"]
        "Committed offsets of all groups.";
    PreparingGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance" ["shard"]
        "Groups that wait for their members to join.";
    CompletingGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance" ["shard"]
        "Groups that wait for the assignment of their leader.";
    StableGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupsstable" ["shard"]
        "Groups whose members have their partitions.";
    EmptyGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupsempty" ["shard"]
        "Groups without members.";
    RequestQueueTimeMs Summary "kafka_network_requestmetrics_requestqueuetimems" ["request" "quantile"]
        "Milliseconds behind earlier requests of the connection. Quantiles are of the last 10 to 20 seconds.";
    LocalTimeMs Summary "kafka_network_requestmetrics_localtimems" ["request" "quantile"]
        "Milliseconds of work, with writes and reads of the disk.";
    RemoteTimeMs Summary "kafka_network_requestmetrics_remotetimems" ["request" "quantile"]
        "Milliseconds of intended waiting: for records, or for other members of a group.";
    ResponseQueueTimeMs Summary "kafka_network_requestmetrics_responsequeuetimems" ["request" "quantile"]
        "Milliseconds until earlier responses of the connection were sent.";
    ResponseSendTimeMs Summary "kafka_network_requestmetrics_responsesendtimems" ["request" "quantile"]
        "Milliseconds to write the response to the socket.";
    TotalTimeMs Summary "kafka_network_requestmetrics_totaltimems" ["request" "quantile"]
        "Milliseconds from the last byte of the request to the last byte of the response.";
    Replicas Gauge "kafka_cluster_partition_replicascount" ["topic" "partition"]
        "Replicas of a partition that this node leads.";
    InSyncReplicas Gauge "kafka_cluster_partition_insyncreplicascount" ["topic" "partition"]
        "In-sync replicas of a partition that this node leads.";
    PartitionUnderReplicated Gauge "kafka_cluster_partition_underreplicated" ["topic" "partition"]
        "1 if the partition has replicas that are not in sync.";
    PartitionUnderMinIsr Gauge "kafka_cluster_partition_underminisr" ["topic" "partition"]
        "1 if the partition has fewer in-sync replicas than min.insync.replicas.";
    PartitionAtMinIsr Gauge "kafka_cluster_partition_atminisr" ["topic" "partition"]
        "1 if the partition has exactly min.insync.replicas in sync.";
    PartitionLag Gauge "kafka_server_fetcherlagmetrics_consumerlag" ["topic" "partition"]
        "Records that the slowest follower of a partition that this node leads lacks.";
    LogSize Gauge "kafka_log_log_size" ["topic" "partition"]
        "Bytes in the segments of a loaded partition.";
    LogSegments Gauge "kafka_log_log_numlogsegments" ["topic" "partition"]
        "Segments of a loaded partition.";
    LogStartOffset Gauge "kafka_log_log_logstartoffset" ["topic" "partition"]
        "The first offset of a loaded partition.";
    LogEndOffset Gauge "kafka_log_log_logendoffset" ["topic" "partition"]
        "The offset after the last record of a loaded partition.";
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;
    use std::fmt::Write as _;

    const BEGIN: &str = "<!-- metrics -->\n";
    const END: &str = "<!-- /metrics -->";

    fn table() -> String {
        let mut text = "\n| metric | kind | labels | |\n| --- | --- | --- | --- |\n".to_owned();
        for family in Family::ALL {
            let (labels, suffix) = (family.labels().join(", "), family.kind().suffix());
            let (name, kind, help) = (family.name(), family.kind().name(), family.help());
            writeln!(text, "| `{name}{suffix}` | {kind} | {labels} | {help} |").expect("a String takes it");
        }
        text.push('\n');
        text
    }

    /// `UPDATE_DOCS=1 cargo test --lib the_document_lists_every_metric` writes the table into the document.
    #[test]
    fn the_document_lists_every_metric() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/metrics.md");
        let document = std::fs::read_to_string(path).expect("the document");
        let (before, rest) = document.split_once(BEGIN).expect("the begin of the table");
        let (found, after) = rest.split_once(END).expect("the end of the table");
        if std::env::var_os("UPDATE_DOCS").is_some() {
            std::fs::write(path, format!("{before}{BEGIN}{}{END}{after}", table())).expect("written");
        } else {
            assert_eq!(found, table(), "run it with UPDATE_DOCS=1");
        }
    }

    #[test]
    fn names_are_valid_and_unique() {
        let mut names = BTreeSet::new();
        for family in Family::ALL {
            let name = family.name();
            assert!(names.insert(name), "{name} twice");
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
            let own = ["coreline_", "kafka_", "process_"].iter().any(|prefix| name.starts_with(prefix));
            assert!(own, "{name}");
            assert!(!family.is_for_kafka_dashboards() || name.starts_with("kafka_"), "{name}");
            for suffix in ["_total", "_bucket", "_sum", "_created", "_info"] {
                assert!(!name.ends_with(suffix), "{name}: {suffix} is the format's own");
            }
            assert!(!family.help().contains(['\n', '\\', '"']), "{name}: its help would need escapes");
        }
    }

    /// The rules of `promtool check metrics` that concern names and labels. Four of Kafka's names break one of them.
    #[test]
    fn promtool_accepts_all_names_but_those_of_kafka() {
        let short = ["s", "ms", "us", "ns", "sec", "b", "kb", "mb", "gb", "tb", "pb", "m", "h", "d"];
        let not_basic = ["minutes", "hours", "days", "weeks", "bits", "milliseconds", "microseconds", "kilobytes"];
        let types = ["counter", "gauge", "histogram", "summary"];
        let mut broken = Vec::new();
        for family in Family::ALL {
            let (name, is_summary) = (family.name(), family.kind() == Kind::Summary);
            for word in name.split('_') {
                assert!(![&not_basic[..], &types].concat().contains(&word), "{name}: {word}");
            }
            assert_eq!(family.labels().contains(&"quantile"), is_summary, "{name}: only summaries have quantiles");
            assert!(!family.labels().contains(&"le"), "{name}");
            if name.ends_with("_count") && !is_summary || name.split('_').any(|word| short.contains(&word)) {
                broken.push(name);
            }
        }
        let expected = [
            "kafka_server_socketservermetrics_connection_count",
            "kafka_log_logcleanermanager_uncleanable_partitions_count",
            "kafka_server_brokermetadatametrics_last_applied_record_lag_ms",
            "kafka_server_socket_server_metrics_connection_count",
        ];
        assert_eq!(broken, expected);
    }
}
