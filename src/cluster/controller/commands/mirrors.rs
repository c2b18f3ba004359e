//! Commands about mirrors. Brokers send them with what they have seen at the source, possibly late or twice, so each one
//! is checked against the present state of its link and topics.

use super::create_partitions::add_partitions;
use super::mirror_reversal::{self, ReversedTopic, RewindStep};
use super::topics::create_topic;
use super::{CommandError, Context, Evaluated, MorePartitions, NewTopic, Outcome, PARTITIONS_PER_COMMAND_MAX};
use crate::controller::core_placement::Placer;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::mirrors::{
    Copied, Link, LinkState, MirrorChange, MirroredTopic, SourceAccess, TopicState, left_behind, moved_from,
};
use crate::controller::records::{ConfigResource, MetadataRecord};
use crate::controller::replica_placement::candidates;
use crate::controller::security::SecurityChange;
use coreline_config::tiering;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, PartitionIndex, TopicId};
use coreline_security::Acl;
use coreline_security::acl_binding::Operation;
use coreline_security::quota::{QuotaEntity, QuotaKey, QuotaLimit};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// The most links of a cluster. Each has connections and buffers on every core.
const LINKS_MAX: usize = 16;
/// With its first link, a cluster continues its producer ids at a random place in this range. Kafka counts from 0 and
/// `coreline import` from 2^40; the upper limit keeps ids exact in JSON.
const PRODUCER_IDS: std::ops::Range<u64> = 1 << 41..1 << 52;
/// A source's leader epoch is outdone only up to here, so that a false one cannot use up the epochs.
const SOURCE_EPOCH_MAX: i32 = 1 << 30;

/// A topic as the source describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTopic {
    /// Its name.
    pub name: String,
    /// Its id at the source.
    pub id: Uuid,
    /// Its number of partitions.
    pub partitions: i32,
    /// Its replication factor.
    pub replicas: i16,
    /// The settings that follow the source; `None` for those that have the default there.
    pub configs: BTreeMap<String, Option<String>>,
}

/// The ACLs and quotas of a source; `None` for those that were not read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceSecurity {
    /// All ACLs.
    pub acls: Option<BTreeSet<Acl>>,
    /// All quotas.
    pub quotas: Option<Vec<(QuotaEntity, QuotaKey, QuotaLimit)>>,
    /// Those that the source has copied from this cluster, which still decides about them. They are not copied back.
    #[serde(default)]
    pub echoes: BTreeSet<Copied>,
    /// Those that the source copied from this cluster before it was promoted, even if it has deleted them since.
    #[serde(default)]
    pub handed_over: BTreeSet<Copied>,
}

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
        Ok(Changes { records, texts }) => (records, Outcome::Decisions(Ok(texts))),
        Err(error) => (Vec::new(), Outcome::Decisions(Err(error))),
    }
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

fn refuse<T>(message: String) -> Result<T, CommandError> {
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
    match command {
        MirrorCommand::Create(_) => create(image, name, link, context, &mut changes)?,
        MirrorCommand::Reverse(_, topics) => {
            if image.mirrors.links.get(name).is_some_and(|known| known.source_cluster_id == link.source_cluster_id) {
                changes.link(name, link.clone(), "changed");
            } else {
                create(image, name, link, context, &mut changes)?;
            }
            mirror_reversal::begin(image, name, topics, &mut changes);
        }
        MirrorCommand::Rewind(steps) => mirror_reversal::rewind(image, name, steps, &mut changes),
        MirrorCommand::EndRewind(ids) => mirror_reversal::end(image, name, ids, &mut changes),
        MirrorCommand::ReversedAtSource(topics) => mirror_reversal::note_reversed(image, name, topics, &mut changes),
        MirrorCommand::Alter { access, throttle } => {
            let (access, throttle) =
                (access.as_ref().unwrap_or(&link.access).clone(), throttle.unwrap_or(link.throttle));
            changes.link(name, Link { access, throttle, ..link.clone() }, "changed");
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
            let source = &link.source_cluster_id;
            let heir = if link.state == LinkState::Promoted { moved_from(source) } else { left_behind(source) };
            changes.records.extend(image.mirrors.copies_of(name).map(|copied| ownership(&heir, copied, true)));
            changes.records.push(MetadataRecord::Mirror(MirrorChange::Link(name.to_owned(), None)));
            changes.texts.push(format!("{name} deleted"));
        }
        MirrorCommand::FollowTopics { .. } | MirrorCommand::FollowSecurity(_) if link.state != LinkState::Active => {}
        MirrorCommand::FollowTopics { topics, now_ms } => {
            follow_topics(image, (name, link), topics, *now_ms, context, &mut changes)?;
        }
        MirrorCommand::FollowSecurity(source) => {
            changes.records = security_records(image, name, source);
            let count = changes.records.iter().filter(|record| matches!(record, MetadataRecord::Security(_))).count();
            changes.texts.push(format!("{name} changed {count} ACLs and quotas"));
        }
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
        MirrorCommand::BeginPromotion(topics) => {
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
                changes.topic(
                    *id,
                    MirroredTopic { state: TopicState::Promoted, promoted_ms: *now_ms, ..(**topic).clone() },
                );
                changes.records.push(new_leader_epochs(local, *source_epoch));
                promoted.insert(*id);
            }
            changes.texts.push(format!("{name} promoted {} topics", promoted.len()));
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

/// Begins leader epochs above those of the source, because clients ignore metadata with a lower epoch than they have seen.
/// The new epoch also makes each replica reload its settings, which sets or lifts the write protection.
pub(super) fn new_leader_epochs(topic: &TopicImage, source: LeaderEpoch) -> MetadataRecord {
    let renewed = (0..).zip(&topic.partitions).map(|(index, partition)| {
        let leader_epoch = LeaderEpoch(partition.leader_epoch.0.max(source.0.min(SOURCE_EPOCH_MAX)).saturating_add(1));
        let partition_epoch = partition.partition_epoch.wrapping_add(1);
        (PartitionIndex(index), PartitionImage { leader_epoch, partition_epoch, ..partition.clone() })
    });
    MetadataRecord::PartitionsChanged { topic: topic.id, partitions: renewed.collect() }
}

/// Follows as many topics as one command may. Fails only if none can be followed, so that one cannot hold up the others.
fn follow_topics(
    image: &ClusterImage,
    (name, link): (&str, &Link),
    topics: &[SourceTopic],
    now_ms: i64,
    context: &mut Context<'_>,
    changes: &mut Changes,
) -> Result<(), CommandError> {
    let (mut working, mut budget, mut failure) = (image.clone(), PARTITIONS_PER_COMMAND_MAX, None);
    for source in topics {
        let local = working.topic(&source.name);
        let added = (i64::from(source.partitions) - local.map_or(0, |local| local.partitions.len() as i64)).max(0);
        let records = match local {
            _ if added > budget => {
                refuse(format!("at most {PARTITIONS_PER_COMMAND_MAX} partitions can be created at once"))
            }
            Some(local) => update_topic(&working, name, local, source),
            None => new_topic(&working, (name, link), source, now_ms, context),
        };
        match records {
            Ok(records) if records.is_empty() => {}
            Ok(records) => {
                let verb = if local.is_some() { "updated" } else { "created" };
                changes.texts.push(format!("{name} {verb} topic {}", source.name));
                budget -= added;
                records.iter().for_each(|record| working.apply(record));
                changes.records.extend(records);
            }
            Err(error) => {
                failure = Some(CommandError::new(error.code, format!("topic {}: {}", source.name, error.message)))
            }
        }
    }
    failure.filter(|_| changes.records.is_empty()).map_or(Ok(()), Err)
}

/// The topic gets an id of its own: a topic can be deleted and mirrored again, and a replica that was offline meanwhile would
/// take its old log for the new one if the id were the same.
fn new_topic(
    image: &ClusterImage,
    (name, link): (&str, &Link),
    source: &SourceTopic,
    now_ms: i64,
    context: &mut Context<'_>,
) -> Result<Vec<MetadataRecord>, CommandError> {
    let brokers = i16::try_from(candidates(image).len()).unwrap_or(i16::MAX);
    let topic = NewTopic {
        name: source.name.clone(),
        partitions: source.partitions.max(0),
        replication_factor: if link.replication_factor > 0 {
            link.replication_factor
        } else {
            source.replicas.min(brokers).max(1)
        },
        assignments: Vec::new(),
        configs: source.configs.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect(),
    };
    let (id, _, mut records) = create_topic(image, &topic, context)?;
    let mirrored = MirroredTopic {
        link: name.to_owned(),
        source_id: source.id,
        since_ms: now_ms,
        marks_copies: image.features.has_recorded_decisions(),
        ..MirroredTopic::default()
    };
    records.push(MetadataRecord::Mirror(MirrorChange::Topic(id, Box::new(mirrored))));
    Ok(records)
}

fn update_topic(
    image: &ClusterImage,
    name: &str,
    local: &TopicImage,
    source: &SourceTopic,
) -> Result<Vec<MetadataRecord>, CommandError> {
    let mirrored = image.mirrors.topic(local.id);
    let Some(mirrored) =
        mirrored.filter(|t| t.link == name && t.state == TopicState::Mirroring && t.source_id == source.id)
    else {
        return Ok(Vec::new());
    };
    let policy = source.configs.get("cleanup.policy").and_then(Option::as_deref);
    if tiering::is_enabled(&local.configs) && policy.is_some_and(|policy| policy.contains("compact")) {
        // With the old policy, retention would delete after the promotion what the source keeps for ever.
        let why =
            "it is compacted at the source and tiered here, which exclude each other; delete it here to copy it again";
        let stopped = MirroredTopic { state: TopicState::Stopped(why.to_owned()), ..(**mirrored).clone() };
        return Ok(vec![MetadataRecord::Mirror(MirrorChange::Topic(local.id, Box::new(stopped)))]);
    }
    let changed = source.configs.iter().filter(|(key, value)| local.configs.get(*key) != value.as_ref());
    let resource = ConfigResource::Topic(local.id);
    let mut records: Vec<MetadataRecord> = changed
        .map(|(key, value)| MetadataRecord::ConfigChanged {
            resource: resource.clone(),
            name: key.clone(),
            value: value.clone(),
        })
        .collect();
    if usize::try_from(source.partitions).is_ok_and(|count| count > local.partitions.len()) {
        let more = MorePartitions { name: source.name.clone(), count: source.partitions, assignments: None };
        records.push(add_partitions(image, &more, &mut Placer::new(image))?);
    }
    Ok(records)
}

fn ownership(holder: &str, copied: &Copied, is_owned: bool) -> MetadataRecord {
    MetadataRecord::Mirror(MirrorChange::Copied(holder.to_owned(), Box::new(copied.clone()), is_owned))
}

/// Returns the ACLs and quotas here that follow the source of a link, each with the names that hold it so far. `listed` are
/// those that the source has.
///
/// They are those that came from that cluster, by whichever link, unless applications have moved here with them. After a
/// reversal, they are also those that went there from here.
fn followed(
    image: &ClusterImage,
    name: &str,
    source: &SourceSecurity,
    listed: &BTreeSet<Copied>,
) -> BTreeMap<Copied, Vec<String>> {
    let (mirrors, mut followed) = (&image.mirrors, BTreeMap::<Copied, Vec<String>>::new());
    let Some(cluster) = mirrors.links.get(name).map(|link| &link.source_cluster_id) else { return followed };
    let has_moved = |link: &str| mirrors.topics_of(link).any(|(_, topic)| topic.state == TopicState::Promoted);
    let links = mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == *cluster).map(|(other, _)| other);
    for holder in
        links.filter(|other| *other == name || !has_moved(other)).chain([&left_behind(cluster), &moved_from(cluster)])
    {
        mirrors.copies_of(holder).for_each(|copied| followed.entry(copied.clone()).or_default().push(holder.clone()));
    }
    if mirrors.topics_of(name).any(|(_, topic)| !topic.rewinds.is_empty()) {
        let is_adopted = |copied: &&Copied| match copied {
            // The other cluster has no use for the ACLs of this one's brokers.
            Copied::Acl(acl) => acl.operation != Operation::ClusterAction && image.security.acls.contains(acl),
            Copied::Quota(entity, key) => image.security.quotas.of(entity).is_some_and(|all| all.contains_key(key)),
        };
        for copied in
            source.handed_over.union(listed).filter(|copied| !source.echoes.contains(copied)).filter(is_adopted)
        {
            followed.entry(copied.clone()).or_default();
        }
    }
    followed
}

/// Returns the records that give this cluster the ACLs and quotas of a source. A link never changes or removes what this
/// cluster has created for itself.
#[must_use]
pub fn security_records(image: &ClusterImage, name: &str, source: &SourceSecurity) -> Vec<MetadataRecord> {
    let acls = source.acls.iter().flatten().map(|acl| (Copied::Acl(acl.clone()), None));
    let quotas = source.quotas.iter().flatten();
    let wanted: BTreeMap<Copied, Option<QuotaLimit>> =
        acls.chain(quotas.map(|(entity, key, limit)| (Copied::Quota(entity.clone(), *key), Some(*limit)))).collect();
    let followed = followed(image, name, source, &wanted.keys().cloned().collect());
    let change = |copied: &Copied, exists: bool, limit: Option<QuotaLimit>| {
        MetadataRecord::Security(match copied.clone() {
            Copied::Acl(acl) => SecurityChange::Acl { acl, exists },
            Copied::Quota(entity, key) => SecurityChange::Quota { entity, key, limit },
        })
    };
    let mut records = Vec::new();
    for (copied, limit) in wanted.iter().filter(|(copied, _)| !source.echoes.contains(copied)) {
        let is_due = match copied {
            Copied::Acl(acl) => !image.security.acls.contains(acl),
            Copied::Quota(entity, key) => {
                let here = image.security.quotas.of(entity).and_then(|all| all.get(key));
                here.is_none() || here != limit.as_ref() && followed.contains_key(copied)
            }
        };
        if is_due {
            records.extend([change(copied, true, *limit), ownership(name, copied, true)]);
        }
    }
    for (copied, holders) in &followed {
        if !(if matches!(copied, Copied::Acl(_)) { source.acls.is_some() } else { source.quotas.is_some() }) {
            continue;
        }
        let stays = wanted.contains_key(copied);
        if !stays {
            records.push(change(copied, false, None));
        } else if !holders.iter().any(|holder| image.mirrors.links.contains_key(holder)) {
            // What another link holds stays with it, because its application may move here first.
            records.push(ownership(name, copied, true));
        }
        let released = holders.iter().filter(|holder| !stays || !image.mirrors.links.contains_key(*holder));
        records.extend(released.map(|holder| ownership(holder, copied, false)));
    }
    records
}
