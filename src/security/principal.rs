//! The name of a client, and what is known of it.

use super::protocol::SecurityProtocol;
use super::roles::Groups;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::Arc;

/// The type of principals that come from authentication.
const USER: &str = "User";
/// The type of principals that stand for the members of a group or [role](super::roles).
pub(crate) const GROUP: &str = "Group";

/// Somebody who may have rights: a type and a name, such as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Principal {
    /// The type: `User`, or in ACLs also `Group`. ACLs for other types have no effect.
    pub kind: String,
    /// The name.
    pub name: String,
}

impl Principal {
    /// Returns the principal of a user.
    pub fn user(name: impl Into<String>) -> Self {
        Self { kind: USER.to_owned(), name: name.into() }
    }

    /// Returns the principal of a group or role.
    pub fn group(name: impl Into<String>) -> Self {
        Self { kind: GROUP.to_owned(), name: name.into() }
    }

    /// Returns true for a group or role.
    pub fn is_group(&self) -> bool {
        self.kind == GROUP
    }

    /// Returns the principal of clients that have not authenticated.
    pub fn anonymous() -> Self {
        Self::user("ANONYMOUS")
    }

    /// Returns true for a user: the only type whose members can authenticate.
    pub fn is_user(&self) -> bool {
        self.kind == USER
    }

    /// Parses `type:name`; `None` if the text has no colon.
    pub fn parse(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once(':')?;
        Some(Self { kind: kind.to_owned(), name: name.to_owned() })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.kind, self.name)
    }
}

/// Whose a connection is. It is known before the first request that needs rights, and moves with the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The client.
    pub principal: Arc<Principal>,
    /// The protocol of the listener.
    pub protocol: SecurityProtocol,
    /// True if the client has authenticated with a delegation token. It may not ask for another one.
    pub by_token: bool,
    /// The groups that its credential names, from [`Roles::groups_in`](super::roles::Roles::groups_in). Its roles are not
    /// among them.
    pub groups: Groups,
}

impl Identity {
    /// Returns the identity of a client that has not authenticated.
    pub fn anonymous(protocol: SecurityProtocol) -> Self {
        Self { principal: Arc::new(Principal::anonymous()), protocol, by_token: false, groups: Groups::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn principals_are_written_as_in_kafka() {
        let alice = Principal::user("alice");
        assert_eq!((alice.to_string().as_str(), Principal::parse("User:alice")), ("User:alice", Some(alice)));
        let certificate = Principal::parse("User:CN=a:b,O=c").expect("a name may have a colon");
        assert_eq!(certificate.name, "CN=a:b,O=c");
        assert_eq!(Principal::parse("alice"), None);
    }
}
