//! Whether the client of a waiting request is still there.
//!
//! A connection does not read while a request is handled, so it does not notice that its client has gone. A handler that waits
//! for long, or hands out something that must not be lost, asks it to watch the socket
//! ([`RequestContext::watch_client`](super::RequestContext::watch_client)). Other requests cost nothing, and run to their end.
//!
//! The connection never cancels a handler: only the handler knows where it is safe to stop. It still writes the response,
//! because a client that has closed only its own direction looks the same as one that is gone.

use coreline_io::sync::Notify;
use std::cell::Cell;
use std::rc::Rc;

/// The presence of the client of one connection, on the shard that serves it. Clones are of the same client. The default
/// is that of a request without a connection, whose client is never gone.
#[derive(Clone, Debug, Default)]
pub struct Presence(Rc<PresenceFlags>);

#[derive(Debug, Default)]
struct PresenceFlags {
    /// The handler of the current request has asked for a watch.
    is_watched: Cell<bool>,
    /// Never becomes false again.
    is_gone: Cell<bool>,
    left: Notify,
}

impl Presence {
    /// Returns true if the connection is closed, or the client has closed its direction of it.
    pub fn is_gone(&self) -> bool {
        self.0.is_gone.get()
    }

    /// Waits until the client is gone.
    pub async fn gone(&self) {
        while !self.is_gone() {
            self.0.left.notified().await;
        }
    }

    pub(super) fn set_watched(&self, is_watched: bool) {
        self.0.is_watched.set(is_watched);
    }

    pub(super) fn is_watched(&self) -> bool {
        self.0.is_watched.get()
    }

    pub(super) fn leave(&self) {
        self.0.is_gone.set(true);
        self.0.left.notify_all();
    }
}
