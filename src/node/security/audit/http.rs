//! The events of the HTTP side that no core sees: its logins, its own denials, and changes of schemas. All else that it does
//! is a request to a broker in the name of its user, which that broker records.
//!
//! A process has one HTTP side, whose threads end with it, so the way to its audit log is static, too.

use coreline_audit::{Actor, AuditLog, Login, Recorder};
use coreline_security::Principal;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

pub use coreline_audit::{Changes, Status, schema_records};

/// Set in the process of a node. It has the audit log if that is on.
static OF_NODE: OnceLock<Option<AuditLog>> = OnceLock::new();

/// Connects the HTTP side to the node.
pub fn connect(log: Option<AuditLog>) {
    // A second call changes nothing.
    let _ = OF_NODE.set(log);
}

pub(super) fn recorder() -> Option<Recorder> {
    let wall_ms = || SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_millis() as i64);
    OF_NODE.get()?.clone().map(|log| Recorder::new(log, wall_ms))
}

pub(super) fn actor(principal: &Principal, address: SocketAddr, api: &'static str) -> Actor {
    Actor { address, client_id: None, principal: Arc::new(principal.clone()), api, is_http: true }
}

/// Records that a user has authenticated. `mechanism` is the proof, such as `password`.
pub fn logged_in(address: SocketAddr, mechanism: &'static str, user: &str) {
    if let Some(recorder) = recorder() {
        recorder.login(Login { address, mechanism, is_http: true, result: Ok(&Principal::user(user)) });
    }
}

/// Records a failed attempt. `why` must not hold the password or the token.
pub fn login_failed(address: SocketAddr, mechanism: &'static str, user: Option<&str>, why: &str) {
    if let Some(recorder) = recorder() {
        recorder.login(Login { address, mechanism, is_http: true, result: Err((user, why)) });
    }
}

/// Records changes of schemas. Outside a node this does nothing: the broker then reads them from the records of `_schemas`.
pub fn schemas_changed(principal: &Principal, address: SocketAddr, changes: Changes) {
    if OF_NODE.get().is_some() {
        super::changed(recorder().as_ref(), &actor(principal, address, "SchemaRegistry"), changes);
    }
}
