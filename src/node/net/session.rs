//! What a connection remembers between requests, and the context of one request.

use super::disconnect_detection::Presence;
use super::share_session::ShareSession;
use super::timeline::RequestClient;
use crate::cores::connection_steering::Touched;
use crate::latency_objective::HeavyUse;
use crate::security::audit;
use crate::security::quota_usage::Usage;
use crate::security::sasl_gate::LoggedIn;
use coreline_audit::{Actor, Audited, Changes, Recorder, UsedTopics};
use coreline_cluster::controller::TopicImage;
use coreline_config::ListenerId;
use coreline_formats::protocol::Request;
use coreline_io::Monotonic;
use coreline_monitoring::latency::Timeline;
use coreline_pacing::fair_share::load_meter::LoadMeter;
use coreline_security::{Identity, Rights};
use coreline_shards::ShardId;
use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// Fetch sessions that a connection remembers.
const FETCH_SESSIONS_MAX: usize = 8;

/// What a connection remembers between requests. It moves with the connection to another shard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// The client's address.
    pub peer: SocketAddr,
    /// The client's IP address as Java prints it: coordinators show it like that.
    pub host: Arc<str>,
    /// The client's software, as the client names it in ApiVersions (KIP-511).
    pub software: Option<ClientSoftware>,
    /// The `client.id` of the first request that had one.
    pub client_id: Option<Arc<str>>,
    /// When the connection began to be served.
    pub opened: Option<Monotonic>,
    /// The listener through which the client came. Responses have the addresses that this listener advertises.
    pub listener: ListenerId,
    /// Who the client is.
    pub identity: Identity,
    /// What the client has proved by SASL; `None` if it has not.
    pub login: Option<LoggedIn>,
    /// The core to whose own port the client connected (`coreline.core.port`).
    pub core: Option<ShardId>,
    /// The shard that must serve the connection, whatever partitions it uses: a follower has asked for its core.
    pub home: Option<ShardId>,
    /// True for the HTTP side, which may wait: work for it must not hold up clients.
    pub gives_way: bool,
    /// True for the requests that a node makes in its own name, here or through Forward. The principal cannot tell that, because
    /// a delegation token can have any owner.
    pub is_of_node: bool,
    /// The fetch sessions that this connection uses, the newest last. A consumer has one.
    pub fetch_sessions: Vec<i32>,
    /// The share sessions that this connection has opened. They end with it.
    pub share_sessions: Vec<ShareSession>,
    /// The shards whose partitions the current request uses.
    pub touched: Touched,
    /// Tells whether the client is a light producer.
    pub load: LoadMeter,
    /// What it has produced as a heavy one. Counted only for a latency objective.
    pub heavy_use: HeavyUse,
    /// How long the connection must wait after the current request, for the latency objective.
    pub throttled_for: Option<Duration>,
    /// The topics that it has read or written.
    pub used_topics: UsedTopics,
}

impl Session {
    /// Creates the session of a connection that was just accepted.
    pub fn new(peer: SocketAddr, identity: Identity, listener: ListenerId, core: Option<ShardId>) -> Self {
        let host = Arc::from(format!("/{}", peer.ip()));
        Self {
            peer,
            host,
            identity,
            login: None,
            listener,
            core,
            software: None,
            client_id: None,
            opened: None,
            home: None,
            gives_way: false,
            is_of_node: false,
            fetch_sessions: Vec::new(),
            share_sessions: Vec::new(),
            touched: Touched::default(),
            load: LoadMeter::default(),
            heavy_use: HeavyUse::default(),
            throttled_for: None,
            used_topics: UsedTopics::default(),
        }
    }

    /// Returns the client of a request.
    pub fn client(&self, request: &Request) -> RequestClient {
        let id = request.header.client_id.clone();
        let principal = Arc::clone(&self.identity.principal);
        RequestClient { address: self.peer, id, principal, api: request.api.key, is_http: self.gives_way }
    }

    /// Remembers that the connection uses a topic, and audits its first read and its first write. Those of nodes are left out:
    /// each write of events would cause another.
    #[inline]
    pub fn note_access(&mut self, audit: Option<&Recorder>, request: &Request, topic: &TopicImage, writes: bool) {
        if self.used_topics.is_first(topic.id, writes)
            && !self.is_of_node
            && let Some(audit) = audit
        {
            audit.accessed(&self.client(request).into(), &topic.name, writes);
        }
    }

    /// Remembers the fetch session of a Fetch response. The id 0 means that there is no session.
    pub(crate) fn remember_fetch_session(&mut self, id: i32) {
        if id == 0 || self.fetch_sessions.last() == Some(&id) {
            return;
        }
        self.fetch_sessions.retain(|other| *other != id);
        if self.fetch_sessions.len() >= FETCH_SESSIONS_MAX {
            self.fetch_sessions.remove(0);
        }
        self.fetch_sessions.push(id);
    }

    /// Forgets the fetch session of a Fetch request whose epoch ends the session: an epoch of 0 or less.
    pub(crate) fn forget_ended_fetch_session(&mut self, epoch: i32, id: i32) {
        if epoch <= 0 {
            self.fetch_sessions.retain(|other| *other != id);
        }
    }
}

/// The name and version that a client gives for its software.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSoftware {
    /// `librdkafka`, `apache-kafka-java`, …
    pub name: String,
    /// The version of the software.
    pub version: String,
}

/// One request and its connection.
#[derive(Debug)]
pub struct RequestContext {
    /// The API and the header.
    pub request: Request,
    /// The connection's session. Hold no borrow across an await.
    pub session: Rc<RefCell<Session>>,
    /// The latency stages so far. In a box, because the context and the response pass through many futures, each of which
    /// would copy them. The shard reuses the box once the response is written.
    pub timeline: Box<Timeline>,
    /// What the client may do. Each handler asks here before it does anything, or tells that something exists.
    pub rights: Rights,
    /// What the request uses of the client's quotas.
    pub usage: Usage,
    /// Whether the client is still there. It is up to date only after [`Self::watch_client`].
    pub presence: Presence,
}

impl RequestContext {
    /// Has the connection watch for its end until the handler returns. Call this in the handler's own task. A
    /// [pending](super::Handled::Pending) response is not watched.
    pub fn watch_client(&self) -> Presence {
        self.presence.set_watched(true);
        self.presence.clone()
    }

    /// Returns the client that sent the request.
    pub fn client(&self) -> RequestClient {
        self.session.borrow().client(&self.request)
    }

    /// Returns the same for the audit log.
    pub fn actor(&self) -> Actor {
        self.client().into()
    }

    /// Runs the handler of an API that changes something outside the metadata, and logs and audits what it has changed.
    pub async fn audited<Q: Audited, F: Future<Output = Q::Response>>(
        &self,
        audit: Option<&Recorder>,
        request: Q,
        handle: impl FnOnce(Q) -> F,
    ) -> Q::Response {
        let asked = request.asked();
        let response = handle(request).await;
        if let Some(asked) = asked {
            let mut changes = Changes::default();
            Q::add_changes(asked, &response, &mut changes);
            audit::changed(audit, &self.actor(), changes);
        }
        response
    }

    /// Returns the listener through which the client came.
    pub fn listener(&self) -> ListenerId {
        self.session.borrow().listener
    }

    /// Returns true if responses to this client list what `shard` owns. A client that connected to a core's own port
    /// sees only what that core owns.
    pub fn covers(&self, shard: ShardId) -> bool {
        self.session.borrow().core.is_none_or(|core| core == shard)
    }
}
