//! Creates the internal topics of coordinators for requests that need them, without keeping a client waiting.

use coreline_formats::error_code::ErrorCode;
use coreline_io::within;
use coreline_node::Shard;
use coreline_node::coordinator::internal_topic::InternalTopic;
use std::rc::Rc;
use std::time::Duration;

/// How long a request may wait for a new topic. While the cluster has no active controller, no topic can be created,
/// and the connection's next requests wait.
const WITHIN: Duration = Duration::from_secs(5);
/// How long a new topic waits for brokers that are starting. Its partitions, and with them the coordinators, go to the
/// brokers that serve clients when it is created, and stay there.
const STARTED_WITHIN: Duration = Duration::from_secs(3);

/// Creates the topic if it does not exist.
///
/// # Errors
/// `COORDINATOR_NOT_AVAILABLE`: the client tries again.
pub(in crate::handlers) async fn ensure(shard: &Rc<Shard>, topic: &InternalTopic) -> Result<(), ErrorCode> {
    if shard.image().topic(topic.name).is_none() {
        within(&shard.runtime, STARTED_WITHIN, all_serve(shard)).await;
    }
    within(&shard.runtime, WITHIN, Box::pin(topic.ensure(shard))).await.ok_or(ErrorCode::CoordinatorNotAvailable)?
}

/// Waits until all registered brokers serve clients.
async fn all_serve(shard: &Shard) {
    while shard.image().brokers.values().any(|broker| broker.fenced) {
        shard.controller.changed().await;
    }
}
