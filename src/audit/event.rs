//! What an event holds. Clients choose most of its texts, so each has a limit.

use coreline_formats::error_code::ErrorCode;
use coreline_security::Principal;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// The most bytes of a name. Those of topics are shorter.
pub(crate) const NAME_BYTES_MAX: usize = 512;
/// The most bytes of an event's details.
pub(crate) const DETAILS_BYTES_MAX: usize = 4096;

/// Returns the beginning of a text, marked if there is more.
pub(crate) fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max {
        text.to_owned()
    } else {
        format!("{}…", &text[..text.floor_char_boundary(bytes_max)])
    }
}

/// A client and its request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Actor {
    /// Its address.
    pub address: SocketAddr,
    /// The `client.id` of the request.
    pub client_id: Option<Arc<str>>,
    /// Who the client is.
    pub principal: Arc<Principal>,
    /// The name of the request's API.
    pub api: &'static str,
    /// True if the client uses the HTTP listener of any node.
    pub is_http: bool,
}

/// What is done to a resource. The numbers are those of OCSF's API Activity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "OCSF's own names")]
pub enum Verb {
    Create = 1,
    Read = 2,
    Update = 3,
    Delete = 4,
}

/// A kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Action {
    /// What is done.
    pub verb: Verb,
    /// The type of the resource, such as `topic`.
    pub resource: &'static str,
    /// The action in words, such as `topic deleted`.
    pub title: &'static str,
}

impl Action {
    /// Creates an action.
    pub const fn new(verb: Verb, resource: &'static str, title: &'static str) -> Self {
        Self { verb, resource, title }
    }
}

/// How an action has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// It was done.
    Done,
    /// It was refused with the error of this name. Messages are left out, because they can repeat a secret.
    Failed(&'static str),
    /// The client has stopped waiting. The change may still be made.
    Unknown,
}

impl Status {
    /// Returns what an error code says; `None` if there is nothing to record: denials have events of their own.
    pub fn of(code: impl Into<ErrorCode>) -> Option<Self> {
        match code.into() {
            ErrorCode::None => Some(Self::Done),
            ErrorCode::RequestTimedOut => Some(Self::Unknown),
            ErrorCode::ElectionNotNeeded
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::GroupAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed => None,
            code => Some(Self::Failed(code.name())),
        }
    }

    /// Returns true if nothing was done.
    pub const fn is_failure(self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

/// The kinds of events that clients cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Kind {
    Change,
    Login,
    Denial,
    Access,
}

/// The client of an event. It has no port, so that repeats on new connections are merged, too.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Source {
    /// The type of the principal; empty for a name that a client has only claimed.
    pub(crate) user_type: String,
    pub(crate) user: String,
    pub(crate) ip: IpAddr,
    pub(crate) client_id: String,
    pub(crate) is_http: bool,
}

impl Source {
    pub(crate) fn of(actor: &Actor) -> Self {
        Self {
            user_type: cut(&actor.principal.kind, NAME_BYTES_MAX),
            user: cut(&actor.principal.name, NAME_BYTES_MAX),
            ip: actor.address.ip().to_canonical(),
            client_id: cut(actor.client_id.as_deref().unwrap_or_default(), NAME_BYTES_MAX),
            is_http: actor.is_http,
        }
    }
}

/// An event without its time. Equal events are repeats.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Event {
    pub(crate) kind: Kind,
    /// `None` for what the cluster does by itself.
    pub(crate) source: Option<Source>,
    /// The API, or the mechanism of a login.
    pub(crate) operation: &'static str,
    pub(crate) action: Action,
    /// The name of the resource.
    pub(crate) name: String,
    pub(crate) details: String,
    pub(crate) status: Status,
}

impl Event {
    /// Returns the bytes of its texts.
    pub(crate) fn text_bytes(&self) -> usize {
        let of_source = |source: &Source| source.user_type.len() + source.user.len() + source.client_id.len();
        self.name.capacity() + self.details.capacity() + self.source.as_ref().map_or(0, of_source)
    }
}
