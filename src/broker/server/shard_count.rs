//! Places the partitions of a node on its shards again if their number has changed.

use super::error::{ServerError, command_error, store_error};
use super::node::Node;
use super::open_shard::store_options;
use super::unless_stopped;
use coreline_cluster::controller::{ClusterImage, Command, Outcome};
use coreline_cluster::settings::topic_config;
use coreline_config::BrokerConfig;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_node::apply_image::partition_spec;
use coreline_node::controller_handle::ControllerHandle;
use coreline_node::cores::messages::BrokerMesh;
use coreline_node::exit_codes::ExitReason;
use coreline_shards::ShardContext;
use coreline_store::{LogStore, PartitionSpec, StartupReads, StoreOptions};
use std::sync::Arc;
use std::time::Duration;

/// The pause before the active controller is asked again to place the partitions of this broker.
const PLACE_AGAIN: Duration = Duration::from_millis(500);

/// Places every partition on a shard again if the number of shards has changed. Empties the journals of the old shards
/// first, because other shards may own their partitions afterwards. `epoch` is that of this process's registration.
/// Returns false if the node was asked to stop meanwhile.
pub(super) async fn apply_shard_count(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    handle: &ControllerHandle,
    epoch: Option<i64>,
) -> Result<bool, ServerError> {
    let image = handle.image();
    let shards = u16::try_from(ctx.shards).expect("at most 65,536 shards");
    let id = BrokerId(node.config.node_id);
    let before = image.shards_of(id);
    if before == shards {
        return Ok(true);
    }
    if before != 0 {
        tracing::info!(from = before, to = shards, "the number of shards has changed: flushing all journals");
    }
    // Also where the metadata have no number: after `coreline quorum recover`, they may not know the broker.
    // With several disks, `open_disks` has done it.
    if node.disks.get().is_none() {
        let spec = |id: PartitionId| spec_of(&node.config, &image, id);
        let drained = LogStore::drain_journals(&ctx.runtime, &drain_options(ctx, node), &spec).await;
        drained.map_err(|e| store_error(&e))?;
    }
    let broker = (!node.config.quorum.is_alone()).then_some(id);
    let command = Command::ChangeShards { broker, epoch, shards };
    // The active controller has changed, or there is none, or its disk is full and it hands over to another one. To ask
    // again does no harm.
    let may_pass = |code: ErrorCode| {
        code == ErrorCode::RequestTimedOut || broker.is_some() && code == ErrorCode::KafkaStorageError
    };
    while let Some(placed) = unless_stopped(ctx, handle.submit(command.clone())).await {
        match placed {
            Ok(Outcome::Broker(Err(error))) => {
                let message = format!("the cluster no longer accepts this broker: {}", error.message);
                return Err(ServerError::new(ExitReason::Fenced, message));
            }
            Ok(_) => return Ok(true),
            Err(error) if may_pass(error.code) => {
                tracing::warn!(
                    "failed to assign the partitions of this broker to cores; will retry: {}",
                    error.message
                );
                ctx.runtime.sleep(PLACE_AGAIN).await;
            }
            Err(error) => return Err(command_error("placing partitions", &error)),
        }
    }
    Ok(false)
}

/// Waits for the metadata with the new number of shards, which may come after the answer of another node. With older
/// metadata, the shards would open their logs without some of the partitions. Returns false if the node was asked to
/// stop meanwhile.
pub(super) async fn knows_shard_count(ctx: &ShardContext<BrokerMesh>, node: &Node, handle: &ControllerHandle) -> bool {
    let id = BrokerId(node.config.node_id);
    let is_known = async {
        while usize::from(handle.image().shards_of(id)) != ctx.shards {
            handle.changed().await;
        }
    };
    unless_stopped(ctx, is_known).await.is_some()
}

pub(super) fn spec_of(config: &BrokerConfig, image: &ClusterImage, id: PartitionId) -> Option<PartitionSpec> {
    let topic = image.topic_by_id(id.topic)?;
    let partition = topic.partition(id.index.0).filter(|partition| partition.is_on(BrokerId(config.node_id)))?;
    let (log, _) = topic_config(config, image, topic);
    Some(partition_spec(BrokerId(config.node_id), topic, id, partition, Arc::new(log)))
}

/// The stores that open after a drain have the same numbers, and would not share their reads any more.
pub(super) fn drain_options(ctx: &ShardContext<BrokerMesh>, node: &Node) -> StoreOptions {
    StoreOptions { startup_reads: StartupReads::default(), ..store_options(ctx, node) }
}
