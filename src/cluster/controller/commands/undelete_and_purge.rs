//! Takes topics out of the [trash](crate::controller::trash): back to their clients, or away for good.

use super::alter_configs::{alter_resource, check_tiering};
use super::create_topics::check_name;
use super::delete_topics::permanently;
use super::mirrored_topics::new_leader_epochs;
use super::policy_checks::{PolicyCheck, shape_of};
use super::{CommandError, ConfigChange, Evaluated, Outcome, ResourceRef};
use crate::controller::image::{ClusterImage, INTERNAL_TOPICS, TopicImage};
use crate::controller::records::MetadataRecord;
use crate::controller::trash::{Naming, Trashed};
use coreline_config::AlterOperation;
use coreline_config::policy::Shape;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::log::partition_metadata::encode_id;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// One stay of a topic in the trash. A command that comes late does not apply to the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TrashEntry {
    /// The topic.
    pub id: TopicId,
    /// When it was deleted.
    pub at_ms: i64,
}

impl TrashEntry {
    /// Returns the entry of an item of [`ClusterImage::trash`].
    #[must_use]
    pub const fn of((topic, trashed): (&TopicImage, &Trashed)) -> Self {
        Self { id: topic.id, at_ms: trashed.at_ms }
    }

    fn find(self, image: &ClusterImage) -> Result<(&TopicImage, &Trashed), CommandError> {
        let found = image.topic_by_id(self.id).and_then(|topic| Some((&**topic, topic.trashed.as_ref()?)));
        found.filter(|(_, trashed)| trashed.at_ms == self.at_ms).ok_or_else(|| {
            let message = format!("The topic with id {} has just left the trash.", encode_id(self.id));
            CommandError::new(ErrorCode::UnknownTopicId, message)
        })
    }
}

/// Why topics are purged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PurgeReason {
    /// An operator has asked for it.
    Requested,
    /// Their time is over.
    Expired,
    /// The log directory with this description is nearly full.
    DiskSpace(String),
}

/// The records of a command, and what it has decided in words.
type Decided = Result<(Vec<MetadataRecord>, Vec<String>), CommandError>;

fn evaluated(decided: Decided) -> Evaluated {
    match decided {
        Ok((records, texts)) => (records, Outcome::Decisions(Ok(texts))),
        Err(error) => (Vec::new(), Outcome::Decisions(Err(error))),
    }
}

pub(super) fn undelete(
    image: &ClusterImage,
    topics: &[(TrashEntry, String)],
    settings: &[(String, String)],
    accept_loss: bool,
    validate_only: bool,
    policies: &PolicyCheck,
) -> Evaluated {
    let decide = || -> Decided {
        let (mut working, mut records, mut texts) = (image.clone(), Vec::new(), Vec::new());
        for (entry, name) in topics {
            let (topic, trashed) = entry.find(&working)?;
            check_return(&working, (topic, trashed), name, accept_loss)?;
            texts.push(format!("undeleted topic {} with id {} as {name}", trashed.name, encode_id(topic.id)));
            let naming = Naming { name: name.as_str().into(), trashed: None, ..topic.naming() };
            let (renamed, epochs) =
                (MetadataRecord::TopicRenamed(Box::new(naming)), new_leader_epochs(topic, LeaderEpoch(0)));
            working.apply(&renamed);
            records.extend([renamed, epochs]);
            let operations =
                settings.iter().map(|(key, value)| (key.clone(), AlterOperation::Set, Some(value.clone())));
            let (resource, operations) = (ResourceRef::Topic(name.clone()), operations.collect());
            let changed = alter_resource(&working, &ConfigChange { resource, operations, replace: false })?;
            // It counts as a topic that exists, so a policy that is newer than the topic cannot keep its records in the trash.
            let (topic, trashed) = entry.find(image)?;
            policies.check_settings(image, Shape { name: &trashed.name, ..shape_of(topic) }, name, &changed)?;
            records.extend(changed);
        }
        Ok(if validate_only { Default::default() } else { (records, texts) })
    };
    evaluated(decide())
}

fn check_return(
    image: &ClusterImage,
    (topic, trashed): (&TopicImage, &Trashed),
    name: &str,
    accept_loss: bool,
) -> Result<(), CommandError> {
    if image.topic(name).is_some() {
        let message = format!("Topic '{name}' already exists. Delete it first, or choose another name with --as.");
        return Err(CommandError::new(ErrorCode::TopicAlreadyExists, message));
    }
    check_name(image, name)?;
    if INTERNAL_TOPICS.contains(&name) {
        return Err(CommandError::new(ErrorCode::InvalidTopicException, format!("{name} is an internal topic.")));
    }
    check_tiering(image, name, &topic.configs, &topic.configs)?;
    if trashed.has_lost_records && !accept_loss {
        let message = format!(
            "The topic '{}' had an unclean election while it was in the trash, and may lack some or all of its records. \
             Use --accept-loss to undelete it anyway.",
            trashed.name
        );
        return Err(CommandError::new(ErrorCode::PolicyViolation, message));
    }
    Ok(())
}

pub(super) fn purge(image: &ClusterImage, topics: &[TrashEntry], reason: &PurgeReason) -> Evaluated {
    let why = match reason {
        PurgeReason::Requested => "at an operator's request".to_owned(),
        PurgeReason::Expired => "because it has expired".to_owned(),
        PurgeReason::DiskSpace(disk) => format!("early, because {disk} is nearly full"),
    };
    let decide = || -> Decided {
        let (mut records, mut texts) = (Vec::new(), Vec::new());
        for entry in topics.iter().collect::<BTreeSet<_>>() {
            let (topic, trashed) = entry.find(image)?;
            records.extend(permanently(image, topic));
            texts.push(format!("purged topic {} with id {} {why}", trashed.name, encode_id(topic.id)));
        }
        Ok((records, texts))
    };
    evaluated(decide())
}
