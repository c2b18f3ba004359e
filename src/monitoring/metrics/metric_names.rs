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
    ($(#[$attribute:meta])* $family:ident: $($variant:ident $kind:ident $name:literal [$($label:literal)*] $help:literal;)*) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[allow(missing_docs, reason = "each has a description in the table")]
        pub enum $family { $($variant,)* }

        impl $family {
            /// All families, in the order of the text.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the family's name, for counters without `_total`.
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)* }
            }

            /// Returns the family's description.
            pub const fn help(self) -> &'static str {
                match self { $(Self::$variant => $help,)* }
            }

            /// Returns the type of the family's samples.
            pub const fn kind(self) -> Kind {
                match self { $(Self::$variant => Kind::$kind,)* }
            }

            /// Returns the names of the family's labels.
            pub const fn labels(self) -> &'static [&'static str] {
                match self { $(Self::$variant => &[$($label),*],)* }
            }
        }
    };
}

impl Family {
    /// Returns true if the family exists only for Kafka's dashboards and alert rules.
    pub(crate) const fn is_for_kafka_dashboards(self) -> bool {
        self as usize >= Self::BrokerState as usize
    }

    /// Returns true if the family's labels name what ACLs can hide. The default id of a Java consumer contains its group.
    pub(crate) fn has_names(self) -> bool {
        self.labels().iter().any(|label| ["topic", "group", "principal", "client_id"].contains(label))
    }
}

families! {
    /// A family: all samples of one metric, which differ in their labels.
    Family:
    TopicBytesIn Counter "kafka_server_brokertopicmetrics_bytesin" ["topic"]
        "Bytes of records appended to a topic.";
    BackupAge Gauge "coreline_backup_age_seconds" ["shard"]
        "Age of the last complete backup: a restore would lose what was written in this time. Each broker reports it. Without a known backup, it is the time since 1970.";
    BackupInterval Gauge "coreline_backup_interval_seconds" ["shard"]
        "The value of coreline.backup.interval.ms, while backups are enabled.";
    BalancerMoves Gauge "coreline_balancer_moves" ["shard" "state"]
        "Moves of the balancer that are planned or in_progress, and reassignments that are blocked: they wait for more than their own copying. Only the broker that runs the balancer reports its metrics.";
    BalancerPlannedBytes Gauge "coreline_balancer_planned_bytes" ["shard"]
        "Bytes that the planned moves will copy.";
    BalancerStartedMoves Counter "coreline_balancer_started_moves" ["shard"]
        "Reassignments that the balancer has started.";
    BalancerObstacles Gauge "coreline_balancer_obstacles" ["shard"]
        "Reasons why a repair, a decommissioning or the relief of a disk cannot move replicas.";
    BalancerPaused Gauge "coreline_balancer_paused" ["shard"]
        "1 while a balancing run is paused, otherwise 0.";
    BalancerBrokers Gauge "coreline_balancer_brokers" ["shard" "mode"]
        "Brokers by mode: maintenance, decommissioning, or unstable for those that keep restarting.";
    HttpRequests Counter "coreline_http_requests" ["api" "status"]
        "Responses of the HTTP listener, by status and API: console, registry, proxy, or monitoring for metrics and health checks.";
    HttpRequestSeconds Histogram "coreline_http_request_seconds" ["api"]
        "Time from the headers of an HTTP request to those of its response. It includes the time that a read waits for records.";
    HttpConnections Gauge "coreline_http_connections" []
        "Open connections of the HTTP listener.";
    HttpProxyLimit Gauge "coreline_http_proxy_limit" ["limit"]
        "Each limit of the REST proxy: requests, reads, streams, consumers, partitions, body_bytes, response_bytes and event_bytes.";
    HttpProxyUsage Gauge "coreline_http_proxy_usage" ["limit"]
        "How much of a limit of the REST proxy is in use.";
    HttpProxyUserUsage Gauge "coreline_http_proxy_user_usage" ["limit" "principal"]
        "The same for each of the 10 authenticated users who hold most of it.";
    HttpProxyRejections Counter "coreline_http_proxy_rejections" ["limit" "scope"]
        "Requests that the REST proxy has rejected with status 429, because the node or the user had reached a limit.";
    TrashTopics Gauge "coreline_trash_topics" ["shard"]
        "Deleted topics that are in the trash of the cluster. Each broker reports the same number.";
    TrashPurges Counter "coreline_trash_purged_topics" ["shard" "reason"]
        "Topics that this broker has purged from the trash, because they had expired (expired) or because one of its disks was nearly full (disk_space).";
    RemoteCopyBytes Counter "kafka_server_brokertopicmetrics_remotecopybytes" ["topic"]
        "Bytes uploaded to the object store of tiered storage.";
    RemoteCopyRequests Counter "kafka_server_brokertopicmetrics_remotecopyrequests" ["topic"]
        "Writes to the object store, including manifests.";
    RemoteCopyErrors Counter "kafka_server_brokertopicmetrics_remotecopyerrors" ["topic"]
        "Failed writes to the object store.";
    RemoteFetchBytes Counter "kafka_server_brokertopicmetrics_remotefetchbytes" ["topic"]
        "Bytes downloaded from the object store.";
    RemoteFetchRequests Counter "kafka_server_brokertopicmetrics_remotefetchrequests" ["topic"]
        "Reads and listings of the object store.";
    RemoteFetchErrors Counter "kafka_server_brokertopicmetrics_remotefetcherrors" ["topic"]
        "Failed reads and listings of the object store.";
    RemoteDeleteRequests Counter "kafka_server_brokertopicmetrics_remotedeleterequests" ["topic"]
        "Deletions in the object store.";
    RemoteDeleteErrors Counter "kafka_server_brokertopicmetrics_remotedeleteerrors" ["topic"]
        "Failed deletions in the object store.";
    RemoteCopyLagBytes Gauge "kafka_server_brokertopicmetrics_remotecopylagbytes" ["topic"]
        "Bytes in closed segments that are not completely uploaded, in the tiered partitions that this broker leads.";
    RemoteCopyLagSegments Gauge "kafka_server_brokertopicmetrics_remotecopylagsegments" ["topic"]
        "Closed segments that are not completely uploaded, in the tiered partitions that this broker leads.";
    RemoteLogBytes Gauge "kafka_server_brokertopicmetrics_remotelogsizebytes" ["topic"]
        "Bytes in the object store of the tiered partitions that this broker leads.";
    RemoteFailing Gauge "coreline_remote_failing_partitions" ["shard"]
        "Tiered partitions whose last upload or retention pass failed. The broker's log has the reason.";
    TopicBytesOut Counter "kafka_server_brokertopicmetrics_bytesout" ["topic"]
        "Bytes of records of a topic sent to consumers.";
    TopicMessagesIn Counter "kafka_server_brokertopicmetrics_messagesin" ["topic"]
        "Records appended to a topic.";
    TopicsLeftOut Gauge "coreline_topics_left_out" []
        "Topics beyond the limit coreline.metrics.topics.max. They are aggregated as topic=(others).";
    NamesWithheld Gauge "coreline_names_withheld" []
        "1 if this scrape lacks series that name topics, groups, users or clients, because it has not sent coreline.metrics.token, otherwise 0.";
    Requests Counter "kafka_network_requestmetrics_requests" ["shard" "request"]
        "Completed requests, by API.";
    Errors Counter "kafka_network_requestmetrics_errors" ["shard" "request" "error"]
        "Errors in Produce and Fetch responses, counted per partition.";
    ClientRequests Gauge "coreline_client_requests_per_second" ["principal" "client_id" "host"]
        "The request rate of each of the 10 heaviest clients over the last 5 to 10 seconds.";
    ClientBytes Gauge "coreline_client_bytes_per_second" ["principal" "client_id" "host" "direction"]
        "The rate of request bytes (in) and response bytes (out) of the same clients.";
    TelemetryInstances Gauge "coreline_client_metrics_instances" ["shard"]
        "Client instances that have recently asked for or pushed client metrics (KIP-714).";
    TelemetryPushes Counter "coreline_client_metrics_pushes" ["shard" "result"]
        "Pushes of client metrics that were accepted, throttled or rejected.";
    TelemetryExports Counter "coreline_client_metrics_exports" ["shard" "result"]
        "Accepted pushes that were sent to coreline.telemetry.otlp.endpoint, or dropped.";
    UserRequests Gauge "coreline_user_requests_per_second" ["principal"]
        "The request rate of each of the 10 heaviest users over the last 5 to 10 seconds.";
    UserBytes Gauge "coreline_user_bytes_per_second" ["principal" "direction"]
        "The rate of request bytes (in) and response bytes (out) of the same users.";
    MirrorLagRecords Gauge "coreline_mirror_lag_records" ["mirror" "topic"]
        "Offsets by which the partitions that this broker leads are behind their source.";
    MirrorLagSeconds Gauge "coreline_mirror_lag_seconds" ["mirror" "topic"]
        "An upper bound of the age of the source's records that these partitions lack.";
    MirrorPartitions Gauge "coreline_mirror_partitions" ["mirror" "state"]
        "Mirrored partitions that this broker leads, by state.";
    MirrorBytes Counter "coreline_mirror_copied_bytes" ["mirror"]
        "Bytes of records copied from the source of a mirror.";
    RequestSeconds Histogram "coreline_request_seconds" ["request"]
        "Request latency on all shards, from receiving the last byte of a request to writing its response to the \
         socket.";
    StageSeconds Counter "coreline_request_stage_seconds" ["request" "stage"]
        "Total request latency, by stage.";
    RecentSeconds Summary "coreline_request_recent_seconds" ["request" "stage" "quantile"]
        "Request latency by stage over the last 10 to 20 seconds. Quantile 1 is the maximum.";
    Connections Gauge "kafka_server_socketservermetrics_connection_count" ["shard"]
        "Open client connections.";
    Accepted Counter "coreline_connections_accepted" ["shard"]
        "Connections accepted, including those to the metrics endpoint.";
    Broken Counter "coreline_connections_refused" ["shard"]
        "Connections closed because the client sent invalid data.";
    Authenticated Counter "kafka_server_socketservermetrics_successful_authentication" ["shard"]
        "Connections that authenticated successfully with SASL or, on listeners without SASL, with TLS.";
    Unauthenticated Counter "kafka_server_socketservermetrics_failed_authentication" ["shard"]
        "Connections closed because authentication failed. The broker logs the reason.";
    WrongPasswords Counter "coreline_wrong_passwords" ["shard" "protocol"]
        "Authentication attempts with a wrong password or an unknown user, by protocol: kafka or http.";
    SlowedLogins Counter "coreline_slowed_authentications" ["shard" "protocol" "response"]
        "Authentication attempts whose response was delayed or withheld, because their address had sent too many wrong passwords.";
    Credentials Gauge "coreline_credentials" ["shard" "state"]
        "Credentials in the metadata: not encrypted (plain), or encrypted with the cluster's key (active_key), with another key of this broker (old_key), or with a key that it lacks (unreadable).";
    Reauthenticated Counter "kafka_server_socketservermetrics_successful_reauthentication" ["shard"]
        "Successful re-authentications of open connections (connections.max.reauth.ms).";
    NotReauthenticated Counter "kafka_server_socketservermetrics_failed_reauthentication" ["shard"]
        "Connections closed because re-authentication failed.";
    MutedProducers Gauge "kafka_server_produce_queue_size" ["shard"]
        "Connections throttled by the producer_byte_rate quota or for the latency objective.";
    MutedConsumers Gauge "kafka_server_fetch_queue_size" ["shard"]
        "Connections throttled by the consumer_byte_rate quota.";
    MutedByTime Gauge "kafka_server_request_queue_size" ["shard"]
        "Connections throttled by the request_percentage quota.";
    MutedByChanges Gauge "kafka_server_controllermutation_queue_size" ["shard"]
        "Connections throttled by the controller_mutation_rate quota.";
    FetchSessions Gauge "kafka_server_fetchsessioncache_numincrementalfetchsessions" ["shard"]
        "Incremental fetch sessions.";
    FetchSessionEvictions Counter "kafka_server_fetchsessioncache_incrementalfetchsessionevictions" ["shard"]
        "Fetch sessions evicted from the session cache.";
    RoutedRequests Counter "coreline_routed_requests" ["shard" "where"]
        "Requests served entirely by the core that owns the connection (here), and requests that involve other cores (elsewhere).";
    ConnectionMoves Counter "coreline_connection_moves" ["shard" "direction"]
        "Connections moved to another core (left) or from another core (came).";
    ReceivedBytes Counter "coreline_received_bytes" ["shard"]
        "Bytes received from sockets.";
    SentBytes Counter "coreline_sent_bytes" ["shard"]
        "Bytes sent to sockets.";
    ZeroCopyBytes Counter "coreline_zero_copy_sent_bytes" ["shard" "result"]
        "Bytes sent with MSG_ZEROCOPY, by whether the network card read them in place (direct) or the kernel copied them after all (copied), and bytes sent with splice (spliced).";
    LentBytes Gauge "coreline_zero_copy_lent_bytes" ["shard"]
        "Bytes sent with MSG_ZEROCOPY whose buffers the kernel has not released yet.";
    DiskFixedSeconds Gauge "coreline_disk_model_fixed_seconds" []
        "Estimated duration of a durable write apart from its bytes. Present once light and heavy producers have shared the disk.";
    DiskBandwidth Gauge "coreline_disk_model_bytes_per_second" []
        "Estimated write bandwidth of the disk. Present once light and heavy producers have shared the disk.";
    ObjectiveSeconds Gauge "coreline_objective_seconds" []
        "The value of coreline.latency.objective.ms. The metrics of the objective are present only if it is set.";
    ObjectiveState Gauge "coreline_objective_state" ["state"]
        "1 for the current state of the latency objective, otherwise 0: met, throttling or unreachable.";
    ObjectiveLimit Gauge "coreline_objective_limit_bytes_per_second" []
        "The rate to which each heavy connection is throttled for the latency objective; 0 if there is no limit.";
    ObjectiveRequests Counter "coreline_objective_requests" []
        "Produce requests of light clients.";
    ObjectiveLateRequests Counter "coreline_objective_late_requests" []
        "Produce requests of light clients that took longer than the latency objective.";
    ObjectiveThrottled Gauge "coreline_objective_throttled_bytes_per_second" ["principal" "client_id" "host"]
        "The rate of a connection of each of the 10 heaviest clients that were throttled for the latency objective in the last 30 seconds.";
    DiskFull Gauge "coreline_disk_full" []
        "1 while writes or metadata changes are rejected because the disk of the data directory is full, otherwise 0.";
    NodeProblem Gauge "coreline_node_problem" ["cause"]
        "1 while the node has the problem named by the label, otherwise 0: stopped_core, hung_disk, fenced, full_disk, no_provider_keys, no_encryption_key, slow_disk or offline_disk.";
    StuckJobs Gauge "coreline_stuck_jobs" ["kind"]
        "Background jobs that have work to do and do not advance: replication, compaction, retention, move, repair, tiering, backup, mirror, credentials, dead_letters, schemas, audit, coordinator, scrub or transaction.";
    DiskFreeBytes Gauge "coreline_disk_free_bytes" []
        "Free space on the disk of the data directory.";
    DiskBytes Gauge "coreline_disk_size_bytes" []
        "Size of the disk of the data directory.";
    LogDirState Gauge "coreline_log_dir_state" ["directory" "state"]
        "1 for the state of a log directory, otherwise 0: online, offline, hung, full or slow. Only a node with several directories has the metrics about them.";
    LogDirFreeBytes Gauge "coreline_log_dir_free_bytes" ["directory"]
        "Free space on the disk of a log directory.";
    LogDirBytes Gauge "coreline_log_dir_size_bytes" ["directory"]
        "Size of the disk of a log directory.";
    LogDirReplicas Gauge "coreline_log_dir_replicas" ["directory"]
        "Replicas in a log directory.";
    LogDirWrittenBytes Counter "coreline_log_dir_written_bytes" ["directory"]
        "Bytes written to the journals and segments of a log directory.";
    LogDirCordoned Gauge "coreline_log_dir_cordoned" ["directory"]
        "1 while a log directory is in cordoned.log.dirs, otherwise 0.";
    Partitions Gauge "kafka_server_replicamanager_partitioncount" ["shard"]
        "Partitions.";
    LoadedPartitions Gauge "coreline_loaded_partitions" ["shard"]
        "Partitions whose state is in memory because they have been used since startup.";
    OfflinePartitions Gauge "kafka_server_replicamanager_offlinereplicacount" ["shard"]
        "Replicas on this node that are offline because they failed to load.";
    UnderReplicated Gauge "kafka_server_replicamanager_underreplicatedpartitions" []
        "Under-replicated partitions led by this node: at least one replica is not in the ISR.";
    UnderMinIsr Gauge "kafka_server_replicamanager_underminisrpartitioncount" []
        "Partitions led by this node whose ISR is below min.insync.replicas or min.insync.racks. They reject writes with acks=all.";
    AtMinIsr Gauge "kafka_server_replicamanager_atminisrpartitioncount" []
        "Partitions led by this node that one replica fewer could bring below min.insync.replicas or min.insync.racks.";
    MinRacksCap Gauge "coreline_min_insync_racks_cap" []
        "The value to which `coreline rack lower` has lowered min.insync.racks for all topics, or 0 if it is not lowered.";
    IsrShrinks Counter "kafka_server_replicamanager_isrshrinks" []
        "ISR shrinks of partitions led by this node.";
    IsrExpands Counter "kafka_server_replicamanager_isrexpands" []
        "ISR expansions of partitions led by this node.";
    ReplicaLag Gauge "coreline_replica_lag" ["follower"]
        "Maximum lag of a follower, in records, over the partitions led by this node. The label is the follower's node ID.";
    ReplicaLagSeconds Gauge "coreline_replica_lag_seconds" ["follower"]
        "Time for which a follower has lagged behind this node. It is removed from the ISR after replica.lag.time.max.ms.";
    ReplicationBytesIn Counter "kafka_server_brokertopicmetrics_replicationbytesin" ["shard"]
        "Bytes received from the leaders of partitions that this node follows.";
    ReplicationBytesOut Counter "kafka_server_brokertopicmetrics_replicationbytesout" ["shard"]
        "Bytes of records sent to followers.";
    Topics Gauge "kafka_controller_kafkacontroller_globaltopiccount" []
        "Topics.";
    ActiveController Gauge "kafka_controller_kafkacontroller_activecontrollercount" []
        "1 if this node is the active controller, otherwise 0. Only controllers export this metric.";
    FencedBrokers Gauge "kafka_controller_kafkacontroller_fencedbrokercount" []
        "Registered brokers that are fenced because they are starting, have shut down or have missed heartbeats. Only controllers export this metric.";
    WithoutLeader Gauge "kafka_controller_kafkacontroller_offlinepartitionscount" []
        "Offline partitions: they have no leader, or their leader failed to load them. Only controllers export this metric.";
    NotPreferred Gauge "kafka_controller_kafkacontroller_preferredreplicaimbalancecount" []
        "Partitions that are not led by their preferred leader. Only controllers export this metric.";
    UncleanElections Counter "kafka_controller_controllerstats_uncleanleaderelections" []
        "Unclean leader elections, which can lose acknowledged records. Only controllers export this metric.";
    PolicyViolations Counter "coreline_policy_violations" ["action"]
        "Changes of topics that violated a policy, and were refused or allowed with a warning (warned). The active controller counts them.";
    Segments Gauge "coreline_segments" ["shard"]
        "Segments of loaded partitions.";
    TopicLogBytes Gauge "coreline_topic_log_bytes" ["topic"]
        "Bytes in the segments of a topic's loaded partitions.";
    Batches Counter "coreline_batches" ["shard"]
        "Batches appended.";
    GroupCommits Counter "coreline_group_commits" ["shard"]
        "Group commits. Each is one write to the journal and, if the records must be durable, one fsync.";
    FlushSeconds Histogram "coreline_flush_seconds" ["shard"]
        "Duration of a group commit (write and fsync).";
    JournalBytes Counter "coreline_journal_bytes" ["shard"]
        "Bytes written to the journal, padding included.";
    DirectWrites Counter "coreline_direct_writes" ["shard"]
        "Direct writes of large batches to a segment, bypassing the journal.";
    SegmentBytes Counter "coreline_segment_bytes" ["shard"]
        "Bytes written to segments, padding included.";
    NotDurableBytes Gauge "coreline_not_durable_bytes" ["shard"]
        "Acknowledged bytes that are not yet synced to disk (coreline.durability=written).";
    UnflushedBytes Gauge "coreline_unflushed_bytes" ["shard"]
        "Acknowledged bytes that are in the journal but not yet flushed to a segment.";
    CacheBytes Gauge "coreline_cache_bytes" ["shard"]
        "Bytes of recent records that remain cached for consumers after they were flushed to segments, and of older records that were read from disk.";
    OpenFiles Gauge "coreline_open_files" ["shard"]
        "Open segment and index files.";
    ColdBytes Counter "coreline_cold_read_bytes" ["shard"]
        "Bytes of segments read for consumers, either from disk or shared with another reader.";
    DeviceReadBytes Counter "coreline_device_read_bytes" ["shard"]
        "Bytes read from disk for consumers.";
    SharedReadBytes Counter "coreline_shared_read_bytes" ["shard"]
        "Bytes served to consumers from another consumer's read, without reading the disk again.";
    RetentionSegments Counter "coreline_retention_segments" ["shard"]
        "Segments deleted because all their records are before the log start offset, which retention and DeleteRecords advance.";
    RetentionBytes Counter "coreline_retention_bytes" ["shard"]
        "Bytes of the segments counted in coreline_retention_segments.";
    SetAsideRecords Counter "coreline_set_aside_records" ["shard"]
        "Records that followers truncated after unclean leader elections. Copies are kept in directories with the suffix -truncated.";
    UncleanableCount Gauge "kafka_log_logcleanermanager_uncleanable_partitions_count" ["shard"]
        "Partitions that cannot be compacted.";
    Uncleanable Gauge "coreline_uncleanable_partition" ["topic" "partition"]
        "1 for each partition that cannot be compacted, up to 1,000 per shard. The broker logs the reason.";
    Compactions Counter "coreline_compactions" ["shard"]
        "Completed compactions of partitions.";
    CompactedRecords Counter "coreline_compacted_records" ["shard"]
        "Records removed by compactions.";
    CompactionReadBytes Counter "coreline_compaction_read_bytes" ["shard"]
        "Bytes read by compactions.";
    CompactionWrittenBytes Counter "coreline_compaction_written_bytes" ["shard"]
        "Bytes written by compactions, padding included.";
    CompactionWaiting Gauge "coreline_compaction_waiting_partitions" ["shard"]
        "Partitions that the next compaction check will examine.";
    Groups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroups" ["shard"]
        "Groups, including those that have only committed offsets.";
    Members Gauge "coreline_group_members" ["shard"]
        "Members of all groups.";
    GroupLag Gauge "coreline_group_lag" ["group" "topic"]
        "Consumer lag of a group in records, summed over the partitions of a topic. Only the 1,000 largest values \
         are exported.";
    ShareLag Gauge "coreline_share_group_lag" ["group" "topic"]
        "Records that a share group has not finished, summed over the partitions of a topic that this node serves to it. \
         Only the 1,000 largest values are exported.";
    ShareBacklog Gauge "coreline_share_group_backlog_records" ["group" "topic"]
        "Records that a share group has not finished, summed over all partitions of a topic. The node of the group's \
         coordinator reports it, also without consumers. Only the 1,000 largest values are exported.";
    ShareOldest Gauge "coreline_share_group_oldest_record_age_seconds" ["group" "topic"]
        "Age of the oldest of these records, by the timestamp of its batch; 0 if there is none.";
    ShareUnmeasured Gauge "coreline_share_group_unmeasured_partitions" ["group" "topic"]
        "Partitions whose leaders have not told the lag. While there are any, the lag and the age do not fall.";
    ShareUnfinished Gauge "coreline_share_group_unfinished_records" ["group" "topic"]
        "Records that were delivered and are not finished, in the partitions that this node serves to a share group. They \
         count against share.partition.max.record.locks.";
    ShareDeadPending Gauge "coreline_share_group_pending_dead_letters" ["group" "topic"]
        "Those of these records that wait to be written to the dead-letter topic.";
    ShareRecords Counter "coreline_share_records" ["event"]
        "Records of share groups by event: acquired, accepted, released, rejected, renewed, expired, delivery_limit, dropped or \
         dead_letter.";
    ShareSessions Gauge "coreline_share_sessions" []
        "Open share sessions. The limit is group.share.max.share.sessions.";
    ShareMemory Gauge "coreline_share_memory_bytes" []
        "Memory of the share-partitions that this node serves.";
    Rebalances Counter "coreline_group_rebalances" ["shard"]
        "Group rebalances.";
    TransactionalIds Gauge "coreline_transactional_ids" ["shard" "state"]
        "Transactional IDs, by transaction state.";
    StreamsGroups Gauge "coreline_streams_groups" ["shard" "state"]
        "Streams groups, by state. A group that stays NotReady lacks topics, or has topics with the wrong numbers of partitions.";
    OpenTransactions Gauge "coreline_open_transactions" ["shard"]
        "Open transactions, counted once for each loaded partition that they write to.";
    LateTransactions Gauge "kafka_server_replicamanager_partitionswithlatetransactionscount" ["shard"]
        "Loaded partitions led by this node that may have a hanging transaction: one that has been open for longer than transaction.max.timeout.ms plus 5 minutes.";
    Stalls Counter "coreline_stalls" ["shard"]
        "Number of times that a task blocked its core for more than 10 ms.";
    LongestStall Gauge "coreline_longest_stall_seconds" ["shard"]
        "The longest time that a task blocked its core.";
    LongestScrapeStep Gauge "coreline_longest_scrape_step_seconds" ["shard"]
        "The longest time that a metrics scrape ran on the core without yielding to other tasks.";
    CoreCpuSeconds Counter "coreline_core_cpu_seconds" ["shard"]
        "CPU time used by the core's thread.";
    SystemCalls Counter "coreline_system_calls" ["shard" "call"]
        "System calls on sockets and operations on files. Does not include the system calls of io_uring itself.";
    IoBackend Gauge "coreline_io_backend" ["shard" "backend"]
        "Always 1. The label names the file I/O backend of the core: io_uring, or epoll, which uses more CPU.";
    CopiedBytes Counter "coreline_copied_bytes" ["shard" "where"]
        "Bytes copied in user space, by reason. frame: requests that arrived in pieces. batch: batches that are a small part of their request. chunk: small batches that are combined in memory, and large ones that a follower separates from their response. write: buffers for writes. read: reads that returned several pieces.";
    Allocations Counter "coreline_allocations" ["shard"]
        "Memory allocations on the core's thread.";
    ResidentBytes Gauge "process_resident_memory_bytes" []
        "Resident memory of the process.";
    CpuSeconds Counter "process_cpu_seconds" []
        "User and system CPU time of the process.";
    OpenFds Gauge "process_open_fds" []
        "Open file descriptors.";
    DiskFullIn Gauge "coreline_disk_full_in_seconds" ["directory"]
        "Time until a log directory reaches its reserve at the present growth. Absent while it does not grow.";
    DroppedLogMessages Counter "coreline_log_messages_dropped" []
        "Log messages that were dropped, because standard error did not accept them in time.";
    ProducerStates Gauge "coreline_producer_states" []
        "Producer IDs that the loaded partitions remember, counted once for each partition. Decreases at each check for expired ones.";
    ThrottledProducerIds Counter "coreline_producer_ids_throttled" []
        "Requests for a new producer ID that were delayed, because the node had reached coreline.producer.states.max.";
    ScrubbedBytes Counter "coreline_scrub_bytes" []
        "Bytes of segments that the scrubber has verified.";
    CorruptReplicas Gauge "coreline_scrub_corrupt_replicas" []
        "Replicas that the scrubber has found corrupt or unreadable, and that have not verified since.";
    CertificateExpiry Gauge "coreline_certificate_expiry_timestamp_seconds" ["listener"]
        "When the certificate of a TLS listener expires, or that of its CA if that is earlier, in seconds since 1970.";
    GroupLagSeconds Gauge "coreline_group_lag_seconds" ["group" "topic"]
        "Age of the oldest record of a topic that a group of any type has not read; 0 without one. Only the 1,000 largest values are exported.";
    GroupCatchUp Gauge "coreline_group_catch_up_seconds" ["group" "topic"]
        "Time until a group has caught up, at its speed of the last minute. Absent unless its lag shrinks.";
    GroupRetentionUsed Gauge "coreline_group_retention_used_ratio" ["group" "topic"]
        "Part of retention.ms or retention.bytes that the oldest unread record of a group has used up. From 1 on, it may be deleted. Absent while it is 0.";
    GroupExpired Counter "coreline_group_expired_records" ["group" "topic"]
        "Records that retention or DeleteRecords has deleted before a group had read them.";
    GroupUnmeasured Gauge "coreline_group_unmeasured_partitions" ["group" "topic"]
        "Partitions of a group that have no leader, or whose leader does not respond. Their last lag counts. Absent while it is 0.";

    BrokerState Gauge "kafka_server_kafkaserver_brokerstate" []
        "The broker state: 3 while running, 7 while shutting down.";
    LeaderCount Gauge "kafka_server_replicamanager_leadercount" []
        "Partitions led by this node.";
    MaxReplicaLag Gauge "kafka_server_replicafetchermanager_maxlag" []
        "The maximum of coreline_replica_lag.";
    ActiveBrokers Gauge "kafka_controller_kafkacontroller_activebrokercount" []
        "Active (unfenced) brokers.";
    GlobalPartitions Gauge "kafka_controller_kafkacontroller_globalpartitioncount" []
        "Partitions in the cluster.";
    QuorumLeader Gauge "kafka_server_raftmetrics_current_leader" []
        "Node ID of the active controller, or -1 if it is unknown.";
    QuorumEpoch Gauge "kafka_server_raftmetrics_current_epoch" []
        "The current epoch of the metadata quorum. It increases with every election.";
    CommittedMetadata Gauge "kafka_server_raftmetrics_high_watermark" []
        "Offset of the last committed metadata log entry known to this node.";
    AppliedMetadata Gauge "kafka_server_brokermetadatametrics_last_applied_record_offset" []
        "Offset of the last metadata log entry applied by all cores of this broker. Subtract it from the maximum in the cluster to get the broker's metadata lag.";
    MetadataTimestamp Gauge "kafka_server_brokermetadatametrics_last_applied_record_timestamp" []
        "The last time that this broker was caught up with the active controller, in milliseconds since the Unix \
         epoch.";
    MetadataLag Gauge "kafka_server_brokermetadatametrics_last_applied_record_lag_ms" []
        "Milliseconds since this broker was last caught up with the active controller. Values up to 1,000 are normal, even without metadata changes. The value grows while the broker cannot reach the controller.";
    OfflineDirectories Gauge "kafka_log_logmanager_offlinelogdirectorycount" []
        "Directories that are offline, or reject writes because their disk is full.";
    ProduceRequests Counter "kafka_server_brokertopicmetrics_totalproducerequests" ["topic"]
        "Batches produced to the partitions of a topic.";
    FailedProduceRequests Counter "kafka_server_brokertopicmetrics_failedproducerequests" ["topic"]
        "Batches produced to the partitions of a topic that were rejected.";
    FetchRequests Counter "kafka_server_brokertopicmetrics_totalfetchrequests" ["topic"]
        "Partition reads by Fetch requests.";
    FailedFetchRequests Counter "kafka_server_brokertopicmetrics_failedfetchrequests" ["topic"]
        "Failed partition reads by Fetch requests.";
    ListenerConnections Gauge "kafka_server_socket_server_metrics_connection_count" ["shard"]
        "Open client connections.";
    ListenerAuthenticated Counter "kafka_server_socket_server_metrics_successful_authentication" ["shard"]
        "The same as kafka_server_socketservermetrics_successful_authentication.";
    ListenerUnauthenticated Counter "kafka_server_socket_server_metrics_failed_authentication" ["shard"]
        "The same as kafka_server_socketservermetrics_failed_authentication.";
    NetworkIdle Gauge "kafka_network_socketserver_networkprocessoravgidle_percent" []
        "Fraction of time that the cores were idle, from 0 to 1. Not exported with coreline.poll=dedicated.";
    HandlerIdle Gauge "kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent" []
        "The same value as the network processor idle ratio, because each core handles both network I/O and requests.";
    DiskRead Gauge "kafka_server_kafkaserver_linux_disk_read_bytes" []
        "Bytes that the process has read from disk.";
    DiskWritten Gauge "kafka_server_kafkaserver_linux_disk_write_bytes" []
        "Bytes that the process has written to disk.";
    CommittedOffsets Gauge "kafka_coordinator_group_groupmetadatamanager_numoffsets" ["shard"]
        "Committed offsets of all groups.";
    PreparingGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupspreparingrebalance" ["shard"]
        "Groups in the PreparingRebalance state, waiting for members to join.";
    CompletingGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupscompletingrebalance" ["shard"]
        "Groups in the CompletingRebalance state, waiting for the group leader's assignment.";
    StableGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupsstable" ["shard"]
        "Groups in the Stable state.";
    EmptyGroups Gauge "kafka_coordinator_group_groupmetadatamanager_numgroupsempty" ["shard"]
        "Groups in the Empty state.";
    RequestQueueTimeMs Summary "kafka_network_requestmetrics_requestqueuetimems" ["request" "quantile"]
        "Milliseconds that a request waits behind earlier requests on its connection. Quantiles cover the last 10 to \
         20 seconds.";
    LocalTimeMs Summary "kafka_network_requestmetrics_localtimems" ["request" "quantile"]
        "Milliseconds spent processing a request, including disk reads and writes.";
    RemoteTimeMs Summary "kafka_network_requestmetrics_remotetimems" ["request" "quantile"]
        "Milliseconds that a request is deliberately delayed, waiting for records or for other group members.";
    ResponseQueueTimeMs Summary "kafka_network_requestmetrics_responsequeuetimems" ["request" "quantile"]
        "Milliseconds that a response waits behind earlier responses on its connection.";
    ResponseSendTimeMs Summary "kafka_network_requestmetrics_responsesendtimems" ["request" "quantile"]
        "Milliseconds to write the response to the socket.";
    TotalTimeMs Summary "kafka_network_requestmetrics_totaltimems" ["request" "quantile"]
        "Milliseconds from the last byte of the request to the last byte of the response.";
    Replicas Gauge "kafka_cluster_partition_replicascount" ["topic" "partition"]
        "Replicas of a partition led by this node.";
    InSyncReplicas Gauge "kafka_cluster_partition_insyncreplicascount" ["topic" "partition"]
        "In-sync replicas of a partition led by this node.";
    PartitionUnderReplicated Gauge "kafka_cluster_partition_underreplicated" ["topic" "partition"]
        "1 if the partition is under-replicated.";
    PartitionUnderMinIsr Gauge "kafka_cluster_partition_underminisr" ["topic" "partition"]
        "1 if the ISR of the partition is below min.insync.replicas or min.insync.racks.";
    PartitionAtMinIsr Gauge "kafka_cluster_partition_atminisr" ["topic" "partition"]
        "1 if one replica fewer could bring the ISR below min.insync.replicas or min.insync.racks.";
    PartitionLag Gauge "kafka_server_fetcherlagmetrics_consumerlag" ["topic" "partition"]
        "Lag in records of the slowest follower of a partition led by this node.";
    LogSize Gauge "kafka_log_log_size" ["topic" "partition"]
        "Bytes in the segments of a loaded partition.";
    LogSegments Gauge "kafka_log_log_numlogsegments" ["topic" "partition"]
        "Segments of a loaded partition.";
    LogStartOffset Gauge "kafka_log_log_logstartoffset" ["topic" "partition"]
        "The log start offset of a loaded partition.";
    LogEndOffset Gauge "kafka_log_log_logendoffset" ["topic" "partition"]
        "The log end offset of a loaded partition.";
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
        for family in Family::ALL.iter().filter(|family| family.is_for_kafka_dashboards()) {
            assert!(family.name().starts_with("kafka_"), "{family:?}");
        }
        let mut names = BTreeSet::new();
        for family in Family::ALL {
            let name = family.name();
            assert!(names.insert(name), "{name} twice");
            assert!(name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_'), "{name}");
            let own = ["coreline_", "kafka_", "process_"].iter().any(|prefix| name.starts_with(prefix));
            assert!(own, "{name}");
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
