//! Lines in the log for what was refused. Clients that ask again and again must not fill the disk: a node writes at
//! most 100 lines a second. The first line of a later second comes with the number of the refusals without one.

use crate::logging_rate_limit::LineLimit;
use coreline_security::Principal;
use coreline_security::authorizer::Refused;
use std::net::SocketAddr;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The most refusals that a node logs in a second.
const LINES_MAX: u32 = 100;

/// Counts the refusals of all shards and of the HTTP side. They meet here only when something is refused.
static LIMIT: LazyLock<(Instant, Mutex<LineLimit>)> =
    LazyLock::new(|| (Instant::now(), Mutex::new(LineLimit::new(LINES_MAX, Duration::from_secs(1)))));

/// Logs what a request was refused. `api` is its name in Kafka's protocol, or `HTTP` for what the HTTP side has refused.
pub fn log_refused(principal: &Principal, peer: SocketAddr, api: &str, refused: Vec<Refused>) {
    for Refused { operation, kind, name, others } in refused {
        let (started, limit) = &*LIMIT;
        let mut limit = limit.lock().unwrap_or_else(PoisonError::into_inner);
        let (has_line, silent) = limit.count(started.elapsed(), 1 + others as u64);
        drop(limit);
        if silent > 0 {
            tracing::info!("not authorized: {silent} more denials were not logged");
        }
        if has_line {
            let (operation, kind) = (operation.name(), kind.name());
            tracing::info!(%principal, client = %peer, api, operation, resource = kind, name, "not authorized");
        }
    }
}
