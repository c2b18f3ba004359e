//! The keys of brokers about listeners, the quorum, replication, logs, coordinators and cores.

use super::{INT_MAX, LONG_MAX, ON_OFF};
use crate::key_definition::Rule::{
    self, Any, AnyOf, AtLeast, Between, GzipLevel, NotEmpty, OneOf, Positive, PositiveOrUnset, Share, SomeOf,
};
use crate::key_definition::Safer::{Higher, Lower, Subset, Word};

const ASSIGNORS: Rule = SomeOf(&[
    "uniform",
    "range",
    "org.apache.kafka.coordinator.group.assignor.UniformAssignor",
    "org.apache.kafka.coordinator.group.assignor.RangeAssignor",
]);

broker_keys! {
    table GENERAL_KEYS;

    /// The ID of this node. It cannot be changed after the data directory is formatted.
    NODE_ID("node.id"): Int = "1", AtLeast(0), Node;
    /// The former name of node.id. Setting both to different values is an error. -1 is the same as not setting it.
    BROKER_ID("broker.id"): Int, AtLeast(-1), Node;
    /// The addresses to listen on, as NAME://host:port. All shards listen on each address, and the kernel distributes
    /// connections among them. An empty host or 0.0.0.0 binds to all interfaces, and port 0 selects a free port.
    LISTENERS("listeners"): List = "PLAINTEXT://127.0.0.1:9092", NotEmpty, Node;
    /// The address of each listener that is advertised to clients, if it differs from listeners. Set it if a listener
    /// binds to all interfaces; otherwise an address of this machine is advertised.
    ADVERTISED_LISTENERS("advertised.listeners"): List, NotEmpty, Node;
    /// The security protocol of each listener, as NAME:PROTOCOL, where PROTOCOL is PLAINTEXT, SSL, SASL_PLAINTEXT or
    /// SASL_SSL. The ssl.* and sasl.* settings apply to all listeners, or to one with the prefix listener.name.NAME.
    LISTENER_SECURITY_PROTOCOL_MAP("listener.security.protocol.map"):
        String = "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT", NotEmpty, Node;
    /// The listener used for communication between brokers. If not set, the first client listener is used or, if that
    /// uses TLS or SASL, the listener named PLAINTEXT.
    INTER_BROKER_LISTENER_NAME("inter.broker.listener.name"): String, NotEmpty, Node;
    /// The name of the inter-broker listener, if inter.broker.listener.name is not set.
    SECURITY_INTER_BROKER_PROTOCOL("security.inter.broker.protocol"):
        String = "PLAINTEXT", OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]), Node;
    /// The names of the controller listeners. Other nodes connect to the first one that also appears in listeners. A
    /// broker without the controller role names the listener of the controllers here, but not in listeners. If empty,
    /// no other node can join this node.
    CONTROLLER_LISTENER_NAMES("controller.listener.names"): List = "", Any, Node;
    /// The roles of this node. A broker stores partitions and serves clients. A controller is a voter in the metadata
    /// quorum, as in KRaft.
    PROCESS_ROLES("process.roles"): List = "broker,controller", SomeOf(&["broker", "controller"]), Node;
    /// The voters of a static controller quorum (at most 5), as id@host:port. Use the same value on all nodes. If it
    /// lists other nodes, format the nodes of a new cluster with coreline storage format. A new node of a running
    /// cluster formats itself, unless it has the lowest id in the list.
    CONTROLLER_QUORUM_VOTERS("controller.quorum.voters"): List = "", Any, Node;
    /// The endpoints used to discover a dynamic controller quorum (KIP-853), as host:port. For the first startup, see
    /// controller.quorum.voters.
    CONTROLLER_QUORUM_BOOTSTRAP_SERVERS("controller.quorum.bootstrap.servers"): List = "", Any, Node;
    /// Whether this controller automatically joins the quorum as a voter once it has caught up. Controllers listed in
    /// controller.quorum.voters always do.
    CONTROLLER_QUORUM_AUTO_JOIN_ENABLE("controller.quorum.auto.join.enable"): Boolean = "false", Any, Node;
    /// The election timeout of the controller quorum. Controllers start an election after 0.75 to 1.5 times this period
    /// without contact with the leader. Use the same value on all controllers.
    CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS("controller.quorum.election.timeout.ms"): Int = "1000", AtLeast(100), Node;
    /// The interval between broker heartbeats. It should be at most half of broker.session.timeout.ms.
    BROKER_HEARTBEAT_INTERVAL_MS("broker.heartbeat.interval.ms"): Int = "2000", AtLeast(1), Node;
    /// A follower that lags behind the leader for longer than this is removed from the ISR.
    REPLICA_LAG_TIME_MAX_MS("replica.lag.time.max.ms"): Long = "30000", AtLeast(1), Cluster;
    /// The maximum time that a leader waits for new records before it responds to a follower. It must not exceed
    /// replica.lag.time.max.ms. The wait is also limited to a quarter of broker.session.timeout.ms.
    REPLICA_FETCH_WAIT_MAX_MS("replica.fetch.wait.max.ms"): Int = "500", AtLeast(1), Node;
    /// The maximum bytes per partition in a response to a follower. The first batch is returned even if it is larger.
    REPLICA_FETCH_MAX_BYTES("replica.fetch.max.bytes"): Int = "1048576", AtLeast(0), Node;
    /// The maximum bytes of all records in a response to a follower. The first batch is returned even if it is larger.
    /// Responses are smaller if a shard has many connections to other brokers; see sizing.md.
    REPLICA_FETCH_RESPONSE_MAX_BYTES("replica.fetch.response.max.bytes"): Int = "10485760", AtLeast(0), Node;
    /// Selects the replica that consumers fetch from. org.apache.kafka.common.replica.RackAwareReplicaSelector selects
    /// one whose broker.rack matches their client.rack (KIP-392). If not set, consumers fetch from the leader. Other
    /// classes are not supported.
    REPLICA_SELECTOR_CLASS("replica.selector.class"): String, Any, Cluster;
    /// Whether leadership automatically returns to the preferred leader of a partition once it is in sync.
    AUTO_LEADER_REBALANCE_ENABLE("auto.leader.rebalance.enable"): Boolean = "true", Any, Cluster;
    /// The interval between checks for partitions that are not led by their preferred leader, if
    /// auto.leader.rebalance.enable is true.
    LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS("leader.imbalance.check.interval.seconds"):
        Long = "300", AtLeast(1), Cluster;
    /// The maximum rate, in bytes per second, at which this broker sends data to out-of-sync followers of the
    /// partitions in leader.replication.throttled.replicas. As in Kafka, it takes effect only if it is set dynamically.
    LEADER_REPLICATION_THROTTLED_RATE("leader.replication.throttled.rate"):
        Long = LONG_MAX, AtLeast(0), Node, dynamic, not_in_file;
    /// The maximum rate, in bytes per second, at which this broker fetches data for its out-of-sync replicas in
    /// follower.replication.throttled.replicas. As in Kafka, it takes effect only if it is set dynamically.
    FOLLOWER_REPLICATION_THROTTLED_RATE("follower.replication.throttled.rate"):
        Long = LONG_MAX, AtLeast(0), Node, dynamic, not_in_file;
    /// The maximum rate, in bytes per second, at which a node copies replicas between its log directories.
    REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND("replica.alter.log.dirs.io.max.bytes.per.second"):
        Long = LONG_MAX, AtLeast(0), Node, dynamic;
    /// The active controller fences a broker that has sent no heartbeat for this long. A fenced broker is not
    /// advertised to clients.
    BROKER_SESSION_TIMEOUT_MS("broker.session.timeout.ms"): Int = "9000", AtLeast(1), Node;
    /// The rack or availability zone of this node, used to place replicas and to fetch from followers.
    BROKER_RACK("broker.rack"): String, Any, Node;
    /// The names of config providers, which resolve variables such as ${env:NAME} in other settings. Set
    /// config.providers.NAME.class to EnvVarConfigProvider, FileConfigProvider or DirectoryConfigProvider in
    /// org.apache.kafka.common.config.provider, and its parameters with config.providers.NAME.param.*.
    CONFIG_PROVIDERS("config.providers"): List = "", Any, Node;
    /// The directories that store partitions, usually one on each disk. At most 256, and none may be inside another.
    LOG_DIRS("log.dirs"): List = "./data", NotEmpty, Node;
    /// The data directory, if log.dirs is not set.
    LOG_DIR("log.dir"): String, NotEmpty, Node;
    /// The directory of the metadata log. By default, it is the first one of log.dirs. The node exits if its disk
    /// fails.
    METADATA_LOG_DIR("metadata.log.dir"): String, Any, Node;
    /// Directories of log.dirs that get no new replicas, or * for all. The replicas that they have stay online.
    CORDONED_LOG_DIRS("cordoned.log.dirs"): List = "", Any, Node, dynamic;
    /// The default number of partitions of a new topic.
    NUM_PARTITIONS("num.partitions"): Int = "1", AtLeast(1), Cluster;
    /// The default replication factor of a new topic. Unless it is set, a cluster with fewer than 3 brokers places one
    /// replica on each broker.
    DEFAULT_REPLICATION_FACTOR("default.replication.factor"):
        Int = "3", AtLeast(1), Cluster, dynamic, only_for_all_brokers, safer(Higher);
    /// The minimum number of in-sync replicas required to accept a write with acks=all. The effective value is capped
    /// at the replication factor of the partition. Unless it is set, it is 2 for a topic with at least 3 replicas that
    /// was created after version 0.5.0.
    MIN_INSYNC_REPLICAS("min.insync.replicas"): Int = "1", AtLeast(1), Cluster, dynamic, safer(Higher);
    /// Whether a replica that is not in the ISR may be elected leader as a last resort. This can lose acknowledged
    /// records.
    UNCLEAN_LEADER_ELECTION_ENABLE("unclean.leader.election.enable"):
        Boolean = "false", Any, Cluster, dynamic, safer(Word("false"));
    /// Whether a topic is created automatically when a client requests its metadata and allows automatic creation.
    AUTO_CREATE_TOPICS_ENABLE("auto.create.topics.enable"):
        Boolean = "true", Any, Cluster, dynamic, only_for_all_brokers;
    /// Whether topics can be deleted.
    DELETE_TOPIC_ENABLE("delete.topic.enable"): Boolean = "true", Any, Cluster;
    /// The maximum size of one record of a compressed batch, after decompression. Larger records are rejected with
    /// INVALID_RECORD. Any value below the default makes the broker decompress every produced batch. Stored records are
    /// not checked.
    MAX_DECOMPRESSED_MESSAGE_BYTES("max.decompressed.message.bytes"):
        Int = "2147483639", Between(1, 2_147_483_639), Cluster, dynamic;
    /// The default maximum size of a record batch, in bytes after compression.
    MESSAGE_MAX_BYTES("message.max.bytes"): Int = "1048588", AtLeast(0), Cluster, dynamic;
    /// The compression codec of stored batches. producer retains the codec set by the producer. With any other value,
    /// helper threads recompress batches that use a different codec.
    COMPRESSION_TYPE("compression.type"):
        String = "producer", OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Cluster, dynamic;
    /// Compression level with compression.type=gzip; -1 is gzip's default.
    COMPRESSION_GZIP_LEVEL("compression.gzip.level"): Int = "-1", GzipLevel, Cluster, dynamic;
    /// Compression level with compression.type=lz4. As in Kafka, 9 (the default) means the fast encoder; all other
    /// levels from 3 on mean the high-compression encoder.
    COMPRESSION_LZ4_LEVEL("compression.lz4.level"): Int = "9", Between(1, 17), Cluster, dynamic;
    /// Compression level with compression.type=zstd.
    COMPRESSION_ZSTD_LEVEL("compression.zstd.level"): Int = "3", Between(-131_072, 22), Cluster, dynamic;
    /// The maximum size of a request in bytes. The broker closes a connection that sends a larger request.
    SOCKET_REQUEST_MAX_BYTES("socket.request.max.bytes"): Int = "104857600", AtLeast(1), Node;
    /// The maximum number of pending connections that the kernel queues on a listening socket.
    SOCKET_LISTEN_BACKLOG_SIZE("socket.listen.backlog.size"): Int = "1024", AtLeast(1), Node;
    /// The maximum number of client connections. At the limit, new connections wait, except on the inter-broker
    /// listener if clients use a different one. Use listener.name.NAME.max.connections to limit a single listener.
    MAX_CONNECTIONS("max.connections"): Int = INT_MAX, AtLeast(0), Node, limit_of_listeners;
    /// Connections that are idle for this long are closed. It also limits how long a fetch waits. A negative value
    /// disables the timeout.
    CONNECTIONS_MAX_IDLE_MS("connections.max.idle.ms"): Long = "600000", Any, Node;
    /// The maximum bytes of requests held in memory by all shards together. At the limit, a request is not read until
    /// memory is available; other requests are not delayed. With -1, the limit is computed at startup, up to 128 MiB
    /// per shard (see tuning.md).
    QUEUED_MAX_REQUEST_BYTES("queued.max.request.bytes"): Long = "-1", PositiveOrUnset, Node;
    /// The maximum bytes returned for a fetch request. At least one batch is always returned.
    FETCH_MAX_BYTES("fetch.max.bytes"): Int = "57671680", AtLeast(1024), Node;
    /// The maximum number of incremental fetch sessions of all shards together (KIP-227).
    MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS("max.incremental.fetch.session.cache.slots"):
        Int = "1000", AtLeast(0), Node;
    /// The state of a producer ID expires in a partition that the producer has not written to for this long (KIP-98).
    PRODUCER_ID_EXPIRATION_MS("producer.id.expiration.ms"): Int = "86400000", AtLeast(1), Cluster;
    /// The interval at which expired producer IDs are removed.
    PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS("producer.id.expiration.check.interval.ms"):
        Int = "600000", AtLeast(1), Node;
    /// While the partitions of a node remember more producer IDs than this, requests for new ones are delayed. -1 means
    /// as many as fit into 1/16 of the memory.
    PRODUCER_STATES_MAX("coreline.producer.states.max"): Long = "-1", AtLeast(-1), Node;
    /// With less free space than this, a log directory rejects the records of producers; with less than half of it,
    /// also those of leaders. -1 means 2 % of the disk, but at most 2 GiB, and at most half of
    /// coreline.topic.trash.min.free.percent. 0 disables the reserve.
    DISK_RESERVE_BYTES("coreline.disk.reserve.bytes"): Long = "-1", AtLeast(-1), Node;
    /// The interval at which a broker verifies the checksums of all its segments. 0 disables this.
    SCRUB_INTERVAL_MS("coreline.scrub.interval.ms"): Long = "604800000", AtLeast(0), Node;
    /// The cleanup policy. delete: old segments are deleted by age and size. compact: the latest record of each key is
    /// retained. If empty, records are never removed.
    LOG_CLEANUP_POLICY("log.cleanup.policy"):
        List = "delete", AnyOf(&["compact", "delete"]), Cluster, dynamic, safer(Subset), unordered(",");
    /// The minimum ratio of uncompacted bytes to all bytes at which a partition becomes eligible for compaction.
    LOG_CLEANER_MIN_CLEANABLE_RATIO("log.cleaner.min.cleanable.ratio"): Double = "0.5", Share, Cluster, dynamic;
    /// The minimum time that a record remains uncompacted.
    LOG_CLEANER_MIN_COMPACTION_LAG_MS("log.cleaner.min.compaction.lag.ms"):
        Long = "0", AtLeast(0), Cluster, dynamic, safer(Higher);
    /// The maximum time that a record remains ineligible for compaction, regardless of the dirty ratio. The active
    /// segment is rolled in time to meet this limit.
    LOG_CLEANER_MAX_COMPACTION_LAG_MS("log.cleaner.max.compaction.lag.ms"):
        Long = LONG_MAX, AtLeast(1), Cluster, dynamic;
    /// How long tombstones are retained after they are first compacted.
    LOG_CLEANER_DELETE_RETENTION_MS("log.cleaner.delete.retention.ms"):
        Long = "86400000", AtLeast(0), Cluster, dynamic, safer(Higher);
    /// The interval between checks for partitions to compact.
    LOG_CLEANER_BACKOFF_MS("log.cleaner.backoff.ms"): Long = "15000", AtLeast(0), Node, dynamic;
    /// The memory, in bytes, used to deduplicate keys during compaction. All shards share it, and one compaction may
    /// borrow all of it. Each key takes 24 bytes, and a partition with more keys than fit is compacted in several
    /// passes. If not set, it is 1/16 of the memory available to the process, up to the default, and a node with more
    /// memory has up to 4 such buffers.
    LOG_CLEANER_DEDUPE_BUFFER_SIZE("log.cleaner.dedupe.buffer.size"): Long = "134217728", AtLeast(0), Node, dynamic;
    /// The memory, in bytes, of the I/O buffers of each running compaction. Half is used for reading and half for
    /// writing.
    LOG_CLEANER_IO_BUFFER_SIZE("log.cleaner.io.buffer.size"): Int = "524288", AtLeast(0), Node, dynamic;
    /// The maximum load factor of the deduplication buffer (log.cleaner.dedupe.buffer.size).
    LOG_CLEANER_IO_BUFFER_LOAD_FACTOR("log.cleaner.io.buffer.load.factor"): Double = "0.9", Share, Node, dynamic;
    /// The maximum rate, in bytes per second, of compaction reads and writes on all shards together.
    LOG_CLEANER_IO_MAX_BYTES_PER_SECOND("log.cleaner.io.max.bytes.per.second"):
        Double = "1.7976931348623157E308", Positive, Node, dynamic;
    /// The retention time. A segment is deleted when its newest record is older than this. If not set,
    /// log.retention.minutes is used. -1 means no time limit.
    LOG_RETENTION_MS("log.retention.ms"): Long, PositiveOrUnset, Cluster, dynamic, safer(Higher);
    /// The retention time in minutes. If not set, log.retention.hours is used.
    LOG_RETENTION_MINUTES("log.retention.minutes"): Int, PositiveOrUnset, Cluster;
    /// The retention time in hours.
    LOG_RETENTION_HOURS("log.retention.hours"): Int = "168", PositiveOrUnset, Cluster;
    /// The retention size of a partition. Old segments are deleted as long as at least this many bytes remain. -1 means
    /// no size limit.
    LOG_RETENTION_BYTES("log.retention.bytes"): Long = "-1", Any, Cluster, dynamic, safer(Higher);
    /// How long the segments of a tiered topic stay on the local disk; -2 uses retention.ms. A segment is never deleted
    /// before it is uploaded.
    LOG_LOCAL_RETENTION_MS("log.local.retention.ms"): Long = "-2", AtLeast(-2), Cluster, dynamic;
    /// How many bytes of each partition of a tiered topic stay on the local disk; -2 uses retention.bytes. A segment is
    /// never deleted before it is uploaded.
    LOG_LOCAL_RETENTION_BYTES("log.local.retention.bytes"): Long = "-2", AtLeast(-2), Cluster, dynamic;
    /// The interval between checks for segments to delete.
    LOG_RETENTION_CHECK_INTERVAL_MS("log.retention.check.interval.ms"): Long = "300000", AtLeast(1), Node;
    /// The delay before the files of a deleted segment are removed from the file system.
    LOG_SEGMENT_DELETE_DELAY_MS("log.segment.delete.delay.ms"): Long = "60000", AtLeast(0), Cluster, dynamic;
    /// The maximum jitter subtracted from log.roll.ms. If not set, log.roll.jitter.hours is used.
    LOG_ROLL_JITTER_MS("log.roll.jitter.ms"): Long, AtLeast(0), Cluster, dynamic;
    /// The maximum jitter subtracted from the segment roll time, in hours.
    LOG_ROLL_JITTER_HOURS("log.roll.jitter.hours"): Int = "0", AtLeast(0), Cluster;
    /// The size at which a new segment is rolled.
    LOG_SEGMENT_BYTES("log.segment.bytes"): Int = "1073741824", AtLeast(1 << 20), Cluster, dynamic;
    /// The age of the active segment at which a new segment is rolled. If not set, log.roll.hours is used.
    LOG_ROLL_MS("log.roll.ms"): Long, AtLeast(1), Cluster, dynamic;
    /// The age of the active segment at which a new segment is rolled, in hours.
    LOG_ROLL_HOURS("log.roll.hours"): Int = "168", AtLeast(1), Cluster;
    /// The number of bytes of a segment between entries in its offset index.
    LOG_INDEX_INTERVAL_BYTES("log.index.interval.bytes"): Int = "4096", AtLeast(0), Cluster, dynamic;
    /// The maximum size of a segment index. A new segment is rolled when an index is full.
    LOG_INDEX_SIZE_MAX_BYTES("log.index.size.max.bytes"): Int = "10485760", AtLeast(4), Cluster, dynamic;
    /// Whether to preallocate disk space for a whole segment when it is created. Unused space is released when the
    /// segment is rolled.
    LOG_PREALLOCATE("log.preallocate"): Boolean = "false", Any, Node, dynamic;
    /// The timestamp type of records. CreateTime is set by the producer. LogAppendTime is the time at which the broker
    /// appends the record.
    LOG_MESSAGE_TIMESTAMP_TYPE("log.message.timestamp.type"):
        String = "CreateTime", OneOf(&["CreateTime", "LogAppendTime"]), Cluster, dynamic;
    /// The maximum time by which a record timestamp may be earlier than the broker's clock.
    LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS("log.message.timestamp.before.max.ms"):
        Long = LONG_MAX, AtLeast(0), Cluster, dynamic;
    /// The maximum time by which a record timestamp may be later than the broker's clock.
    LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS("log.message.timestamp.after.max.ms"):
        Long = "3600000", AtLeast(0), Cluster, dynamic;
    /// With coreline.durability=written, the number of records after which an fsync is forced.
    LOG_FLUSH_INTERVAL_MESSAGES("log.flush.interval.messages"):
        Long = LONG_MAX, AtLeast(1), Cluster, dynamic, safer(Lower);
    /// With coreline.durability=written, the time in milliseconds after which an fsync is forced.
    LOG_FLUSH_INTERVAL_MS("log.flush.interval.ms"): Long, AtLeast(0), Cluster, dynamic, safer(Lower);
    /// The number of partitions that __consumer_offsets is created with. Groups are distributed among them.
    OFFSETS_TOPIC_NUM_PARTITIONS("offsets.topic.num.partitions"): Int = "50", AtLeast(1), Cluster;
    /// The replication factor of __consumer_offsets. A cluster with fewer brokers places one replica on each broker,
    /// and adds replicas as it grows.
    OFFSETS_TOPIC_REPLICATION_FACTOR("offsets.topic.replication.factor"):
        Short = "3", AtLeast(1), Cluster, dynamic, only_for_all_brokers, safer(Higher);
    /// The segment size that __consumer_offsets is created with. Small segments speed up compaction and loading.
    OFFSETS_TOPIC_SEGMENT_BYTES("offsets.topic.segment.bytes"): Int = "104857600", AtLeast(1 << 20), Cluster;
    /// The number of partitions that __transaction_state is created with. Transactional IDs are distributed among them.
    TRANSACTION_STATE_LOG_NUM_PARTITIONS("transaction.state.log.num.partitions"): Int = "50", AtLeast(1), Cluster;
    /// The replication factor of __transaction_state. A cluster with fewer brokers places one replica on each broker,
    /// and adds replicas as it grows.
    TRANSACTION_STATE_LOG_REPLICATION_FACTOR("transaction.state.log.replication.factor"):
        Short = "3", AtLeast(1), Cluster, dynamic, only_for_all_brokers, safer(Higher);
    /// The value of min.insync.replicas that __transaction_state is created with.
    TRANSACTION_STATE_LOG_MIN_ISR("transaction.state.log.min.isr"):
        Int = "2", AtLeast(1), Cluster, dynamic, only_for_all_brokers, safer(Higher);
    /// The segment size that __transaction_state is created with. Small segments speed up compaction and loading.
    TRANSACTION_STATE_LOG_SEGMENT_BYTES("transaction.state.log.segment.bytes"):
        Int = "104857600", AtLeast(1 << 20), Cluster;
    /// The read size in bytes when a transaction coordinator loads its state. A larger batch is still read in full.
    TRANSACTION_STATE_LOG_LOAD_BUFFER_SIZE("transaction.state.log.load.buffer.size"): Int = "5242880", AtLeast(1), Node;
    /// Whether the leader verifies with the coordinator that a partition was added to a transaction before it accepts
    /// the first batch (KIP-890). This applies to clients that add partitions explicitly. Without verification, a late
    /// batch can cause a hanging transaction.
    TRANSACTION_PARTITION_VERIFICATION_ENABLE("transaction.partition.verification.enable"):
        Boolean = "true", Any, Cluster, dynamic;
    /// The maximum transaction timeout that a producer may request.
    TRANSACTION_MAX_TIMEOUT_MS("transaction.max.timeout.ms"): Int = "900000", AtLeast(1), Cluster;
    /// A transactional ID expires when it has not been used for this long.
    TRANSACTIONAL_ID_EXPIRATION_MS("transactional.id.expiration.ms"): Int = "604800000", AtLeast(1), Cluster;
    /// The interval between checks for expired transactional IDs.
    TRANSACTION_REMOVE_EXPIRED_TRANSACTION_CLEANUP_INTERVAL_MS("transaction.remove.expired.transaction.cleanup.interval.ms"):
        Int = "3600000", AtLeast(1), Node;
    /// The read size in bytes when a group coordinator loads its state. A larger batch is still read in full.
    OFFSETS_LOAD_BUFFER_SIZE("offsets.load.buffer.size"): Int = "5242880", AtLeast(1), Node;
    /// The maximum size of the metadata of an offset commit.
    OFFSET_METADATA_MAX_BYTES("offset.metadata.max.bytes"): Int = "4096", AtLeast(0), Cluster;
    /// How long committed offsets are retained after the group becomes empty, or after the commit if no member
    /// subscribes to the topic.
    OFFSETS_RETENTION_MINUTES("offsets.retention.minutes"): Int = "10080", AtLeast(1), Cluster, safer(Higher);
    /// The interval between checks for expired offsets.
    OFFSETS_RETENTION_CHECK_INTERVAL_MS("offsets.retention.check.interval.ms"): Long = "600000", AtLeast(1), Node;
    /// The minimum session timeout that a member of a classic group may request.
    GROUP_MIN_SESSION_TIMEOUT_MS("group.min.session.timeout.ms"): Int = "6000", AtLeast(0), Cluster;
    /// The maximum session timeout that a member of a classic group may request.
    GROUP_MAX_SESSION_TIMEOUT_MS("group.max.session.timeout.ms"): Int = "1800000", AtLeast(0), Cluster;
    /// How long the coordinator waits for more members to join a new classic group before the first rebalance.
    GROUP_INITIAL_REBALANCE_DELAY_MS("group.initial.rebalance.delay.ms"): Int = "3000", AtLeast(0), Cluster;
    /// The maximum number of members of a classic group.
    GROUP_MAX_SIZE("group.max.size"): Int = INT_MAX, AtLeast(1), Cluster;
    /// The session timeout of consumer groups. A member that sends no heartbeat for this long is removed from its
    /// group.
    GROUP_CONSUMER_SESSION_TIMEOUT_MS("group.consumer.session.timeout.ms"): Int = "45000", AtLeast(1), Cluster;
    /// The heartbeat interval of consumer group members.
    GROUP_CONSUMER_HEARTBEAT_INTERVAL_MS("group.consumer.heartbeat.interval.ms"): Int = "5000", AtLeast(1), Cluster;
    /// The minimum session timeout of a consumer group.
    GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS("group.consumer.min.session.timeout.ms"): Int = "45000", AtLeast(1), Cluster;
    /// The maximum session timeout of a consumer group.
    GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS("group.consumer.max.session.timeout.ms"): Int = "60000", AtLeast(1), Cluster;
    /// The minimum heartbeat interval of a consumer group.
    GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS("group.consumer.min.heartbeat.interval.ms"):
        Int = "5000", AtLeast(1), Cluster;
    /// The maximum heartbeat interval of a consumer group.
    GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS("group.consumer.max.heartbeat.interval.ms"):
        Int = "15000", AtLeast(1), Cluster;
    /// Which online migrations a non-empty group allows. upgrade: from the classic to the consumer protocol. downgrade:
    /// from the consumer to the classic protocol. bidirectional: both. disabled: neither.
    GROUP_CONSUMER_MIGRATION_POLICY("group.consumer.migration.policy"):
        String = "bidirectional", OneOf(&["bidirectional", "upgrade", "downgrade", "disabled"]), Cluster;
    /// The maximum number of members of a consumer group.
    GROUP_CONSUMER_MAX_SIZE("group.consumer.max.size"): Int = INT_MAX, AtLeast(1), Cluster;
    /// The server-side assignors for consumer groups. The first one is the default.
    GROUP_CONSUMER_ASSIGNORS("group.consumer.assignors"): List = "uniform,range", ASSIGNORS, Cluster;
    /// The interval at which subscribed regular expressions are matched against new topics.
    GROUP_CONSUMER_REGEX_REFRESH_INTERVAL_MS("group.consumer.regex.refresh.interval.ms"):
        Int = "600000", AtLeast(10_000), Cluster;
    /// The CPU cores to run on, with one shard per core: all, a count, or a list such as 0,2,4-7. A single number is a
    /// count, so add a trailing comma to select one core (0,). A count takes physical cores before hyper-threads. A
    /// controller without the broker role uses one core.
    CORES("coreline.cores"): String = "all", NotEmpty, Node;
    /// For tests only: the number of shards, which may exceed the number of cores. Shards that share a core wait for
    /// each other, which increases latency.
    TEST_SHARDS("coreline.test.shards"): Int, Between(1, 1024), Node;
    /// Advertises each core to clients as a separate broker, so that no request crosses cores. Core n listens on this
    /// port + n and, on node 1, has the broker ID 1 + 1000n. Disabled if not set. Not supported in multi-node clusters;
    /// see cores.md for other limitations.
    CORE_PORT("coreline.core.port"): Int, Between(1, 65_535), Node;
    /// Whether a connection is moved to the core that owns nearly all of the partitions it uses, or, if it uses several
    /// cores, to one with little load. The move is transparent to clients.
    STEERING("coreline.steering"): String = "on", ON_OFF, Node;
    /// Whether partitions are moved from busy cores to other cores, one at a time. With auto, a core must be at least
    /// 25 % busy; with on, 1 %. Requests for a partition wait while it moves. See cores.md.
    BALANCE("coreline.balance"): String = "auto", OneOf(&["auto", "on", "off"]), Node;
    /// The interval between load measurements of coreline.balance. Partitions are moved off a core that was busy in 6
    /// consecutive measurements, and are not moved again for 60 measurements.
    BALANCE_INTERVAL_MS("coreline.balance.interval.ms"): Long = "10000", Between(100, 3_600_000), Node;
    /// The file I/O backend. io_uring: startup fails if io_uring is unavailable. epoll: helper threads perform file
    /// I/O, which uses more CPU. auto: io_uring if it is available, otherwise epoll. See platforms.md.
    IO_BACKEND("coreline.io.backend"): String = "auto", OneOf(&["auto", "io_uring", "epoll"]), Node;
    /// Whether an idle core busy-polls for work. never: it sleeps immediately. adaptive: it first polls for up to 50 µs
    /// if recent waits were short. dedicated: it polls continuously, which suits cores that run nothing else. See
    /// tuning.md.
    POLL("coreline.poll"): String = "never", OneOf(&["adaptive", "never", "dedicated"]), Node;
    /// When a write is acknowledged. durable: after it is written and synced to disk (fsync). written: after it is
    /// written with direct I/O, without fsync.
    DURABILITY("coreline.durability"):
        String = "durable", OneOf(&["durable", "written"]), Cluster, dynamic, safer(Word("durable"));
    /// Whether to reject records whose key is neither null nor prefixed with the ID of a schema registered for the
    /// subject TOPIC-key.
    KEY_SCHEMA_VALIDATION("coreline.key.schema.validation"): Boolean = "false", Any, Cluster, dynamic;
    /// Whether to reject records whose value is neither null nor prefixed with the ID of a schema registered for the
    /// subject TOPIC-value.
    VALUE_SCHEMA_VALIDATION("coreline.value.schema.validation"): Boolean = "false", Any, Cluster, dynamic;
    /// The size of each shard's journal (write-ahead log). The journal is replayed at startup, so its size bounds the
    /// recovery time. While tens of thousands of partitions are being flushed, it may grow by 4 KiB per partition. If
    /// not set, the journals of a node with more than 32 shards share 8 GiB, with at least 32 MiB each.
    JOURNAL_BYTES("coreline.journal.bytes"): Long = "268435456", AtLeast(16 << 20), Node;
    /// The target for the startup time after a crash. Each shard limits the length of its journal accordingly, based on
    /// the speed of the last startup and the number of partitions.
    RECOVERY_MAX_MS("coreline.recovery.max.ms"): Long = "1000", AtLeast(100), Node;
    /// A follower or disk is considered stalled if its latency exceeds this threshold and is several times that of the
    /// other nodes. The broker is then removed from the ISR or loses leadership. Increase it if one replica is much
    /// farther away than the others. Use the same value on all nodes.
    STALL_THRESHOLD_MS("coreline.stall.threshold.ms"): Int = "250", AtLeast(50), Node;
    /// The maximum time, in microseconds, that a group commit waits for more records; 0 disables the wait. The wait
    /// saves CPU time and fsyncs, and increases latency. It applies only while small requests arrive faster than the
    /// disk can sync them, and lasts at most 4 times as long as a group commit.
    COMMIT_PAUSE_MAX_US("coreline.commit.pause.max.us"): Int = "0", AtLeast(0), Node;
    /// The objective for the p99 latency of Produce requests of light clients; 0 for none. The broker throttles the
    /// heaviest producers as far as necessary to meet it (see fair-share.md).
    LATENCY_OBJECTIVE_MS("coreline.latency.objective.ms"): Int = "0", AtLeast(0), Node;
    /// Whether a new journal is written once after startup, if the disk has 16 times its size free. Otherwise, p99
    /// latency is higher until records have filled the journal once.
    JOURNAL_PREALLOCATE("coreline.journal.preallocate"): String = "on", ON_OFF, Node;
    /// Whether large plaintext responses are sent with MSG_ZEROCOPY or vmsplice. With auto, a connection stops using
    /// MSG_ZEROCOPY if the kernel reports that it had to copy, as it does for clients on the same machine.
    SOCKET_ZEROCOPY("coreline.socket.zerocopy"): String = "auto", OneOf(&["auto", "always", "off"]), Node;
    /// The size of each shard's cache of recent records, which serves consumers with little lag. If not set, it is
    /// computed at startup, and records from disk that several readers need may take more (see tuning.md). Memory above
    /// 64 MiB is released when other processes need it.
    CACHE_BYTES("coreline.cache.bytes"): Long = "67108864", AtLeast(1 << 20), Node;
    /// The memory of each shard for records that are in the journal but not yet flushed to their segments. Writes wait
    /// when the limit is reached. If not set, it is computed at startup, up to the default (see tuning.md).
    UNFLUSHED_BYTES("coreline.unflushed.bytes"): Long = "134217728", AtLeast(16 << 20), Node;
    /// The maximum number of files that each shard keeps open. It does not limit the number of partitions.
    OPEN_FILES("coreline.open.files"): Int = "4096", AtLeast(16), Node;
    /// Whether to measure the duration of each stage of a request, for coreline latency and the latency metrics.
    LATENCY("coreline.latency"): String = "on", ON_OFF, Node;
    /// Deprecated, and without effect: the code of the binary is not remapped to huge pages.
    HUGE_CODE("coreline.huge.code"): String = "off", ON_OFF, Node;
    /// The address of the metrics endpoint (GET /metrics, OpenMetrics format), as host:port. Port 0 selects a free
    /// port. Disabled if empty. Where clients must authenticate, the series of topics and groups need
    /// coreline.metrics.token.
    METRICS_LISTENER("coreline.metrics.listener"): String = "", Any, Node;
    /// The maximum number of topics with their own series, selected in name order. The remaining topics are aggregated
    /// as topic (others).
    METRICS_TOPICS_MAX("coreline.metrics.topics.max"): Int = "1000", AtLeast(0), Node;
    /// The maximum number of partitions with their own series under Kafka's metric names, selected in topic name order.
    /// The remaining partitions are aggregated as topic (others).
    METRICS_PARTITIONS_MAX("coreline.metrics.partitions.max"): Int = "1000", AtLeast(0), Node;
    /// Whether to export the metrics that exist only for compatibility with Kafka dashboards and alert rules. See
    /// metrics.md.
    METRICS_KAFKA_NAMES("coreline.metrics.kafka.names"): String = "on", ON_OFF, Node;
}
