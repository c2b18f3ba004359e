//! Decides what the client of one request may do. Handlers ask here, with one call for each resource:
//!
//! ```text
//! context.rights.check(Operation::Write, Resource::Topic(name))?     the error code of the protocol
//! context.rights.sees(Operation::Describe, Resource::Topic(name))    for lists, which leave out what is not seen
//! ```
//!
//! The rights are those of the moment at which the request came in. What other cores must know of them is in
//! [`ClientRights`].

use super::acl_binding::{CLUSTER_NAME, Operation, ResourceKind};
use super::acl_matching::{Acls, Client, Verdict, address};
use super::principal::{Identity, Principal};
use super::roles::Groups;
use core::net::IpAddr;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::log::schema_ids;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;

/// The most refusals of one request that are remembered for the log.
const REFUSALS_MAX: usize = 10;

/// The most bytes of a resource's name in the log: those of the longest topic name. Clients may send 32 KiB.
const NAME_BYTES_MAX: usize = 249;

/// Kafka's name for a resource that stands for any, when a client needs a right on one of them.
const SOME_NAME: &str = "hardcode";

/// A resource that a client wants to use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource<'a> {
    /// A topic by name.
    Topic(&'a str),
    /// A group by id.
    Group(&'a str),
    /// The cluster.
    Cluster,
    /// A transactional id.
    TransactionalId(&'a str),
    /// A delegation token by id.
    DelegationToken(&'a str),
    /// A user, as `type:name`.
    User(&'a str),
}

impl<'a> Resource<'a> {
    /// Returns kind and name, as ACLs have them.
    pub fn parts(self) -> (ResourceKind, &'a str) {
        match self {
            // Local logs hold schemas too, and must not open them to anybody else.
            Self::Topic(name) if schema_ids::is_registry_topic(name) => (ResourceKind::Topic, schema_ids::TOPIC),
            Self::Topic(name) => (ResourceKind::Topic, name),
            Self::Group(name) => (ResourceKind::Group, name),
            Self::Cluster => (ResourceKind::Cluster, CLUSTER_NAME),
            Self::TransactionalId(name) => (ResourceKind::TransactionalId, name),
            Self::DelegationToken(name) => (ResourceKind::DelegationToken, name),
            Self::User(name) => (ResourceKind::User, name),
        }
    }

    /// Returns the error code for a client that may not use the resource.
    pub const fn refusal(self) -> ErrorCode {
        match self {
            Self::Topic(_) => ErrorCode::TopicAuthorizationFailed,
            Self::Group(_) => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId(_) => ErrorCode::TransactionalIdAuthorizationFailed,
            Self::DelegationToken(_) | Self::User(_) => ErrorCode::DelegationTokenAuthorizationFailed,
        }
    }

    /// Returns Kafka's error message for a client that may not use the resource.
    pub const fn message(self) -> &'static str {
        match self {
            Self::Topic(_) => "Topic authorization failed.",
            Self::Group(_) => "Group authorization failed.",
            Self::Cluster => "Cluster authorization failed.",
            Self::TransactionalId(_) => "Transactional Id authorization failed.",
            Self::DelegationToken(_) | Self::User(_) => "Delegation Token authorization failed.",
        }
    }
}

/// The settings of the authorizer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AuthorizerRules {
    /// `super.users`: they may do everything.
    pub super_users: Vec<Principal>,
    /// `allow.everyone.if.no.acl.found`.
    pub allows_without_acl: bool,
}

impl AuthorizerRules {
    /// Returns true if `super.users` names a client, or one of its groups.
    pub fn has_super_user(&self, acls: &Acls, client: Client<'_>) -> bool {
        self.super_users.iter().any(|named| named == client.principal || acls.is_member(client, named))
    }
}

/// An operation that was refused, for the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refused {
    /// What the client wanted to do.
    pub operation: Operation,
    /// The kind of the resource.
    pub kind: ResourceKind,
    /// The name of the resource, or its beginning if it is very long.
    pub name: String,
    /// How many refusals came after this one that are not remembered.
    pub others: usize,
}

impl Refused {
    /// Creates the value for one operation.
    pub fn new(operation: Operation, resource: Resource<'_>) -> Self {
        let (kind, name) = resource.parts();
        let name = name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        Self { operation, kind, name, others: 0 }
    }
}

/// What a client may do under an authorizer. Clones are cheap, and may go to other cores.
#[derive(Clone)]
pub struct ClientRights {
    rules: Arc<AuthorizerRules>,
    acls: Arc<Acls>,
    principal: Arc<Principal>,
    groups: Groups,
    address: Option<IpAddr>,
    is_super_user: bool,
}

impl fmt::Debug for ClientRights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientRights").field("principal", &self.principal).finish_non_exhaustive()
    }
}

impl ClientRights {
    fn client(&self) -> Client<'_> {
        Client { principal: &self.principal, address: self.address, groups: &self.groups }
    }

    /// Completes the rights after the client or the ACLs were set.
    fn finding_super_user(mut self) -> Self {
        self.is_super_user = self.rules.has_super_user(&self.acls, self.client());
        self
    }

    /// Returns true if an ACL whose name begins with `prefix` allows the client something, and no ACL denies it. This is for
    /// names that were added to a kind of resource, to which neither wider ACLs nor the lack of ACLs must give access.
    pub fn allow_within(&self, prefix: &str, operation: Operation, resource: Resource<'_>) -> bool {
        let (client, resource) = (self.client(), resource.parts());
        self.is_super_user
            || self.acls.decide(client, operation, resource) == Verdict::Allowed
                && self.acls.matching(client, operation, resource).iter().any(|acl| acl.name.starts_with(prefix))
    }

    /// Returns true if the client may do something.
    pub fn allow(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.is_super_user
            || match self.acls.decide(self.client(), operation, resource.parts()) {
                Verdict::Allowed => true,
                Verdict::Denied => false,
                Verdict::NoAcl => self.rules.allows_without_acl,
            }
    }

    /// Returns true if the client may do something with at least one resource of a kind.
    pub fn allow_on_any(&self, operation: Operation, kind: ResourceKind) -> bool {
        let who = self.client();
        self.is_super_user
            || match self.acls.decide(who, operation, (kind, SOME_NAME)) {
                Verdict::Allowed => true,
                Verdict::NoAcl if self.rules.allows_without_acl => true,
                _ => self.acls.allow_on_any(who, operation, kind),
            }
    }

    /// Returns a number that is another one when the cluster's ACLs or roles are others.
    pub fn version(&self) -> u64 {
        self.acls.version()
    }
}

#[derive(Debug)]
struct Checked {
    client: ClientRights,
    refused: Rc<RefCell<Vec<Refused>>>,
}

/// See the [module](self). Clones share what was refused.
#[derive(Clone, Debug)]
pub struct Rights(Option<Rc<Checked>>);

impl Rights {
    /// Returns the rights of every client where there is no authorizer: they may do everything.
    pub const fn unlimited() -> Self {
        Self(None)
    }

    /// Returns the rights of a client that connects from `host`: an IP address, as Java prints it.
    pub fn new(rules: &Arc<AuthorizerRules>, acls: &Arc<Acls>, identity: &Identity, host: &Arc<str>) -> Self {
        let client = ClientRights {
            rules: Arc::clone(rules),
            acls: Arc::clone(acls),
            principal: Arc::clone(&identity.principal),
            address: address(host.strip_prefix('/').unwrap_or(host)),
            groups: identity.groups.clone(),
            is_super_user: false,
        }
        .finding_super_user();
        Self(Some(Rc::new(Checked { client, refused: Rc::default() })))
    }

    /// Returns what the client may do by other ACLs. Both rights share what was refused.
    #[must_use]
    pub fn with_acls(&self, acls: &Arc<Acls>) -> Self {
        Self(self.0.as_ref().map(|checked| {
            let client = ClientRights { acls: Arc::clone(acls), ..checked.client.clone() }.finding_super_user();
            Rc::new(Checked { client, refused: Rc::clone(&checked.refused) })
        }))
    }

    /// Returns the rights of somebody else under the same authorizer: the client passes on what that one has sent.
    #[must_use]
    pub fn of_other(&self, identity: &Identity, host: &Arc<str>) -> Self {
        match &self.0 {
            None => Self::unlimited(),
            Some(checked) => Self::new(&checked.client.rules, &checked.client.acls, identity, host),
        }
    }

    /// Returns true if the node has an authorizer.
    pub const fn are_limited(&self) -> bool {
        self.0.is_some()
    }

    /// Returns the rights in a form that may go to other cores; `None` without an authorizer.
    pub fn of_client(&self) -> Option<ClientRights> {
        self.0.as_ref().map(|checked| checked.client.clone())
    }

    /// Returns true if the client may do something, and remembers for the log if it may not.
    pub fn may(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let may = self.sees(operation, resource);
        if !may && let Some(checked) = &self.0 {
            let mut refused = checked.refused.borrow_mut();
            match refused.get_mut(REFUSALS_MAX - 1) {
                Some(last) => last.others += 1,
                None => refused.push(Refused::new(operation, resource)),
            }
        }
        may
    }

    /// Checks that the client may do something.
    ///
    /// # Errors
    /// The code of the protocol for this kind of resource.
    #[inline]
    pub fn check(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ErrorCode> {
        if self.may(operation, resource) { Ok(()) } else { Err(resource.refusal()) }
    }

    /// Checks that the client may do something with the cluster, for APIs whose whole request fails otherwise.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED`, with a message that names the operation.
    pub fn check_cluster(&self, operation: Operation) -> Result<(), CommandError> {
        let refused = |code| {
            CommandError::new(code, format!("The request needs {} permission on the cluster.", operation.name()))
        };
        self.check(operation, Resource::Cluster).map_err(refused)
    }

    /// Returns true if the client may do something, without a line in the log if it may not: for lists that leave out
    /// what the client may not see.
    pub fn sees(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.0.as_ref().is_none_or(|checked| checked.client.allow(operation, resource))
    }

    /// Returns true if the client may do something with at least one resource of a kind, without a line in the log.
    pub fn may_on_any(&self, operation: Operation, kind: ResourceKind) -> bool {
        self.0.as_ref().is_none_or(|checked| checked.client.allow_on_any(operation, kind))
    }

    /// Returns what the client may do with a resource, one bit for each operation, at the place of its number.
    pub fn operations(&self, resource: Resource<'_>) -> i32 {
        let all = resource.parts().0.operations().iter();
        all.filter(|operation| self.sees(**operation, resource))
            .fold(0, |bits, operation| bits | (1 << operation.code()))
    }

    /// Takes what was refused.
    #[inline]
    pub fn take_refused(&self) -> Vec<Refused> {
        self.0.as_ref().map(|checked| checked.refused.take()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SecurityProtocol;
    use crate::acl_binding::{Acl, PatternKind, Permission};

    fn rights(user: &str, allows_without_acl: bool) -> Rights {
        with_acls(user, allows_without_acl, Acls::default())
    }

    fn with_acls(user: &str, allows_without_acl: bool, acls: Acls) -> Rights {
        let rules = AuthorizerRules { super_users: vec![Principal::user("admin")], allows_without_acl };
        let identity =
            Identity { principal: Arc::new(Principal::user(user)), ..Identity::anonymous(SecurityProtocol::SaslSsl) };
        Rights::new(&Arc::new(rules), &Arc::new(acls), &identity, &Arc::from("/10.0.0.1"))
    }

    #[test]
    fn without_an_authorizer_everything_is_allowed() {
        let rights = Rights::unlimited();
        let operations = [Resource::Topic("t"), Resource::Cluster, Resource::Group("g")].map(|r| rights.operations(r));
        assert_eq!(operations, [0b1101_1111_1000, 0b1_1111_1010_0000, 0b1101_0100_1000], "as Kafka says");
        assert_eq!(rights.check(Operation::ClusterAction, Resource::Cluster), Ok(()));
    }

    #[test]
    fn without_acls_only_super_users_may_do_anything() {
        assert!(rights("admin", false).may(Operation::Alter, Resource::Cluster));
        assert!(rights("alice", true).may(Operation::Alter, Resource::Cluster));
        let alice = rights("alice", false);
        assert!(!alice.sees(Operation::Describe, Resource::Topic("t")) && alice.take_refused().is_empty());
        let refused = alice.check(Operation::Read, Resource::Topic("t"));
        assert_eq!(refused, Err(ErrorCode::TopicAuthorizationFailed));
        (0..20).for_each(|_| assert!(!alice.may(Operation::Read, Resource::Group("g"))));
        let refused = alice.take_refused();
        assert_eq!((refused.len(), refused[0].name.as_str()), (REFUSALS_MAX, "t"));
        assert_eq!((refused[0].others, refused[REFUSALS_MAX - 1].others), (0, 21 - REFUSALS_MAX));
        assert!(alice.take_refused().is_empty());
        assert!(!alice.may(Operation::Read, Resource::Group(&"é".repeat(16_000))));
        assert_eq!(alice.take_refused()[0].name, "é".repeat(124), "the log does not grow with the names");
    }

    #[test]
    fn the_local_log_of_schemas_has_the_acls_of_their_topic() {
        let acl = Acl {
            resource: ResourceKind::Topic,
            pattern: PatternKind::Literal,
            name: schema_ids::TOPIC.to_owned(),
            principal: Principal::user("alice"),
            host: "*".to_owned(),
            operation: Operation::Write,
            permission: Permission::Allow,
        };
        let mut acls = Acls::default();
        acls.set(&acl, true);
        let may = |user| {
            with_acls(user, true, acls.clone()).may(Operation::Write, Resource::Topic("__schemas_local_1_101_a"))
        };
        assert_eq!(["alice", "bob"].map(may), [true, false]);
    }

    #[test]
    fn a_right_on_any_topic_may_come_from_the_settings_or_from_an_acl() {
        let may = |rights: &Rights| rights.may_on_any(Operation::Write, ResourceKind::Topic);
        let all = [rights("admin", false), rights("alice", true), rights("alice", false)];
        assert_eq!(all.map(|rights| may(&rights)), [true, true, false]);
        let acl = Acl {
            resource: ResourceKind::Topic,
            pattern: PatternKind::Literal,
            name: "t".to_owned(),
            principal: Principal::user("alice"),
            host: "10.0.0.1".to_owned(),
            operation: Operation::Write,
            permission: Permission::Allow,
        };
        let mut acls = Acls::default();
        acls.set(&acl, true);
        let alice = with_acls("alice", false, acls);
        assert!(may(&alice) && !alice.sees(Operation::Write, Resource::Topic("u")));
        let elsewhere = alice.of_client().expect("there is an authorizer");
        assert!(elsewhere.allow(Operation::Describe, Resource::Topic("t")));
        assert!(!elsewhere.allow(Operation::Describe, Resource::Topic("u")) && elsewhere.version() != 0);
    }

    #[test]
    fn a_group_in_super_users_counts_while_groups_are_enabled() {
        let rules = Arc::new(AuthorizerRules { super_users: vec![Principal::group("ops")], allows_without_acl: false });
        let mut disabled = Acls::default();
        disabled.roles_mut().set("ops", "ada", true);
        let mut enabled = disabled.clone();
        enabled.roles_mut().configure(crate::roles::ENABLE, Some("true"));
        let [disabled, enabled] = [disabled, enabled].map(Arc::new);
        for (user, claimed, expected) in
            [("ada", "a", true), ("bob", "ops", true), ("bob", "a", false), ("ops", "a", false)]
        {
            let (principal, groups) = (Arc::new(Principal::user(user)), [claimed].iter().collect());
            let identity = Identity { principal, groups, ..Identity::anonymous(SecurityProtocol::SaslSsl) };
            let rights = Rights::new(&rules, &disabled, &identity, &Arc::from("/10.0.0.1"));
            let may =
                [rights.with_acls(&enabled), rights].map(|rights| rights.may(Operation::Alter, Resource::Cluster));
            assert_eq!(may, [expected, false], "{user} in {claimed}");
        }
    }

    #[test]
    fn only_acls_within_a_prefix_give_access_to_its_names() {
        let may = |acls: &[(&str, PatternKind, Permission)]| {
            let mut all = Acls::default();
            for &(name, pattern, permission) in acls {
                let (name, principal, host) = (name.to_owned(), Principal::user("alice"), "*".to_owned());
                let (resource, operation) = (ResourceKind::Topic, Operation::Read);
                all.set(&Acl { resource, pattern, name, principal, host, operation, permission }, true);
            }
            let rights = with_acls("alice", true, all).of_client().expect("there is an authorizer");
            rights.allow_within("s:", Operation::Read, Resource::Topic("s:ab"))
        };
        let (own, every) =
            (("s:a", PatternKind::Prefixed, Permission::Allow), ("*", PatternKind::Literal, Permission::Allow));
        let deny = ("s:ab", PatternKind::Literal, Permission::Deny);
        assert_eq!([may(&[own]), may(&[]), may(&[every]), may(&[own, deny])], [true, false, false, false]);
    }

    #[test]
    fn other_acls_count_for_the_same_request() {
        let deny = Acl {
            resource: ResourceKind::Cluster,
            pattern: PatternKind::Literal,
            name: CLUSTER_NAME.to_owned(),
            principal: Principal::user("*"),
            host: "*".to_owned(),
            operation: Operation::Alter,
            permission: Permission::Deny,
        };
        let mut acls = Acls::default();
        acls.set(&deny, true);
        let acls = Arc::new(acls);
        let may = |rights: &Rights| rights.may(Operation::Alter, Resource::Cluster);
        let alice = rights("alice", true);
        assert!(may(&alice) && !may(&alice.with_acls(&acls)));
        assert_eq!(alice.take_refused().len(), 1, "the log has it");
        assert!(may(&rights("admin", true).with_acls(&acls)) && may(&Rights::unlimited().with_acls(&acls)));
    }
}
