//! The settings of the audit log. None is dynamic: whoever may change settings through the API must not be able to switch
//! auditing off, or to let its events expire.

use super::key_definition::{Definition, Kind, Rule, key};
use super::{BrokerConfig, DynamicValues};

/// Whether a node records events.
pub const ENABLE: &str = "coreline.audit.enable";
/// The number of replicas of the topic.
pub const REPLICATION_FACTOR: &str = "coreline.audit.replication.factor";
/// How long events are kept.
pub const RETENTION_MS: &str = "coreline.audit.retention.ms";
/// How many bytes of events are kept.
pub const RETENTION_BYTES: &str = "coreline.audit.retention.bytes";

/// The default of [`RETENTION_MS`]: 90 days.
pub const DEFAULT_RETENTION_MS: &str = "7776000000";
/// The default of [`RETENTION_BYTES`]: 10 GiB.
pub const DEFAULT_RETENTION_BYTES: &str = "10737418240";

pub(super) const KEYS: &[Definition] = &[
    key(
        ENABLE,
        Kind::Boolean,
        Some("false"),
        Rule::Any,
        "Whether this node writes changes, logins, denials and first accesses to the topic __coreline_audit. Set it on all nodes.",
    ),
    key(
        REPLICATION_FACTOR,
        Kind::Int,
        Some("3"),
        Rule::Between(1, 32767),
        "The replication factor of the audit log. While the cluster has fewer brokers, the topic has fewer replicas.",
    ),
    key(
        RETENTION_MS,
        Kind::Long,
        Some(DEFAULT_RETENTION_MS),
        Rule::PositiveOrUnset,
        "How long audit events are kept; -1 for no limit. A node that has this setting applies it to the topic at startup.",
    ),
    key(
        RETENTION_BYTES,
        Kind::Long,
        Some(DEFAULT_RETENTION_BYTES),
        Rule::PositiveOrUnset,
        "The size above which the oldest audit events are deleted; -1 for no limit. A node that has this setting applies it to the topic at startup.",
    ),
];

impl BrokerConfig {
    /// Returns [`ENABLE`].
    pub fn has_audit_log(&self) -> bool {
        self.flag(DynamicValues::default(), ENABLE)
    }
}
