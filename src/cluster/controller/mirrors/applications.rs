//! Applications that have moved here from the source of a mirror, and which ACLs and quotas have moved with them.
//!
//! An ACL can be about several applications. Here, `shop` has moved with its topic `t-orders`, and `t-bills` is still mirrored:
//!
//! | ACL | added at the source | removed at the source | removed here |
//! | --- | --- | --- | --- |
//! | any of a user that only `shop` has | copied only if it denies a topic or group that `shop` does not use | stays | stays removed |
//! | on `t-orders`, for a user that `shop` shares, or for `User:*` | not copied | stays | stays removed |
//! | on `t-orders`, for another user | copied if it denies | stays if it denies | stays removed |
//! | on the prefix `t-` | copied | narrowed to `t-orders` if it denies or is for a user of `shop` | returns if it denies |

use super::{Copied, LinkState, TopicState};
use crate::controller::image::ClusterImage;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::log::schema_ids::is_registry_topic;
use coreline_security::acl_binding::{Operation, PatternKind, Permission, ResourceKind, WILDCARD};
use coreline_security::quota::{EntityPart, QuotaEntity};
use coreline_security::{Acl, Principal};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The principal that stands for every client.
pub const EVERYONE: &str = "User:*";

/// What a promotion has handed over to this cluster. It names things, so the decision outlasts their deletion here.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Application {
    /// The topics that were promoted with it.
    pub topics: BTreeSet<String>,
    /// Its groups.
    pub groups: BTreeSet<String>,
    /// The other topics that its groups read. They may still be mirrored.
    pub reads: BTreeSet<String>,
    /// The principals that only it has. All their ACLs and quotas have moved.
    pub users: BTreeSet<String>,
    /// The principals that it shares with applications that have not moved.
    pub shared_users: BTreeSet<String>,
    /// The client ids whose quotas have moved.
    pub client_ids: BTreeSet<String>,
    /// Its transactional ids, as far as they are known.
    pub transactional_ids: BTreeSet<String>,
    /// The prefixes of ACLs that were about nothing else when it moved.
    pub prefixes: BTreeSet<(ResourceKind, String)>,
    /// Those of its groups that no command has named, each with the principals that have moved only because of it. They read its
    /// topics, but may be other applications.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub taken_along: BTreeMap<String, BTreeSet<String>>,
}

impl Application {
    /// Returns true if both have a topic or a group in common, which makes them one application.
    pub fn overlaps(&self, other: &Self) -> bool {
        !self.topics.is_disjoint(&other.topics) || !self.groups.is_disjoint(&other.groups)
    }

    /// Adds all that another one has.
    pub fn merge(&mut self, other: &Self) {
        let Self { topics, groups, reads, users, shared_users, client_ids, transactional_ids, prefixes, taken_along } =
            other.clone();
        self.taken_along.retain(|id, _| !groups.contains(id) || taken_along.contains_key(id));
        self.taken_along.extend(taken_along.into_iter().filter(|(id, _)| !self.groups.contains(id)));
        self.topics.extend(topics);
        self.groups.extend(groups);
        self.reads.extend(reads);
        self.users.extend(users);
        self.shared_users.extend(shared_users);
        self.client_ids.extend(client_ids);
        self.transactional_ids.extend(transactional_ids);
        self.prefixes.extend(prefixes);
        self.reads.retain(|topic| !self.topics.contains(topic));
        self.shared_users.retain(|user| !self.users.contains(user));
    }

    /// Removes those of some groups that were only taken along, and returns them with their principals and prefixes.
    pub fn split_off(&mut self, groups: &BTreeSet<String>) -> Self {
        let (mut part, mut users) = (Self::default(), BTreeSet::new());
        for (id, of_group) in self.taken_along.extract_if(.., |id, _| groups.contains(id)) {
            self.groups.remove(&id);
            part.groups.insert(id);
            users.extend(of_group);
        }
        users.retain(|user| self.taken_along.values().all(|others| !others.contains(user)));
        part.users.extend(self.users.extract_if(.., |user| users.contains(user)));
        part.shared_users.extend(self.shared_users.extract_if(.., |user| users.contains(user)));
        let is_of = |groups: &BTreeSet<String>, (kind, prefix): &(ResourceKind, String)| {
            *kind != ResourceKind::Topic && groups.iter().any(|id| id.starts_with(prefix) || prefix.starts_with(id))
        };
        part.prefixes = self.prefixes.extract_if(.., |it| is_of(&part.groups, it) && !is_of(&self.groups, it)).gather();
        part
    }

    /// Returns the topics that it has or reads.
    pub fn all_topics(&self) -> impl Iterator<Item = &String> {
        self.topics.iter().chain(&self.reads)
    }

    /// Describes it in one line, such as `topics a, b; groups g; users User:u`.
    pub fn in_words(&self) -> String {
        let parts = [
            ("topics", &self.topics),
            ("groups", &self.groups),
            ("reading", &self.reads),
            ("users", &self.users),
            ("shared users", &self.shared_users),
            ("client ids", &self.client_ids),
            ("transactional ids", &self.transactional_ids),
        ];
        let parts = parts.into_iter().filter(|(_, names)| !names.is_empty());
        let parts = parts.map(|(kind, names)| format!("{kind} {}", Vec::from_iter(names.iter().cloned()).join(", ")));
        parts.collect::<Vec<_>>().join("; ")
    }
}

/// Returns the first name in the order of names that an ACL can be about. All others follow it without a gap.
pub fn first_name(acl: &Acl) -> &str {
    if acl.pattern == PatternKind::Literal && acl.name == WILDCARD { "" } else { &acl.name }
}

/// Returns true for the operations that a consumer needs on a topic.
pub const fn only_reads(operation: Operation) -> bool {
    matches!(operation, Operation::Read | Operation::Describe | Operation::DescribeConfigs)
}

/// A resource of an application.
#[derive(Clone, Copy, Debug)]
struct Use<'a> {
    kind: ResourceKind,
    name: &'a str,
    by: &'a Application,
    /// True for a topic that it only reads.
    is_input: bool,
}

/// An index of the applications that have moved from one cluster.
#[derive(Debug, Default)]
pub struct Moved<'a> {
    /// Sorted by kind and name.
    uses: Vec<Use<'a>>,
    prefixes: BTreeMap<(ResourceKind, &'a str), Vec<&'a Application>>,
    users: BTreeSet<&'a str>,
    client_ids: BTreeSet<&'a str>,
}

impl<'a> Moved<'a> {
    /// Builds the index.
    pub fn of(applications: impl IntoIterator<Item = &'a Application>) -> Self {
        let mut moved = Self::default();
        for by in applications {
            let resources = [
                (ResourceKind::Topic, &by.topics, false),
                (ResourceKind::Topic, &by.reads, true),
                (ResourceKind::Group, &by.groups, false),
                (ResourceKind::TransactionalId, &by.transactional_ids, false),
            ];
            for (kind, names, is_input) in resources {
                moved.uses.extend(names.iter().map(|name| Use { kind, name, by, is_input }));
            }
            for (kind, prefix) in &by.prefixes {
                moved.prefixes.entry((*kind, prefix)).or_default().push(by);
            }
            moved.users.extend(by.users.iter().map(String::as_str));
            moved.client_ids.extend(by.client_ids.iter().map(String::as_str));
        }
        moved.uses.order_by_key(|used| (used.kind, used.name));
        moved
    }

    fn uses_from(&self, kind: ResourceKind, name: &str) -> &[Use<'a>] {
        &self.uses[self.uses.partition_point(|used| (used.kind, used.name) < (kind, name))..]
    }

    /// Returns true if a resource has moved. A topic that is only read has not.
    pub fn has(&self, kind: ResourceKind, name: &str) -> bool {
        let uses = self.uses_from(kind, name).iter().take_while(|used| (used.kind, used.name) == (kind, name));
        uses.into_iter().any(|used| !used.is_input)
    }

    /// Returns the resources that an ACL is about.
    fn uses_of(&self, acl: &Acl) -> &[Use<'a>] {
        let uses = self.uses_from(acl.resource, first_name(acl));
        &uses[..uses.partition_point(|used| acl.is_about(used.kind, used.name))]
    }

    /// Returns the applications of an ACL that is about nothing that has stayed at the source.
    fn holders(&self, acl: &Acl) -> Vec<&Application> {
        match acl.pattern {
            PatternKind::Literal if acl.name == WILDCARD => Vec::new(),
            PatternKind::Literal => {
                self.uses_of(acl).iter().filter(|used| !used.is_input).map(|used| used.by).collect()
            }
            PatternKind::Prefixed => {
                let prefixes: &BTreeMap<(ResourceKind, &str), _> = &self.prefixes;
                let found = prefixes.range((acl.resource, acl.name.as_str())..).next();
                found
                    .filter(|(key, _)| **key == (acl.resource, &*acl.name))
                    .map(|(_, by)| by.clone())
                    .unwrap_or_default()
            }
        }
    }

    /// Returns true if an ACL is that of an application, so that the source neither adds nor removes it.
    fn owns_acl(&self, acl: &Acl) -> bool {
        let user = acl.principal.to_string();
        self.users.contains(user.as_str())
            || self.holders(acl).iter().any(|by| user == EVERYONE || by.shared_users.contains(&user))
    }

    /// Returns true if all ACLs and quotas of a principal have moved.
    pub fn has_user(&self, principal: &str) -> bool {
        self.users.contains(principal)
    }

    /// Returns true if an ACL is about topics or groups that no application of its principal has or reads.
    fn is_beside_its_user(&self, acl: &Acl) -> bool {
        let user = acl.principal.to_string();
        let mut concerned = self.uses_of(acl).iter().map(|used| used.by).chain(self.holders(acl));
        matches!(acl.resource, ResourceKind::Topic | ResourceKind::Group)
            && self.has_user(&user)
            && !first_name(acl).is_empty()
            && !concerned.any(|by| by.users.contains(&user) || by.shared_users.contains(&user))
    }

    /// Returns true if the quotas of an entity have moved.
    pub fn owns_quota(&self, entity: &QuotaEntity) -> bool {
        matches!(&entity.user, Some(EntityPart::Named(name)) if self.users.contains(&*Principal::user(name).to_string()))
            || matches!(&entity.client_id, Some(EntityPart::Named(id)) if self.client_ids.contains(id.as_str()))
    }

    /// Returns true if this cluster decides about a copy now.
    pub fn has_taken_over(&self, copied: &Copied) -> bool {
        match copied {
            Copied::Acl(acl) => self.owns_acl(acl) || !self.holders(acl).is_empty(),
            Copied::Quota(entity, _) => self.owns_quota(entity),
        }
    }

    /// Returns true if an ACL that only the source has may be created here. If it `was_copied`, it has been deleted here since.
    pub fn admits(&self, acl: &Acl, was_copied: bool) -> bool {
        if self.owns_acl(acl) {
            // Otherwise a prefix that has moved with the user would open a new topic that the source closes to it.
            return acl.permission == Permission::Deny && !was_copied && self.is_beside_its_user(acl);
        }
        let (is_exclusive, user) = (!self.holders(acl).is_empty(), acl.principal.to_string());
        if acl.permission == Permission::Deny {
            return !(is_exclusive && was_copied);
        }
        let concerns = |used: &Use<'_>| !used.is_input || used.by.shared_users.contains(&user);
        !(is_exclusive || was_copied && self.uses_of(acl).iter().any(concerns))
    }

    /// Returns what remains of an ACL that the source has removed: all of it, or the part that is about applications here.
    /// None of the results allows more than the ACL did.
    pub fn remainder(&self, acl: &Acl) -> BTreeSet<Acl> {
        let denies = acl.permission == Permission::Deny;
        if self.owns_acl(acl) || denies && !self.holders(acl).is_empty() {
            return [acl.clone()].into();
        }
        let (user, mut remainder) = (acl.principal.to_string(), BTreeSet::new());
        // An ACL that named a group called `*` would be about all groups.
        for used in self.uses_of(acl).iter().filter(|used| used.name != WILDCARD) {
            let mut narrow = Acl { pattern: PatternKind::Literal, name: used.name.to_owned(), ..acl.clone() };
            if denies {
                remainder.extend((!used.is_input).then_some(narrow));
                continue;
            }
            if used.is_input && acl.operation == Operation::All {
                narrow.operation = Operation::Read;
            } else if used.is_input && !only_reads(acl.operation) {
                continue;
            }
            // A shared user may be another application, so the source still decides what it reads of mirrored topics.
            let users = used.by.users.iter().chain(used.by.shared_users.iter().filter(|_| !used.is_input));
            let users = users.filter(|own| user == EVERYONE || **own == user);
            remainder.extend(users.filter_map(|own| Some(Acl { principal: Principal::parse(own)?, ..narrow.clone() })));
        }
        remainder
    }
}

/// What has moved with mirrors that were promoted as a whole, and recorded no [`Application`] because no other mirror ran: their
/// topics, and all their ACLs and quotas, except those on topics that a later mirror copies.
#[derive(Debug, Default)]
pub struct WholePromotions<'a> {
    topics: BTreeSet<String>,
    copies: BTreeSet<&'a Copied>,
}

impl<'a> WholePromotions<'a> {
    /// Finds those of one source. `new_topics` count as mirrored, although they do not exist yet.
    pub fn of(image: &'a ClusterImage, cluster_id: &str, new_topics: &BTreeSet<String>) -> Self {
        let (mut found, mut mirrored, moved) = (
            Self::default(),
            new_topics.iter().map(String::as_str).gather::<BTreeSet<&str>>(),
            image.mirrors.moved(cluster_id),
        );
        for (name, link) in image.mirrors.links.iter().filter(|(_, link)| link.source_cluster_id == cluster_id) {
            let count = found.topics.len();
            for (id, topic) in image.mirrors.topics_of(name) {
                let Some(local) = image.topic_by_id(id).map(|local| &*local.name) else { continue };
                if topic.state != TopicState::Promoted {
                    mirrored.insert(local);
                } else if link.state == LinkState::Promoted
                    && !is_registry_topic(local)
                    && !moved.has(ResourceKind::Topic, local)
                {
                    found.topics.insert(local.to_owned());
                }
            }
            if found.topics.len() > count {
                found.copies.extend(image.mirrors.copies_of(name));
            }
        }
        let is_on_mirrored = |acl: &Acl| {
            mirrored.range(first_name(acl)..).next().is_some_and(|topic| acl.is_about(ResourceKind::Topic, topic))
        };
        found.copies.retain(|copied| !matches!(copied, Copied::Acl(acl) if is_on_mirrored(acl)));
        found
    }

    /// Returns true if an ACL or a quota has moved in this way.
    pub fn has(&self, copied: &Copied) -> bool {
        self.copies.contains(copied)
    }

    /// As [`Moved::remainder`], and with the part of the ACL that is about these topics. Any user may be one of theirs.
    pub fn remainder(&self, moved: &Moved<'_>, acl: &Acl) -> BTreeSet<Acl> {
        let topics =
            self.topics.range(first_name(acl).to_owned()..).take_while(|name| acl.is_about(ResourceKind::Topic, name));
        let mut remainder = moved.remainder(acl);
        remainder.extend(topics.map(|name| Acl { pattern: PatternKind::Literal, name: name.clone(), ..acl.clone() }));
        remainder
    }
}
