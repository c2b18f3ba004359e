//! All ACLs of a cluster, with an index: a check reads only those that are about its resource and for its client. They
//! decide as Kafka's StandardAuthorizer does. While [groups](super::roles) are enabled, the ACLs for a client's groups count
//! like its own.

pub use crate::acl_hosts::{address, check_host};

use super::acl_binding::{Acl, AclFilter, Operation, PatternFilter, PatternKind, Permission, ResourceKind, WILDCARD};
use super::principal::{GROUP, Principal};
use super::roles::{Groups, HashedName, NO_GROUPS, Roles};
use crate::acl_hosts::Hosts;
use core::net::IpAddr;
use coreline_formats::cold::Gather;
use coreline_formats::cow_map::CowMap;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// What the ACLs say about one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// An ACL forbids it, or none allows it.
    Denied,
    /// An ACL allows it, and none forbids it.
    Allowed,
    /// There is no ACL about the resource.
    NoAcl,
}

/// Whom a decision is about.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    /// Who it is.
    pub principal: &'a Principal,
    /// From where it connects.
    pub address: Option<IpAddr>,
    /// The groups that its credential names. Its roles are looked up here.
    pub groups: &'a Groups,
}

impl<'a> From<(&'a Principal, Option<IpAddr>)> for Client<'a> {
    fn from((principal, address): (&'a Principal, Option<IpAddr>)) -> Self {
        Self { principal, address, groups: &NO_GROUPS }
    }
}

/// An ACL, ready for checks.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Rule {
    acl: Acl,
    hosts: Hosts,
}

/// The rules about one name, with the hashes of their principals, sorted.
type Rules = Arc<Vec<HashedRule>>;

type HashedRule = (u64, Arc<Rule>);

/// Set in the hashes of groups and of no other principal, so the rules for groups are the last ones about a name.
const GROUP_BIT: u64 = 1 << 63;

/// One request may change 1,000 entries all over a map. With larger leaves it would copy the whole map.
const LEAF_MAX: usize = 16;

/// Some rules for each name. They are found by the name's hash: numbers are compared faster than texts.
#[derive(Clone, Debug)]
struct ByName<T>(CowMap<u64, SameHash<T>, LEAF_MAX>);

/// The names with one hash. They are shared, so that a leaf of the map is quick to copy.
type SameHash<T> = Arc<[(Arc<str>, T)]>;

impl<T> Default for ByName<T> {
    fn default() -> Self {
        Self(CowMap::default())
    }
}

impl<T: Clone + Default> ByName<T> {
    fn get(&self, name: &str) -> Option<&T> {
        let same_hash = self.0.get(&XxHash3_64::oneshot(name.as_bytes()))?;
        same_hash.iter().find(|(known, _)| **known == *name).map(|(_, rules)| rules)
    }

    /// Changes the rules of a name. `change` returns false if none are left.
    fn change(&mut self, name: &str, change: impl FnOnce(&mut T) -> bool) {
        let hash = XxHash3_64::oneshot(name.as_bytes());
        let same_hash = self.0.get(&hash).map_or(&[][..], |same_hash| same_hash);
        let at = same_hash.iter().position(|(known, _)| **known == *name).unwrap_or(same_hash.len());
        if at == same_hash.len() {
            let with_name = same_hash.iter().cloned().chain([(Arc::from(name), T::default())]).collect();
            self.0.insert(hash, with_name);
        }
        let same_hash = self.0.get_mut(&hash).expect("it was inserted");
        if !change(&mut Arc::make_mut(same_hash)[at].1) {
            *same_hash = same_hash.iter().filter(|(known, _)| **known != *name).cloned().collect();
        }
        if same_hash.is_empty() {
            self.0.remove(&hash);
        }
    }

    fn values(&self) -> impl Iterator<Item = &T> {
        self.0.iter().flat_map(|(_, same_hash)| same_hash.iter()).map(|(_, rules)| rules)
    }
}

pub(crate) fn hash_of(kind: &str, name: &str) -> u64 {
    let hash = XxHash3_64::oneshot(name.as_bytes()) ^ XxHash3_64::oneshot(kind.as_bytes()).rotate_left(1);
    if kind == GROUP { hash | GROUP_BIT } else { hash & !GROUP_BIT }
}

/// Returns the rules whose principal has the same hash as this one.
fn with_hash_of<'a>(rules: &'a Rules, kind: &str, name: &str) -> impl Iterator<Item = &'a Arc<Rule>> + use<'a> {
    with_hash(rules, hash_of(kind, name))
}

fn with_hash(rules: &[HashedRule], wanted: u64) -> impl Iterator<Item = &Arc<Rule>> {
    let from_first = &rules[rules.partition_point(|(hash, _)| *hash < wanted)..];
    from_first.iter().take_while(move |(hash, _)| *hash == wanted).map(|(_, rule)| rule)
}

/// Returns the ACLs that are for a client: those for its principal, and those for `User:*`.
fn for_client<'a>(rules: &'a Rules, Client { principal, address, .. }: Client<'a>) -> impl Iterator<Item = &'a Acl> {
    let own = (principal.kind.as_str(), principal.name.as_str());
    [own, ("User", WILDCARD)].into_iter().flat_map(move |(kind, name)| {
        let same = with_hash_of(rules, kind, name);
        let is_for = move |Rule { acl, hosts }: &Rule| {
            acl.principal.kind == kind && acl.principal.name == name && hosts.includes(address)
        };
        same.filter(move |rule| is_for(rule)).map(|rule| &rule.acl)
    })
}

/// Returns those of some rules for groups that are for one of `groups`. It walks the shorter list and searches the other
/// one, because a user may have hundreds of groups, and a resource may have rules for thousands.
fn for_groups<'a>(rules: &'a [HashedRule], groups: &'a Groups) -> impl Iterator<Item = &'a Arc<Rule>> {
    let names = groups.hashed();
    let (few_rules, few_names): (&[HashedRule], &[HashedName]) =
        if rules.len() <= names.len() { (rules, &[]) } else { (&[], names) };
    let by_rule = few_rules.iter().filter(move |(hash, rule)| groups.contains_hashed(*hash, &rule.acl.principal.name));
    let by_name = few_names
        .iter()
        .flat_map(move |(hash, name)| with_hash(rules, *hash).filter(move |rule| *rule.acl.principal.name == **name));
    by_rule.map(|(_, rule)| rule).chain(by_name)
}

/// Returns true if an ACL is about an operation. Only one that allows is also about the operations that it implies.
fn covers(acl: &Acl, operation: Operation) -> bool {
    match acl.permission {
        Permission::Deny => [operation, Operation::All].contains(&acl.operation),
        Permission::Allow => acl.operation.implies(operation),
    }
}

/// The ACLs about one kind of resources.
#[derive(Clone, Debug, Default)]
struct OfKind {
    literal: ByName<Rules>,
    prefixed: ByName<Rules>,
    /// The lengths of the names in `prefixed`, and how many ACLs have each.
    prefix_lengths: BTreeMap<usize, usize>,
    /// All of them again, by principal.
    by_principal: ByName<CowMap<Arc<Rule>, (), LEAF_MAX>>,
}

impl OfKind {
    /// Returns the ACLs that are about the resource with this name.
    fn about<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Rules> {
        let names = std::iter::once(name).chain(Some(WILDCARD).filter(|every| *every != name));
        let beginnings = self.prefix_lengths.range(..=name.len()).filter_map(move |(length, _)| name.get(..*length));
        let prefixed = beginnings.filter_map(|beginning| self.prefixed.get(beginning));
        names.filter_map(|name| self.literal.get(name)).chain(prefixed)
    }

    /// Adds an ACL that does not exist, or removes one that does.
    fn set(&mut self, rule: &Arc<Rule>, exists: bool) {
        let acl = &rule.acl;
        let by_name = match acl.pattern {
            PatternKind::Literal => &mut self.literal,
            PatternKind::Prefixed => {
                let used = self.prefix_lengths.entry(acl.name.len()).or_default();
                *used = if exists { *used + 1 } else { *used - 1 };
                if *used == 0 {
                    self.prefix_lengths.remove(&acl.name.len());
                }
                &mut self.prefixed
            }
        };
        by_name.change(&acl.name, |rules| {
            let entry = (hash_of(&acl.principal.kind, &acl.principal.name), Arc::clone(rule));
            let sorted = Arc::make_mut(rules);
            match sorted.binary_search(&entry) {
                Ok(at) => drop(sorted.remove(at)),
                Err(at) => sorted.insert(at, entry),
            }
            !sorted.is_empty()
        });
        self.by_principal.change(&acl.principal.to_string(), |rules| {
            if exists {
                rules.insert(Arc::clone(rule), ());
            } else {
                rules.remove(rule);
            }
            !rules.is_empty()
        });
    }
}

/// All ACLs of a cluster, and the roles that tell whom they are for. Clones share what has not changed since.
#[derive(Clone, Debug, Default)]
pub struct Acls {
    kinds: BTreeMap<ResourceKind, OfKind>,
    count: usize,
    version: u64,
    roles: Roles,
}

impl Acls {
    /// Returns the roles, and the settings about groups.
    pub const fn roles(&self) -> &Roles {
        &self.roles
    }

    /// Returns the same for a change.
    pub const fn roles_mut(&mut self) -> &mut Roles {
        &mut self.roles
    }

    /// Returns true if groups are enabled, and a client is in the one with this principal.
    pub fn is_member(&self, client: Client<'_>, group: &Principal) -> bool {
        self.roles.are_enabled()
            && group.is_group()
            && (self.roles.current(client.groups).is_some_and(|groups| groups.contains(&group.name))
                || self.roles.of(client.principal).contains(&group.name))
    }

    /// Returns the ACLs that are for a client's groups. `Group:*` is for each client that has one. Unless groups are
    /// enabled and one of these rules is for a group, it returns `None` before it looks anything up. A client whose groups
    /// are unknown or incomplete gets the denials of all groups.
    fn for_groups_of<'a>(&'a self, rules: &'a Rules, client: Client<'a>) -> Option<impl Iterator<Item = &'a Acl>> {
        if !self.roles.are_enabled() || rules.last()?.0 < GROUP_BIT {
            return None;
        }
        let of_groups = &rules[rules.partition_point(|(hash, _)| *hash < GROUP_BIT)..];
        let roles = self.roles.of(client.principal);
        let (claimed, possible): (&Groups, &[HashedRule]) = match self.roles.current(client.groups) {
            Some(claimed) if claimed.are_incomplete() => (claimed, of_groups),
            Some(claimed) => (claimed, &[]),
            None => (&NO_GROUPS, of_groups),
        };
        let denials = possible.iter().map(|(_, rule)| rule).filter(|rule| rule.acl.permission == Permission::Deny);
        let of_members: &[HashedRule] = if roles.is_empty() && claimed.is_empty() { &[] } else { of_groups };
        let every = with_hash(of_members, hash_of(GROUP, WILDCARD)).filter(|rule| rule.acl.principal.name == WILDCARD);
        let all = denials.chain(every).chain(for_groups(of_members, claimed)).chain(for_groups(of_members, roles));
        Some(all.filter(move |rule| rule.hosts.includes(client.address)).map(|rule| &rule.acl))
    }

    /// Returns all, sorted.
    pub fn iter(&self) -> impl Iterator<Item = &Acl> {
        let rules = self.kinds.values().flat_map(|of_kind| of_kind.by_principal.values());
        let mut all: Vec<&Acl> = rules.flat_map(CowMap::keys).map(|rule| &rule.acl).collect();
        all.sort_unstable();
        all.into_iter()
    }

    /// Returns how many there are.
    pub const fn count(&self) -> usize {
        self.count
    }

    /// Returns those that a filter finds, sorted.
    pub fn find<'a>(&'a self, filter: &AclFilter) -> Vec<&'a Acl> {
        self.search(filter).1
    }

    /// Returns how many ACLs were examined for a filter, and those that it finds.
    fn search<'a>(&'a self, filter: &AclFilter) -> (usize, Vec<&'a Acl>) {
        let (mut examined, mut found) = (0, Vec::new());
        let is_wanted = |kind: ResourceKind| filter.resource.is_none_or(|wanted| wanted == kind);
        for (_, of_kind) in self.kinds.iter().filter(|(kind, _)| is_wanted(**kind)) {
            let rules: Vec<&Arc<Rule>> = match (&filter.name, &filter.principal) {
                (Some(name), principal) => {
                    let named = || of_kind.literal.get(name).into_iter().chain(of_kind.prefixed.get(name));
                    let is_match = filter.pattern == PatternFilter::Match;
                    let rules: Vec<&Rules> = if is_match { of_kind.about(name).collect() } else { named().collect() };
                    // A resource may have an ACL for each of thousands of users.
                    let principal = principal.as_deref().and_then(Principal::parse);
                    match principal {
                        Some(Principal { kind, name }) => {
                            rules.into_iter().flat_map(|rules| with_hash_of(rules, &kind, &name)).collect()
                        }
                        None => rules.into_iter().flat_map(|rules| rules.iter()).map(|(_, rule)| rule).collect(),
                    }
                }
                (None, Some(principal)) => {
                    of_kind.by_principal.get(principal).into_iter().flat_map(CowMap::keys).collect()
                }
                (None, None) => of_kind.by_principal.values().flat_map(CowMap::keys).collect(),
            };
            examined += rules.len();
            found.extend(rules.into_iter().map(|rule| &rule.acl).filter(|acl| filter.finds(acl)));
        }
        found.sort_unstable();
        (examined, found)
    }

    /// Returns for each filter how many ACLs were examined, and what [`Self::find`] returns. Those that name only a host
    /// share an index.
    pub fn find_each<'a>(&'a self, filters: &'a [AclFilter]) -> impl Iterator<Item = (usize, Vec<&'a Acl>)> {
        let only_host = |f: &'a AclFilter| f.host.as_deref().filter(|_| f.name.is_none() && f.principal.is_none());
        let mut by_host: BTreeMap<&str, Vec<&Acl>> = BTreeMap::new();
        if filters.iter().any(|filter| only_host(filter).is_some()) {
            self.iter().for_each(|acl| by_host.entry(&acl.host).or_default().push(acl));
        }
        filters.iter().map(move |filter| match only_host(filter) {
            Some(host) => {
                let of_host = by_host.get(host).map_or(&[][..], Vec::as_slice);
                (of_host.len(), of_host.iter().copied().filter(|acl| filter.finds(acl)).collect())
            }
            None => self.search(filter),
        })
    }

    /// Returns true if an ACL exists.
    pub fn contains(&self, acl: &Acl) -> bool {
        let Some(of_kind) = self.kinds.get(&acl.resource) else { return false };
        let by_name = match acl.pattern {
            PatternKind::Literal => &of_kind.literal,
            PatternKind::Prefixed => &of_kind.prefixed,
        };
        let wanted = (hash_of(&acl.principal.kind, &acl.principal.name), acl);
        let is_there = |rules: &Rules| rules.binary_search_by(|(hash, rule)| (*hash, &rule.acl).cmp(&wanted)).is_ok();
        by_name.get(&acl.name).is_some_and(is_there)
    }

    /// Adds or removes an ACL.
    pub fn set(&mut self, acl: &Acl, exists: bool) {
        if self.contains(acl) == exists {
            return;
        }
        let rule = Arc::new(Rule { acl: acl.clone(), hosts: Hosts::parse(&acl.host) });
        self.kinds.entry(acl.resource).or_default().set(&rule, exists);
        self.count = if exists { self.count + 1 } else { self.count - 1 };
        let mut hasher = DefaultHasher::new();
        acl.hash(&mut hasher);
        self.version ^= hasher.finish();
    }

    /// Returns a number that changes with every change of the ACLs, or of the users whom they are for.
    pub const fn version(&self) -> u64 {
        self.version ^ self.roles.version()
    }

    /// Decides whether a client may do something with a resource.
    pub fn decide<'a>(
        &'a self,
        client: impl Into<Client<'a>>,
        operation: Operation,
        (kind, name): (ResourceKind, &str),
    ) -> Verdict {
        let client = client.into();
        let Some(of_kind) = self.kinds.get(&kind) else { return Verdict::NoAcl };
        let mut verdict = Verdict::NoAcl;
        for rules in of_kind.about(name) {
            if verdict == Verdict::NoAcl {
                verdict = Verdict::Denied;
            }
            let mut denies = |acl: &Acl| {
                let is_covered = covers(acl, operation);
                if is_covered && acl.permission == Permission::Allow {
                    verdict = Verdict::Allowed;
                }
                is_covered && acl.permission == Permission::Deny
            };
            if for_client(rules, client).any(&mut denies)
                || self.for_groups_of(rules, client).is_some_and(|mut acls| acls.any(&mut denies))
            {
                return Verdict::Denied;
            }
        }
        verdict
    }

    /// Returns the ACLs that allow or deny a client an operation on a resource, sorted: the reasons of [`Self::decide`].
    pub fn matching<'a>(
        &'a self,
        client: impl Into<Client<'a>>,
        operation: Operation,
        (kind, name): (ResourceKind, &str),
    ) -> BTreeSet<&'a Acl> {
        let rules = self.kinds.get(&kind).into_iter().flat_map(|of_kind| of_kind.about(name));
        let client = client.into();
        let of_groups = |rules| self.for_groups_of(rules, client).into_iter().flatten();
        rules
            .flat_map(|rules| for_client(rules, client).chain(of_groups(rules)))
            .filter(|acl| covers(acl, operation))
            .gather()
    }

    /// Returns true if ACLs allow a client an operation on some resource of a kind. Implied operations do not count, as
    /// in Kafka.
    pub fn allow_on_any<'a>(&self, client: impl Into<Client<'a>>, operation: Operation, kind: ResourceKind) -> bool {
        let client = client.into();
        let Some(of_kind) = self.kinds.get(&kind) else { return false };
        let mut principals = vec![client.principal.to_string(), format!("User:{WILDCARD}")];
        let roles = self.roles.of(client.principal);
        let claimed = self.roles.current(client.groups).unwrap_or(&NO_GROUPS);
        if self.roles.are_enabled() && !(roles.is_empty() && claimed.is_empty()) {
            let groups = claimed.names().chain(roles.names()).chain([WILDCARD]);
            principals.extend(groups.map(|name| format!("{GROUP}:{name}")));
        }
        let rules = principals.iter().filter_map(|principal| of_kind.by_principal.get(principal));
        let rules = rules.flat_map(CowMap::keys).filter(|rule| rule.hosts.includes(client.address));
        let (denied, allowed): (Vec<&Acl>, Vec<&Acl>) = rules
            .map(|rule| &rule.acl)
            .filter(|acl| [operation, Operation::All].contains(&acl.operation))
            .partition(|acl| acl.permission == Permission::Deny);
        let denied: BTreeSet<(PatternKind, &str)> =
            denied.into_iter().map(|acl| (acl.pattern, acl.name.as_str())).gather();
        let is_free = |acl: &Acl| {
            let mut beginnings = (1..=acl.name.len()).filter_map(|length| acl.name.get(..length));
            !denied.contains(&(acl.pattern, acl.name.as_str()))
                && !beginnings.any(|beginning| denied.contains(&(PatternKind::Prefixed, beginning)))
        };
        let every = (PatternKind::Literal, WILDCARD);
        let is_every = |acl: &Acl| (acl.pattern, acl.name.as_str()) == every;
        !denied.contains(&every) && allowed.into_iter().any(|acl| is_every(acl) || is_free(acl))
    }
}

impl PartialEq for Acls {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version && self.roles == other.roles && self.iter().eq(other.iter())
    }
}

impl Eq for Acls {}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::select;

    /// Addresses as ACLs have them, and as clients of Java's brokers have them.
    const HOSTS: &[&str] = &["10.0.0.1", "10.0.0.2", "0:0:0:0:0:0:0:1"];

    fn any_name() -> impl Strategy<Value = String> {
        select(vec!["a", "ab", "abc", "b", "é", "éa", "*", "*a"]).prop_map(str::to_owned)
    }

    fn any_principal() -> impl Strategy<Value = Principal> {
        (select(vec!["User", "Group"]), select(vec!["alice", "bob", WILDCARD]))
            .prop_map(|(kind, name)| Principal { kind: kind.to_owned(), name: name.to_owned() })
    }

    fn any_acl() -> impl Strategy<Value = Acl> {
        use Operation::{All, Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write};
        let about = (select(vec![ResourceKind::Topic, ResourceKind::Group]), select(PatternKind::ALL), any_name());
        let hosts = select(vec![WILDCARD, HOSTS[0], HOSTS[1], HOSTS[2], "no address"]);
        let operation = select(vec![All, Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write]);
        (about, any_principal(), hosts, operation, select(Permission::ALL)).prop_map(
            |((resource, pattern, name), principal, host, operation, permission)| Acl {
                resource,
                pattern,
                name,
                principal,
                host: host.to_owned(),
                operation,
                permission,
            },
        )
    }

    fn any_pattern() -> impl Strategy<Value = PatternFilter> {
        select(vec![PatternFilter::Any, PatternFilter::Match, PatternFilter::Is(PatternKind::Prefixed)])
    }

    proptest! {
        #[test]
        fn the_matching_acls_are_those_that_decide_alone(
            acls in prop::collection::vec(any_acl(), 0..30),
            asked in any_acl(),
        ) {
            let (client, resource) = ((&asked.principal, address(&asked.host)), (asked.resource, asked.name.as_str()));
            let decide = |acls: &[Acl]| all(acls).decide(client, asked.operation, resource);
            let allowing = Acl { host: WILDCARD.to_owned(), pattern: PatternKind::Literal, permission: Permission::Allow, ..asked.clone() };
            let decides = |acl: &&Acl| match acl.permission {
                Permission::Allow => decide(&[(*acl).clone()]) == Verdict::Allowed,
                Permission::Deny => decide(&[(*acl).clone(), allowing.clone()]) == Verdict::Denied,
            };
            let indexed = all(&acls);
            prop_assert_eq!(indexed.matching(client, asked.operation, resource), acls.iter().filter(decides).collect());
        }
    }

    fn all(acls: &[Acl]) -> Acls {
        let mut all = Acls::default();
        acls.iter().for_each(|acl| all.set(acl, true));
        all
    }

    /// Reads every ACL, as the rules are written down.
    fn model(
        acls: &[Acl],
        (principal, host): (&Principal, &str),
        operation: Operation,
        (kind, name): (ResourceKind, &str),
    ) -> Verdict {
        let mut verdict = Verdict::NoAcl;
        for acl in acls.iter().filter(|acl| acl.is_about(kind, name)) {
            let is_for = (acl.principal == *principal || acl.principal == Principal::user(WILDCARD))
                && (acl.host == WILDCARD || acl.host == host);
            match acl.permission {
                Permission::Deny if is_for && [operation, Operation::All].contains(&acl.operation) => {
                    return Verdict::Denied;
                }
                Permission::Allow if is_for && acl.operation.implies(operation) => verdict = Verdict::Allowed,
                _ if verdict == Verdict::NoAcl => verdict = Verdict::Denied,
                _ => {}
            }
        }
        verdict
    }

    proptest! {
        #[test]
        fn the_index_says_what_all_acls_say(
            acls in prop::collection::vec(any_acl(), 0..12),
            principal in any_principal(),
            host in select(HOSTS),
            name in any_name(),
        ) {
            let index = all(&acls);
            for operation in [Operation::Read, Operation::Describe, Operation::DescribeConfigs, Operation::Delete] {
                for kind in [ResourceKind::Topic, ResourceKind::Group, ResourceKind::Cluster] {
                    let decided = index.decide((&principal, address(host)), operation, (kind, &name));
                    prop_assert_eq!(decided, model(&acls, (&principal, host), operation, (kind, &name)));
                }
            }
        }

        #[test]
        fn it_holds_and_finds_what_a_set_does(
            changes in prop::collection::vec((any_acl(), any::<bool>()), 0..40),
            like in any_acl(),
            fields in any::<[bool; 4]>(),
            pattern in any_pattern(),
        ) {
            let (mut acls, mut model) = (Acls::default(), BTreeSet::new());
            for (acl, exists) in changes {
                let version = acls.version();
                acls.set(&acl, exists);
                let changed = if exists { model.insert(acl.clone()) } else { model.remove(&acl) };
                prop_assert_eq!((acls.contains(&acl), acls.version() != version), (exists, changed));
            }
            prop_assert!(acls.iter().eq(&model) && acls.count() == model.len());
            prop_assert_eq!(&acls, &all(&model.iter().cloned().collect::<Vec<_>>()));
            let filter = AclFilter {
                resource: fields[0].then_some(like.resource),
                pattern,
                name: fields[1].then_some(like.name),
                principal: fields[2].then(|| like.principal.to_string()),
                host: fields[3].then_some(like.host),
                operation: None,
                permission: None,
            };
            let expected: Vec<_> = model.iter().filter(|acl| filter.finds(acl)).collect();
            prop_assert_eq!(&acls.find(&filter), &expected);
            let each: Vec<_> = acls.find_each(std::slice::from_ref(&filter)).map(|(_, found)| found).collect();
            prop_assert_eq!(each, [expected]);
        }
    }

    proptest! {
        /// The model gives the user a copy of each ACL of its groups.
        #[test]
        fn the_acls_of_its_groups_count_like_those_of_the_user(
            acls in prop::collection::vec(any_acl(), 0..40),
            claimed in prop::sample::subsequence(vec!["alice", "bob", "carol", "dave"], 0..=4),
            roles in prop::sample::subsequence(vec!["alice", "bob", "carol"], 0..=2),
            is_enabled: bool,
            host in select(HOSTS),
        ) {
            let (user, groups): (_, Groups) = (Principal::user("alice"), claimed.iter().collect());
            let mut index = all(&acls);
            index.roles_mut().configure(crate::roles::ENABLE, Some(&is_enabled.to_string()));
            index.roles_mut().set("bob", "somebody else", true);
            roles.iter().for_each(|role| index.roles_mut().set(role, "alice", true));
            let is_hers = |acl: &&Acl| {
                let mut hers = claimed.iter().chain(&roles);
                is_enabled && acl.principal.is_group() && hers.any(|name| [*name, WILDCARD].contains(&&*acl.principal.name))
            };
            let copies = acls.iter().filter(is_hers).map(|acl| Acl { principal: user.clone(), ..acl.clone() });
            let model = all(&acls.iter().cloned().chain(copies).collect::<Vec<_>>());
            let (client, alone) = (Client { principal: &user, address: address(host), groups: &groups }, (&user, address(host)));
            for operation in [Operation::Read, Operation::Describe, Operation::Write, Operation::AlterConfigs] {
                let any = |acls: &Acls, client: Client<'_>| acls.allow_on_any(client, operation, ResourceKind::Topic);
                prop_assert_eq!(any(&index, client), any(&model, alone.into()));
                for resource in ["a", "abc", "b", "éa"].map(|name| (ResourceKind::Topic, name)) {
                    prop_assert_eq!(index.decide(client, operation, resource), model.decide(alone, operation, resource));
                    let reasons = [index.matching(client, operation, resource), model.matching(alone, operation, resource)];
                    prop_assert_eq!(reasons[0].is_empty(), reasons[1].is_empty());
                }
            }
        }
    }

    fn acl(text: &str) -> Acl {
        let parts: Vec<&str> = text.split(' ').collect();
        let [permission, principal, operation, name, host] = parts[..] else { panic!("five words: {text}") };
        let (name, pattern) = match name.strip_suffix("...") {
            Some(beginning) => (beginning, PatternKind::Prefixed),
            None => (name, PatternKind::Literal),
        };
        Acl {
            resource: ResourceKind::Topic,
            pattern,
            name: name.to_owned(),
            principal: Principal::parse(principal).expect("a principal has a colon"),
            host: host.to_owned(),
            operation: *Operation::ALL.iter().find(|known| known.name() == operation).expect("a known operation"),
            permission: if permission == "allow" { Permission::Allow } else { Permission::Deny },
        }
    }

    #[test]
    fn what_is_forbidden_comes_first() {
        use Operation::{Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write};
        let acls = all(&[
            acl("allow User:alice READ a... *"),
            acl("deny User:alice READ ab *"),
            acl("allow User:* WRITE * 10.0.0.1"),
            acl("deny User:bob ALL abc *"),
            acl("allow Group:* ALTER * *"),
            acl("allow User:carol ALTER_CONFIGS c... 10.0.0.2"),
        ]);
        let table = [
            ("User:alice", Read, "a", Verdict::Allowed),
            ("User:alice", Read, "ab", Verdict::Denied),
            // What an ACL forbids does not forbid what the operation implies.
            ("User:alice", Describe, "ab", Verdict::Allowed),
            ("User:alice", Alter, "a", Verdict::Denied),
            ("User:bob", Read, "a", Verdict::Denied),
            ("User:bob", Write, "a", Verdict::Allowed),
            ("User:bob", Write, "abc", Verdict::Denied),
            // "User:*" is for every client, and no other type has such a name.
            ("Group:staff", Write, "a", Verdict::Allowed),
            ("Group:staff", Alter, "a", Verdict::Denied),
            ("User:carol", AlterConfigs, "c", Verdict::Denied),
        ];
        let decide = |client: &str, host: &str, operation, topic: &str| {
            let client = Principal::parse(client).expect("a principal has a colon");
            acls.decide((&client, address(host)), operation, (ResourceKind::Topic, topic))
        };
        for (client, operation, topic, expected) in table {
            assert_eq!(decide(client, "10.0.0.1", operation, topic), expected, "{client} {operation:?} {topic}");
        }
        assert_eq!(decide("User:carol", "10.0.0.2", DescribeConfigs, "cd"), Verdict::Allowed);
        assert_eq!(decide("User:carol", "10.0.0.2", Write, "cd"), Verdict::Denied, "from another host");
        let group = (ResourceKind::Group, "a");
        assert_eq!(acls.decide((&Principal::user("alice"), None), Read, group), Verdict::NoAcl);
    }

    #[test]
    fn groups_from_another_claim_allow_nothing_and_escape_no_denial() {
        let rules = [
            "allow Group:staff READ a *",
            "allow User:* READ b *",
            "deny Group:interns READ b *",
            "allow User:* READ c *",
        ];
        let (mut acls, alice) = (all(&rules.map(acl)), Principal::user("alice"));
        acls.roles_mut().configure(crate::roles::ENABLE, Some("true"));
        for (read_from, claim, expected) in [
            ("teams", "teams", [true, true, true]),
            ("groups", "teams", [false, false, true]),
            ("", "teams", [false, false, true]),
            ("groups", "", [false, true, true]),
        ] {
            acls.roles_mut().configure(crate::roles::CLAIM, Some(claim));
            let groups = ["staff"].iter().collect::<Groups>().with_claim(Some(read_from));
            let client = Client { principal: &alice, address: None, groups: &groups };
            let may = |topic| acls.decide(client, Operation::Read, (ResourceKind::Topic, topic)) == Verdict::Allowed;
            assert_eq!(["a", "b", "c"].map(may), expected, "{read_from:?} under {claim:?}");
            assert_eq!(acls.is_member(client, &Principal::group("staff")), expected[0]);
        }
    }

    #[test]
    fn incomplete_groups_allow_and_escape_no_denial() {
        let rules = ["allow Group:staff READ a *", "allow Group:staff READ b *", "deny Group:interns READ b *"];
        let (mut acls, alice) = (all(&rules.map(acl)), Principal::user("alice"));
        acls.roles_mut().configure(crate::roles::ENABLE, Some("true"));
        let groups = ["staff"].iter().collect::<Groups>().with_claim(Some("groups")).incomplete();
        let client = Client { principal: &alice, address: None, groups: &groups };
        let decide = |topic| acls.decide(client, Operation::Read, (ResourceKind::Topic, topic));
        assert_eq!(["a", "b"].map(decide), [Verdict::Allowed, Verdict::Denied]);
    }

    #[test]
    fn hosts_are_the_same_however_they_are_written() {
        let same =
            [("::1", "0:0:0:0:0:0:0:1"), ("fe80::1%eth0", "fe80:0:0:0:0:0:0:1%2"), ("::ffff:10.0.0.1", "10.0.0.1")];
        for (ours, javas) in same {
            assert!(address(ours).is_some() && address(ours) == address(javas), "{ours}");
        }
        assert_eq!(["localhost", "10.0.0.0/8", "*", ""].map(address), [None; 4]);
        assert!(!Hosts::One(None).includes(None), "an ACL for no address is not for a client without one");
    }

    #[test]
    fn a_range_is_for_all_addresses_that_begin_like_it() {
        let table = [
            ("10.1.0.0/16", "10.1.255.255", true),
            ("10.1.0.0/16", "10.2.0.0", false),
            ("10.1.2.3/16", "10.1.0.0", true),
            ("10.0.0.2/31", "10.0.0.3", true),
            ("10.0.0.2/31", "10.0.0.4", false),
            ("10.0.0.1/32", "10.0.0.1", true),
            ("10.0.0.1/32", "10.0.0.0", false),
            ("0.0.0.0/0", "255.0.0.1", true),
            ("0.0.0.0/0", "::1", false),
            ("2001:db8::/32", "2001:db8:ffff:0:0:0:0:1", true),
            ("2001:db8::/32", "2001:db9::", false),
            ("::/0", "2001:db8::1", true),
            ("::/0", "10.0.0.1", false),
            // These are no ranges.
            ("10.0.0.0/33", "10.0.0.0", false),
            ("10.0.0.0/", "10.0.0.0", false),
            ("10.0.0/8", "10.0.0.0", false),
            ("/8", "10.0.0.0", false),
        ];
        for (hosts, client, expected) in table {
            assert_eq!(Hosts::parse(hosts).includes(address(client)), expected, "{hosts} {client}");
        }
        assert!(!Hosts::parse("0.0.0.0/0").includes(None), "nothing is known of the client");
        let acls = all(&[acl("allow User:* READ a 10.0.0.0/8"), acl("deny User:* READ a 10.1.0.0/16")]);
        let decide = |host: &str| {
            let client = (&Principal::user("alice"), address(host));
            acls.decide(client, Operation::Read, (ResourceKind::Topic, "a"))
        };
        let expected = [Verdict::Allowed, Verdict::Denied, Verdict::Denied];
        assert_eq!(["10.2.0.1", "10.1.0.1", "11.0.0.1"].map(decide), expected);
    }

    #[test]
    fn a_right_on_any_topic_must_be_left_by_what_is_forbidden() {
        let table: [(&[&str], bool); 10] = [
            (&[], false),
            (&["allow User:alice WRITE a *"], true),
            (&["allow User:bob WRITE a *"], false),
            (&["allow User:* ALL a... 10.0.0.1"], true),
            (&["allow User:* ALL a... 10.0.0.2"], false),
            (&["allow User:alice WRITE a *", "deny User:* WRITE a *"], false),
            (&["allow User:alice WRITE a... *", "deny User:* WRITE a *"], true),
            (&["allow User:alice WRITE ab *", "deny User:* ALL a... *"], false),
            (&["allow User:alice WRITE * *", "deny User:* ALL a... *"], true),
            (&["allow User:alice WRITE a *", "deny User:alice WRITE * *"], false),
        ];
        let alice = Principal::user("alice");
        for (acls, expected) in table {
            let all = all(&acls.iter().map(|text| acl(text)).collect::<Vec<_>>());
            let client = (&alice, address("10.0.0.1"));
            assert_eq!(all.allow_on_any(client, Operation::Write, ResourceKind::Topic), expected, "{acls:?}");
            assert!(!all.allow_on_any(client, Operation::Write, ResourceKind::Group));
        }
    }
}
