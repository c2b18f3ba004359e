//! Startup of a node with several log directories, on shard 0.

use super::error::ServerError;
use super::node::Node;
use super::shard_count::{drain_options, spec_of};
use coreline_cluster::controller::ClusterImage;
use coreline_controller::Controller;
use coreline_formats::ids::BrokerId;
use coreline_io::Runtime;
use coreline_node::cores::messages::BrokerMesh;
use coreline_node::disks::{self, Disks};
use coreline_node::exit_codes::ExitReason;
use coreline_shards::ShardContext;
use std::sync::Arc;

/// Finds the disks before the broker registers, so that it never joins the cluster with settings that it refuses.
pub(super) async fn probe(
    rt: &Runtime,
    node: &Node,
    controller: &Controller,
) -> Result<Option<Arc<Disks>>, ServerError> {
    let found = disks::probe(rt, &node.config, &controller.directory().properties(), node.fatal.clone()).await?;
    if let Some(found) = &found {
        controller.broker().use_log_dirs(found.online().map(|(_, dir)| dir.path.clone()).collect());
    }
    Ok(found)
}

/// Finds the replicas on the disks, and gives these to the shards. `image` must contain this process's registration.
pub(super) async fn locate(
    ctx: &ShardContext<BrokerMesh>,
    node: &Node,
    (controller, image): (&Controller, &ClusterImage),
    found: Arc<Disks>,
) -> Result<(), ServerError> {
    let (config, me) = (&node.config, BrokerId(node.config.node_id));
    let spec = |id| spec_of(config, image, id);
    let shards_change = usize::from(image.shards_of(me)) != ctx.shards;
    disks::locate(&ctx.runtime, &found, image, me, &drain_options(ctx, node), &spec, shards_change).await?;
    // A node that is back to one directory can be downgraded again.
    let has_several = config.other_dirs().next().is_some() || found.dirs[1..].iter().any(|dir| dir.replicas() > 0);
    controller.directory().note_several_dirs(has_several).await.map_err(|error| {
        ServerError::new(
            ExitReason::DataDirectory,
            format!("failed to record that the node has several disks: {error}"),
        )
    })?;
    if has_several {
        assert!(node.disks.set(found).is_ok(), "a node starts once");
    }
    Ok(())
}
