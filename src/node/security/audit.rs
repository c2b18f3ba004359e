//! Tells the node's log of denials and of changes outside the metadata, and also the [audit log](coreline_audit) if that is on.
//!
//! Clients that are denied again and again must not fill the disk: a node logs at most 100 denials a second. The first line of
//! a later second comes with the number of the denials without one.

pub mod http;

use crate::logging_rate_limit::LineLimit;
use coreline_audit::{Actor, Change, Changes, Recorder, Status};
use coreline_security::Principal;
use coreline_security::authorizer::Refused;
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The most refusals that a node logs in a second.
const LINES_MAX: u32 = 100;

/// The most lines for the changes of one request.
const CHANGE_LINES_MAX: usize = 100;

/// Counts the refusals of all shards and of the HTTP side. They meet here only when something is refused.
static LIMIT: LazyLock<(Instant, Mutex<LineLimit>)> =
    LazyLock::new(|| (Instant::now(), Mutex::new(LineLimit::new(LINES_MAX, Duration::from_secs(1)))));

/// Records what the HTTP side has denied by itself.
pub fn log_refused(principal: &Principal, peer: SocketAddr, api: &'static str, refused: Vec<Refused>) {
    denied(http::recorder().as_ref(), &http::actor(principal, peer, api), refused);
}

/// Records what a request was denied.
pub(crate) fn denied(audit: Option<&Recorder>, actor: &Actor, refused: Vec<Refused>) {
    let principal = &actor.principal;
    let peer = actor.address;
    let api = actor.api;
    for refused in refused {
        audit.iter().for_each(|audit| audit.denied(actor, &refused));
        let Refused { operation, kind, name, others } = refused;
        let (started, limit) = &*LIMIT;
        let mut limit = limit.lock().unwrap_or_else(PoisonError::into_inner);
        let (has_line, silent) = limit.count(started.elapsed(), 1 + others as u64);
        drop(limit);
        if silent > 0 {
            tracing::info!("not authorized: {silent} more denials were not logged");
        }
        if has_line {
            let operation = operation.name();
            let kind = kind.name();
            tracing::info!(%principal, client = %peer, api, operation, resource = kind, name, "not authorized");
        }
    }
}

/// Records what a request has changed outside the metadata. The node's log gets no line for a change that has failed.
pub fn changed(audit: Option<&Recorder>, actor: &Actor, changes: Changes) {
    let client = actor.address;
    let client_id = actor.client_id.as_deref();
    let principal = (*actor.principal != Principal::anonymous()).then(|| actor.principal.to_string());
    let mut made = changes.all().iter().filter(|change| !change.status.is_failure());
    for Change { action, name, details, status } in made.by_ref().take(CHANGE_LINES_MAX) {
        let resource = format!("{} {name}", action.resource);
        let details = Some(details.as_str()).filter(|d| !d.is_empty());
        let doubt =
            if *status == Status::Unknown { ": the request timed out; the change may still be applied" } else { "" };
        tracing::info!(resource, details, %client, client_id, principal = principal.as_deref(), "{}{doubt}", action.title);
    }
    if let Some(next) = made.next() {
        tracing::info!(%client, client_id, "{}: {} more in the same request", next.action.title, 1 + made.count());
    }
    if let Some(audit) = audit {
        audit.changed(Some(actor), changes);
    }
}
