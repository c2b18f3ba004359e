//! Takes topics out of the [trash](crate::controller::trash): back to their clients, or away for good.

use super::alter_configs::{alter_resource, check_tiering};
use super::create_topics::check_name;
use super::delete_topics::{check_deletable, disabled, hide, permanently};
use super::mirrored_topics::new_leader_epochs;
use super::policy_checks::shape_of;
use super::{CommandError, ConfigChange, Context, Evaluated, Outcome, ResourceRef};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::records::MetadataRecord;
use crate::controller::trash::{Naming, Trashed};
use coreline_config::AlterOperation;
use coreline_config::topic_policies::Shape;
use coreline_config::topic_protection_and_trash::{MIN_FREE_PERCENT, trash_ms};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::internal_topics::InternalKind;
use coreline_formats::log::partition_metadata::encode_id;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// What changes in the step in which topics return from the trash.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(String, String)>", into = "Vec<(String, String)>")]
pub struct UndeleteChanges {
    /// Settings of the returning topics.
    pub settings: Vec<(String, String)>,
    /// Whether topics that have taken their names go into the trash.
    pub replaces: bool,
}

/// Between nodes, [`UndeleteChanges::replaces`] travels as this key among the settings. No topic has such a setting.
const REPLACES: &str = "--replace";

impl From<Vec<(String, String)>> for UndeleteChanges {
    fn from(mut settings: Vec<(String, String)>) -> Self {
        let replaces = settings.extract_if(.., |(key, _)| key == REPLACES).count() > 0;
        Self { settings, replaces }
    }
}

impl From<UndeleteChanges> for Vec<(String, String)> {
    fn from(changes: UndeleteChanges) -> Self {
        let mut settings = changes.settings;
        settings.extend(changes.replaces.then(|| (REPLACES.to_owned(), String::new())));
        settings
    }
}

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
    changes: &UndeleteChanges,
    accept_loss: bool,
    validate_only: bool,
    context: &Context<'_>,
) -> Evaluated {
    let decide = || -> Decided {
        let (mut working, mut records, mut texts) = (image.clone(), Vec::new(), Vec::new());
        for (entry, name) in topics {
            let mut seen_epoch = LeaderEpoch(0);
            // Not a topic that this command has brought back.
            let newer = working.topic(name).filter(|newer| image.visible_topic_by_id(newer.id).is_some()).cloned();
            if let Some(newer) = newer.filter(|newer| changes.replaces && !newer.internal) {
                let hiding = set_aside(&working, &newer, entry.find(&working)?.1, context)?;
                texts.push(format!("moved topic {name} with id {} to the trash", encode_id(newer.id)));
                // Clients that go by the name ignore metadata with a lower epoch than they have seen.
                seen_epoch = newer.partitions.iter().map(|partition| partition.leader_epoch).fold(seen_epoch, Ord::max);
                hiding.iter().for_each(|record| working.apply(record));
                records.extend(hiding);
            }
            let (topic, trashed) = entry.find(&working)?;
            check_return(&working, (topic, trashed), name, accept_loss)?;
            texts.push(format!("undeleted topic {} with id {} as {name}", trashed.name, encode_id(topic.id)));
            let naming = Naming { name: name.as_str().into(), trashed: None, ..topic.naming() };
            let (renamed, epochs) =
                (MetadataRecord::TopicRenamed(Box::new(naming)), new_leader_epochs(topic, seen_epoch));
            working.apply(&renamed);
            records.extend([renamed, epochs]);
            let operations =
                changes.settings.iter().map(|(key, value)| (key.clone(), AlterOperation::Set, Some(value.clone())));
            let (resource, operations) = (ResourceRef::Topic(name.clone()), operations.collect());
            let changed = alter_resource(&working, &ConfigChange { resource, operations, replace: false })?;
            // It counts as a topic that exists, so a policy that is newer than the topic cannot keep its records in the trash.
            let (topic, trashed) = entry.find(image)?;
            context.policies.check_settings(image, Shape { name: &trashed.name, ..shape_of(topic) }, name, &changed)?;
            records.extend(changed);
        }
        Ok(if validate_only { Default::default() } else { (records, texts) })
    };
    evaluated(decide())
}

/// Returns the records that move a topic into the trash, to free its name for a `returning` one. It may have acknowledged records,
/// so it goes there whatever its settings are, and for at least as long as the returning topic was to be kept.
fn set_aside(
    image: &ClusterImage,
    newer: &TopicImage,
    returning: &Trashed,
    context: &Context<'_>,
) -> Result<[MetadataRecord; 2], CommandError> {
    if !context.delete_topics {
        return Err(disabled());
    }
    check_deletable(newer)?;
    let kept_ms = returning.until_ms.saturating_sub(returning.at_ms).max(trash_ms(&newer.configs).unwrap_or(0));
    Ok(hide(image, newer, context.now_ms, kept_ms))
}

fn check_return(
    image: &ClusterImage,
    (topic, trashed): (&TopicImage, &Trashed),
    name: &str,
    accept_loss: bool,
) -> Result<(), CommandError> {
    if image.topic(name).is_some() {
        let message = format!(
            "Topic '{name}' already exists. Add --replace to move that topic to the trash in the same step, or choose \
             another name with --as."
        );
        return Err(CommandError::new(ErrorCode::TopicAlreadyExists, message));
    }
    check_name(image, name)?;
    if InternalKind::of(name) == Some(InternalKind::Coordinator) {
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
    let percent = image.broker_configs.get(&None).and_then(|values| values.get(MIN_FREE_PERCENT));
    let decide = || -> Decided {
        // The metadata of the broker that asks may lag behind.
        if matches!(reason, PurgeReason::DiskSpace(_)) && percent.is_some_and(|text| text.trim().parse() == Ok(0)) {
            return Err(CommandError::new(ErrorCode::PolicyViolation, format!("{MIN_FREE_PERCENT} is 0.")));
        }
        let (mut records, mut texts) = (Vec::new(), Vec::new());
        for entry in topics.iter().gather::<BTreeSet<&TrashEntry>>() {
            let (topic, trashed) = entry.find(image)?;
            records.extend(permanently(topic));
            texts.push(format!("purged topic {} with id {} {why}", trashed.name, encode_id(topic.id)));
        }
        Ok((records, texts))
    };
    evaluated(decide())
}
