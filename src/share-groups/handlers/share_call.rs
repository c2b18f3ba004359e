//! ShareCall, an API of Coreline between brokers: the state of share-partitions, high watermarks, and dead letters.

use crate::driver::{Shares, refusal};
use coreline_formats::protocol::share::call::{ShareCallRequest, ShareCallResponse};
use coreline_security::Resource;
use coreline_security::Rights;
use coreline_security::acl_binding::Operation;
use std::rc::Rc;

/// Handles the request.
pub(crate) async fn handle(shares: &Rc<Shares>, rights: &Rights, request: ShareCallRequest) -> ShareCallResponse {
    let result = match rights.check(Operation::ClusterAction, Resource::Cluster) {
        Ok(()) => shares.answer(request).await,
        Err(code) => Err(refusal(code)),
    };
    result.unwrap_or_else(|error| ShareCallResponse {
        error_code: error.code.code(),
        error_message: error.message,
        ..Default::default()
    })
}
