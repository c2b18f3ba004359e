//! What a feature offers to the broker.

use crate::cores::messages::FeatureMessage;
use crate::metrics::{ShardReport, Steps};
use crate::net::request_memory::{RequestMemory, Reservation};
use crate::net::{Close, RequestContext, Responded, Session};
use crate::requests::codec::{Codec, Response};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::ApiKey;
use coreline_shards::ShardId;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// How long the requests of an API may wait on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waits {
    /// All their time counts as work.
    No,
    /// Their time counts as waiting, so that they do not displace the slowest requests.
    Seconds,
    /// Their memory is released, too. The handler must keep nothing of the body.
    Minutes,
}

/// A request for a feature.
pub struct Call<'a> {
    /// Decodes the request, and encodes the response.
    pub codec: &'a Codec<'a>,
    /// The header, the session and the permissions of the client.
    pub context: &'a RequestContext,
    /// The request memory that the body takes.
    pub memory: &'a Reservation,
}

/// One shard's part of a feature. It implements only the methods that it needs.
pub trait Feature {
    /// Starts background work. Called once, before the first connection is accepted.
    fn begin_serving(self: Rc<Self>, _requests: &RequestMemory) {}

    /// Returns the APIs that it serves.
    fn apis(&self) -> &'static [(ApiKey, Waits)] {
        &[]
    }

    /// Returns false if ApiVersions must leave out one of them.
    fn lists(&self, _api: ApiKey, _image: &ClusterImage) -> bool {
        true
    }

    /// Handles a request of one of them.
    fn handle<'a>(self: Rc<Self>, call: Call<'a>) -> LocalBoxFuture<'a, Result<Response, Close>> {
        unreachable!("{:?} has no handler", call.context.request.api.key)
    }

    /// Returns true if a message of another shard is one of its own.
    fn takes(&self, _message: &FeatureMessage) -> bool {
        false
    }

    /// Handles a request that it takes.
    fn on_call(self: Rc<Self>, call: FeatureMessage) -> LocalBoxFuture<'static, FeatureMessage> {
        unreachable!("{call:?} has no handler")
    }

    /// Handles an event that it takes.
    fn on_event(self: Rc<Self>, _from: ShardId, event: FeatureMessage) {
        unreachable!("{event:?} has no handler")
    }

    /// Adds its metrics to the report of the shard.
    fn report<'a>(&'a self, _report: &'a mut ShardReport, _steps: &'a Steps<'a>) -> LocalBoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    /// Returns what an EndTxn request must wait for.
    fn before_end_txn(&self) -> Option<LocalBoxFuture<'_, ()>> {
        None
    }

    /// Is told that a partition has moved to another shard.
    fn partition_left(&self, _id: PartitionId) {}

    /// See [`Service::responded`](crate::net::Service::responded). The connection waits for the result.
    fn responded(&self, _session: &mut Session, _responded: Responded) -> Option<LocalBoxFuture<'_, ()>> {
        None
    }

    /// Releases what belongs to a connection that was closed.
    fn end_session(&self, _session: &Session) {}

    /// Has the requests answered that wait for records or other events, because the node stops.
    fn end_waits(&self) {}

    /// Saves what the next startup needs. Called once, after the connections have closed. It must not take long.
    fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}

/// The features of one shard. Lives as long as the shard.
pub struct Features(pub Vec<Rc<dyn Feature>>);

impl std::fmt::Debug for Features {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Features").field(&self.0.len()).finish()
    }
}

impl Features {
    /// Returns all of them.
    pub fn all(&self) -> impl Iterator<Item = &Rc<dyn Feature>> {
        self.0.iter()
    }

    /// Returns the feature that serves an API.
    pub fn serving(&self, api: ApiKey) -> Option<(&Rc<dyn Feature>, Waits)> {
        self.all().find_map(|feature| Some((feature, feature.apis().iter().find(|(key, _)| *key == api)?.1)))
    }

    /// Returns the feature to which a message of another shard belongs.
    pub fn taking(&self, message: &FeatureMessage) -> Rc<dyn Feature> {
        Rc::clone(self.all().find(|feature| feature.takes(message)).expect("all shards have the same features"))
    }
}
