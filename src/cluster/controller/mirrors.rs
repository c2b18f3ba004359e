//! What the metadata holds about mirrors: the links to other clusters, and the state of each mirrored topic. Progress is not
//! stored, because the end of a mirrored log says where to continue.

pub mod applications;
pub mod schemas;

use super::encoding::{DecodeError, Decoder, put_bytes};
use applications::{Application, Moved};
use bytes::BytesMut;
use coreline_formats::cow_map::CowMap;
use coreline_formats::ids::{BrokerId, PartitionId, TopicId};
use coreline_security::quota::{QuotaEntity, QuotaKey};
use coreline_security::{Acl, Secret};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use uuid::Uuid;

/// How to reach the source of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceAccess {
    /// `host:port` of some of its brokers, separated by commas.
    pub bootstrap: String,
    /// Kafka's client settings for TLS and SASL. All values are treated as secrets.
    pub security: BTreeMap<String, Secret>,
}

/// What a mirror copies besides the topics that match its pattern.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extras {
    /// Committed offsets of groups.
    pub groups: bool,
    /// ACLs.
    pub acls: bool,
    /// Client quotas.
    pub quotas: bool,
    /// The topic of the schema registry.
    pub schemas: bool,
}

/// Regular expressions that narrow what a link begins to copy. Each must match a whole name; an empty one narrows nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Filters {
    /// The topics to leave out.
    pub exclude_topics: String,
    /// The groups to copy.
    pub groups: String,
    /// The groups to leave out.
    pub exclude_groups: String,
    /// The principals whose ACLs to copy. ACLs that deny are always copied.
    pub acls: String,
    /// The principals whose ACLs to leave out.
    pub exclude_acls: String,
}

impl Filters {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// New values for fields of a [`Link`] and its [`Filters`]; `None` keeps the present one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct LinkChange {
    /// See [`Link::topics`].
    pub topics: Option<String>,
    /// See [`Filters::exclude_topics`].
    pub exclude_topics: Option<String>,
    /// See [`Filters::groups`].
    pub groups: Option<String>,
    /// See [`Filters::exclude_groups`].
    pub exclude_groups: Option<String>,
    /// See [`Filters::acls`].
    pub acls: Option<String>,
    /// See [`Filters::exclude_acls`].
    pub exclude_acls: Option<String>,
    /// See [`Link::tiers`].
    pub tiers: Option<bool>,
    /// See [`Extras::schemas`].
    pub schemas: Option<bool>,
}

impl LinkChange {
    /// Returns a link with the new values.
    pub fn applied_to(&self, mut link: Link) -> Link {
        let Self { topics, exclude_topics, groups, exclude_groups, acls, exclude_acls, tiers, schemas } = self.clone();
        link.extras.schemas = schemas.unwrap_or(link.extras.schemas);
        let filters = &mut link.filters;
        let patterns = [
            (&mut link.topics, topics),
            (&mut filters.exclude_topics, exclude_topics),
            (&mut filters.groups, groups),
            (&mut filters.exclude_groups, exclude_groups),
            (&mut filters.acls, acls),
            (&mut filters.exclude_acls, exclude_acls),
        ];
        for (pattern, new) in patterns.into_iter().filter_map(|(pattern, new)| Some((pattern, new?))) {
            *pattern = new;
        }
        Link { tiers: tiers.unwrap_or(link.tiers), ..link }
    }
}

/// What DescribeMirror tells about a link besides the fields of the first release.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LinkDetails {
    /// Its filters.
    pub filters: Filters,
    /// See [`Link::tiers`].
    pub tiered: bool,
    /// The applications that have moved here from its source.
    pub moved: Vec<Application>,
}

impl LinkDetails {
    /// Returns the filters that are set and the tiering, in words.
    pub fn settings(&self) -> Vec<String> {
        let Filters { exclude_topics, groups, exclude_groups, acls, exclude_acls } = &self.filters;
        let patterns = [
            ("not the topics", exclude_topics),
            ("only the groups", groups),
            ("not the groups", exclude_groups),
            ("only the ACLs of", acls),
            ("not the ACLs of", exclude_acls),
        ];
        let set = patterns.into_iter().filter(|(_, pattern)| !pattern.is_empty());
        set.map(|(what, pattern)| format!("{what} {pattern}"))
            .chain(self.tiered.then(|| "new topics are tiered".to_owned()))
            .collect()
    }
}

/// The state of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkState {
    /// It follows its source.
    #[default]
    Active,
    /// It does not contact its source.
    Paused,
    /// All its topics were promoted. It only watches for further writes at the source.
    Promoted,
}

/// A link to another cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// How to reach the source.
    pub access: SourceAccess,
    /// The id of the source. A cluster with another id is never read, even if it takes over the address.
    pub source_cluster_id: String,
    /// A regular expression that the whole name of a topic must match.
    pub topics: String,
    /// What else is copied.
    pub extras: Extras,
    /// The replication factor of new topics; 0 for that of the source or the default here, whichever is higher, as far as
    /// this cluster has brokers.
    pub replication_factor: i16,
    /// The limit for all brokers together, in bytes per second; 0 for none.
    pub throttle: u64,
    /// The state.
    pub state: LinkState,
    /// What it leaves out.
    #[serde(default, skip_serializing_if = "Filters::is_empty")]
    pub filters: Filters,
    /// True if new topics get tiered storage, unless they are compacted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tiers: bool,
}

impl Link {
    /// Returns true if it may leave out topics, whose applications then stay at the source.
    pub fn is_partial(&self) -> bool {
        self.topics != ".*" || !self.filters.exclude_topics.is_empty()
    }
}

/// The state of a mirrored topic.
///
/// ```text
/// Rewinding ─▶ Mirroring ⇄ Stopped
///                  └─────────┴─▶ Promoting ─▶ Promoted
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopicState {
    /// Its leaders copy from the source.
    #[default]
    Mirroring,
    /// It was the source of the topic that it is about to mirror. Its leaders remove what that one never got.
    Rewinding,
    /// It cannot follow the source, for this reason. It keeps its records.
    Stopped(String),
    /// Its leaders copy nothing more, and end the source's producers.
    Promoting,
    /// It is an ordinary topic.
    Promoted,
}

/// A durable copy of the end of a log, on the disk of one broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAside {
    /// The broker.
    pub broker: BrokerId,
    /// The directory on that broker.
    pub directory: String,
    /// The first offset of the copy.
    pub start: i64,
    /// The offset after its last record.
    pub end: i64,
}

/// One partition of a reversed topic. See `coreline_mirror::reversal`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewind {
    /// Both clusters have the same records before this offset.
    pub common_end: i64,
    /// The copies that leaders have made, at most one for each broker. No replica is truncated while there is none.
    pub copies: Vec<SetAside>,
    /// True once no replica that may lead has records from `common_end` on.
    pub is_done: bool,
}

/// A topic that a link has created, or has taken over by a reversal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MirroredTopic {
    /// The name of the link.
    pub link: String,
    /// The id of the topic at the source; nil if the source has no topic ids.
    pub source_id: Uuid,
    /// When the topic was created here, in milliseconds since the Unix epoch. After a reversal, the source's `promoted_ms`.
    pub since_ms: i64,
    /// True once all partitions have caught up. Before that, the source's retention may overtake the copy.
    pub has_caught_up: bool,
    /// The state.
    pub state: TopicState,
    /// Why the topic may differ from its source although it is still mirrored.
    pub warning: Option<String>,
    /// From the promotion on: the offset up to which each partition was mirrored.
    pub ends: Vec<i64>,
    /// When it was promoted, in milliseconds since the Unix epoch. This also identifies the promotion.
    pub promoted_ms: i64,
    /// True once the source is known to have reversed the promotion, so that its writes are expected.
    pub is_reversed: bool,
    /// The partitions that the topic had when a reversal took it over; empty if the link has created it.
    pub rewinds: Vec<Rewind>,
    /// True if all group offsets that were ever copied for it are marked, so that one without the mark is a client's.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub marks_copies: bool,
    /// True if this is `_schemas`, and was promoted beside a local log, so that the registry has not written to it since.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub stays_a_copy: bool,
}

impl MirroredTopic {
    /// Returns how a reversal has rewound a partition.
    pub fn rewind(&self, index: i32) -> Option<&Rewind> {
        self.rewinds.get(usize::try_from(index).ok()?)
    }
}

/// An ACL or a quota that a link has created, and removes when the source does.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Copied {
    /// An ACL.
    Acl(Acl),
    /// One limit of an entity.
    Quota(QuotaEntity, QuotaKey),
}

/// Returns the name that holds the copies of deleted links to a cluster, until another link takes them over. No link can have it.
pub fn left_behind(source_cluster_id: &str) -> String {
    format!("cluster:{source_cluster_id}")
}

/// As [`left_behind`], for links that were promoted: their copies have become this cluster's own.
pub fn moved_from(source_cluster_id: &str) -> String {
    format!("promoted:{source_cluster_id}")
}

/// One change of a [`MirrorsImage`]. It is stored as JSON, because such records are rare and small.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MirrorChange {
    /// A link was created or changed. `None` deletes it, and forgets its topics and copies.
    Link(String, Option<Box<Link>>),
    /// A topic was created by a link, or has another state.
    Topic(TopicId, Box<MirroredTopic>),
    /// Whether a link owns an ACL or a quota.
    Copied(String, Box<Copied>, bool),
    /// See [`MirrorsImage::early_producer_ids`].
    EarlyProducerIds(i64),
    /// An application, which has a number, has moved here from the cluster with this id. `None` forgets it. From
    /// `coreline.format.version` 1 on.
    Application(String, u64, Option<Box<Application>>),
}

impl MirrorChange {
    /// The number of this kind of metadata record.
    pub(super) const KIND: u8 = 32;

    pub(super) fn encode(&self, b: &mut BytesMut) {
        put_bytes(b, &serde_json::to_vec(self).expect("all keys of maps are strings"));
    }

    pub(super) fn decode(d: &mut Decoder) -> Result<Self, DecodeError> {
        serde_json::from_slice(&d.bytes()?)
            .or_else(|_| d.fail_newer("a known change of a mirror; the log was written by a newer Coreline"))
    }
}

/// The mirrors of a cluster. Invariant: each topic and each copy belongs to one of `links`, unless it is
/// [`left_behind`] or [`moved_from`]. Among the topics, that can only be `_schemas` while it [stays a copy](MirroredTopic::stays_a_copy).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MirrorsImage {
    /// The links by name.
    pub links: BTreeMap<String, Arc<Link>>,
    topics: CowMap<TopicId, Arc<MirroredTopic>>,
    copies: BTreeMap<String, Arc<BTreeSet<Copied>>>,
    /// By the id of their former cluster, so that they hold for all its links, including later ones.
    applications: BTreeMap<String, Arc<BTreeMap<u64, Arc<Application>>>>,
    /// The producer ids below this one were allocated before the first link, so a source may have used them, too. Later ids
    /// come from a random range that no source uses. `None` before the first link.
    pub early_producer_ids: Option<i64>,
}

impl MirrorsImage {
    /// Returns the state of a topic, if a link has created it.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<MirroredTopic>> {
        self.topics.get(&id)
    }

    /// Returns the state of a topic that only its link may write to. Produce asks for each partition, so this is a single
    /// comparison in a cluster without mirrors.
    #[inline]
    pub fn read_only(&self, id: TopicId) -> Option<&Arc<MirroredTopic>> {
        if self.links.is_empty() {
            return None;
        }
        self.topic(id).filter(|topic| topic.state != TopicState::Promoted)
    }

    /// Returns the state of a partition that its leader still has to rewind.
    pub fn pending_rewind(&self, id: PartitionId) -> Option<&Rewind> {
        self.topic(id.topic)?.rewind(id.index.0).filter(|rewind| !rewind.is_done)
    }

    /// Returns the topics of a link.
    pub fn topics_of<'a>(&'a self, link: &'a str) -> impl Iterator<Item = (TopicId, &'a Arc<MirroredTopic>)> {
        self.topics.iter().filter(move |(_, topic)| topic.link == link).map(|(id, topic)| (*id, topic))
    }

    /// Returns the ACLs and quotas that a link has created.
    pub fn copies_of<'a>(&'a self, link: &str) -> impl Iterator<Item = &'a Copied> + use<'a> {
        self.copies.get(link).into_iter().flat_map(|copies| copies.iter())
    }

    /// Returns the ACLs and quotas that any link has created.
    pub fn all_copies(&self) -> impl Iterator<Item = &Copied> {
        self.copies.values().flat_map(|copies| copies.iter())
    }

    /// Returns true if a link has created an ACL or a quota, even if that has been deleted here since.
    pub fn is_copy(&self, copied: &Copied) -> bool {
        self.copies.values().any(|copies| copies.contains(copied))
    }

    /// Returns the applications that have moved here from a cluster, by their numbers.
    pub fn applications_from<'a>(&'a self, cluster_id: &str) -> impl Iterator<Item = (u64, &'a Application)> + use<'a> {
        self.applications.get(cluster_id).into_iter().flat_map(|all| all.iter().map(|(number, one)| (*number, &**one)))
    }

    /// Returns an index of the applications that have moved here from a cluster.
    pub fn moved(&self, cluster_id: &str) -> Moved<'_> {
        Moved::of(self.applications_from(cluster_id).map(|(_, application)| application))
    }

    pub(super) fn forget_topic(&mut self, id: TopicId) {
        self.topics.remove(&id);
    }

    pub(super) fn apply(&mut self, change: &MirrorChange) {
        match change {
            MirrorChange::Link(name, Some(link)) => drop(self.links.insert(name.clone(), Arc::new((**link).clone()))),
            MirrorChange::Link(name, None) => {
                self.links.remove(name);
                self.copies.remove(name);
                let ids: Vec<TopicId> = self.topics_of(name).map(|(id, _)| id).collect();
                ids.into_iter().for_each(|id| self.forget_topic(id));
            }
            MirrorChange::Topic(id, topic) => drop(self.topics.insert(*id, Arc::new((**topic).clone()))),
            MirrorChange::Copied(link, copied, is_owned) => {
                let copies = Arc::make_mut(self.copies.entry(link.clone()).or_default());
                if *is_owned {
                    copies.insert((**copied).clone());
                } else if copies.remove(copied) && copies.is_empty() {
                    self.copies.remove(link);
                }
            }
            MirrorChange::EarlyProducerIds(end) => self.early_producer_ids = Some(*end),
            MirrorChange::Application(source, number, application) => {
                let all = Arc::make_mut(self.applications.entry(source.clone()).or_default());
                if let Some(application) = application {
                    all.insert(*number, Arc::new((**application).clone()));
                } else {
                    all.remove(number);
                    self.applications.retain(|_, all| !all.is_empty());
                }
            }
        }
    }

    /// Returns the changes that build this image from an empty one.
    pub(super) fn to_changes(&self) -> impl Iterator<Item = MirrorChange> {
        let links =
            self.links.iter().map(|(name, link)| MirrorChange::Link(name.clone(), Some(Box::new((**link).clone()))));
        let topics = self.topics.iter().map(|(id, topic)| MirrorChange::Topic(*id, Box::new((**topic).clone())));
        let copies = self.copies.iter().flat_map(|(link, copies)| {
            copies.iter().map(|copied| MirrorChange::Copied(link.clone(), Box::new(copied.clone()), true))
        });
        let applications = self.applications.iter().flat_map(|(source, all)| {
            all.iter().map(|(number, one)| {
                MirrorChange::Application(source.clone(), *number, Some(Box::new((**one).clone())))
            })
        });
        let ids = self.early_producer_ids.map(MirrorChange::EarlyProducerIds);
        ids.into_iter().chain(links).chain(topics).chain(copies).chain(applications)
    }
}

/// Returns why a client may not change a topic of a link.
pub fn read_only_message(topic: &str, link: &str) -> String {
    format!(
        "Topic {topic} is read-only, because mirror {link} copies it from another cluster. Use the source cluster, or run \
         `coreline mirror promote {link}`."
    )
}
