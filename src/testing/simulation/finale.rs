//! The finale of a run: a chain of troubles that random faults hardly ever make, while clients still work or after
//! everything else was checked. Some seeds have one. A generator of its own chooses it, so all other choices of a seed stay
//! as they are.
//!
//! Each finale is described in the file of its name. To disable one temporarily, remove it from `CHOSEN`.

use crate::balancer;
use crate::bit_rot;
use crate::broker::Hosts;
use crate::cluster::{ClusterPlan, Replication, node_id};
use crate::cut_off;
use crate::damaged_file;
use crate::erasure;
use crate::full_disks;
use crate::handovers;
use crate::kills;
use crate::lost_files;
use crate::moved_away;
use crate::older_controller;
use crate::operator::Task;
use crate::restore;
use crate::retention;
use crate::returned_disks;
use crate::scenario::{Fault, Scenario, pick};
use crate::shrinking;
use crate::unfinished_copy;
use crate::unreadable;
use crate::world::World;
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_io::sim::SimRng;
use std::rc::Rc;

/// One in this many seeds has a finale.
const ONE_IN: u64 = 4;
/// The same for seeds with replicas, to which more finales apply.
const REPLICATED_ONE_IN: u64 = 2;
/// One in this many seeds with backups ends with a restore.
const RESTORES_ONE_IN: u64 = 3;
/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x6669_6e61_6c65;

/// What happens in a finale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Finale {
    /// See [`kills`].
    Kills,
    /// See [`unreadable`].
    Unreadable,
    /// See [`retention`].
    Retention,
    /// See [`shrinking`].
    Shrinking,
    /// See [`handovers`].
    Handovers,
    /// See [`lost_files`].
    LostFiles,
    /// See [`damaged_file`].
    DamagedFile,
    /// See [`cut_off`].
    CutOff,
    /// See [`restore`].
    Restore,
    /// See [`older_controller`].
    OlderController,
    /// See [`returned_disks`].
    ReturnedDisks,
    /// See [`full_disks`].
    FullDisks,
    /// See [`erasure`].
    Erasure,
    /// See [`bit_rot`].
    BitRot,
    /// See [`unfinished_copy`].
    UnfinishedCopy,
    /// See [`moved_away`].
    MovedAway,
}

/// What seeds choose from. `CORELINE_BIAS` can choose others, too.
const CHOSEN: &[Finale] = &[
    Finale::Kills,
    Finale::Unreadable,
    Finale::Retention,
    Finale::Shrinking,
    Finale::Handovers,
    Finale::LostFiles,
    Finale::DamagedFile,
    Finale::CutOff,
    Finale::Restore,
    Finale::OlderController,
    Finale::ReturnedDisks,
    Finale::FullDisks,
    Finale::Erasure,
    Finale::BitRot,
    Finale::UnfinishedCopy,
    Finale::MovedAway,
];

impl Finale {
    /// Returns the finale with this name in `CORELINE_BIAS`.
    pub(crate) fn named(name: &str) -> Option<Self> {
        match name {
            "kills" => Some(Self::Kills),
            "unreadable" => Some(Self::Unreadable),
            "retention" => Some(Self::Retention),
            "shrinking" => Some(Self::Shrinking),
            "handovers" => Some(Self::Handovers),
            "lost_files" => Some(Self::LostFiles),
            "damaged_file" => Some(Self::DamagedFile),
            "cut_off" => Some(Self::CutOff),
            "restore" => Some(Self::Restore),
            "older_controller" => Some(Self::OlderController),
            "returned_disks" => Some(Self::ReturnedDisks),
            "full_disks" => Some(Self::FullDisks),
            "erasure" => Some(Self::Erasure),
            "bit_rot" => Some(Self::BitRot),
            "unfinished_copy" => Some(Self::UnfinishedCopy),
            "moved_away" => Some(Self::MovedAway),
            _ => None,
        }
    }

    /// Chooses the finale of a seed, unless `wanted` is set.
    pub(crate) fn choose(seed: u64, scenario: &Scenario, wanted: Option<Self>) -> Option<Self> {
        if wanted.is_some() {
            return wanted.filter(|finale| finale.fits(scenario));
        }
        let rng = SimRng::new(seed ^ OWN);
        let fitting: Vec<Self> = CHOSEN.iter().copied().filter(|finale| finale.fits(scenario)).collect();
        if fitting.contains(&Self::Restore) && rng.one_in(RESTORES_ONE_IN) {
            return Some(Self::Restore);
        }
        let one_in = if scenario.replication().is_some() { REPLICATED_ONE_IN } else { ONE_IN };
        rng.one_in(one_in).then(|| pick(&rng, &fitting))
    }

    fn fits(self, scenario: &Scenario) -> bool {
        match self {
            Self::Kills | Self::Unreadable | Self::FullDisks | Self::Erasure | Self::BitRot => true,
            Self::Retention => !scenario.features.archive,
            // On a single node, or after an automatic unclean election, the empty replica leads, and that is final.
            Self::ReturnedDisks => {
                let has_others = scenario.cluster.as_ref().is_some_and(|plan| plan.servers.len() > 1);
                scenario.log_dirs.len() > 1 && has_others && !scenario.features.unclean
            }
            Self::Restore => scenario.features.backups,
            Self::OlderController => {
                let is_of_three = |plan: &ClusterPlan| plan.servers.len() == 3 && plan.voters().count() == 3;
                !scenario.loses_metadata() && scenario.cluster.as_ref().is_some_and(is_of_three)
            }
            Self::MovedAway | Self::UnfinishedCopy => {
                let are_brokers = |plan: &ClusterPlan| plan.servers.iter().all(|server| server.role.is_broker());
                Self::OlderController.fits(scenario) && scenario.cluster.as_ref().is_some_and(are_brokers)
            }
            Self::Handovers | Self::CutOff => scenario.replication().is_some_and(|replication| replication.factor > 1),
            // With `min.insync.replicas=1`, the short replica may be the only one in sync.
            Self::LostFiles => {
                let is_kept = |replication: Replication| replication.factor > 1 && replication.min_in_sync > 1;
                scenario.replication().is_some_and(is_kept)
            }
            Self::DamagedFile => match &scenario.cluster {
                None => true,
                // The others must be able to elect a leader and to move the high watermark by themselves.
                Some(plan) => {
                    let has_three = plan.voters().count() >= 3 && plan.replication.is_some_and(|it| it.factor == 3);
                    has_three
                        && Self::LostFiles.fits(scenario)
                        && !scenario.loses_metadata()
                        && scenario.features.racks == 0
                }
            },
            Self::Shrinking => {
                !scenario.loses_metadata() && scenario.cluster.as_ref().is_some_and(|cluster| cluster.servers.len() > 1)
            }
        }
    }
}

/// Plays a finale in which clients work. Afterwards all servers serve requests and there are no faults.
pub(crate) async fn play(world: &Rc<World>, hosts: &mut Hosts) {
    let has_stalls = matches!(world.scenario.finale, Some(Finale::Kills | Finale::Handovers));
    let lags = Vec::from_iter(world.brokers().into_iter().filter(|_| has_stalls).map(|server| world.cores_lag(server)));
    match world.scenario.finale {
        Some(Finale::Kills) => kills::run(world, hosts).await,
        Some(Finale::Unreadable) => unreadable::run(world, hosts).await,
        Some(Finale::Handovers) => handovers::run(world, hosts).await,
        Some(Finale::CutOff) => cut_off::run(world, hosts).await,
        _ => return,
    }
    hosts.wait_until_ready().await;
    lags.into_iter().for_each(|end| end());
}

/// A controller that refuses to start from a snapshot of its machine is formatted again. Waits until its new directory has
/// replaced the old one in the quorum: until then, the quorum has a voter that never responds.
async fn wait_for_restored_voter(world: &World, hosts: &mut Hosts) {
    let is_restored = world.scenario.has(Fault::Operator(Task::RestoredSnapshot));
    let Some(server) = world.scenario.cluster.as_ref().and_then(|plan| plan.frail).filter(|_| is_restored) else {
        return;
    };
    let directory = hosts.all[server].properties().directory_id.as_deref().and_then(parse_directory_id);
    let is_replaced = async || {
        let image = world.metadata.image();
        let mut own = image.voters.values().filter(|voter| voter.node.0 == node_id(server));
        own.find(|voter| Some(voter.directory) != directory).map_or(Ok(()), |old| Err(format!("{old:?}")))
    };
    hosts.until("the restored controller is a voter again", is_replaced).await;
}

/// Plays a finale that comes after all other checks.
pub(crate) async fn play_last(world: &Rc<World>, hosts: &mut Hosts) {
    // These take a controller away, and need the votes of the others.
    if matches!(
        world.scenario.finale,
        Some(
            Finale::Shrinking
                | Finale::LostFiles
                | Finale::DamagedFile
                | Finale::OlderController
                | Finale::MovedAway
                | Finale::UnfinishedCopy
        )
    ) {
        wait_for_restored_voter(world, hosts).await;
    }
    // These choose their victims by where the replicas are.
    if matches!(
        world.scenario.finale,
        Some(
            Finale::Shrinking
                | Finale::LostFiles
                | Finale::DamagedFile
                | Finale::MovedAway
                | Finale::UnfinishedCopy
                | Finale::FullDisks
                | Finale::BitRot
        )
    ) {
        balancer::switch_off(world, hosts).await;
    }
    match world.scenario.finale {
        Some(Finale::Retention) => retention::run(world, hosts).await,
        Some(Finale::Shrinking) => shrinking::run(world, hosts).await,
        Some(Finale::LostFiles) => lost_files::run(world, hosts).await,
        Some(Finale::DamagedFile) => damaged_file::run(world, hosts).await,
        Some(Finale::Restore) => restore::run(world, hosts).await,
        Some(Finale::OlderController) => older_controller::run(world, hosts).await,
        Some(Finale::ReturnedDisks) => returned_disks::run(world, hosts).await,
        Some(Finale::FullDisks) => full_disks::run(world, hosts).await,
        Some(Finale::Erasure) => erasure::run(world, hosts).await,
        Some(Finale::BitRot) => bit_rot::run(world, hosts).await,
        Some(Finale::UnfinishedCopy) => unfinished_copy::run(world, hosts).await,
        Some(Finale::MovedAway) => moved_away::run(world, hosts).await,
        _ => {}
    }
}

#[test]
fn some_seeds_have_a_finale() {
    for scenario in [Scenario::new(&SimRng::new(1), None), crate::small_cluster::scenario()] {
        let chosen: Vec<Finale> = (0..2000).filter_map(|seed| Finale::choose(seed, &scenario, None)).collect();
        let expected = if scenario.replication().is_some() { 900..1100 } else { 400..600 };
        assert!(expected.contains(&chosen.len()), "{} of 2000", chosen.len());
        assert!(CHOSEN.iter().all(|finale| chosen.contains(finale) == finale.fits(&scenario)));
    }
}
