//! What a feature offers to the broker.

use crate::cores::messages::FeatureMessage;
use crate::handlers::support::request_codec::{Codec, Response};
use crate::metrics::{ShardReport, Steps};
use crate::net::request_memory::{RequestMemory, Reservation};
use crate::net::{Close, RequestContext, Responded, Session};
use coreline_cluster::controller::ClusterImage;
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::ApiKey;
use coreline_shards::ShardId;
use futures_util::future::LocalBoxFuture;
use std::rc::Rc;

/// How long the requests of an API may wait on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Waits {
    No,
    /// Their time counts as waiting, so that they do not displace the slowest requests.
    Seconds,
    /// Their memory is released, too. The handler must keep nothing of the body.
    Minutes,
}

/// A request for a feature.
pub(crate) struct Call<'a> {
    pub(crate) codec: &'a Codec<'a>,
    pub(crate) context: &'a RequestContext,
    pub(crate) memory: &'a Reservation,
}

/// One shard's part of a feature. It implements only the methods that it needs.
pub(crate) trait Feature {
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

    /// Has the requests answered that wait for news, because the node stops.
    fn end_waits(&self) {}

    /// Saves what the next startup needs. Called once, after the connections have closed. It must not take long.
    fn stop(&self) -> LocalBoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }
}
