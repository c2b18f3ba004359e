//! ACLs and filters for them, as Kafka has them.

use super::coded::coded;
use super::principal::Principal;
use serde::{Deserialize, Serialize};

/// The name that stands for every resource of a kind, for every user, and for every host.
pub const WILDCARD: &str = "*";
/// The name of the one resource of the kind [`ResourceKind::Cluster`].
pub const CLUSTER_NAME: &str = "kafka-cluster";

coded! {
    /// What an ACL is about.
    ResourceKind {
        /// A topic.
        Topic = 2, "TOPIC";
        /// A group.
        Group = 3, "GROUP";
        /// The cluster.
        Cluster = 4, "CLUSTER";
        /// A transactional id.
        TransactionalId = 5, "TRANSACTIONAL_ID";
        /// A delegation token.
        DelegationToken = 6, "DELEGATION_TOKEN";
        /// A user, whose delegation tokens somebody handles.
        User = 7, "USER";
    }
}

coded! {
    /// How the name of an ACL stands for resources.
    PatternKind {
        /// The resource with this name, or all with `*`.
        Literal = 3, "LITERAL";
        /// All resources whose names begin with it.
        Prefixed = 4, "PREFIXED";
    }
}

coded! {
    /// What a client wants to do.
    Operation {
        /// Everything.
        All = 2, "ALL";
        /// Read records, or take part in a group.
        Read = 3, "READ";
        /// Write records.
        Write = 4, "WRITE";
        /// Create.
        Create = 5, "CREATE";
        /// Delete.
        Delete = 6, "DELETE";
        /// Alter.
        Alter = 7, "ALTER";
        /// Describe; also: learn that it exists.
        Describe = 8, "DESCRIBE";
        /// What brokers do.
        ClusterAction = 9, "CLUSTER_ACTION";
        /// Describe settings.
        DescribeConfigs = 10, "DESCRIBE_CONFIGS";
        /// Alter settings.
        AlterConfigs = 11, "ALTER_CONFIGS";
        /// Write as an idempotent producer.
        IdempotentWrite = 12, "IDEMPOTENT_WRITE";
        /// Create delegation tokens for the user.
        CreateTokens = 13, "CREATE_TOKENS";
        /// Describe delegation tokens of the user.
        DescribeTokens = 14, "DESCRIBE_TOKENS";
        /// Take part in two-phase commits.
        TwoPhaseCommit = 15, "TWO_PHASE_COMMIT";
    }
}

coded! {
    /// Whether an ACL forbids or allows.
    Permission {
        /// Forbids. It takes precedence.
        Deny = 2, "DENY";
        /// Allows.
        Allow = 3, "ALLOW";
    }
}

impl ResourceKind {
    /// Returns what can be done with a resource of this kind, as clients that ask for authorized operations are told.
    pub const fn operations(self) -> &'static [Operation] {
        use Operation as O;
        match self {
            Self::Topic => {
                &[O::Read, O::Write, O::Create, O::Delete, O::Alter, O::Describe, O::DescribeConfigs, O::AlterConfigs]
            }
            Self::Group => &[O::Read, O::Delete, O::Describe, O::DescribeConfigs, O::AlterConfigs],
            Self::Cluster => &[
                O::Create,
                O::Alter,
                O::Describe,
                O::ClusterAction,
                O::DescribeConfigs,
                O::AlterConfigs,
                O::IdempotentWrite,
            ],
            Self::TransactionalId => &[O::Write, O::Describe, O::TwoPhaseCommit],
            Self::DelegationToken => &[O::Describe],
            Self::User => &[O::CreateTokens, O::DescribeTokens],
        }
    }
}

impl Operation {
    /// Returns true if an ACL that allows `self` allows `wanted`, too.
    pub fn implies(self, wanted: Self) -> bool {
        match wanted {
            _ if self == wanted || self == Self::All => true,
            Self::Describe => matches!(self, Self::Read | Self::Write | Self::Delete | Self::Alter),
            Self::DescribeConfigs => self == Self::AlterConfigs,
            _ => false,
        }
    }
}

/// One ACL. The order of the fields is the order in which the metadata hold them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Acl {
    /// The kind of the resources.
    pub resource: ResourceKind,
    /// How `name` stands for them.
    pub pattern: PatternKind,
    /// Their name, the beginning of it, or `*`.
    pub name: String,
    /// Whom the ACL is for. `User:*` stands for every client.
    pub principal: Principal,
    /// The address from which they connect, a range such as `10.0.0.0/8`, or `*`.
    pub host: String,
    /// What they want to do.
    pub operation: Operation,
    /// Whether they may.
    pub permission: Permission,
}

impl Acl {
    /// Returns true if the ACL is about the resource with this kind and name.
    pub fn is_about(&self, kind: ResourceKind, name: &str) -> bool {
        self.resource == kind
            && match self.pattern {
                PatternKind::Literal => self.name == name || self.name == WILDCARD,
                PatternKind::Prefixed => name.starts_with(&self.name),
            }
    }

    /// Returns its resource and its rule, for logs.
    pub fn in_words(&self) -> (String, String) {
        let Self { resource, pattern, name, principal, host, operation, permission } = self;
        let (permission, operation) = (permission.name(), operation.name());
        (
            format!("{} {} {name}", resource.name(), pattern.name()),
            format!("{permission} {operation} for {principal} from {host}"),
        )
    }
}

/// Which patterns a filter finds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PatternFilter {
    /// All whose name is that of the filter.
    Any,
    /// All that are about the resource with the name of the filter.
    Match,
    /// Patterns of this kind whose name is that of the filter.
    Is(PatternKind),
}

/// Finds ACLs. `None` stands for any value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclFilter {
    /// The kind of the resources.
    pub resource: Option<ResourceKind>,
    /// How the name is compared.
    pub pattern: PatternFilter,
    /// The name.
    pub name: Option<String>,
    /// The principal, as text.
    pub principal: Option<String>,
    /// The host.
    pub host: Option<String>,
    /// The operation.
    pub operation: Option<Operation>,
    /// The permission.
    pub permission: Option<Permission>,
}

impl AclFilter {
    /// Returns true if the filter finds the ACL.
    pub fn finds(&self, acl: &Acl) -> bool {
        let has_name = self.name.as_ref().is_none_or(|name| match self.pattern {
            PatternFilter::Match => acl.is_about(acl.resource, name),
            PatternFilter::Any | PatternFilter::Is(_) => acl.name == *name,
        });
        let has_pattern = !matches!(self.pattern, PatternFilter::Is(kind) if kind != acl.pattern);
        has_name
            && has_pattern
            && self.resource.is_none_or(|kind| kind == acl.resource)
            && self.principal.as_ref().is_none_or(|principal| *principal == acl.principal.to_string())
            && self.host.as_ref().is_none_or(|host| *host == acl.host)
            && self.operation.is_none_or(|operation| operation == acl.operation)
            && self.permission.is_none_or(|permission| permission == acl.permission)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acl(pattern: PatternKind, name: &str) -> Acl {
        let (name, principal, host) = (name.to_owned(), Principal::user("alice"), WILDCARD.to_owned());
        let (operation, permission) = (Operation::Read, Permission::Allow);
        Acl { resource: ResourceKind::Topic, pattern, name, principal, host, operation, permission }
    }

    #[test]
    fn filters_find_names_and_what_is_about_them() {
        use PatternKind::{Literal, Prefixed};
        let [exact, prefixed, every] = [acl(Literal, "ab"), acl(Prefixed, "a"), acl(Literal, "*")];
        let finds = |pattern, name: &str| {
            let any = AclFilter {
                resource: None,
                pattern,
                name: Some(name.to_owned()),
                principal: Some("User:alice".to_owned()),
                host: None,
                operation: None,
                permission: Some(Permission::Allow),
            };
            [&exact, &prefixed, &every].map(|acl| any.finds(acl))
        };
        assert_eq!(finds(PatternFilter::Any, "ab"), [true, false, false]);
        assert_eq!(finds(PatternFilter::Match, "ab"), [true, true, true]);
        assert_eq!(finds(PatternFilter::Is(Literal), "a"), [false, false, false]);
        assert_eq!(finds(PatternFilter::Is(Prefixed), "a"), [false, true, false]);
    }
}
