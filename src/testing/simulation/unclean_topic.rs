//! A topic with 2 replicas that allows unclean elections. These give a record up only if their winner has not been in sync since it was
//! acknowledged, or if a replaced leader has acknowledged it. In the end, the replicas must be the same, as those of all topics.

use crate::cluster::node_id;
use crate::coverage::Reach;
use crate::side_topic::{self, Writer};
use crate::world::World;
use coreline_cluster::controller::PartitionImage;
use coreline_formats::ids::BrokerId;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

pub(crate) const TOPIC: &str = "unclean";
const SETTINGS: [(&str, &str); 2] = [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1")];

/// An acknowledged record.
struct Written {
    offset: i64,
    number: u32,
    /// The length of the partition's history at its acknowledgement, and the ISR then.
    since: usize,
    holders: BTreeSet<BrokerId>,
}

impl Written {
    fn must_stay(&self, world: &World, history: &[(PartitionImage, bool)]) -> bool {
        let has_lost_files = |broker: BrokerId| world.files_removed.borrow().iter().any(|at| node_id(*at) == broker.0);
        let mut holders = self.holders.clone();
        history[self.since..].iter().all(|(state, is_unclean)| {
            let stays = !is_unclean || holders.contains(&state.leader) && !has_lost_files(state.leader);
            holders.extend(state.isr.iter());
            holders.retain(|broker| state.is_on(*broker));
            stays
        })
    }
}

pub(crate) async fn create(world: &World) -> Result<(), String> {
    side_topic::create(world, TOPIC, 2, &[&SETTINGS, side_topic::tiered(world)].concat()).await
}

/// Returns the records that no election may have given up.
pub(crate) async fn run(world: Rc<World>) -> BTreeMap<i64, u32> {
    world.retry(TOPIC, async || create(&world).await).await;
    let (rng, mut writer) = (world.rng(), Writer::new(&world, TOPIC));
    let (mut acknowledged, mut is_last) = (Vec::<Written>::new(), false);
    while !is_last {
        let (is_finishing, before) = (world.finishing.get(), world.metadata.partition(TOPIC));
        if let Ok((offset, number)) = writer.write().await {
            if acknowledged.iter().any(|earlier| earlier.offset >= offset) {
                world.reach(Reach::RecordsGivenUp);
            }
            let (now, history) =
                (world.metadata.partition(TOPIC).expect("it has a leader"), world.metadata.unclean_history());
            let is_current = before.is_some_and(|before| before.leader_epoch == now.leader_epoch)
                && writer.leader().map(node_id) == Some(now.leader.0);
            if is_current || history.iter().all(|(_, is_unclean)| !is_unclean) {
                acknowledged.push(Written {
                    offset,
                    number,
                    since: history.len(),
                    holders: now.isr.iter().copied().collect(),
                });
            }
            // With all replicas in sync after the last fault, no further election may lose anything.
            world.doing(TOPIC, format!("writing to {now:?}"));
            is_last = is_finishing && now.all_in_sync();
        }
        world.pause(&rng).await;
    }
    let history = world.metadata.unclean_history();
    let kept = acknowledged.iter().filter(|written| written.must_stay(&world, &history));
    kept.map(|written| (written.offset, written.number)).collect()
}
