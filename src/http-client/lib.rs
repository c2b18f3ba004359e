//! The HTTP/1.1 client for object stores, identity providers and collectors of metrics. It never runs on a shard.
//!
//! It opens only the addresses that its caller names: it follows no redirects, and ignores proxies in the environment.
//!
//! | module | purpose |
//! | --- | --- |
//! | `client` | sends requests on a Tokio runtime, and keeps idle connections |
//! | `proxy` | forwarding and tunnels |
//! | `small_copies` | short system calls, for a thread that shares a shard's core |
//! | `blocking` | the same client for a thread that may block |

mod blocking;
mod client;
mod proxy;
mod small_copies;

pub use blocking::BlockingClient;
pub use client::{Client, Limits, is_plain};
pub use hyper::http::request::Builder as RequestBuilder;
pub use hyper::{Request, Response, StatusCode};
pub use proxy::{Proxy, Via};

use std::error::Error;
use std::io;

/// An error of a library.
pub type Failure = Box<dyn Error + Send + Sync>;

/// Why a request has no response. A response with any status is not an error.
#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    /// The request can never be sent.
    #[error("invalid request: {0}")]
    Invalid(Failure),
    /// No connection was opened, so the server has not seen the request.
    #[error("{0}")]
    Connect(Failure),
    /// The proxy has refused the tunnel, so the server has not seen the request.
    #[error("the proxy responded to CONNECT with status {}", .0.as_u16())]
    Tunnel(StatusCode),
    /// The response did not arrive in time.
    #[error("the request timed out")]
    Timeout,
    /// The body of the response is larger than this limit.
    #[error("the response exceeds {0} bytes")]
    TooLarge(usize),
    /// The connection broke, or the server does not speak HTTP.
    #[error("{}{}", if .0.is_parse() { "protocol error: " } else { "" }, .0)]
    Interrupted(#[from] hyper::Error),
}

impl HttpError {
    /// Returns the error of the socket or of TLS that has caused this one.
    pub fn io_cause(&self) -> Option<&io::Error> {
        let first: &(dyn Error + 'static) = match self {
            Self::Connect(error) => &**error,
            Self::Interrupted(error) => error,
            _ => return None,
        };
        std::iter::successors(Some(first), |error| (*error).source()).find_map(|error| error.downcast_ref())
    }
}
