//! The state of each topic, group, ACL and quota of a source. It follows from the metadata of all mirrors of that source, so it
//! does not matter which of them has copied an item, or asks about it.
//!
//! Here, the mirror `shop` has been promoted with the topic `t-orders`, and the mirror `billing` still copies `t-bills`:
//!
//! | item | state |
//! | --- | --- |
//! | topic `t-orders`, and the ACLs of the user that only writes it | moved |
//! | topic `t-bills`, and an ACL on it, even if `shop` copied that | following |
//! | an ACL that denies the prefix `t-` | shared |
//! | topic `logs`, which neither mirror selects | excluded |
//! | a group that `billing` selects and may not describe | undecided |

use crate::copied_acls_and_quotas::{covered_by, in_words};
use crate::first_few;
use crate::source_response_parsing::Cluster;
use crate::topic_selection::Selection;
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::applications::{Moved, WholePromotions};
use coreline_cluster::controller::mirrors::{Copied, Link, LinkState, MirroredTopic, TopicState};
use coreline_formats::Error;
use coreline_formats::cold::Gather;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::protocol::mirror::ProblemKind;
use coreline_security::Acl;
use coreline_security::acl_binding::{PatternKind, Permission, ResourceKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most names in a [`Row`].
const NAMES_MAX: usize = 1000;

/// Who decides about an item of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// The source does.
    Following,
    /// An ACL that concerns both a moved application and others. The source cannot take it from that application.
    Shared,
    /// This cluster does, since a promotion.
    Moved,
    /// No mirror selects it.
    Excluded,
    /// This cluster has created or used it.
    Local,
    /// A copy that has lost its source, or an ACL whose change would open such a copy.
    Stopped,
    /// A mirror selects it and cannot copy it, so an operator must decide.
    Undecided,
}

/// The kinds of items.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "the names say it")]
pub enum Kind {
    Topic,
    Group,
    Acl,
    Quota,
}

/// Something that a source has.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    Topic(String),
    /// With its offsets and its settings.
    Group(String),
    Right(Copied),
}

impl Item {
    fn kind_and_name(&self) -> (Kind, String) {
        match self {
            Self::Topic(name) => (Kind::Topic, name.clone()),
            Self::Group(id) => (Kind::Group, id.clone()),
            Self::Right(Copied::Acl(acl)) => {
                let denies = if acl.permission == Permission::Deny { "deny " } else { "" };
                (Kind::Acl, format!("{denies}{}", in_words(acl)))
            }
            Self::Right(Copied::Quota(entity, key)) => (Kind::Quota, format!("{} of {entity}", key.name())),
        }
    }
}

/// What a broker has found out about an item, beyond the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finding {
    Nothing,
    /// The source has copied it from this cluster, or a client here has used the group.
    Ours,
    /// The mirror may not describe it.
    Forbidden,
    /// A group that would not work here as it does at the source.
    Unfit,
    /// A group that reads only other topics than those of the mirror.
    Unrelated,
}

/// Items of a source, as last seen.
pub(crate) type Inventory = BTreeMap<Item, Finding>;

/// The items of one kind that have one state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Row {
    /// Their kind.
    pub kind: Kind,
    /// Their state.
    pub state: State,
    /// Their number.
    pub count: u64,
    /// The names of up to 1,000 of them.
    pub names: Vec<String>,
}

/// Adds up the rows of the same kind and state.
pub(crate) fn merged(rows: impl IntoIterator<Item = Row>) -> Vec<Row> {
    let mut all = BTreeMap::new();
    for Row { kind, state, count, names } in rows {
        let sum = all.entry((kind, state)).or_insert(Row { kind, state, count: 0, names: Vec::new() });
        sum.count = sum.count.saturating_add(count);
        sum.names.extend(names.into_iter().take(NAMES_MAX - sum.names.len()));
    }
    all.into_values().collect()
}

/// Describes undecided items of one kind, and the remedy.
pub(crate) fn undecided(kind: Kind, names: &[String]) -> String {
    let (why, remedy) = match kind {
        Kind::Topic => (
            "these topics are not mirrored, because this cluster has other topics with their names",
            "add them to the pattern of --exclude-topics, which `alter` replaces as a whole, or if nothing here needs those topics, delete them",
        ),
        Kind::Group => (
            "the mirror lacks the permission Describe on these groups, which may read its topics",
            "grant it at the source, or add them to the pattern of --exclude-groups, which `alter` replaces as a whole",
        ),
        Kind::Acl | Kind::Quota => (
            "the source now denies what belongs to applications that have moved",
            "add these ACLs here if they are meant for this cluster too, or else remove them there",
        ),
    };
    ProblemKind::Undecided.describe(&format!("{why}: {}; {remedy}", first_few(names, ", ")))
}

/// What the metadata says about one source.
pub(crate) struct States<'a> {
    image: &'a ClusterImage,
    /// The link that asks, and then all links of its source.
    links: Vec<(&'a Link, Selection)>,
    /// The position of each existing link in `links`.
    positions: BTreeMap<&'a str, usize>,
    moved: Moved<'a>,
    promotions: WholePromotions<'a>,
    /// The topics that its links have created, and those of them that have lost their source.
    copies: BTreeMap<&'a str, &'a MirroredTopic>,
    pub(crate) stopped: BTreeSet<&'a str>,
}

impl<'a> States<'a> {
    /// `link` need not exist yet, but must have the id of its source.
    pub(crate) fn new(image: &'a ClusterImage, link: &'a Link) -> Result<Self, Error> {
        let (source, mut links, mut copies) =
            (&link.source_cluster_id, vec![(link, Selection::of(link)?)], BTreeMap::new());
        let mut positions = BTreeMap::new();
        for (name, other) in image.mirrors.links.iter().filter(|(_, other)| other.source_cluster_id == *source) {
            positions.insert(name.as_str(), links.len());
            links.push((&**other, Selection::of(other)?));
            let topics = image.mirrors.topics_of(name);
            copies.extend(topics.filter_map(|(id, topic)| Some((&*image.topic_by_id(id)?.name, &**topic))));
        }
        let stopped = copies.iter().filter(|(_, copy)| matches!(copy.state, TopicState::Stopped(_)));
        let stopped = stopped.map(|(name, _)| *name).gather();
        let (moved, promotions) = (image.mirrors.moved(source), WholePromotions::of(image, source, &BTreeSet::new()));
        Ok(Self { image, links, positions, moved, promotions, copies, stopped })
    }

    /// Counts the copies as stopped whose topics a listing lacks. The metadata records that only after several listings.
    pub(crate) fn with_listing(mut self, source: &Cluster) -> Self {
        let is_gone = |name: &str, id| source.topics.get(name).is_none_or(|there| there.replaces(id));
        let gone = self
            .copies
            .iter()
            .filter(|(name, copy)| copy.state == TopicState::Mirroring && is_gone(name, copy.source_id));
        self.stopped.extend(gone.map(|(name, _)| *name));
        self
    }

    /// Decides the state of an item.
    pub(crate) fn of(&self, item: &Item, finding: Finding) -> State {
        let image = self.image;
        let is_here = match item {
            Item::Topic(name) => image.topic(name).is_some(),
            Item::Group(_) => true,
            Item::Right(Copied::Acl(acl)) => image.security.acls.contains(acl),
            Item::Right(Copied::Quota(entity, key)) => {
                image.security.quotas.of(entity).is_some_and(|all| all.contains_key(key))
            }
        };
        let is_selected_by = |is_promoted: bool| {
            let mut links = self.links.iter().filter(|(link, _)| (link.state == LinkState::Promoted) == is_promoted);
            links.any(|(link, selection)| selects(link, selection, item, is_here))
        };
        let is_selected = is_selected_by(false);
        match item {
            Item::Topic(name) => match self.copies.get(name.as_str()).map(|copy| &copy.state) {
                Some(_) if self.stopped.contains(name.as_str()) => State::Stopped,
                Some(TopicState::Promoting | TopicState::Promoted) => State::Moved,
                Some(_) => State::Following,
                None if self.moved.has(ResourceKind::Topic, name) => State::Moved,
                None if !is_selected => State::Excluded,
                None if !is_here => State::Following,
                // `shared_schemas` tells whether two registries are in conflict.
                None if finding == Finding::Ours || is_registry_topic(name) => State::Local,
                None => State::Undecided,
            },
            Item::Group(id) if self.moved.has(ResourceKind::Group, id) => State::Moved,
            Item::Right(copied) if is_here && !image.mirrors.is_copy(copied) => State::Local,
            _ if finding == Finding::Ours => State::Local,
            _ if !is_selected && is_here && is_selected_by(true) => State::Moved,
            _ if !is_selected || finding == Finding::Unrelated => State::Excluded,
            _ if matches!(finding, Finding::Forbidden | Finding::Unfit) => State::Undecided,
            Item::Group(_) => State::Following,
            Item::Right(copied @ Copied::Quota(entity, _)) => {
                if self.moved.owns_quota(entity) || self.promotions.has(copied) {
                    State::Moved
                } else {
                    State::Following
                }
            }
            Item::Right(copied @ Copied::Acl(acl)) => {
                let (denies, rest) = (acl.permission == Permission::Deny, self.promotions.remainder(&self.moved, acl));
                // To remove a denial opens a topic, and so does to add an allowance.
                if denies == is_here && covered_by(acl, &self.stopped).next().is_some() {
                    State::Stopped
                } else if denies && !is_here && !image.mirrors.is_copy(copied) && !self.moved.admits(acl, false) {
                    State::Undecided
                } else if rest.contains(acl) || self.promotions.has(copied) {
                    State::Moved
                } else if !rest.is_empty() || self.moved.has_taken_over(copied) {
                    State::Shared
                } else {
                    State::Following
                }
            }
        }
    }

    /// Says why the offsets of a group in one of these topics are not copied: the link that mirrors it leaves the group out.
    pub(crate) fn left_out<'t>(&self, group: &str, mut topics: impl Iterator<Item = &'t str>) -> Option<String> {
        topics.find_map(|topic| {
            let copy = self.copies.get(topic).filter(|copy| copy.state == TopicState::Mirroring)?;
            let (link, selection) = &self.links[*self.positions.get(copy.link.as_str())?];
            (!link.extras.groups || !selection.has_group(group))
                .then(|| format!("{group} (mirror {} copies {topic} without it)", copy.link))
        })
    }

    /// Returns the names of the running links that select a group.
    pub(crate) fn selecting(&self, group: &str) -> impl Iterator<Item = &'a str> {
        self.positions.iter().filter_map(move |(name, at)| {
            let (link, selection) = &self.links[*at];
            (link.state == LinkState::Active && link.extras.groups && selection.has_group(group)).then_some(*name)
        })
    }

    /// Returns the ACLs that this cluster is to have of those that were `seen` at the source. A denial that the source has
    /// removed stays for the stopped topics.
    pub(crate) fn wanted_acls(&self, seen: &Inventory) -> BTreeSet<Acl> {
        let (here, mut wanted) = (&self.image.security.acls, BTreeSet::new());
        for (item, finding) in seen {
            if let Item::Right(Copied::Acl(acl)) = item
                && (here.contains(acl)
                    || !matches!(self.of(item, *finding), State::Excluded | State::Local | State::Stopped))
            {
                wanted.insert(acl.clone());
            }
        }
        for acl in here.iter().filter(|acl| covered_by(acl, &self.stopped).next().is_some()) {
            let item = Item::Right(Copied::Acl(acl.clone()));
            if !seen.contains_key(&item) && self.of(&item, Finding::Nothing) == State::Stopped {
                let narrow = |name: &str| Acl { pattern: PatternKind::Literal, name: name.to_owned(), ..acl.clone() };
                wanted.extend(covered_by(acl, &self.stopped).map(narrow));
            }
        }
        wanted
    }

    /// Names the ACLs that are not copied because they would open a stopped topic. They may be meant for other topics, too.
    pub(crate) fn waiting_acls(&self, seen: &Inventory) -> Option<String> {
        let names = Vec::from_iter(seen.iter().filter_map(|(item, finding)| match item {
            Item::Right(Copied::Acl(acl))
                if acl.permission == Permission::Allow && self.of(item, *finding) == State::Stopped =>
            {
                Some(in_words(acl))
            }
            _ => None,
        }));
        let why = "these ACLs are not copied while they would open a topic that has stopped, or that the source no longer lists";
        (!names.is_empty()).then(|| format!("{why}: {}", first_few(&names, ", ")))
    }

    /// Returns the items that the metadata knows of, which a source that is gone no longer lists.
    pub(crate) fn recorded(&self, name: &str) -> Inventory {
        let mut items = Vec::from_iter(self.copies.keys().map(|name| Item::Topic((*name).to_owned())));
        for (_, application) in self.image.mirrors.applications_from(&self.links[0].0.source_cluster_id) {
            items.extend(application.topics.iter().cloned().map(Item::Topic));
            items.extend(application.groups.iter().cloned().map(Item::Group));
        }
        items.extend(self.image.mirrors.copies_of(name).cloned().map(Item::Right));
        items.into_iter().map(|item| (item, Finding::Nothing)).gather()
    }

    pub(crate) fn table<'i>(&self, items: impl IntoIterator<Item = (&'i Item, &'i Finding)>) -> Vec<Row> {
        merged(items.into_iter().map(|(item, finding)| {
            let (kind, name) = item.kind_and_name();
            Row { kind, state: self.of(item, *finding), count: 1, names: vec![name] }
        }))
    }

    /// Describes the undecided items among those that the asking link selects.
    pub(crate) fn undecided(&self, seen: &Inventory) -> Vec<String> {
        let (link, selection) = &self.links[0];
        let own = seen.iter().filter(|(item, _)| selects(link, selection, item, false));
        let rows = self.table(own.filter(|(item, finding)| self.of(item, **finding) == State::Undecided));
        rows.iter().map(|row| undecided(row.kind, &row.names)).collect()
    }
}

/// An ACL that `is_here` follows the source even if a changed filter no longer selects it, so that its revocation arrives.
fn selects(link: &Link, selection: &Selection, item: &Item, is_here: bool) -> bool {
    match item {
        Item::Topic(name) => selection.has_topic(name),
        Item::Group(id) => link.extras.groups && selection.has_group(id),
        Item::Right(Copied::Acl(acl)) => link.extras.acls && (is_here || selection.has_acl(acl)),
        Item::Right(Copied::Quota(..)) => link.extras.quotas,
    }
}
