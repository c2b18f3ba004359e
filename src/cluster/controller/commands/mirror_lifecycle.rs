//! Commands about mirrors. Brokers send them with what they have seen at the source, possibly late or twice, so each one
//! is checked against the present state of its link and topics.

use super::mirror_reversal::{self, ReversedTopic, RewindStep};
use super::mirrored_acls_and_quotas::{SourceSecurity, ownership, security_records};
use super::mirrored_topics::{SourceTopic, follow_topics, new_leader_epochs};
use super::{CommandError, Context, Evaluated, Outcome, moved_applications};
use crate::controller::image::ClusterImage;
use crate::controller::mirrors::applications::Application;
use crate::controller::mirrors::schemas::{origin_to_keep, own_log};
use crate::controller::mirrors::{
    Link, LinkChange, LinkState, MirrorChange, MirroredTopic, SourceAccess, TopicState, left_behind, moved_from,
};
use crate::controller::records::{ConfigResource, MetadataRecord};
use crate::controller::security::SecurityChange;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, TopicId};
use coreline_formats::log::schema_ids;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The most links of a cluster. Each has connections and buffers on every core.
const LINKS_MAX: usize = 16;
/// With its first link, a cluster continues its producer ids at a random place in this range. Kafka counts from 0 and
/// `coreline import` from 2^40; the upper limit keeps ids exact in JSON.
const PRODUCER_IDS: std::ops::Range<u64> = 1 << 41..1 << 52;

/// A command about one link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorCommand {
    /// Create the link.
    Create(Box<Link>),
    /// Change how the source is reached, or the throttle.
    Alter {
        /// The new address and security settings.
        access: Option<SourceAccess>,
        /// The new limit in bytes per second; 0 for none.
        throttle: Option<u64>,
    },
    /// Stop contacting the source.
    Pause,
    /// Continue, and check the stopped topics again.
    Resume {
        /// Whether they may skip records that the source has deleted.
        accepts_gaps: bool,
    },
    /// Delete the link, which must have no read-only topics.
    Delete,
    /// Create topics, or give them the source's partitions and settings.
    FollowTopics {
        /// The topics.
        topics: Vec<SourceTopic>,
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
    },
    /// Create and remove ACLs and quotas.
    FollowSecurity(SourceSecurity),
    /// All partitions of these topics have caught up.
    CaughtUp(Vec<TopicId>),
    /// Stop a topic, for a reason.
    Stop(TopicId, String),
    /// Note why a topic may differ from its source.
    Warn(TopicId, String),
    /// Begin to promote topics, which are mirrored up to these offsets. There is no way back.
    BeginPromotion(Vec<(TopicId, Vec<i64>)>),
    /// Make topics writable, once their leaders have ended the source's producers.
    EndPromotion {
        /// The topics, each with its highest leader epoch at the source.
        topics: Vec<(TopicId, LeaderEpoch)>,
        /// True if the link stops following the source once it has no read-only topics.
        ends_link: bool,
        /// The time, in milliseconds since the Unix epoch.
        now_ms: i64,
    },
    /// Create or replace the link, and make these topics read-only, which its source has mirrored and promoted.
    Reverse(Box<Link>, Vec<ReversedTopic>),
    /// Leaders have set records aside, or have truncated their logs.
    Rewind(Vec<RewindStep>),
    /// Begin to mirror topics whose partitions and group offsets are rewound.
    EndRewind(Vec<TopicId>),
    /// The source has reversed the promotions of these topics, which took place at these times.
    ReversedAtSource(Vec<(TopicId, i64)>),
    /// As `BeginPromotion`, and record at the same time that an application has moved.
    BeginMove(Vec<(TopicId, Vec<i64>)>, Box<Application>),
    /// Change the filters or the tiering of new topics.
    Select(Box<LinkChange>),
    /// Let the applications with these topics, groups, users or ids follow the source again.
    Forget(Box<Application>),
}

/// Records, and their description for the log and the operator.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) records: Vec<MetadataRecord>,
    pub(super) texts: Vec<String>,
}

impl Changes {
    fn link(&mut self, name: &str, link: Link, text: &str) {
        self.records.push(MetadataRecord::Mirror(MirrorChange::Link(name.to_owned(), Some(Box::new(link)))));
        self.texts.push(format!("{name} {text}"));
    }

    pub(super) fn topic(&mut self, id: TopicId, topic: MirroredTopic) {
        self.records.push(MetadataRecord::Mirror(MirrorChange::Topic(id, Box::new(topic))));
    }
}

pub(super) fn evaluate(
    image: &ClusterImage,
    name: &str,
    command: &MirrorCommand,
    context: &mut Context<'_>,
) -> Evaluated {
    match changes(image, name, command, context) {
        Ok(Changes { records, mut texts }) => {
            let copies = records.iter().filter_map(|record| copy_in_words(image, record));
            texts.extend(copies.map(|text| format!("{name} {text}")));
            (records, Outcome::Decisions(Ok(texts)))
        }
        Err(error) => (Vec::new(), Outcome::Decisions(Err(error))),
    }
}

/// Describes a change that a client could have made, too. The logs must tell as much about it as they would then.
fn copy_in_words(image: &ClusterImage, record: &MetadataRecord) -> Option<String> {
    let set = |key: &str, value: Option<String>| match value {
        Some(value) => format!("set {key}={value}"),
        None => format!("removed {key}"),
    };
    Some(match record {
        MetadataRecord::Security(SecurityChange::Acl { acl, exists }) => {
            let (resource, rule) = acl.in_words();
            format!("{} ACL {rule} on {resource}", if *exists { "created" } else { "deleted" })
        }
        MetadataRecord::Security(SecurityChange::Quota { entity, key, limit }) => {
            format!("{} for {entity}", set(key.name(), limit.map(|limit| limit.get().to_string())))
        }
        // A new topic has a text of its own.
        MetadataRecord::ConfigChanged { resource: ConfigResource::Topic(id), name, value } => {
            format!("{} for topic {}", set(name, value.clone()), image.topic_by_id(*id)?.name)
        }
        _ => return None,
    })
}

fn selection_in_words(change: &LinkChange) -> String {
    let LinkChange { topics, exclude_topics, groups, exclude_groups, acls, exclude_acls, tiers, schemas } = change;
    let (tiers, schemas) = (tiers.map(|is_on| is_on.to_string()), schemas.map(|is_on| is_on.to_string()));
    let all = [
        ("topics", topics),
        ("exclude-topics", exclude_topics),
        ("groups", groups),
        ("exclude-groups", exclude_groups),
        ("acls", acls),
        ("exclude-acls", exclude_acls),
        ("tiered", &tiers),
        ("schemas", &schemas),
    ];
    let changed = all.into_iter().filter_map(|(option, value)| Some(format!(", {option}={}", value.as_ref()?)));
    format!("changed{}", changed.collect::<String>())
}

/// Returns the link with this name.
///
/// # Errors
/// There is none.
pub fn find_link<'a>(image: &'a ClusterImage, name: &str) -> Result<&'a Link, CommandError> {
    let missing = || format!("There is no mirror named '{name}'. See `coreline mirror list`.");
    image
        .mirrors
        .links
        .get(name)
        .map(|link| &**link)
        .ok_or_else(|| CommandError::new(ErrorCode::ResourceNotFound, missing()))
}

/// Checks that a link with this name can be created.
///
/// # Errors
/// The feature level is too low, the name is invalid or in use, or there are too many links.
pub fn check_new_link(image: &ClusterImage, name: &str) -> Result<(), CommandError> {
    image.features.require_release_4_4("Mirrors")?;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    if !(1..=64).contains(&name.len()) || !name.chars().all(is_allowed) {
        return refuse("The name of a mirror must have 1 to 64 letters, digits, '.', '_' or '-'.".to_owned());
    }
    if image.mirrors.links.contains_key(name) {
        return Err(CommandError::new(ErrorCode::DuplicateResource, format!("Mirror '{name}' already exists.")));
    }
    if image.mirrors.links.len() >= LINKS_MAX {
        return refuse(format!("A cluster can have at most {LINKS_MAX} mirrors."));
    }
    Ok(())
}

pub(super) fn refuse<T>(message: String) -> Result<T, CommandError> {
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

fn changes(
    image: &ClusterImage,
    name: &str,
    command: &MirrorCommand,
    context: &mut Context<'_>,
) -> Result<Changes, CommandError> {
    let mut changes = Changes::default();
    let link = match command {
        MirrorCommand::Create(link) | MirrorCommand::Reverse(link, _) => link,
        _ => find_link(image, name)?,
    };
    let own = |id: &TopicId| Some((image.topic_by_id(*id)?, image.mirrors.read_only(*id).filter(|t| t.link == name)?));
    let mirroring = |id: &TopicId| own(id).filter(|(_, topic)| topic.state == TopicState::Mirroring);
    let source = link.source_cluster_id.as_str();
    match command {
        MirrorCommand::Create(_) => create(image, name, link, context, &mut changes)?,
        MirrorCommand::Select(change) => {
            changes.link(name, change.applied_to(link.clone()), &selection_in_words(change))
        }
        MirrorCommand::Forget(names) => moved_applications::forget(image, source, names, &mut changes)?,
        MirrorCommand::Reverse(_, topics) => {
            if image.mirrors.links.get(name).is_some_and(|known| known.source_cluster_id == link.source_cluster_id) {
                changes.link(name, link.clone(), &format!("changed, from {}", link.access.bootstrap));
            } else {
                create(image, name, link, context, &mut changes)?;
            }
            let reversed = mirror_reversal::begin(image, name, topics, &mut changes);
            moved_applications::forget_reversed(image, source, &reversed, &mut changes);
        }
        MirrorCommand::Rewind(steps) => mirror_reversal::rewind(image, name, steps, &mut changes),
        MirrorCommand::EndRewind(ids) => mirror_reversal::end(image, name, ids, &mut changes),
        MirrorCommand::ReversedAtSource(topics) => mirror_reversal::note_reversed(image, name, topics, &mut changes),
        MirrorCommand::Alter { access, throttle } => {
            let source = access.as_ref().map(|access| format!(", from {}", access.bootstrap)).unwrap_or_default();
            let text =
                format!("changed{source}{}", throttle.map(|rate| format!(", throttle={rate}")).unwrap_or_default());
            let (access, throttle) =
                (access.as_ref().unwrap_or(&link.access).clone(), throttle.unwrap_or(link.throttle));
            changes.link(name, Link { access, throttle, ..link.clone() }, &text);
        }
        MirrorCommand::Pause | MirrorCommand::Resume { .. } if link.state == LinkState::Promoted => {
            return refuse(format!("Mirror '{name}' was promoted. Delete it once the source is no longer used."));
        }
        MirrorCommand::Pause => changes.link(name, Link { state: LinkState::Paused, ..link.clone() }, "paused"),
        MirrorCommand::Resume { accepts_gaps } => {
            changes.link(name, Link { state: LinkState::Active, ..link.clone() }, "resumed");
            for (id, topic) in image.mirrors.topics_of(name).filter(|(_, t)| matches!(t.state, TopicState::Stopped(_)))
            {
                let has_caught_up = topic.has_caught_up && !accepts_gaps;
                changes.topic(id, MirroredTopic { state: TopicState::Mirroring, has_caught_up, ..(**topic).clone() });
            }
        }
        MirrorCommand::Delete => {
            if let Some((topic, _)) = image.mirrors.topics_of(name).find_map(|(id, _)| own(&id)) {
                return refuse(format!(
                    "Mirror '{name}' still has read-only topics, such as {}. Promote them, or delete them with --delete-topics.",
                    topic.name
                ));
            }
            // The copies stay, and a later link to that cluster must remove those that are revoked there by then.
            let heir = if link.state == LinkState::Promoted { moved_from(source) } else { left_behind(source) };
            changes.records.extend(image.mirrors.copies_of(name).map(|copied| ownership(&heir, copied, true)));
            changes.records.extend(origin_to_keep(image, name, source).map(MetadataRecord::Mirror));
            changes.records.push(MetadataRecord::Mirror(MirrorChange::Link(name.to_owned(), None)));
            changes.texts.push(format!("{name} deleted"));
        }
        MirrorCommand::FollowTopics { .. } | MirrorCommand::FollowSecurity(_) if link.state != LinkState::Active => {}
        MirrorCommand::FollowTopics { topics, now_ms } => {
            follow_topics(image, (name, link), topics, *now_ms, context, &mut changes)?;
        }
        MirrorCommand::FollowSecurity(source) => changes.records = security_records(image, name, source),
        MirrorCommand::CaughtUp(ids) => {
            for (local, topic) in ids.iter().filter_map(mirroring) {
                changes.topic(local.id, MirroredTopic { has_caught_up: true, ..(**topic).clone() });
            }
        }
        MirrorCommand::Stop(id, why) => {
            if let Some((local, topic)) = mirroring(id) {
                changes.topic(*id, MirroredTopic { state: TopicState::Stopped(why.clone()), ..(**topic).clone() });
                changes.texts.push(format!("{name} stopped topic {}: {why}", local.name));
            }
        }
        MirrorCommand::Warn(id, why) => {
            if let Some((local, topic)) = mirroring(id).filter(|(_, topic)| topic.warning.is_none()) {
                changes.topic(*id, MirroredTopic { warning: Some(why.clone()), ..(**topic).clone() });
                changes.texts.push(format!("{name} has a warning for topic {}: {why}", local.name));
            }
        }
        MirrorCommand::BeginPromotion(topics) | MirrorCommand::BeginMove(topics, _) => {
            if let MirrorCommand::BeginMove(_, application) = command {
                moved_applications::record(image, source, application, &mut changes);
                changes.texts.push(format!("{name} moved {}", application.in_words()));
            }
            for (id, ends) in topics {
                let may_begin = |state: &TopicState| matches!(state, TopicState::Mirroring | TopicState::Stopped(_));
                let Some((local, topic)) = own(id).filter(|(_, t)| may_begin(&t.state)) else { continue };
                if ends.len() != local.partitions.len() {
                    return refuse(format!("Topic {} has just got more partitions. Try again.", local.name));
                }
                changes.topic(
                    *id,
                    MirroredTopic { state: TopicState::Promoting, ends: ends.clone(), ..(**topic).clone() },
                );
            }
        }
        MirrorCommand::EndPromotion { topics, ends_link, now_ms } => {
            let mut promoted = BTreeSet::new();
            for (id, source_epoch) in topics {
                let Some((local, topic)) = own(id).filter(|(_, t)| t.state == TopicState::Promoting) else { continue };
                let stays_a_copy = &*local.name == schema_ids::TOPIC && own_log(image).is_some();
                changes.topic(
                    *id,
                    MirroredTopic {
                        state: TopicState::Promoted,
                        promoted_ms: *now_ms,
                        stays_a_copy,
                        ..(**topic).clone()
                    },
                );
                changes.records.push(new_leader_epochs(local, *source_epoch));
                changes.texts.push(format!("{name} promoted topic {}", local.name));
                promoted.insert(*id);
            }
            if *ends_link && image.mirrors.topics_of(name).all(|(id, _)| promoted.contains(&id) || own(&id).is_none()) {
                changes.link(name, Link { state: LinkState::Promoted, ..link.clone() }, "no longer follows its source");
            }
        }
    }
    Ok(changes)
}

fn create(
    image: &ClusterImage,
    name: &str,
    link: &Link,
    context: &mut Context<'_>,
    changes: &mut Changes,
) -> Result<(), CommandError> {
    check_new_link(image, name)?;
    if image.mirrors.early_producer_ids.is_none() {
        let random = PRODUCER_IDS.start + (context.random)() % (PRODUCER_IDS.end - PRODUCER_IDS.start);
        let next = i64::try_from(random).expect("below 2^52").max(image.next_producer_id);
        changes.records.push(MetadataRecord::Mirror(MirrorChange::EarlyProducerIds(image.next_producer_id)));
        changes.records.push(MetadataRecord::ProducerIdsAllocated { next });
    }
    changes.link(name, link.clone(), &format!("created, from {}", link.access.bootstrap));
    Ok(())
}
