//! A topic with 2 replicas that allows unclean elections. These give records up, but only those that were acknowledged before
//! the election, or by the leader that it replaced. In the end, the replicas must be the same, as those of all topics.

use crate::coverage::Reach;
use crate::side_topic::{self, Writer};
use crate::world::World;
use coreline_cluster::controller::PartitionImage;
use coreline_formats::ids::LeaderEpoch;
use std::collections::BTreeMap;
use std::rc::Rc;

pub(crate) const TOPIC: &str = "unclean";
const SETTINGS: [(&str, &str); 2] = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];

/// Returns the records that no election may have given up.
pub(crate) async fn run(world: Rc<World>) -> BTreeMap<i64, u32> {
    let settings = [&SETTINGS, side_topic::tiered(&world)].concat();
    world.retry(TOPIC, async || side_topic::create(&world, TOPIC, 2, &settings).await).await;
    let (rng, mut writer) = (world.rng(), Writer::new(&world, TOPIC));
    // Each acknowledged record, with the leader epoch when it was sent, if it was sent to the leader of that epoch.
    let mut acknowledged: Vec<(i64, u32, Option<LeaderEpoch>)> = Vec::new();
    let mut is_last = false;
    while !is_last {
        let (is_finishing, before) = (world.finishing.get(), world.metadata.partition(TOPIC));
        if let Ok((offset, number)) = writer.write().await {
            if acknowledged.iter().any(|(earlier, ..)| *earlier >= offset) {
                world.reach(Reach::RecordsGivenUp);
            }
            let is_current = |partition: &PartitionImage| writer.leader() == Some(partition.leader.0 as usize - 1);
            acknowledged.push((
                offset,
                number,
                before.filter(|p| p.leader.0 > 0).filter(is_current).map(|p| p.leader_epoch),
            ));
            // With all replicas in sync after the last fault, no further election is unclean. A reassignment that was
            // still under way at the end of a finale may leave only 1.
            let now = world.metadata.partition(TOPIC).map(|now| (now.replicas, now.isr));
            world.doing(TOPIC, format!("writing; replicas and ISR: {now:?}"));
            is_last = is_finishing && now.is_some_and(|(replicas, isr)| isr.len() == replicas.len());
        }
        world.pause(&rng).await;
    }
    let unclean = world.metadata.last_unclean_election(TOPIC);
    let kept = acknowledged.into_iter().filter(|(.., epoch)| unclean.is_none() || *epoch >= unclean);
    kept.map(|(offset, number, _)| (offset, number)).collect()
}
