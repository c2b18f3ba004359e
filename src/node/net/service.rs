//! What handles requests, as connections see it.

use super::request_memory::Reservation;
use super::session::{RequestContext, Session};
use crate::metrics::RequestInfo;
use bytes::BytesMut;
use coreline_audit::Recorder;
use coreline_cluster::controller::ClusterImage;
use coreline_formats::protocol::ResponseFrame;
use coreline_io::TaskGroup;
use coreline_monitoring::latency::Timeline;
use futures_util::future::LocalBoxFuture;
use std::cell::RefCell;
use std::time::Duration;

/// The reason why a connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Close(pub String);

impl Close {
    /// Creates the value from any reason that can be displayed.
    pub fn because(reason: impl std::fmt::Display) -> Self {
        Self(reason.to_string())
    }

    /// Adds the request to the reason.
    #[must_use]
    pub fn of_request(&self, info: &RequestInfo) -> Self {
        let client = info.client_id.as_deref().unwrap_or("");
        Self(format!("{} version {} of client {client:?}: {self}", info.key.name(), info.version))
    }
}

/// A response and the latency stages of its request so far.
#[derive(Debug)]
pub struct TimedResponse {
    /// Nothing is sent if the frame has no parts.
    pub frame: ResponseFrame,
    /// The stages until the response was ready.
    pub timeline: Box<Timeline>,
}

impl TimedResponse {
    /// Returns the number of bytes to send.
    ///
    /// # Errors
    /// The response is too large to be sent.
    pub(crate) fn checked_len(&self, info: &RequestInfo) -> Result<usize, Close> {
        self.frame.checked_len().map_err(|too_large| Close::because(too_large).of_request(info))
    }
}

/// A response that is not ready yet.
pub type PendingResponse = LocalBoxFuture<'static, Result<TimedResponse, Close>>;

/// The outcome of handling a request.
pub enum Handled {
    /// The response is ready.
    Ready(TimedResponse),
    /// The response follows later, and the next request may be read meanwhile. Responses keep the order of their
    /// requests.
    Pending(PendingResponse),
}

impl Handled {
    /// Returns the response as one that can wait behind others.
    pub(super) fn into_pending(self) -> PendingResponse {
        match self {
            Self::Ready(response) => Box::pin(std::future::ready(Ok(response))),
            Self::Pending(response) => response,
        }
    }
}

/// What a connection has done with a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Responded {
    /// False if the client was [gone](super::Presence) before the response was written.
    pub is_sent: bool,
    /// How long the connection will serve no request, because of a quota.
    pub muted_for: Duration,
}

/// Handles requests. Each shard has one service.
pub trait Service: 'static {
    /// What the service stores for a session. It moves with the connection to another shard.
    type SessionState: Send + 'static;

    /// The group of the tasks that serve its connections.
    const GROUP: TaskGroup = TaskGroup::Requests;

    /// Removes and returns the state of a session whose connection leaves this shard.
    fn remove_session_state(&self, session: &Session) -> Self::SessionState;

    /// Stores the state of a session whose connection has come from another shard.
    fn insert_session_state(&self, state: Self::SessionState);

    /// Releases what belongs to a session whose connection has been closed.
    fn end_session(&self, _session: &Session) {}

    /// Is called after a request whose handler has watched its client, or which mutes the connection. If the response cannot be
    /// written, [`Self::end_session`] is called instead.
    fn responded(&self, _session: &RefCell<Session>, _responded: Responded) -> impl Future<Output = ()> {
        std::future::ready(())
    }

    /// Reads the newest metadata: credentials, ACLs and quotas of clients are there.
    fn look<T>(&self, read: impl FnOnce(&ClusterImage) -> T) -> T;

    /// Returns the audit log, if that is on.
    fn audit(&self) -> Option<&Recorder> {
        None
    }

    /// Has requests answered that wait for records or other events. The node stops, and has told its connections to close.
    fn end_waits(&self) {}

    /// Handles one request. `memory` accounts for the body; a handler that drops the body long before it responds, or
    /// hands it on to somebody who accounts for it, releases that part of the reservation.
    ///
    /// # Errors
    /// The connection must be closed, for example because the request is invalid.
    fn handle(
        &self,
        context: RequestContext,
        body: BytesMut,
        memory: &mut Reservation,
    ) -> impl Future<Output = Result<Handled, Close>>;
}
