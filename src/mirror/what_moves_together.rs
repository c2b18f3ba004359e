//! Decides what moves with the topics and groups that an operator names.
//!
//! Kafka does not tell which application writes a topic, and a producer may be silent for a day. A promotion cannot be undone, so
//! a topic moves only if it is named, is an internal topic of a named Streams application, or takes the dead letters of only
//! named groups. The other topics that a group reads stay mirrored. Users are found by their ACLs.

use crate::first_few;
use crate::topic_selection::{Selection, is_purged_by_streams};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::mirrors::applications::{Application, EVERYONE, Moved, first_name, only_reads};
use coreline_cluster::controller::mirrors::{Copied, Link, LinkState, MirroredTopic, TopicState};
use coreline_config::share_keys::DEAD_LETTER_TOPIC;
use coreline_formats::cold::Gather;
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::quota::EntityPart;
use coreline_security::{Acl, Principal};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What is known about a group of the source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupFacts {
    /// Its offsets by topic and partition. A topic that is only assigned to a member has none.
    pub offsets: BTreeMap<String, BTreeMap<i32, i64>>,
    /// True if it has members.
    pub has_members: bool,
    /// Why its offsets are unknown, or not final.
    pub failure: Option<Error>,
}

/// The topics and groups of a source.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Surroundings {
    /// The names of its topics.
    pub topics: BTreeSet<String>,
    /// Its groups.
    pub groups: BTreeMap<String, GroupFacts>,
    /// The end of each partition of the topics that move, if the source has told them.
    pub ends: BTreeMap<String, Vec<i64>>,
}

impl Surroundings {
    /// Returns the group whose id is the longest beginning of a name before a `-`, as Kafka Streams builds its names.
    fn group_of<'a>(&self, name: &'a str, named: &BTreeSet<String>) -> Option<&'a str> {
        let mut ids = name.rmatch_indices('-').map(|(at, _)| &name[..at]);
        ids.find(|id| named.contains(*id) || self.groups.contains_key(*id))
    }

    /// Returns the internal topics of the Streams applications with these ids.
    pub(crate) fn internal_topics(&self, groups: &BTreeSet<String>) -> BTreeSet<String> {
        let is_internal = |topic: &&String| {
            let is_changelog = topic.ends_with("-changelog");
            let stem = topic.rsplit_once('-').filter(|_| is_changelog || is_purged_by_streams(topic));
            let Some(group) = stem.and_then(|(stem, _)| self.group_of(stem, groups)) else { return false };
            // Streams commits no offsets for a changelog, so such a topic is an input that only has a similar name.
            let is_read = self.groups.get(group).is_some_and(|facts| facts.offsets.contains_key(*topic));
            groups.contains(group) && !(is_changelog && is_read)
        };
        self.topics.iter().filter(is_internal).cloned().gather()
    }

    /// Returns the topics that some groups read.
    pub(crate) fn read_by(&self, groups: &BTreeSet<String>) -> BTreeSet<String> {
        groups.iter().filter_map(|id| self.groups.get(id)).flat_map(|facts| facts.offsets.keys().cloned()).gather()
    }
}

/// Returns those of some names that an ACL is about.
fn covered<'a>(acl: &'a Acl, names: &'a BTreeSet<String>) -> impl Iterator<Item = &'a String> {
    names.range(first_name(acl).to_owned()..).take_while(|name| acl.is_about(acl.resource, name))
}

/// Returns true if one of some ACLs and quotas moves with an application, or is about a resource that it uses.
pub(crate) fn is_concerned<'a>(application: &Application, mut copies: impl Iterator<Item = &'a Copied>) -> bool {
    let moved = Moved::of([application]);
    let is_about_it = |acl: &Acl| {
        application.all_topics().any(|name| acl.is_about(ResourceKind::Topic, name))
            || application.groups.iter().any(|id| acl.is_about(ResourceKind::Group, id))
            || application.transactional_ids.iter().any(|id| acl.is_about(ResourceKind::TransactionalId, id))
    };
    copies.any(|copied| moved.has_taken_over(copied) || matches!(copied, Copied::Acl(acl) if is_about_it(acl)))
}

/// The move of one application, as far as the operator has named it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Move {
    /// What was named, and the internal topics once they are known.
    pub named: Application,
    /// The named groups that have not moved yet.
    pub waiting: BTreeSet<String>,
    /// The topics of this cluster that the source mirrors, so that a group can return with its offsets in them.
    pub own_topics: BTreeSet<String>,
}

impl Move {
    /// Checks what an operator has named. Returns `None` if that is nothing, which stands for the whole mirror.
    ///
    /// # Errors
    /// A name is invalid, or is that of a group whose offsets the mirror does not copy.
    pub(crate) fn new(
        image: &ClusterImage,
        (name, link): (&str, &Link),
        topics: &[String],
        named: Application,
    ) -> Result<Option<Self>, Error> {
        let Application { groups, users, client_ids, transactional_ids, .. } = named;
        if groups.iter().chain(&users).chain(&transactional_ids).any(|name| ["", WILDCARD, EVERYONE].contains(&&**name))
        {
            return Err("Expected the name of one group, user or transactional id, found '*' or nothing.".into());
        }
        let (topics, users) = (topics.iter().cloned().gather(), users.iter().map(|user| principal(user)).gather());
        let mut named = Application { topics, groups, users, client_ids, transactional_ids, ..Application::default() };
        if named == Application::default() {
            return Ok(None);
        }
        let mut waiting = named.groups.clone();
        for (_, known) in image.mirrors.applications_from(&link.source_cluster_id) {
            if !known.groups.is_disjoint(&named.groups) {
                waiting.retain(|group| !known.groups.contains(group));
                // The command may be repeated, because their promotion was interrupted.
                let is_unfinished = |topic: &&String| state(image, name, topic) == Some(&TopicState::Promoting);
                named.topics.extend(known.topics.iter().filter(is_unfinished).cloned());
            }
        }
        let selection = Selection::of(link)?;
        if let Some(group) = waiting.iter().find(|group| !link.extras.groups || !selection.has_group(group)) {
            return Err(failure!(
                "Mirror '{name}' does not copy the offsets of group {group}. See `coreline mirror describe`."
            ));
        }
        Ok(Some(Self { named, waiting, own_topics: BTreeSet::new() }))
    }

    /// Returns the move that the promotion of a whole mirror must record, because other mirrors of its source go on copying all
    /// ACLs and quotas. It has no groups: they may still read the topics of those mirrors at the source.
    pub(crate) fn of_whole(image: &ClusterImage, name: &str) -> Option<Self> {
        let mirrors = &image.mirrors;
        let source = &mirrors.links.get(name)?.source_cluster_id;
        let goes_on = |(other, link): (&String, &Arc<Link>)| {
            let has_rights = link.extras.acls || link.extras.quotas;
            other != name && link.source_cluster_id == *source && link.state != LinkState::Promoted && has_rights
        };
        let is_due = mirrors.links.iter().any(goes_on) && mirrors.all_copies().next().is_some();
        let pending = mirrors
            .topics_of(name)
            .filter(|(_, topic)| matches!(topic.state, TopicState::Mirroring | TopicState::Stopped(_)));
        let topics = pending.filter_map(|(id, _)| Some(image.topic_by_id(id)?.name.to_string()));
        let topics: BTreeSet<String> = topics.filter(|topic| !is_registry_topic(topic)).gather();
        (is_due && !topics.is_empty())
            .then(|| Self { named: Application { topics, ..Application::default() }, ..Self::default() })
    }

    /// Checks that the promotion of a whole mirror does not end the copying of ACLs for the topics of another one.
    pub(crate) fn check_whole(image: &ClusterImage, (name, link): (&str, &Link)) -> Result<(), Error> {
        let all = image.mirrors.links.iter().filter(|(_, it)| it.source_cluster_id == link.source_cluster_id);
        let others =
            Vec::from_iter(all.clone().filter(|(other, it)| *other != name && it.state != LinkState::Promoted));
        // It also follows those that an earlier mirror has copied.
        let mut copies = all.flat_map(|(name, _)| image.mirrors.copies_of(name));
        let has_acls = link.extras.acls && copies.any(|copied| matches!(copied, Copied::Acl(_)));
        let is_last = link.state != LinkState::Promoted && others.iter().all(|(_, other)| !other.extras.acls);
        match others.first().filter(|_| has_acls && is_last) {
            Some((other, _)) => Err(failure!(
                "Mirror '{other}' copies no ACLs, so revocations on its topics would no longer arrive. Promote it first, move \
                 single applications with --topic and --group, or use --ignore-warnings."
            )),
            None => Ok(()),
        }
    }

    /// Returns the groups of a link whose dead-letter topic another mirror keeps read-only, each with that topic and that mirror.
    pub(crate) fn with_letters_elsewhere(
        image: &ClusterImage,
        (name, link): (&str, &Link),
    ) -> BTreeMap<String, (String, String)> {
        let moved = image.mirrors.moved(&link.source_cluster_id);
        let found = image.group_configs.iter().filter_map(|(group, settings)| {
            let topic = settings.get(DEAD_LETTER_TOPIC)?;
            let copy = image.mirrors.read_only(image.topic(topic)?.id).filter(|copy| copy.link != name)?;
            (copies_group(link, group) && !moved.has(ResourceKind::Group, group))
                .then(|| (group.to_string(), (topic.clone(), copy.link.clone())))
        });
        found.gather()
    }

    /// Adds the internal topics and the dead-letter topics that a link mirrors.
    pub(crate) fn add_internal_topics(&mut self, image: &ClusterImage, link: &str, around: &Surroundings) {
        let internal = around.internal_topics(&self.waiting).into_iter();
        self.named.topics.extend(internal.filter(|topic| state(image, link, topic).is_some()));
        let letters = self.waiting.iter().filter_map(|group| dead_letter_topic(image, group));
        let is_own = |topic: &&String| {
            state(image, link, topic).is_some_and(|state| *state != TopicState::Promoted)
                && self.other_writer(image, link, around, topic).is_none()
        };
        let own: Vec<String> = letters.filter(is_own).cloned().collect();
        self.named.topics.extend(own);
    }

    /// Returns a group that stays at the source, and has this dead-letter topic.
    fn other_writer<'a>(
        &self,
        image: &ClusterImage,
        link: &str,
        around: &'a Surroundings,
        topic: &String,
    ) -> Option<&'a String> {
        let moved = image.mirrors.moved(&image.mirrors.links.get(link)?.source_cluster_id);
        let mut others = around.groups.keys().filter(|id| !self.named.groups.contains(*id));
        others.find(|id| dead_letter_topic(image, id) == Some(topic) && !moved.has(ResourceKind::Group, id))
    }

    /// Says why a group could not write its dead letters here after the move.
    fn stuck_letters(&self, image: &ClusterImage, link: &str, around: &Surroundings) -> Option<String> {
        self.waiting.iter().find_map(|group| {
            let topic = dead_letter_topic(image, group).filter(|topic| !self.named.topics.contains(*topic))?;
            let why = match of_same_source(image, link, topic) {
                None if image.topic(topic).is_none() && around.topics.contains(topic) => "is in no mirror".to_owned(),
                Some((copy, _)) if copy.state == TopicState::Promoted => return None,
                Some((copy, _)) if copy.link != link => format!("must first be promoted in mirror {}", copy.link),
                Some(_) => {
                    let other = self.other_writer(image, link, around, topic)?;
                    format!("also takes those of group {other}; add that with --group, or the topic with --topic")
                }
                None => return None,
            };
            Some(format!("The dead letters of group {group} need topic {topic}, which {why}"))
        })
    }

    /// Returns the topics whose records or offsets the groups need here.
    pub(crate) fn needs(&self, around: &Surroundings) -> BTreeSet<String> {
        let mut needed = around.read_by(&self.waiting);
        needed.extend(around.internal_topics(&self.waiting));
        needed.retain(|topic| around.topics.contains(topic));
        needed
    }

    /// Checks that the groups exist, and with `is_strict`, that they find all their topics here.
    ///
    /// # Errors
    /// What is missing.
    pub(crate) fn check(
        &self,
        image: &ClusterImage,
        link: &str,
        around: &Surroundings,
        is_strict: bool,
    ) -> Result<(), Error> {
        // The group of a Connect cluster has no offsets, so it expires soon after its workers have stopped.
        let has_acl =
            |id: &str| image.security.acls.iter().any(|acl| acl.resource == ResourceKind::Group && acl.name == id);
        if let Some(group) = self.waiting.iter().find(|id| !around.groups.contains_key(*id) && !has_acl(id)) {
            return Err(failure!("The source has no group '{group}'."));
        }
        if let Some(why) = self.stuck_letters(image, link, around).filter(|_| is_strict) {
            return Err(failure!("{why}. Correct that, or use --ignore-warnings to move without it."));
        }
        let internal = around.internal_topics(&self.waiting);
        for topic in self.needs(around).difference(&self.own_topics).filter(|_| is_strict) {
            let why =
                match of_same_source(image, link, topic).map(|(mirrored, by)| (&mirrored.link, &mirrored.state, by)) {
                    None => "is in no mirror of this source".to_owned(),
                    Some((_, TopicState::Stopped(why), _)) => format!("has stopped ({why})"),
                    Some((_, TopicState::Rewinding, _)) => "is still being rewound".to_owned(),
                    Some((other, ..)) if other == link => continue,
                    Some((other, state, _)) if *state != TopicState::Promoted && internal.contains(topic) => {
                        format!("must first be promoted in mirror {other}")
                    }
                    Some((other, _, by)) if !self.waiting.iter().all(|group| copies_group(by, group)) => {
                        format!("is in mirror {other}, and that is paused or does not copy the group")
                    }
                    Some(_) => continue,
                };
            return Err(failure!(
                "The application uses topic {topic}, which {why}. Correct that, or use --ignore-warnings to move without its \
                 records and offsets."
            ));
        }
        Ok(())
    }

    /// Checks that each named user and id has something to move, because a misspelt one would leave the real one behind.
    ///
    /// # Errors
    /// One has neither an ACL nor a quota.
    pub(crate) fn check_names(&self, image: &ClusterImage, link: &Link) -> Result<(), Error> {
        let mut known = Application::default();
        image.mirrors.applications_from(&link.source_cluster_id).for_each(|(_, moved)| known.merge(moved));
        for acl in image.security.acls.iter() {
            known.users.insert(acl.principal.to_string());
            let ids = self.named.transactional_ids.iter().filter(|id| acl.is_about(ResourceKind::TransactionalId, id));
            known.transactional_ids.extend(ids.cloned());
        }
        for (entity, _) in image.security.quotas.iter() {
            if let Some(EntityPart::Named(name)) = &entity.user {
                known.users.insert(Principal::user(name).to_string());
            }
            if let Some(EntityPart::Named(id)) = &entity.client_id {
                known.client_ids.insert(id.clone());
            }
        }
        let lists = [
            ("--user", &self.named.users, &known.users),
            ("--client-id", &self.named.client_ids, &known.client_ids),
            ("--transactional-id", &self.named.transactional_ids, &known.transactional_ids),
        ];
        match lists.into_iter().find_map(|(flag, named, known)| Some((flag, named.difference(known).next()?))) {
            Some((flag, name)) => Err(failure!("No ACL or quota is about '{name}'. Correct {flag}, or leave it out.")),
            None => Ok(()),
        }
    }

    /// Returns the other links of the source that copy offsets of these groups.
    pub(crate) fn other_links(
        image: &ClusterImage,
        link: &str,
        groups: &BTreeSet<String>,
        around: &Surroundings,
    ) -> BTreeSet<String> {
        let topics = around.read_by(groups);
        let found = topics.iter().filter_map(|topic| of_same_source(image, link, topic));
        let found =
            found.filter(|(topic, by)| topic.link != link && groups.iter().any(|group| copies_group(by, group)));
        found.map(|(topic, _)| topic.link.clone()).gather()
    }

    /// Returns the groups that read the topics without being named: those that are taken along, and those that are left behind.
    /// A consumer that assigns its partitions is no member, so only one that has nothing left to read counts as idle. A Streams
    /// application stays with its internal topics, and a share group with its dead-letter topic.
    pub(crate) fn other_readers(
        &self,
        image: &ClusterImage,
        (name, link): (&str, &Link),
        around: &Surroundings,
    ) -> (Vec<String>, Vec<String>) {
        let moved = image.mirrors.moved(&link.source_cluster_id);
        let is_drained = |(topic, offsets): (&String, &BTreeMap<i32, i64>)| {
            let promoted = of_same_source(image, name, topic).filter(|(topic, _)| topic.state == TopicState::Promoted);
            let ends = promoted.map(|(topic, _)| &topic.ends).or(around.ends.get(topic));
            ends.is_some_and(|ends| (0..).zip(ends).all(|(index, end)| offsets.get(&index).unwrap_or(&0) >= end))
        };
        let has_state_there = |id: &String| {
            let mut internal = around.internal_topics(&[id.clone()].into_iter().gather());
            internal.extend(dead_letter_topic(image, id).filter(|topic| around.topics.contains(*topic)).cloned());
            internal.difference(&self.named.topics).any(|topic| !moved.has(ResourceKind::Topic, topic))
        };
        let (mut along, mut left_behind) = (Vec::new(), Vec::new());
        for (id, facts) in &around.groups {
            let is_known = self.named.groups.contains(id) || moved.has(ResourceKind::Group, id);
            if !is_known && facts.offsets.keys().any(|topic| self.named.topics.contains(topic)) {
                let is_idle = facts.failure.is_none() && !facts.has_members && facts.offsets.iter().all(is_drained);
                if is_idle && copies_group(link, id) && !has_state_there(id) { &mut along } else { &mut left_behind }
                    .push(id.clone());
            }
        }
        (along, left_behind)
    }

    /// Returns why the groups cannot move yet.
    pub(crate) fn obstacle(&self, around: &Surroundings) -> Option<String> {
        self.named.groups.iter().find_map(|id| match around.groups.get(id)? {
            GroupFacts { has_members: true, .. } => Some(format!(
                "group {id} still has members at the source; stop them, and note that Kafka Streams and static members stay until \
                 their sessions time out"
            )),
            GroupFacts { failure, .. } => failure.as_ref().map(|why| format!("group {id}: {why}")),
        })
    }

    /// Returns true if all that was named has moved before.
    pub(crate) fn is_recorded(&self, image: &ClusterImage, link: &Link) -> bool {
        let mut all = Application::default();
        image.mirrors.applications_from(&link.source_cluster_id).for_each(|(_, known)| all.merge(known));
        let before = all.clone();
        all.merge(&self.named);
        all == before
    }

    /// Returns the whole application, and what the operator should know about those that stay.
    pub(crate) fn decide(
        &self,
        image: &ClusterImage,
        (name, link): (&str, &Link),
        around: &Surroundings,
    ) -> (Application, Vec<String>) {
        let (moved, mut application) = (image.mirrors.moved(&link.source_cluster_id), self.named.clone());
        let is_here = |topic: &String| {
            self.named.topics.contains(topic)
                || moved.has(ResourceKind::Topic, topic)
                || state(image, name, topic) == Some(&TopicState::Promoted)
        };
        let (along, left_behind) = self.other_readers(image, (name, link), around);
        application.groups.extend(along.iter().cloned());
        application.reads = &around.read_by(&application.groups) - &application.topics;
        let acls: Vec<&Acl> = image.security.acls.iter().collect();
        let sides = Sides::new(&application, &moved, around);
        application.prefixes = acls.iter().filter_map(|acl| sides.own_prefix(acl, &application, around)).gather();
        let mut advice = sides.add_users(&acls, &moved, &mut application);
        advice.extend(self.stuck_letters(image, name, around));
        for id in along {
            let users = self.users_only_of(&id, &acls, &application);
            application.taken_along.insert(id, users);
        }
        if !left_behind.is_empty() {
            advice.push(format!(
                "These groups stay at the source, where the promoted topics get no new records; move them with --group: {}",
                first_few(&left_behind, ", ")
            ));
        }
        let is_mirrored = |topic: &&String| !is_here(topic) && state(image, name, topic).is_some();
        let inputs: Vec<String> = application.reads.iter().filter(is_mirrored).cloned().collect();
        if !inputs.is_empty() {
            advice.push(format!(
                "These topics stay mirrored and read-only; promote them with --topic when their producers move: {}",
                first_few(&inputs, ", ")
            ));
        }
        (application, advice)
    }

    /// Returns the principals of an application that may use a group, but neither write what was named nor are named.
    fn users_only_of(&self, group: &str, acls: &[&Acl], application: &Application) -> BTreeSet<String> {
        let (mut users, mut of_named) = (BTreeSet::new(), self.named.users.clone());
        for acl in acls.iter().filter(|acl| acl.permission == Permission::Allow) {
            let names = match acl.resource {
                ResourceKind::Group => &self.named.groups,
                ResourceKind::Topic if acl.operation.implies(Operation::Write) => &self.named.topics,
                _ => continue,
            };
            of_named.extend(covered(acl, names).next().map(|_| acl.principal.to_string()));
            users.extend(acl.is_about(ResourceKind::Group, group).then(|| acl.principal.to_string()));
        }
        users.retain(|user| application.users.contains(user) || application.shared_users.contains(user));
        &users - &of_named
    }
}

/// Returns the principal of a user that is named with or without its type.
pub(crate) fn principal(user: &str) -> String {
    if user.starts_with("User:") { user.to_owned() } else { Principal::user(user).to_string() }
}

/// The settings of a group that follows its source are copies of those there.
fn dead_letter_topic<'a>(image: &'a ClusterImage, group: &str) -> Option<&'a String> {
    image.group_configs.get(group)?.get(DEAD_LETTER_TOPIC)
}

fn state<'a>(image: &'a ClusterImage, link: &str, topic: &str) -> Option<&'a TopicState> {
    image.mirrors.topic(image.topic(topic)?.id).filter(|topic| topic.link == link).map(|topic| &topic.state)
}

/// Returns a topic and its link, if that has the same source as `link`.
fn of_same_source<'a>(image: &'a ClusterImage, link: &str, topic: &str) -> Option<(&'a MirroredTopic, &'a Link)> {
    let (links, topic) = (&image.mirrors.links, image.mirrors.topic(image.topic(topic)?.id)?);
    let by = links.get(&topic.link)?;
    (by.source_cluster_id == links.get(link)?.source_cluster_id).then_some((&**topic, &**by))
}

fn copies_group(link: &Link, group: &str) -> bool {
    link.extras.groups
        && link.state != LinkState::Paused
        && Selection::of(link).is_ok_and(|selection| selection.has_group(group))
}

/// The topics or the groups of a source, by where they are after a move.
#[derive(Default)]
struct Side {
    moving: BTreeSet<String>,
    /// Those that are moving, and those that have moved before.
    here: BTreeSet<String>,
    staying: BTreeSet<String>,
}

impl Side {
    /// Returns true if an ACL is about nothing that stays. One that is about nothing at all may be for something that the
    /// mirror cannot see.
    fn has_all_of(&self, acl: &Acl) -> bool {
        covered(acl, &self.here).next().is_some() && covered(acl, &self.staying).next().is_none()
    }
}

struct Sides {
    topics: Side,
    groups: Side,
}

impl Sides {
    fn new(application: &Application, moved: &Moved<'_>, around: &Surroundings) -> Self {
        let side = |kind, moving: &BTreeSet<String>, all: &mut dyn Iterator<Item = &String>| {
            let (mut here, staying): (BTreeSet<_>, _) =
                all.cloned().partition(|name| moving.contains(name) || moved.has(kind, name));
            here.extend(moving.iter().cloned());
            Side { moving: moving.clone(), here, staying }
        };
        let mut topics = around.topics.iter().filter(|name| !name.starts_with("__"));
        Self {
            topics: side(ResourceKind::Topic, &application.topics, &mut topics),
            groups: side(ResourceKind::Group, &application.groups, &mut around.groups.keys()),
        }
    }

    fn of(&self, acl: &Acl) -> Option<&Side> {
        match acl.resource {
            ResourceKind::Topic => Some(&self.topics),
            ResourceKind::Group => Some(&self.groups),
            _ => None,
        }
    }

    /// Returns the prefix of an ACL that is only about the application. Streams begins its transactional ids with its own id.
    fn own_prefix(
        &self,
        acl: &Acl,
        application: &Application,
        around: &Surroundings,
    ) -> Option<(ResourceKind, String)> {
        if acl.pattern != PatternKind::Prefixed {
            return None;
        }
        let is_own = match self.of(acl) {
            Some(side) => covered(acl, &side.moving).next().is_some() && side.has_all_of(acl),
            None => {
                let name = format!("{}-", acl.name);
                acl.resource == ResourceKind::TransactionalId
                    && around.group_of(&name, &application.groups).is_some_and(|id| application.groups.contains(id))
                    && covered(acl, &self.groups.staying).next().is_none()
            }
        };
        is_own.then(|| (acl.resource, acl.name.clone()))
    }

    /// Finds the users of an application, unless they were named. Returns advice.
    fn add_users(&self, acls: &[&Acl], moved: &Moved<'_>, application: &mut Application) -> Vec<String> {
        // For each resource, those whose ACLs name it most exactly: an operator who may write everywhere is not the application.
        let mut closest: BTreeMap<(ResourceKind, &str), (usize, BTreeSet<String>)> = BTreeMap::new();
        // The resources and exactness of ACLs that are about nothing else.
        let mut exclusive = BTreeSet::new();
        let (mut readers, mut reads_elsewhere) = (BTreeSet::new(), BTreeSet::new());
        let mut elsewhere: BTreeMap<String, Vec<&Acl>> = BTreeMap::new();
        for acl in acls.iter().filter(|acl| acl.permission == Permission::Allow) {
            let user = acl.principal.to_string();
            let Some(side) = self.of(acl) else {
                let is_of_operator =
                    acl.operation.implies(Operation::Alter) || acl.operation == Operation::ClusterAction;
                if acl.resource == ResourceKind::Cluster && is_of_operator {
                    elsewhere.entry(user).or_default().push(acl);
                }
                continue;
            };
            let needed = if acl.resource == ResourceKind::Topic { Operation::Write } else { Operation::Read };
            let exactness = if acl.pattern == PatternKind::Literal && acl.name != WILDCARD {
                usize::MAX
            } else {
                first_name(acl).len()
            };
            let is_exclusive = exactness > 0 && side.has_all_of(acl);
            for name in covered(acl, &side.moving).filter(|_| acl.operation.implies(needed)) {
                exclusive.extend(is_exclusive.then_some(((acl.resource, name.as_str()), exactness)));
                let best = closest.entry((acl.resource, name)).or_default();
                if exactness > best.0 {
                    *best = (exactness, BTreeSet::new());
                }
                best.1.extend((exactness == best.0).then(|| user.clone()));
            }
            if is_exclusive {
                readers.extend(covered(acl, &side.moving).next().is_some().then_some(user));
            } else if acl.operation.implies(needed) || !only_reads(acl.operation) {
                elsewhere.entry(user).or_default().push(acl);
            } else {
                reads_elsewhere.insert(user);
            }
        }
        // Of several users whose ACLs are about other applications too, any may be a bystander.
        let (mut found, mut unclear) = (BTreeSet::new(), BTreeSet::new());
        for (resource, (exactness, users)) in closest {
            if users.len() == 1 || exclusive.contains(&(resource, exactness)) { &mut found } else { &mut unclear }
                .extend(users);
        }
        if application.users.is_empty() {
            let only_reads_it = |user: &String| !elsewhere.contains_key(user) && !reads_elsewhere.contains(user);
            found.extend(readers.into_iter().filter(|user| only_reads_it(user) && !moved.has_user(user)));
            let is_shared = |user: &String| user == EVERYONE || elsewhere.contains_key(user) || moved.has_user(user);
            (application.shared_users, application.users) = found.into_iter().partition(is_shared);
        } else {
            unclear.extend(found);
        }
        let has_moved = |user: &String| {
            application.users.contains(user) || application.shared_users.contains(user) || moved.has_user(user)
        };
        let unclear: Vec<String> = unclear.into_iter().filter(|user| !has_moved(user)).collect();
        let unclear = (!unclear.is_empty()).then(|| {
            format!(
                "These users may belong to the application, but their ACLs still follow the source; move the right ones with --user: {}",
                first_few(&unclear, ", ")
            )
        });
        let advice = elsewhere
            .iter()
            .filter(|(user, _)| application.users.contains(*user) || application.shared_users.contains(*user));
        let advice = advice.map(|(user, acls)| {
            let name = |acl: &&Acl| {
                let more = if acl.pattern == PatternKind::Prefixed { "*" } else { "" };
                format!("{} {}{more}", acl.resource.name().to_lowercase(), acl.name)
            };
            let names = first_few(&Vec::from_iter(acls.iter().map(name).gather::<BTreeSet<_>>()), ", ");
            let effect = if application.users.contains(user) {
                "Those ACLs move with it. If the application uses these, add them with --topic or --group"
            } else {
                "Its quotas and its ACLs on anything else, such as mirrored topics, still follow the source. If the application \
                 uses these, add them with --topic or --group; or use --user or --transactional-id"
            };
            format!("{user} may also write or use what stays at the source: {names}. {effect}")
        });
        advice.chain(unclear).collect()
    }
}
