//! The keys of the balancer, client metrics, racks, the trash, tiered storage, backups, mirrors and new clusters.

use super::{LONG_MAX, ON_OFF};
use crate::key_definition::Rule::{Any, AtLeast, Between, Paths};
use crate::key_definition::Safer::Higher;

broker_keys! {
    table BALANCE_KEYS;

    /// Whether replicas and leaders are moved between brokers automatically: to even out the load, to relieve a disk
    /// that is filling up, and to replace the replicas of a failed broker or disk. Use the same value on all nodes. See
    /// balancing.md.
    CLUSTER_BALANCE("coreline.cluster.balance"): String = "off", ON_OFF, Cluster, dynamic;
    /// The interval between two measurements of the balancer. Automatic balancing starts after 2 consecutive
    /// measurements have found an imbalance.
    CLUSTER_BALANCE_INTERVAL_MS("coreline.cluster.balance.interval.ms"):
        Long = "30000", Between(100, 86_400_000), Cluster, dynamic;
    /// With coreline.cluster.balance=on, how long a broker may be fenced, keep restarting or have an offline disk
    /// before the affected replicas are re-created on other brokers. It does not apply to brokers in maintenance.
    CLUSTER_BALANCE_REPAIR_MS("coreline.cluster.balance.repair.ms"): Long = "900000", AtLeast(1000), Cluster, dynamic;
    /// The disk usage above which the balancer moves replicas off a disk, until the usage is 10 points lower. Usage is
    /// the size of the logs, as a percentage of that size plus the free space.
    CLUSTER_BALANCE_DISK_PERCENT("coreline.cluster.balance.disk.percent"):
        Int = "80", Between(20, 99), Cluster, dynamic;
    /// The p99 latency of producers that balancing and decommissioning may cause, as a percentage of their p99 without
    /// moves. Copies are slowed down to keep it. Repairs and the relief of a disk are not slowed down.
    CLUSTER_BALANCE_LATENCY_PERCENT("coreline.cluster.balance.latency.percent"):
        Int = "200", Between(110, 100_000), Cluster, dynamic;
    /// Topics that the balancer does not move to even out the cluster. A name that ends in * stands for all names with
    /// that prefix. Repairs, decommissioning and the relief of a disk still move them.
    CLUSTER_BALANCE_EXCLUDE_TOPICS("coreline.cluster.balance.exclude.topics"): List = "", Any, Cluster, dynamic;
}

broker_keys! {
    table TELEMETRY_KEYS;

    /// The maximum size of the metrics that a client pushes at once, both before and after decompression. Values above
    /// 4 MiB count as 4 MiB.
    TELEMETRY_MAX_BYTES("telemetry.max.bytes"): Int = "1048576", AtLeast(1), Node;
    /// The URL to which the metrics of clients are forwarded with OTLP over HTTP, such as
    /// http://collector:4318/v1/metrics. See client-metrics.md.
    TELEMETRY_OTLP_ENDPOINT("coreline.telemetry.otlp.endpoint"): String, Any, Node;
    /// The value of the Authorization header of requests to coreline.telemetry.otlp.endpoint.
    TELEMETRY_OTLP_AUTHORIZATION("coreline.telemetry.otlp.authorization"): Password, Any, Node;
    /// A PEM file with the CA certificates for coreline.telemetry.otlp.endpoint. By default, those of the system are
    /// used.
    TELEMETRY_OTLP_CA_FILE("coreline.telemetry.otlp.ca.file"): String, Any, Node;
}

broker_keys! {
    table RACK_KEYS;

    /// The minimum number of racks (broker.rack) that must have an in-sync replica to accept a write with acks=all. It
    /// is not capped at the replication factor: a partition with replicas in fewer racks rejects such writes. See
    /// racks.md.
    MIN_INSYNC_RACKS("min.insync.racks"): Int = "1", AtLeast(1), Cluster, dynamic, safer(Higher);
    /// An upper limit for the min.insync.racks of all topics, to accept writes during the outage of a site. It takes
    /// effect only as a dynamic default of the cluster.
    MIN_INSYNC_RACKS_CAP("coreline.min.insync.racks.cap"): Int, AtLeast(1), Cluster, dynamic, not_in_file;
    /// The racks in which leaders should be, in order of preference. Empty means no preference.
    LEADER_RACKS("coreline.leader.racks"): List = "", Any, Cluster, dynamic;
    /// Whether the last in-sync replica outside the leader's rack stays in the ISR when it is stalled or its disk is
    /// full. If false, it is removed early like any other: writes do not wait for it, but are then stored in one rack
    /// only.
    STALL_KEEP_RACKS("coreline.stall.keep.racks"): Boolean = "true", Any, Cluster, dynamic;
}

broker_keys! {
    table TRASH_KEYS;

    /// How long a deleted topic stays in the trash, from which coreline topic undelete brings it back. The value at the
    /// time of the deletion applies. 0 disables the trash.
    TOPIC_TRASH_MS("coreline.topic.trash.ms"): Long = "0", AtLeast(0), Cluster, dynamic;
    /// While a log directory has less free space than this, topics that take space in it are purged from the trash, the
    /// largest first. 0 disables this.
    TOPIC_TRASH_MIN_FREE_PERCENT("coreline.topic.trash.min.free.percent"):
        Int = "5", Between(0, 100), Cluster, dynamic, only_for_all_brokers;
}

broker_keys! {
    table TIERING_KEYS;

    /// A closed segment is uploaded once its newest record is this old, or remote.copy.lag.bytes is reached. 0 uploads
    /// it at once, and -1 uses the local retention time.
    LOG_REMOTE_COPY_LAG_MS("log.remote.copy.lag.ms"): Long = "0", AtLeast(-1), Cluster, dynamic;
    /// A closed segment is uploaded once this many bytes follow it, or remote.copy.lag.ms is reached. 0 uploads it at
    /// once, and -1 uses the local retention size.
    LOG_REMOTE_COPY_LAG_BYTES("log.remote.copy.lag.bytes"): Long = "-1", AtLeast(-1), Cluster, dynamic;
    /// Whether an empty follower of a tiered partition begins after the last uploaded record, instead of copying all
    /// local records of the leader. The value at the leader applies.
    FOLLOWER_FETCH_LAST_TIERED_OFFSET_ENABLE("follower.fetch.last.tiered.offset.enable"):
        Boolean = "false", Any, Cluster, dynamic;
    /// The object store for tiered storage: s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or
    /// file:///directory. It must be the same on all brokers. If not set, tiered storage is off.
    REMOTE_STORAGE_URL("coreline.remote.storage.url"): String, Any, Backups;
    /// Kafka's switch for tiered storage. It need not be set: coreline.remote.storage.url enables tiered storage. A
    /// broker does not start if the two settings contradict each other.
    REMOTE_LOG_STORAGE_SYSTEM_ENABLE("remote.log.storage.system.enable"): Boolean = "false", Any, Node;
    /// The http:// or https:// address of an object store other than the cloud provider's own, such as an S3-compatible
    /// server.
    REMOTE_STORAGE_ENDPOINT("coreline.remote.storage.endpoint"): String, Any, Node;
    /// The region of the S3 bucket.
    REMOTE_STORAGE_REGION("coreline.remote.storage.region"): String = "us-east-1", Any, Node;
    /// The access key id for S3, or the name of the storage account for Azure.
    REMOTE_STORAGE_ACCESS_KEY_ID("coreline.remote.storage.access.key.id"): String, Any, Node;
    /// The secret access key for S3, or the account key for Azure.
    REMOTE_STORAGE_SECRET_ACCESS_KEY("coreline.remote.storage.secret.access.key"): Password, Any, Node;
    /// The session token for S3, if the access key is a temporary one.
    REMOTE_STORAGE_SESSION_TOKEN("coreline.remote.storage.session.token"): Password, Any, Node;
    /// A file in the format of ~/.aws/credentials, whose default profile is used for S3 instead of the access key
    /// settings. Changes take effect within a second.
    REMOTE_STORAGE_CREDENTIALS_FILE("coreline.remote.storage.credentials.file"): String, Any, Node;
    /// The id or ARN of the KMS key with which S3 encrypts new objects (SSE-KMS). If not set, the bucket's default
    /// encryption applies.
    REMOTE_STORAGE_SSE_KMS_KEY_ID("coreline.remote.storage.sse.kms.key.id"): String, Any, Node;
    /// Whether the name of an S3 bucket is sent in the path. If false, it is put in front of the endpoint's host name
    /// (virtual-hosted style).
    REMOTE_STORAGE_PATH_STYLE_ACCESS("coreline.remote.storage.path.style.access"): Boolean = "true", Any, Node;
    /// Whether writes to S3 have the header x-amz-checksum-sha256, which Object Lock requires. A node omits the header
    /// by itself if the server rejects it.
    REMOTE_STORAGE_CHECKSUM_ENABLE("coreline.remote.storage.checksum.enable"): Boolean = "true", Any, Node;
    /// The HTTP proxy for the object store, as http://host:port or http://user:password@host:port. Instance-metadata
    /// services are reached without it.
    REMOTE_STORAGE_PROXY_URL("coreline.remote.storage.proxy.url"): Password, Any, Node;
    /// The JSON key file of the service account for Google Cloud Storage.
    REMOTE_STORAGE_SERVICE_ACCOUNT_FILE("coreline.remote.storage.service.account.file"): String, Any, Node;
    /// Whether credentials for the object store may come from the cloud provider's environment variables, a workload
    /// identity or the instance-metadata service.
    REMOTE_STORAGE_INSTANCE_CREDENTIALS("coreline.remote.storage.instance.credentials"): Boolean = "false", Any, Node;
    /// A PEM file with the CAs that the object store's certificate is verified with. If not set, those of the operating
    /// system are used.
    REMOTE_STORAGE_CA_FILE("coreline.remote.storage.ca.file"): String, Any, Node;
    /// The memory of each shard for records that were downloaded from the object store.
    REMOTE_STORAGE_CACHE_BYTES("coreline.remote.storage.cache.bytes"): Long = "134217728", AtLeast(4 << 20), Node;
    /// The interval at which leaders upload records and apply retention to tiered topics.
    REMOTE_LOG_MANAGER_TASK_INTERVAL_MS("remote.log.manager.task.interval.ms"): Long = "30000", AtLeast(1), Node;
    /// The maximum rate at which this broker uploads to the object store. Each shard gets an equal share.
    REMOTE_LOG_MANAGER_COPY_MAX_BYTES_PER_SECOND("remote.log.manager.copy.max.bytes.per.second"):
        Long = LONG_MAX, AtLeast(1), Node;
    /// The maximum rate at which this broker downloads from the object store. Each shard gets an equal share.
    REMOTE_LOG_MANAGER_FETCH_MAX_BYTES_PER_SECOND("remote.log.manager.fetch.max.bytes.per.second"):
        Long = LONG_MAX, AtLeast(1), Node;
}

broker_keys! {
    table BACKUP_KEYS;

    /// The interval at which the whole cluster is backed up to coreline.remote.storage.url, for coreline restore. A
    /// disaster loses this much time, plus the duration of a backup. 0 disables backups.
    BACKUP_INTERVAL_MS("coreline.backup.interval.ms"):
        Long = "0", Between(0, 86_400_000), Backups, dynamic, only_for_all_brokers;
    /// How long the objects of a backup stay after a newer one has replaced it. A copy of the bucket that takes less
    /// time has a whole backup.
    BACKUP_DELETE_DELAY_MS("coreline.backup.delete.delay.ms"):
        Long = "900000", AtLeast(0), Backups, dynamic, only_for_all_brokers;
    /// How long earlier backups are kept for coreline restore --at, with the tiered records that they need. Older ones
    /// are thinned out. A change applies to new backups. 0 keeps none.
    BACKUP_KEEP_MS("coreline.backup.keep.ms"): Long = "86400000", AtLeast(0), Backups, dynamic, only_for_all_brokers;
}

// It is not dynamic: whoever may create a mirror often may change the settings of brokers, too.
broker_keys! {
    table MIRROR_KEYS;

    /// The files, and the directories with files, that the settings of a mirror may name as key stores, trust stores,
    /// keytabs and ticket caches. While it is not set, trust stores may be anywhere. * allows all files of this node,
    /// including its own keys. If empty, no file is allowed, and mirrors must use inline PEM settings.
    MIRROR_ALLOWED_PATHS("coreline.mirror.allowed.paths"): List = "/etc/coreline/mirrors", Paths, Security;
}

broker_keys! {
    table FOUNDING_KEYS;

    /// The cluster ID with which a node in controller.quorum.voters formats its empty data directory, if it can remove
    /// the file new-cluster beside its configuration file and no other voter has a cluster. coreline cluster init sets
    /// it.
    FOUNDING_CLUSTER_ID("coreline.founding.cluster.id"): String, Any, Node;
    /// The SCRAM credentials with which the cluster in coreline.founding.cluster.id begins, in the form of --add-scram
    /// and separated by semicolons. Later changes have no effect.
    FOUNDING_USERS("coreline.founding.users"): Password, Any, Node;
    /// The dynamic defaults with which the cluster in coreline.founding.cluster.id begins, as KEY=VALUE. Later changes
    /// have no effect: use coreline setting set.
    FOUNDING_SETTINGS("coreline.founding.settings"): List = "", Any, Node;
}
