//! The list of features, and those that have no crate of their own.
//!
//! A feature holds its [`Shard`], and implements [`Feature`](coreline_node::feature::Feature), through which the broker starts
//! it, and passes it requests, messages of other shards and scrapes. To add one, add its `plug` to [`start`].
//!
//! The crates `audit`, `backup` and `tiering` know no shard. Their files here connect them to one.

pub(crate) mod audit;
mod backups;
mod credentials;
mod producer_limit;
mod schema_registry;
mod telemetry;
pub(crate) mod tiering;
pub(crate) mod topic_cores;
pub(crate) mod trash;

use crate::disks::{departed_replicas, disk_full_forecast, outage_loss_warnings};
use coreline_node::Shard;
use coreline_node::dispatch::ShardCoordinators;
use coreline_node::feature::Features;
use coreline_share_groups::driver::Shares;
use std::rc::Rc;

/// Creates the features of a shard. Call this once per shard: some subscribe to events of the store.
pub(crate) fn start(shard: &Rc<Shard>, coordinators: &ShardCoordinators) -> Features {
    let groups = &coordinators.groups;
    let shares = Shares::start(shard, groups);
    Features(vec![
        coreline_mirror::plug(shard, groups),
        backups::plug(shard, &coordinators.transactions),
        coreline_share_groups::plug(Rc::clone(&shares)),
        coreline_usage::plug(shard, groups, shares),
        coreline_balancer::plug(shard),
        telemetry::plug(shard),
        tiering::plug(shard),
        coreline_mirror::topic_restore::plug(shard),
        topic_cores::plug(shard),
        credentials::plug(shard),
        trash::plug(shard),
        departed_replicas::plug(shard),
        schema_registry::plug(shard),
        coreline_scrub::plug(shard),
        disk_full_forecast::plug(shard),
        outage_loss_warnings::plug(shard),
        producer_limit::plug(shard),
    ])
}
