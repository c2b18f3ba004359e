//! ShareCall, an API of Coreline between brokers: the state of share-partitions, high watermarks, and dead letters.

use crate::net::RequestContext;
use crate::share::{Shares, refusal};
use coreline_formats::protocol::share::call::{ShareCallRequest, ShareCallResponse};
use coreline_io::Runtime;
use coreline_security::Resource;
use coreline_security::acl::Operation;
use std::rc::Rc;

pub(super) async fn handle<R: Runtime>(
    shares: &Rc<Shares<R>>,
    context: &RequestContext,
    request: ShareCallRequest,
) -> ShareCallResponse {
    let result = match context.rights.check(Operation::ClusterAction, Resource::Cluster) {
        Ok(()) => shares.answer(request).await,
        Err(code) => Err(refusal(code)),
    };
    result.unwrap_or_else(|error| ShareCallResponse {
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    })
}
