//! Deletes topics, permanently or into the [trash](crate::controller::trash), and finds the topic that a request names.

use super::mirrored_topics::new_leader_epochs;
use super::{CommandError, Context, Evaluated, Outcome, TopicOutcome, TopicRef};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::object_store;
use crate::controller::records::MetadataRecord;
use crate::controller::trash::{Naming, Trashed};
use coreline_config::topic_protection_and_trash::{is_protected, protected_message, trash_ms};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::protocol::topic_name;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How many former names of a topic are remembered. Only transactions that are still open need them.
const FORMER_NAMES_MAX: usize = 16;

/// What decides whether deleted topics go into the trash, besides their own settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashRule {
    /// The time of the request, in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// `coreline.topic.trash.ms` on the node that asks, for topics without a value of their own.
    pub default_ms: i64,
}

/// Returns the longest `coreline.topic.trash.ms` that is stored for the cluster or for any broker.
pub fn stored_trash_ms(image: &ClusterImage) -> i64 {
    image.broker_configs.values().filter_map(trash_ms).max().unwrap_or(0)
}

/// Returns the topic that a request names.
///
/// # Errors
/// There is none.
pub fn find_topic<'a>(image: &'a ClusterImage, topic: &TopicRef) -> Result<&'a TopicImage, CommandError> {
    match topic {
        TopicRef::Name(name) => image.topic(name).map(|t| &**t).ok_or_else(|| unknown_topic(name)),
        TopicRef::Id(id) => image
            .visible_topic_by_id(*id)
            .map(|t| &**t)
            .ok_or_else(|| CommandError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")),
    }
}

/// Returns the error for a topic that does not exist.
pub(super) fn unknown_topic(name: &str) -> CommandError {
    CommandError::new(ErrorCode::UnknownTopicOrPartition, format!("The topic '{name}' does not exist."))
}

/// Deletes topics, by name or by id.
pub(super) fn delete_topics(
    image: &ClusterImage,
    topics: &[TopicRef],
    rule: TrashRule,
    context: &Context<'_>,
) -> Evaluated {
    let rule = TrashRule {
        // The command may have waited for a controller, while transactions began to write to its topics.
        now_ms: rule.now_ms.max(context.now_ms),
        // The metadata of the node that asks may lag behind.
        default_ms: rule.default_ms.max(stored_trash_ms(image)),
    };
    let mut records = Vec::new();
    let mut outcomes = Vec::new();
    let (mut seen, mut gone) = (BTreeSet::new(), BTreeSet::new());
    let twice: BTreeSet<&TopicRef> = topics.iter().filter(|t| !seen.insert(*t)).gather();
    for topic in topics {
        let found = find_topic(image, topic);
        let (mut name, mut id) = match topic {
            TopicRef::Name(name) => (Some(name.clone()), TopicId::default()),
            TopicRef::Id(id) => (None, *id),
        };
        if let (Ok(t), false) = (&found, twice.contains(topic)) {
            (name, id) = (Some(t.name.to_string()), t.id);
        }
        let result = match found {
            _ if twice.contains(topic) => Err(CommandError::new(ErrorCode::InvalidRequest, "Duplicate topic name.")),
            _ if !context.delete_topics => Err(disabled()),
            Err(e) => Err(e),
            Ok(t) => check_deletable(t).map(|()| {
                if gone.insert(t.id) {
                    match into_trash(image, t, rule) {
                        Some(hiding) => records.extend(hiding),
                        None => records.extend(permanently(t)),
                    }
                }
                (-1, -1)
            }),
        };
        outcomes.push(TopicOutcome { name, id, result });
    }
    (records, Outcome::Topics(outcomes))
}

pub(super) fn disabled() -> CommandError {
    CommandError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled.")
}

/// Refuses a topic that must not be deleted, not even into the trash.
pub(super) fn check_deletable(topic: &TopicImage) -> Result<(), CommandError> {
    if topic.is_audit_log() {
        return Err(super::audit_log::refusal());
    }
    if is_protected(&topic.configs) {
        return Err(CommandError::new(ErrorCode::PolicyViolation, protected_message(&topic.name)));
    }
    Ok(())
}

/// Returns the records that delete a topic, with its files and objects.
pub(super) fn permanently(topic: &TopicImage) -> impl Iterator<Item = MetadataRecord> {
    std::iter::once(MetadataRecord::TopicDeleted { id: topic.id }).chain(object_store::discard(topic))
}

/// Returns the records that move a topic into the trash, if it goes there. The topics of coordinators never do: a running
/// coordinator could not take its old log back.
fn into_trash(image: &ClusterImage, topic: &TopicImage, rule: TrashRule) -> Option<[MetadataRecord; 2]> {
    let kept_ms = trash_ms(&topic.configs).unwrap_or(rule.default_ms);
    let is_kept = kept_ms > 0 && !topic.internal;
    is_kept.then(|| hide(image, topic, rule.now_ms, kept_ms))
}

/// Returns the records that move a topic into the trash for `kept_ms`.
pub(super) fn hide(image: &ClusterImage, topic: &TopicImage, now_ms: i64, kept_ms: i64) -> [MetadataRecord; 2] {
    let trashed = Trashed {
        name: Arc::clone(&topic.name),
        at_ms: now_ms,
        until_ms: now_ms.saturating_add(kept_ms),
        has_lost_records: false,
        was_mirrored: image.mirrors.read_only(topic.id).is_some(),
    };
    let name = topic_name::hidden(&topic.name, topic.id).into();
    let mut naming = Naming { name, trashed: Some(trashed), ..topic.naming() };
    naming.former_names.retain(|(name, _)| *name != topic.name);
    naming.former_names.push((Arc::clone(&topic.name), now_ms));
    naming.former_names.drain(..naming.former_names.len().saturating_sub(FORMER_NAMES_MAX));
    // New leader epochs end the requests that wait for its partitions.
    [MetadataRecord::TopicRenamed(Box::new(naming)), new_leader_epochs(topic, LeaderEpoch(0))]
}
