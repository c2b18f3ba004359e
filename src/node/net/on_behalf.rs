//! Requests of users who have no connection here: they use the HTTP side of this node, or of another one.

use super::disconnect_detection::Presence;
use super::request_memory::Reservation;
use super::service::{Close, Handled, Service};
use super::session::{RequestContext, Session};
use crate::security::audit;
use crate::security::quota_usage::Usage;
use bytes::{Buf, Bytes, BytesMut};
use coreline_config::ListenerId;
use coreline_formats::protocol::frame::SIZE_LEN;
use coreline_formats::protocol::{ApiKey, Request, ResponseFrame};
use coreline_monitoring::latency::Timeline;
use coreline_security::{Groups, Identity, Principal, Rights, SecurityProtocol};
use futures_util::future::LocalBoxFuture;
use std::cell::RefCell;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

/// Whose request it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Asker {
    /// The node's own: it may do everything.
    Node,
    /// A user's, who has logged in at the HTTP side or need not do so.
    User {
        /// The user.
        principal: Arc<Principal>,
        /// The address of the user's browser or program.
        address: SocketAddr,
        /// The groups that the user's credential names.
        groups: Groups,
    },
}

impl Asker {
    /// Returns the session that the asker would have on a connection to `listener`.
    pub fn session(&self, listener: ListenerId) -> Session {
        let (principal, address, groups) = match self {
            Self::Node => {
                let own = Principal { kind: "Node".to_owned(), name: "http".to_owned() };
                (Arc::new(own), SocketAddr::from((Ipv4Addr::LOCALHOST, 0)), Groups::default())
            }
            Self::User { principal, address, groups } => (Arc::clone(principal), *address, groups.clone()),
        };
        // As behind a delegation token: nobody gets further ones this way.
        let identity = Identity { principal, protocol: SecurityProtocol::SaslPlaintext, by_token: true, groups };
        Session { gives_way: true, is_of_node: *self == Self::Node, ..Session::new(address, identity, listener, None) }
    }
}

/// Handles a request as if it had come through `listener`. Both `frame` and the response are whole frames with their
/// sizes; a request without a response gets an empty one. `limited` returns the rights of a user. Records in the response
/// are not copied: that would hold up the core.
///
/// Such requests have no quotas and are not in the latencies: they must not change what clients see.
///
/// # Errors
/// The request cannot be handled: on a connection, that would end it.
pub fn answer<'a, V: Service>(
    service: &'a V,
    listener: ListenerId,
    asker: &Asker,
    limited: impl FnOnce(&Identity, &Arc<str>) -> Rights,
    frame: Bytes,
    memory: &'a mut Reservation,
) -> LocalBoxFuture<'a, Result<ResponseFrame, Close>> {
    answer_counted(service, listener, asker, limited, frame, memory, Usage::default())
}

/// Does the same as [`answer`] for a request that counts towards the quotas of its user.
pub(crate) fn answer_counted<'a, V: Service>(
    service: &'a V,
    listener: ListenerId,
    asker: &Asker,
    limited: impl FnOnce(&Identity, &Arc<str>) -> Rights,
    frame: Bytes,
    memory: &'a mut Reservation,
    usage: Usage,
) -> LocalBoxFuture<'a, Result<ResponseFrame, Close>> {
    let session = asker.session(listener);
    let rights = if *asker == Asker::Node { Rights::unlimited() } else { limited(&session.identity, &session.host) };
    // Boxed, because a broker handles a forwarded request while it handles another one: the one that it came in.
    Box::pin(async move {
        let mut bytes = frame.try_into_mut().unwrap_or_else(|frame| BytesMut::from(&frame[..]));
        if bytes.len() < SIZE_LEN {
            return Err(Close::because("a request begins with its size"));
        }
        bytes.advance(SIZE_LEN);
        let request = Request::parse(&mut bytes).map_err(Close::because)?;
        let key = request.api.key;
        if matches!(key, ApiKey::Forward | ApiKey::NodeCall | ApiKey::ReplicaFetch) {
            return Err(Close::because(format!("{} requires a dedicated connection", key.name())));
        }
        let client = session.client(&request);
        let session = Rc::new(RefCell::new(session));
        let timeline = Box::new(Timeline::unstamped());
        let context =
            RequestContext { request, session, timeline, rights: rights.clone(), usage, presence: Presence::default() };
        let handled = service.handle(context, bytes, memory).await?;
        if rights.are_limited() {
            audit::denied(service.audit(), &client.into(), rights.take_refused());
        }
        let response = match handled {
            Handled::Ready(response) => response,
            Handled::Pending(pending) => pending.await?,
        };
        response.frame.checked_len().map_err(Close::because)?;
        Ok(response.frame)
    })
}
