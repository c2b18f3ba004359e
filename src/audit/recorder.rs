//! Makes the events of one thread.

use crate::changes::{Change, Changes};
use crate::event::{Action, Actor, DETAILS_BYTES_MAX, Event, Kind, NAME_BYTES_MAX, Source, Status, Verb, cut};
use crate::queue::{AuditLog, Class};
use coreline_formats::ids::TopicId;
use coreline_security::acl_binding::{Operation, ResourceKind};
use coreline_security::authorizer::Refused;
use coreline_security::{Principal, Resource};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::rc::Rc;

/// The most topics that a connection remembers. After that it begins anew.
const USED_TOPICS_MAX: usize = 65_536;

/// The topics that a connection has read, and those that it has written.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsedTopics {
    all: BTreeSet<(TopicId, bool)>,
    /// The last access. Most connections repeat it, and are spared the search.
    last: Option<(TopicId, bool)>,
}

impl UsedTopics {
    /// Notes an access. Returns true if it is the first of its kind.
    #[inline]
    pub fn is_first(&mut self, topic: TopicId, writes: bool) -> bool {
        self.last != Some((topic, writes)) && self.insert((topic, writes))
    }

    fn insert(&mut self, access: (TopicId, bool)) -> bool {
        if self.all.len() >= USED_TOPICS_MAX {
            self.all.clear();
        }
        self.last = Some(access);
        self.all.insert(access)
    }

    /// Returns those of some accesses that were noted.
    pub fn among(&self, wanted: &BTreeSet<(TopicId, bool)>) -> Vec<(TopicId, bool)> {
        self.all.intersection(wanted).copied().collect()
    }
}

/// An attempt to authenticate.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// The address of the client.
    pub address: SocketAddr,
    /// How the client has tried, such as `SCRAM-SHA-256`.
    pub mechanism: &'static str,
    /// True at the HTTP listener.
    pub is_http: bool,
    /// Who the client is; otherwise the user that it has named, if any, and why it was refused.
    pub result: Result<&'a Principal, (Option<&'a str>, &'a str)>,
}

/// The audit log of a node, with the clock of one thread. No method waits.
#[derive(Clone)]
pub struct Recorder {
    log: AuditLog,
    wall_ms: Rc<dyn Fn() -> i64>,
}

impl std::fmt::Debug for Recorder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Recorder").finish_non_exhaustive()
    }
}

impl Recorder {
    /// Creates a recorder. `wall_ms` returns the milliseconds since the Unix epoch.
    pub fn new(log: AuditLog, wall_ms: impl Fn() -> i64 + 'static) -> Self {
        Self { log, wall_ms: Rc::new(wall_ms) }
    }

    /// Returns the log of the node.
    pub const fn log(&self) -> &AuditLog {
        &self.log
    }

    /// Records the changes of a request, or without an actor those that the cluster has made by itself.
    pub fn changed(&self, actor: Option<&Actor>, changes: Changes) {
        let now_ms = (self.wall_ms)();
        let (operation, port) = actor.map_or(("Cluster", 0), |actor| (actor.api, actor.address.port()));
        for Change { action, name, details, status } in changes.list {
            let source = actor.map(Source::of);
            let event = Event { kind: Kind::Change, source, operation, action, name, details, status };
            self.log.push(now_ms, port, event);
        }
        self.log.lose(now_ms, Class::Changes, changes.left_out);
    }

    /// Records that the authorizer has denied something.
    pub fn denied(&self, actor: &Actor, Refused { operation, kind, name, others }: &Refused) {
        let verb = match operation {
            Operation::Create => Verb::Create,
            Operation::Delete => Verb::Delete,
            Operation::Read | Operation::Describe | Operation::DescribeConfigs | Operation::DescribeTokens => {
                Verb::Read
            }
            _ => Verb::Update,
        };
        let (resource, example) = match kind {
            ResourceKind::Topic => ("topic", Resource::Topic("")),
            ResourceKind::Group => ("group", Resource::Group("")),
            ResourceKind::Cluster => ("cluster", Resource::Cluster),
            ResourceKind::TransactionalId => ("transactional id", Resource::TransactionalId("")),
            _ => (kind.name(), Resource::DelegationToken("")),
        };
        let more = if *others > 0 { format!(", and {others} more denials in the request") } else { String::new() };
        let event = Event {
            kind: Kind::Denial,
            source: Some(Source::of(actor)),
            operation: actor.api,
            action: Action::new(verb, resource, "not authorized"),
            name: cut(name, NAME_BYTES_MAX),
            details: format!("needs {}{more}", operation.name()),
            status: Status::Failed(example.refusal().name()),
        };
        self.log.push((self.wall_ms)(), actor.address.port(), event);
    }

    /// Records that a client reads or writes a topic.
    pub fn accessed(&self, actor: &Actor, topic: &str, writes: bool) {
        let (verb, title) = if writes { (Verb::Update, "topic written") } else { (Verb::Read, "topic read") };
        let event = Event {
            kind: Kind::Access,
            source: Some(Source::of(actor)),
            operation: actor.api,
            action: Action::new(verb, "topic", title),
            name: cut(topic, NAME_BYTES_MAX),
            details: String::new(),
            status: Status::Done,
        };
        self.log.push((self.wall_ms)(), actor.address.port(), event);
    }

    /// Records an attempt to authenticate.
    pub fn login(&self, Login { address, mechanism, is_http, result }: Login<'_>) {
        let (user_type, user, details) = match result {
            Ok(principal) => (principal.kind.as_str(), principal.name.as_str(), ""),
            Err((user, why)) => ("", user.unwrap_or_default(), why),
        };
        let (title, status) = match result {
            Ok(_) => ("authenticated", Status::Done),
            Err(_) => ("authentication failed", Status::Failed("AUTHENTICATION_FAILED")),
        };
        let (user_type, user) = (cut(user_type, NAME_BYTES_MAX), cut(user, NAME_BYTES_MAX));
        let event = Event {
            kind: Kind::Login,
            source: Some(Source {
                user_type,
                user,
                ip: address.ip().to_canonical(),
                client_id: String::new(),
                is_http,
            }),
            operation: mechanism,
            action: Action::new(Verb::Create, "", title),
            name: String::new(),
            details: cut(details, DETAILS_BYTES_MAX),
            status,
        };
        self.log.push((self.wall_ms)(), address.port(), event);
    }
}
