//! The settings of tiered storage (KIP-405).

mod topic_validation;

pub use topic_validation::validate_change;

pub(super) use topic_validation::validate;

use super::BrokerConfig;
use super::key_definition::{Definition, Kind, Rule, dynamic, key, text};
use std::collections::BTreeMap;

/// The topic setting that enables tiered storage.
pub const ENABLE: &str = "remote.storage.enable";
/// Kafka's switch for the whole broker.
pub(crate) const SYSTEM_ENABLE: &str = "remote.log.storage.system.enable";
/// The location of the object store.
pub const URL: &str = "coreline.remote.storage.url";
/// The address of a store that is not the cloud's own.
pub const ENDPOINT: &str = "coreline.remote.storage.endpoint";
/// The region of an S3 bucket.
pub const REGION: &str = "coreline.remote.storage.region";
/// The access key id, or the Azure storage account.
pub const ACCESS_KEY: &str = "coreline.remote.storage.access.key.id";
/// The secret access key, or the Azure account key.
pub const SECRET_KEY: &str = "coreline.remote.storage.secret.access.key";
/// The session token of temporary credentials for S3.
pub const SESSION_TOKEN: &str = "coreline.remote.storage.session.token";
/// A file with credentials for S3, which may change while the broker runs.
pub const CREDENTIALS_FILE: &str = "coreline.remote.storage.credentials.file";
/// The key with which S3 encrypts the objects.
pub const KMS_KEY: &str = "coreline.remote.storage.sse.kms.key.id";
/// Whether the name of an S3 bucket is in the path, and not in the host name.
pub const PATH_STYLE: &str = "coreline.remote.storage.path.style.access";
/// Whether writes to S3 have a checksum header.
pub const CHECKSUM: &str = "coreline.remote.storage.checksum.enable";
/// The HTTP proxy.
pub const PROXY: &str = "coreline.remote.storage.proxy.url";
/// The key file of a Google service account.
pub const ACCOUNT_FILE: &str = "coreline.remote.storage.service.account.file";
/// Whether the environment and the instance-metadata service may supply credentials.
pub const AMBIENT: &str = "coreline.remote.storage.instance.credentials";
/// The CAs that the store's certificate is verified with.
pub const CA_FILE: &str = "coreline.remote.storage.ca.file";
/// The memory for cold reads.
pub const CACHE_BYTES: &str = "coreline.remote.storage.cache.bytes";
/// The interval between passes over the tiered partitions.
pub const INTERVAL: &str = "remote.log.manager.task.interval.ms";
/// The quota for uploads.
pub const COPY_RATE: &str = "remote.log.manager.copy.max.bytes.per.second";
/// The quota for downloads.
pub const FETCH_RATE: &str = "remote.log.manager.fetch.max.bytes.per.second";

/// Whether an empty follower skips all records that are uploaded (KIP-1023).
pub const SKIP_UPLOADED: &str = "follower.fetch.last.tiered.offset.enable";
/// Counts how often tiered storage was disabled for a topic. The controller stores it with the topic's settings, but clients can
/// neither see nor change it.
pub const GENERATION: &str = "coreline.remote.storage.generation";

/// The tagged field of a partition in a DescribeLogDirs response in which a leader reports the bytes in the object store, as a
/// big-endian 64-bit number. Kafka has no such field, and its clients skip it.
pub const REMOTE_SIZE_TAG: i32 = 10_000;

pub(super) const LAG_MS_DOC: &str = "A closed segment is uploaded once its newest record is this old, or remote.copy.lag.bytes is reached. 0 uploads it at once, and -1 uses the local retention time.";
pub(super) const LAG_BYTES_DOC: &str = "A closed segment is uploaded once this many bytes follow it, or remote.copy.lag.ms is reached. 0 uploads it at once, and -1 uses the local retention size.";

/// The size at which an object is complete.
pub const OBJECT_BYTES: usize = 8 << 20;
/// The number of objects that a shard uploads at the same time.
pub const UPLOADS_MAX: usize = 4;

const UNLIMITED: Option<&str> = Some(super::general_broker_keys::MAX);

pub(super) const KEYS: &[Definition] = &[
    dynamic(key("log.remote.copy.lag.ms", Kind::Long, Some("0"), Rule::AtLeast(-1), LAG_MS_DOC)),
    dynamic(key("log.remote.copy.lag.bytes", Kind::Long, Some("-1"), Rule::AtLeast(-1), LAG_BYTES_DOC)),
    dynamic(key(
        SKIP_UPLOADED,
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        "Whether an empty follower of a tiered partition begins after the last uploaded record, instead of copying all local records of the leader. The value at the leader applies.",
    )),
    text(
        URL,
        None,
        "The object store for tiered storage: s3://bucket/prefix, gs://bucket/prefix, az://container/prefix or file:///directory. It must be the same on all brokers. If not set, tiered storage is off.",
    ),
    key(
        SYSTEM_ENABLE,
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        "Kafka's switch for tiered storage. It need not be set: coreline.remote.storage.url enables tiered storage. A broker does not start if the two settings contradict each other.",
    ),
    text(
        ENDPOINT,
        None,
        "The http:// or https:// address of an object store other than the cloud provider's own, such as an S3-compatible server.",
    ),
    text(REGION, Some("us-east-1"), "The region of the S3 bucket."),
    text(ACCESS_KEY, None, "The access key id for S3, or the name of the storage account for Azure."),
    key(SECRET_KEY, Kind::Password, None, Rule::Any, "The secret access key for S3, or the account key for Azure."),
    key(
        SESSION_TOKEN,
        Kind::Password,
        None,
        Rule::Any,
        "The session token for S3, if the access key is a temporary one.",
    ),
    text(
        CREDENTIALS_FILE,
        None,
        "A file in the format of ~/.aws/credentials, whose default profile is used for S3 instead of the access key settings. Changes take effect within a second.",
    ),
    text(
        KMS_KEY,
        None,
        "The id or ARN of the KMS key with which S3 encrypts new objects (SSE-KMS). If not set, the bucket's default encryption applies.",
    ),
    key(
        PATH_STYLE,
        Kind::Boolean,
        Some("true"),
        Rule::Any,
        "Whether the name of an S3 bucket is sent in the path. If false, it is put in front of the endpoint's host name (virtual-hosted style).",
    ),
    key(
        CHECKSUM,
        Kind::Boolean,
        Some("true"),
        Rule::Any,
        "Whether writes to S3 have the header x-amz-checksum-sha256, which Object Lock requires. A node omits the header by itself if the server rejects it.",
    ),
    key(
        PROXY,
        Kind::Password,
        None,
        Rule::Any,
        "The HTTP proxy for the object store, as http://host:port or http://user:password@host:port. Instance-metadata services are reached without it.",
    ),
    text(ACCOUNT_FILE, None, "The JSON key file of the service account for Google Cloud Storage."),
    key(
        AMBIENT,
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        "Whether credentials for the object store may come from the cloud provider's environment variables, a workload identity or the instance-metadata service.",
    ),
    text(
        CA_FILE,
        None,
        "A PEM file with the CAs that the object store's certificate is verified with. If not set, those of the operating system are used.",
    ),
    key(
        CACHE_BYTES,
        Kind::Long,
        Some("134217728"),
        Rule::AtLeast(4 << 20),
        "The memory of each shard for records that were downloaded from the object store.",
    ),
    key(
        INTERVAL,
        Kind::Long,
        Some("30000"),
        Rule::AtLeast(1),
        "The interval at which leaders upload records and apply retention to tiered topics.",
    ),
    key(
        COPY_RATE,
        Kind::Long,
        UNLIMITED,
        Rule::AtLeast(1),
        "The maximum rate at which this broker uploads to the object store. Each shard gets an equal share.",
    ),
    key(
        FETCH_RATE,
        Kind::Long,
        UNLIMITED,
        Rule::AtLeast(1),
        "The maximum rate at which this broker downloads from the object store. Each shard gets an equal share.",
    ),
];

fn is_true(value: Option<&str>) -> bool {
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
}

/// Returns true if a topic with these settings of its own is tiered. The setting has no default at the broker.
pub fn is_enabled(own: &BTreeMap<String, String>) -> bool {
    is_true(own.get(ENABLE).map(String::as_str))
}

/// Returns the [`GENERATION`] of a topic with these settings of its own.
pub fn generation(own: &BTreeMap<String, String>) -> u32 {
    own.get(GENERATION).and_then(|text| text.parse().ok()).unwrap_or(0)
}

impl BrokerConfig {
    /// Returns true if this node has an object store.
    pub fn has_object_store(&self) -> bool {
        self.explicit(URL).is_some_and(|url| !url.trim().is_empty())
    }

    /// Checks that Kafka's switch, if it is set, agrees with the URL.
    ///
    /// # Errors
    /// What to change.
    pub fn check_tiering_switch(&self) -> Result<(), String> {
        match self.explicit(SYSTEM_ENABLE).filter(|value| !value.trim().is_empty()).map(|value| is_true(Some(value))) {
            Some(true) if !self.has_object_store() => Err(format!(
                "{SYSTEM_ENABLE}=true requires {URL}: Kafka's storage plugins and their settings are not used"
            )),
            Some(false) if self.has_object_store() => {
                Err(format!("{SYSTEM_ENABLE}=false contradicts {URL}: remove one of them"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the bytes that each shard may hold for uploads and downloads.
    pub(crate) fn tiering_bytes_of_shard(&self) -> u64 {
        if !self.has_object_store() {
            return 0;
        }
        self.integer(CACHE_BYTES).unsigned_abs() + (UPLOADS_MAX * OBJECT_BYTES) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::map;
    use crate::{DynamicValues, validate_effective};

    #[test]
    fn the_settings_of_a_tiered_topic_must_agree() {
        let broker = BrokerConfig::of(&[(URL, "file:///tiers")]);
        let verdict = |broker: &BrokerConfig, own: &[(&str, &str)]| {
            let own = map(&[&[(ENABLE, "true")], own].concat());
            validate_effective(broker, DynamicValues::default(), &own).err().map(|e| e.to_string()).unwrap_or_default()
        };
        assert!(verdict(&BrokerConfig::default(), &[]).contains("is disabled in the broker"));
        let table: [(&[(&str, &str)], &str); 11] = [
            (&[("remote.copy.lag.ms", "5"), ("local.retention.ms", "5"), ("remote.copy.lag.bytes", "9")], ""),
            (&[("remote.copy.lag.ms", "6"), ("local.retention.ms", "5")], "must not exceed local.retention.ms"),
            (&[("remote.copy.lag.bytes", "6"), ("retention.bytes", "5")], "must not exceed local.retention.bytes"),
            (&[], ""),
            (&[("local.retention.ms", "5"), ("local.retention.bytes", "5")], ""),
            (&[("remote.log.copy.disable", "true")], ""),
            (&[("cleanup.policy", "compact,delete")], "without compact"),
            (&[("local.retention.ms", "6"), ("retention.ms", "5")], "must not exceed retention.ms"),
            (&[("local.retention.ms", "-1")], "must not exceed retention.ms"),
            (&[("local.retention.bytes", "6"), ("retention.bytes", "5")], "must not exceed retention.bytes"),
            (&[("remote.log.copy.disable", "true"), ("local.retention.ms", "5")], "to be -2 or equal"),
        ];
        for (own, expected) in table {
            let said = verdict(&broker, own);
            assert!(said.contains(expected) && said.is_empty() == expected.is_empty(), "{own:?}: {said}");
        }
    }

    #[test]
    fn disabling_must_be_confirmed() {
        let on = map(&[(ENABLE, "true")]);
        assert!(validate_change(&on, &map(&[])).is_err());
        assert!(validate_change(&on, &map(&[(ENABLE, "false")])).is_err());
        assert!(validate_change(&on, &map(&[("remote.log.delete.on.disable", "true")])).is_ok());
        assert!(validate_change(&map(&[]), &on).is_ok());
    }

    #[test]
    fn the_switch_and_the_url_must_agree() {
        let agree = |settings: &[(&str, &str)]| BrokerConfig::of(settings).check_tiering_switch().is_ok();
        assert!(agree(&[]) && agree(&[(URL, "file:///t")]) && agree(&[(URL, "file:///t"), (SYSTEM_ENABLE, "true")]));
        assert!(!agree(&[(SYSTEM_ENABLE, "true")]) && !agree(&[(URL, "file:///t"), (SYSTEM_ENABLE, "false")]));
    }
}
