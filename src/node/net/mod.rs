//! Connections of clients: from the listener to the frames of requests and responses.
//!
//! | file | job |
//! | --- | --- |
//! | `listener` | accepts connections, takes over connections from other shards, closes idle ones |
//! | `connection` | reads requests, has them handled, sends responses in order |
//! | `frames` | reads whole requests off a socket |
//! | `response_order` | sends responses that are ready later than the next request is read |
//! | `disconnect_detection` | tells a waiting request that its client has gone |
//! | `request_memory` | limits the memory of all requests of a shard |
//! | `on_behalf` | requests of users who have no connection here |
//! | `session` | what a connection remembers between requests |
//! | `share_session` | the share sessions of a connection |
//! | `service` | what handles requests, as connections see it |
//! | `max_connections` | how many connections the node accepts, from one address, and of clients that have not authenticated |
//! | `timeline` | the latency stages of the request that is being handled |

pub mod connection;
mod disconnect_detection;
pub(crate) mod frames;
pub mod listener;
mod max_connections;
pub mod on_behalf;
pub mod request_memory;
pub(crate) mod response_order;
mod service;
mod session;
pub mod share_session;
#[cfg(test)]
mod tests;
pub mod timeline;

pub use disconnect_detection::Presence;
pub use max_connections::{ConnectionSlot, ConnectionSlots};
pub use service::{Close, Handled, PendingResponse, Responded, Service, TimedResponse};
pub use session::{ClientSoftware, RequestContext, Session};
