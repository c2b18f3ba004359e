//! What the HTTP side of a node asks its first core: pages of the endpoint for metrics and health checks, and the newest
//! metadata.

use bytes::Bytes;
use coreline_cluster::controller::ClusterImage;
use coreline_monitoring::metrics::http::{Reader, Resource, Status};
use flume::Sender;
use std::sync::Arc;

/// A page of the endpoint.
#[derive(Clone, Debug)]
pub struct EndpointPage {
    /// The code and phrase of the status line.
    pub status: Status,
    /// The type of the body.
    pub content_type: &'static str,
    /// The body, in pieces.
    pub body: Vec<Bytes>,
}

/// What the HTTP side asks the first core.
#[derive(Debug)]
pub enum Question {
    /// A page of the endpoint.
    Page {
        /// The page.
        resource: Resource,
        /// Who gets it. Health checks are the same for all.
        reader: Reader,
        /// Gets the page.
        answer: Sender<EndpointPage>,
    },
    /// The newest metadata.
    Metadata {
        /// Gets the metadata or, while the node starts, what it does.
        answer: Sender<Result<Arc<ClusterImage>, &'static str>>,
    },
}
