//! The changes that lead from a cluster's state to that of a file.
//!
//! | in the cluster, but not in the file | without `--prune` | with it |
//! | --- | --- | --- |
//! | a setting of a topic that the file lists | reset | reset |
//! | its protection or its time in the trash | kept | kept |
//! | a claimed topic, member, ACL or quota | kept | deleted |
//! | a setting of the cluster | kept | reset, if the file claims everything and it is no safeguard |
//! | a protected, mirrored or unfinished topic; an ACL for `ClusterAction` | kept | kept |
//! | anything of a section that the file lacks | ignored | ignored |

use crate::state::{File, Item, Problem, Settings, State, Topic, is_internal, is_same_value, is_transient};
use crate::summary::acl_in_words;
use coreline_config::backup::RESTORING_FROM;
use coreline_config::racks::MIN_RACKS;
use coreline_config::topic_protection_and_trash::{GUARDS, is_protected};
use coreline_config::{KeyScope, keys};
use coreline_formats::cold::Gather;
use coreline_security::Acl;
use coreline_security::acl_binding::{Operation, Permission};
use coreline_security::acl_hosts::address;
use coreline_security::quota::{EntityPart, QuotaEntity, QuotaKey, QuotaLimit};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

const EXPLICIT: &str = "it is a safeguard, so only another value in the file changes it";

/// The value before and after a change; `None` if it is not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Edit<T> {
    /// The value in the cluster.
    pub from: Option<T>,
    /// The value in the file.
    pub to: Option<T>,
}

/// Changes of settings, by key.
pub type Edits = BTreeMap<String, Edit<String>>;

/// All changes. Topics are listed by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The settings of the cluster.
    pub settings: Edits,
    /// Topics to create.
    pub new_topics: BTreeMap<String, Topic>,
    /// The settings of existing topics.
    pub topic_settings: BTreeMap<String, Edits>,
    /// The numbers of partitions before and after.
    pub partitions: BTreeMap<String, (i32, i32)>,
    /// The replication factors before and after.
    pub factors: BTreeMap<String, (Option<i16>, i16)>,
    /// Topics to delete.
    pub deleted_topics: Vec<String>,
    /// Roles, each with a user to add.
    pub added_members: Vec<(String, String)>,
    /// Roles, each with a user to remove.
    pub removed_members: Vec<(String, String)>,
    /// ACLs to create.
    pub added_acls: Vec<Acl>,
    /// ACLs to delete.
    pub removed_acls: Vec<Acl>,
    /// The quotas of entities.
    pub quotas: BTreeMap<QuotaEntity, BTreeMap<QuotaKey, Edit<QuotaLimit>>>,
    /// What the file lacks and yet stays, each with the reason.
    pub kept: Vec<String>,
    /// Differences that no change can remove.
    pub problems: Vec<Problem>,
}

struct Planner<'a> {
    file: &'a File,
    prunes: bool,
    plan: Plan,
}

/// Compares a file with a cluster, of which `mirrored` are the topics that a mirror fills.
pub fn plan(file: &File, cluster: &State, mirrored: &BTreeSet<String>, prunes: bool) -> Plan {
    let mut planner = Planner { file, prunes, plan: Plan::default() };
    planner.settings(cluster);
    planner.topics(cluster, mirrored);
    planner.roles(cluster);
    planner.acls(cluster);
    planner.quotas(cluster);
    planner.plan
}

/// Returns the changes that give the keys of `wanted` their values.
fn set_values(wanted: &Settings, now: &Settings) -> Edits {
    let differing = wanted.iter().filter(|(key, to)| now.get(*key).is_none_or(|from| !is_same_value(key, from, to)));
    differing.map(|(key, to)| (key.clone(), Edit { from: now.get(key).cloned(), to: Some(to.clone()) })).gather()
}

/// A file that was written by hand, or exported from Kafka, lacks these settings, and the files of the nodes may lack them, too.
fn is_safeguard(key: &str) -> bool {
    let others =
        [MIN_RACKS, keys::MIN_INSYNC_REPLICAS.name, keys::DEFAULT_REPLICATION_FACTOR.name, keys::CLUSTER_BALANCE.name];
    GUARDS.contains(&key) || others.contains(&key) || KeyScope::of(key).is_some_and(KeyScope::must_agree)
}

fn address_of(entity: &QuotaEntity) -> Option<IpAddr> {
    if let EntityPart::Named(text) = entity.ip.as_ref()? { address(text) } else { None }
}

impl Planner<'_> {
    /// Decides about something that the file lacks. If it stays, that is noted.
    fn deletes(&mut self, what: &str, is_claimed: bool, guard: Option<&str>) -> bool {
        let why = match guard {
            _ if !is_claimed => "the prefixes of the file do not claim it",
            Some(why) => why,
            None if self.prunes => return true,
            None => "only --prune deletes it",
        };
        self.plan.kept.push(format!("{what} is not in the file, but stays: {why}"));
        false
    }

    fn settings(&mut self, cluster: &State) {
        let file = self.file;
        let (Some(wanted), Some(now)) = (&file.state.settings, &cluster.settings) else { return };
        self.plan.settings = set_values(wanted, now);
        for (key, value) in now.iter().filter(|(key, _)| !wanted.contains_key(*key) && file.prefixes.claim("")) {
            let guard = is_safeguard(key).then_some(EXPLICIT);
            if self.deletes(&format!("setting {key}"), true, guard) {
                self.plan.settings.insert(key.clone(), Edit { from: Some(value.clone()), to: None });
            }
        }
    }

    fn topics(&mut self, cluster: &State, mirrored: &BTreeSet<String>) {
        let file = self.file;
        let (Some(wanted), Some(now)) = (&file.state.topics, &cluster.topics) else { return };
        for (name, topic) in wanted {
            match now.get(name) {
                Some(existing) => self.topic(name, topic, existing),
                None => drop(self.plan.new_topics.insert(name.clone(), topic.clone())),
            }
        }
        // Brokers validate a new name only against those that exist.
        let mut by_metric_name = BTreeMap::new();
        for name in self.plan.new_topics.keys() {
            if let Some(other) = by_metric_name.insert(name.replace('.', "_"), name) {
                let why = format!("{name} collides with {other}, because . and _ count as the same: rename one");
                self.plan.problems.push(file.problem(&Item::Topic(name.clone()), why));
            }
        }
        for (name, topic) in now.iter().filter(|(name, _)| !wanted.contains_key(*name) && file.prefixes.claim(name)) {
            let guards = [
                (is_internal(name), "it is internal"),
                (is_protected(&topic.config), "it is protected"),
                (mirrored.contains(name), "it is mirrored"),
                (topic.config.get(RESTORING_FROM).is_some_and(|from| !from.is_empty()), "it is being restored"),
            ];
            let guard = guards.into_iter().find_map(|(applies, why)| applies.then_some(why));
            if self.deletes(&format!("topic {name}"), true, guard) {
                self.plan.deleted_topics.push(name.clone());
            }
        }
    }

    fn topic(&mut self, name: &str, wanted: &Topic, now: &Topic) {
        let mut edits = set_values(&wanted.config, &now.config);
        for (key, value) in now.config.iter().filter(|(key, _)| !wanted.config.contains_key(*key) && !is_transient(key))
        {
            if GUARDS.contains(&key.as_str()) {
                self.deletes(&format!("setting {key} of topic {name}"), true, Some(EXPLICIT));
            } else {
                edits.insert(key.clone(), Edit { from: Some(value.clone()), to: None });
            }
        }
        if !edits.is_empty() {
            self.plan.topic_settings.insert(name.to_owned(), edits);
        }
        match now.partitions.zip(wanted.partitions) {
            Some((from, to)) if from < to => drop(self.plan.partitions.insert(name.to_owned(), (from, to))),
            Some((from, to)) if from > to => {
                let why =
                    format!("{name} has {from} partitions, which cannot be reduced to {to}: write partitions: {from}");
                self.plan.problems.push(self.file.problem(&Item::Topic(name.to_owned()), why));
            }
            _ => {}
        }
        if let Some(to) = wanted.replication_factor.filter(|to| now.replication_factor != Some(*to)) {
            self.plan.factors.insert(name.to_owned(), (now.replication_factor, to));
        }
    }

    fn roles(&mut self, cluster: &State) {
        let file = self.file;
        let (Some(wanted), Some(now)) = (&file.state.roles, &cluster.roles) else { return };
        for (role, users) in wanted {
            let new = users.iter().filter(|user| now.get(role).is_none_or(|members| !members.contains(*user)));
            self.plan.added_members.extend(new.map(|user| (role.clone(), user.clone())));
        }
        for (role, users) in now {
            let (listed, is_claimed) = (wanted.get(role), file.prefixes.claim(role));
            for user in users.iter().filter(|user| listed.map_or(is_claimed, |members| !members.contains(*user))) {
                if self.deletes(&format!("member {user} of role {role}"), is_claimed, None) {
                    self.plan.removed_members.push((role.clone(), user.clone()));
                }
            }
        }
    }

    fn acls(&mut self, cluster: &State) {
        let file = self.file;
        let (Some(wanted), Some(now)) = (&file.state.acls, &cluster.acls) else { return };
        self.plan.added_acls = wanted.difference(now).cloned().collect();
        for acl in now.difference(wanted).filter(|acl| file.prefixes.claim_acl(acl)) {
            let is_for_nodes = (acl.operation, acl.permission) == (Operation::ClusterAction, Permission::Allow);
            let guard = is_for_nodes.then_some("a node may need it; 'coreline acl remove' deletes it");
            if self.deletes(&format!("ACL {}", acl_in_words(acl)), true, guard) {
                self.plan.removed_acls.push(acl.clone());
            }
        }
    }

    fn quotas(&mut self, cluster: &State) {
        let file = self.file;
        let (Some(wanted), Some(now)) = (&file.state.quotas, &cluster.quotas) else { return };
        // An IPv6 address has several spellings, and the cluster's one counts.
        let by_address: BTreeMap<_, _> = now.keys().filter_map(|entity| Some((address_of(entity)?, entity))).gather();
        let spelt = |entity| address_of(entity).and_then(|ip| by_address.get(&ip).copied()).unwrap_or(entity);
        let wanted: BTreeMap<_, _> = wanted.iter().map(|(entity, limits)| (spelt(entity).clone(), limits)).gather();
        for (entity, &limits) in &wanted {
            for (key, to) in limits {
                let from = now.get(entity).and_then(|limits| limits.get(key)).copied();
                if from != Some(*to) {
                    self.plan.quotas.entry(entity.clone()).or_default().insert(*key, Edit { from, to: Some(*to) });
                }
            }
        }
        for (entity, limits) in now {
            let (listed, is_claimed) = (wanted.get(entity), file.prefixes.claim_quota(entity));
            for (key, from) in limits.iter().filter(|(key, _)| listed.map_or(is_claimed, |own| !own.contains_key(key)))
            {
                if self.deletes(&format!("quota {} of {entity}", key.name()), is_claimed, None) {
                    self.plan
                        .quotas
                        .entry(entity.clone())
                        .or_default()
                        .insert(*key, Edit { from: Some(*from), to: None });
                }
            }
        }
    }
}
