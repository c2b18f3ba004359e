//! Records in the metadata which brokers [keep restarting](crate::crash_loops). Such a broker cannot know that itself: without
//! the record, it would run the balancer between two crashes, and take replicas back.

use super::planner::settings;
use super::runner::submit;
use crate::crash_loops::{CrashLoops, unstable};
use coreline_cluster::controller::ClusterImage;
use coreline_cluster::controller::commands::BalanceCommand;
use coreline_formats::ids::BrokerId;
use coreline_io::within;
use coreline_node::Shard;
use std::time::Duration;

/// The pause between two looks while a broker is unstable, because its recovery does not change the metadata.
const LOOK: Duration = Duration::from_secs(1);

/// Returns the broker that decides about another one. All brokers watch, so that the next one can take over.
fn judge_of(image: &ClusterImage, subject: BrokerId) -> Option<BrokerId> {
    let active = image.brokers.keys().copied().filter(|id| image.is_active(*id));
    active.min_by_key(|id| (*id == subject, image.balancing.mode(*id).is_some()))
}

/// Watches the registrations of all brokers. Never returns.
pub(super) async fn run(shard: &Shard) {
    let mut loops = CrashLoops::default();
    loop {
        let image = shard.image();
        let (settings, index) = (settings(shard, &image), image.index);
        let mut changes = if settings.is_automatic {
            loops.observe(&image, settings.repair_after, shard.runtime.now().since_start())
        } else {
            loops = CrashLoops::default();
            unstable(&image).map(|id| (id, false)).collect()
        };
        changes.retain(|(id, _)| judge_of(&image, *id) == Some(shard.node_id()));
        let looks_again = !changes.is_empty() || unstable(&image).next().is_some();
        drop(image);
        for (broker, is_unstable) in changes {
            // Boxed, because most nodes never need it.
            if let Err(error) = Box::pin(submit(shard, BalanceCommand::Unstable(broker, is_unstable))).await {
                tracing::debug!("failed to record whether broker {broker} is unstable; will retry: {}", error.message);
            }
        }
        if shard.image().index != index {
            continue;
        }
        if looks_again {
            within(&shard.runtime, LOOK, shard.controller.changed()).await;
        } else {
            shard.controller.changed().await;
        }
    }
}
