//! DiscardUnreadable, an API of Coreline: deletes the records of a group or transactional id that cannot be decoded. All
//! coordinators of this node are asked, because such a record may be in any partition.

use coreline_coordinators::coordinator::Client;
use coreline_coordinators::unreadable::Discard;
use coreline_coordinators::{groups, transactions};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::discard_unreadable::{DiscardUnreadableRequest, DiscardUnreadableResponse};
use coreline_node::coordinator::groups::Groups;
use coreline_node::coordinator::transactions::Transactions;
use coreline_node::net::RequestContext;
use coreline_security::Resource;
use coreline_security::acl_binding::Operation;
use std::rc::Rc;

pub(super) async fn handle(
    of_groups: &Rc<Groups>,
    of_transactions: &Rc<Transactions>,
    context: &RequestContext,
    request: DiscardUnreadableRequest,
) -> DiscardUnreadableResponse {
    let (client, mut records) = (Client::default(), Vec::new());
    let discard = Discard { owner: request.id.map(Into::into), validate_only: request.validate_only };
    let done = match context.rights.check(Operation::Alter, Resource::Cluster) {
        Err(code) => Err(code),
        Ok(()) if request.of_transactions => {
            let take = |response| {
                let transactions::Response::Discard(found) = response else { unreachable!("expected Discard") };
                records.extend(found);
                None
            };
            of_transactions.list(|_| true, &client, |_| transactions::Request::Discard(discard.clone()), take).await
        }
        Ok(()) => {
            let take = |response| {
                let groups::Response::Discard(found) = response else { unreachable!("expected Discard") };
                records.extend(found);
                None
            };
            of_groups.list(|_| true, &client, |_| groups::Request::Discard(discard.clone()), take).await
        }
    };
    DiscardUnreadableResponse { error_code: done.err().map_or(0, ErrorCode::code), records }
}
