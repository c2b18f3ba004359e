//! Which topics are internal. The kinds differ in what a user may do with them, so each caller names those that it means.

use crate::log::schema_ids::is_registry_topic;
use crate::protocol::topic_name::{AUDIT_TOPIC, OFFSETS_TOPIC, STATE_TOPIC};

/// Whose state an internal topic holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InternalKind {
    /// That of the coordinators of groups, transactions or share groups. These are the topics that Kafka marks as internal.
    Coordinator,
    /// The audit log. A user's topic may have its name, too.
    AuditLog,
    /// The schemas of the registry: `_schemas`, or a local log.
    Registry,
    /// The metadata of Kafka's tiered storage, which Coreline does not use.
    KafkaTiering,
}

impl InternalKind {
    /// Returns the kind of the topic with this name; `None` for an ordinary topic.
    pub fn of(name: &str) -> Option<Self> {
        match name {
            OFFSETS_TOPIC | STATE_TOPIC | "__share_group_state" => Some(Self::Coordinator),
            AUDIT_TOPIC => Some(Self::AuditLog),
            "__remote_log_metadata" => Some(Self::KafkaTiering),
            _ => is_registry_topic(name).then_some(Self::Registry),
        }
    }
}
