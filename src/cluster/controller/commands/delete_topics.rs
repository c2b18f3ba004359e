//! Deletes topics, and finds the topic that a request names.

use super::{CommandError, Context, Evaluated, Outcome, TopicOutcome, TopicRef};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::object_store;
use crate::controller::records::MetadataRecord;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use std::collections::BTreeSet;

/// Returns the topic that a request names.
///
/// # Errors
/// There is none.
pub fn find_topic<'a>(image: &'a ClusterImage, topic: &TopicRef) -> Result<&'a TopicImage, CommandError> {
    match topic {
        TopicRef::Name(name) => image.topic(name).map(|t| &**t).ok_or_else(|| unknown_topic(name)),
        TopicRef::Id(id) => image
            .topic_by_id(*id)
            .map(|t| &**t)
            .ok_or_else(|| CommandError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")),
    }
}

/// Returns the error for a topic that does not exist.
pub(super) fn unknown_topic(name: &str) -> CommandError {
    CommandError::new(ErrorCode::UnknownTopicOrPartition, format!("The topic '{name}' does not exist."))
}

/// Deletes topics, by name or by id.
pub(super) fn delete_topics(image: &ClusterImage, topics: &[TopicRef], context: &Context<'_>) -> Evaluated {
    let mut records = Vec::new();
    let mut outcomes = Vec::new();
    let (mut seen, mut gone) = (BTreeSet::new(), BTreeSet::new());
    let twice: BTreeSet<&TopicRef> = topics.iter().filter(|t| !seen.insert(*t)).collect();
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
            _ if !context.delete_topics => {
                Err(CommandError::new(ErrorCode::TopicDeletionDisabled, "Topic deletion is disabled."))
            }
            Err(e) => Err(e),
            Ok(t) => {
                if gone.insert(t.id) {
                    records.push(MetadataRecord::TopicDeleted { id: t.id });
                    records.extend(object_store::discard(image, t));
                }
                Ok((-1, -1))
            }
        };
        outcomes.push(TopicOutcome { name, id, result });
    }
    (records, Outcome::Topics(outcomes))
}
