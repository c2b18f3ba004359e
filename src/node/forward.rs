//! Forward, an API of Coreline: answers a request that another broker passes on, see [`coreline_formats::protocol::forward`].

use crate::net::on_behalf::{self, Asker};
use crate::net::request_memory::Reservation;
use crate::net::{Close, RequestContext, Service, TimedResponse};
use bytes::Bytes;
use coreline_config::ListenerId;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::codec;
use coreline_formats::protocol::forward::{ForwardRequest, ForwardResponse};
use coreline_formats::{Error, failure};
use coreline_security::acl_binding::Operation;
use coreline_security::{Groups, Identity, Principal, Resource};
use std::sync::Arc;

fn refused(code: ErrorCode, why: impl Into<String>) -> ForwardResponse {
    ForwardResponse { error_code: code.code(), error_message: Some(why.into()), response: Bytes::new() }
}

/// Reads whose request it is.
fn asker(request: &ForwardRequest) -> Result<Asker, Error> {
    let Some(principal) = &request.principal else { return Ok(Asker::Node) };
    let parsed = Principal::parse(principal).map(Arc::new);
    let principal = parsed.ok_or_else(|| failure!("{principal:?}: expected a principal such as User:alice"))?;
    let address = &request.address;
    let address = address.parse().map_err(|_| failure!("{address:?}: expected an address such as 10.0.0.1:5000"))?;
    Ok(Asker::User { principal, address, groups: Groups::decode(&request.groups.0)? })
}

pub(crate) async fn handle<V: Service>(
    service: &V,
    listener: ListenerId,
    context: RequestContext,
    body: Bytes,
    memory: &mut Reservation,
) -> Result<TimedResponse, Close> {
    let RequestContext { request, timeline, rights, .. } = context;
    let asked: ForwardRequest = codec::decode(&request, body).map_err(Close::because)?;
    let allowed = rights.check(Operation::ClusterAction, Resource::Cluster);
    let response = match allowed.map(|()| asker(&asked)) {
        Err(code) => refused(code, Resource::Cluster.message()),
        Ok(Err(why)) => refused(ErrorCode::InvalidRequest, why.into_message()),
        Ok(Ok(asker)) => {
            let limited = |identity: &Identity, host: &Arc<str>| rights.of_other(identity, host);
            match on_behalf::answer(service, listener, &asker, limited, asked.request, memory).await {
                Ok(response) => ForwardResponse { response: response.into_bytes(), ..ForwardResponse::default() },
                Err(Close(why)) => refused(ErrorCode::InvalidRequest, why),
            }
        }
    };
    Ok(TimedResponse { frame: codec::encode(&request, &response), timeline })
}
