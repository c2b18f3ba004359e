//! What the handlers of group APIs have in common.

use coreline_cluster::controller::features::GROUP_VERSION;
use coreline_coordinators::groups::Client;
use coreline_formats::error_code::ErrorCode;
use coreline_node::coordinator::groups::Groups;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

/// The longest client id that coordinators keep, in bytes. Member ids begin with the client id and are limited to 32,767 bytes.
const CLIENT_ID_MAX: usize = 32_000;

/// Returns the client of a request, in the form that coordinators use.
pub(in crate::handlers) fn client(context: &RequestContext) -> Client {
    let header = &context.request.header;
    let mut id = header.client_id.clone().unwrap_or_default();
    if id.len() > CLIENT_ID_MAX {
        id = Arc::from(&id[..id.floor_char_boundary(CLIENT_ID_MAX)]);
    }
    let (host, rights) = (Arc::clone(&context.session.borrow().host), context.rights.of_client());
    Client { id, host, api_version: header.api_version, rights }
}

/// Waits for a response that comes only when the other members of a group are ready, or until the client is gone: its connection
/// must not stay open for that long. The member stays in the group until its session ends.
pub(in crate::handlers) async fn unless_gone<T>(
    context: &RequestContext,
    call: impl Future<Output = Result<T, ErrorCode>>,
) -> Result<T, ErrorCode> {
    let client = context.watch_client();
    match select(pin!(call), pin!(client.gone())).await {
        Either::Left((result, _)) => result,
        Either::Right(_) => Err(ErrorCode::RebalanceInProgress),
    }
}

/// Records the shard of the group's coordinator, so that the connection may move there.
pub(in crate::handlers) fn record_shard(groups: &Rc<Groups>, context: &RequestContext, group: &str) {
    if let Ok((_, shard)) = groups.find(group) {
        context.session.borrow_mut().touched.add(shard, 1);
    }
}

/// Checks that the client may do something with a group, and that the group's id is not empty.
pub(in crate::handlers) fn check(context: &RequestContext, operation: Operation, group: &str) -> Result<(), ErrorCode> {
    context.rights.check(operation, Resource::Group(group))?;
    if group.is_empty() { Err(ErrorCode::InvalidGroupId) } else { Ok(()) }
}

/// Checks that the cluster allows the consumer protocol (KIP-848).
pub(in crate::handlers) fn check_consumer_protocol(groups: &Rc<Groups>) -> Result<(), ErrorCode> {
    let is_on = groups.shard().image().features.level(GROUP_VERSION) > 0;
    if is_on { Ok(()) } else { Err(ErrorCode::UnsupportedVersion) }
}
