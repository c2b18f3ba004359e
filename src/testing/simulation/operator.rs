//! An operator who does tasks of the manual on one broker while clients work, some of them wrongly, and corrects the mistakes
//! later. None of that may lose a record, or bring one back. A seed can have the same task twice.

use crate::broker::{DATA_DIR, Host, Hosts};
use crate::cluster::{Replication, later_directory};
use crate::coverage::Reach;
use crate::disks::DISK_A;
use crate::lost_files::is_metadata;
use crate::lost_files::refuses_to_start;
use crate::nemesis::{ms, others_have_all, wait_until_recovered};
use crate::scenario::{Fault, Scenario, pick};
use crate::topics::ServerNumber;
use crate::unclean_topic;
use crate::world::{World, server_name};
use coreline_cluster::controller::PartitionImage;
use coreline_formats::ids::BrokerId;
use coreline_io::sim::SimRng;
use coreline_node::exit_codes::ExitReason;
use std::time::Duration;

/// Makes the generator of a seed differ from the one for its other choices.
const OWN: u64 = 0x6f70_6572;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Keeps a broker down until tombstones have expired, and the balancer has replaced its replicas.
    Absence,
    /// Restores a broker from an older copy, as "Restore a cluster node" in `operations.md` says.
    RestoredNode,
    /// The same without the first step, so the old metadata stay: as when a snapshot of the machine is restored.
    RestoredSnapshot,
    /// Replaces a broker by an empty one, whose file lacks the setting that switches retention off.
    Rejoin,
    /// Starts a broker while one of its disks is not mounted.
    UnmountedDisk,
    /// Removes a directory with replicas from `log.dirs`, which may be that of the metadata.
    UnlistedDisk,
    /// Gives a broker with one directory a new disk as in the example of `disks.md`, and at first lists only that one.
    NewDisk,
    /// Starts a broker without the settings of the object store.
    UnsetStore,
    /// Starts a broker with an empty directory where the object store should be mounted.
    UnmountedStore,
    /// Shuts down the replicas of the topic with unclean elections one after the other, and starts the outdated one first.
    WrongOrder,
}

/// Adds tasks to the faults of some seeds, or of all if that is `wanted`.
pub(crate) fn choose(seed: u64, mut scenario: Scenario, wanted: bool) -> Scenario {
    use Task::*;
    let (rng, features, plan) = (SimRng::new(seed ^ OWN), scenario.features, scenario.cluster.as_ref());
    let has_frail_broker =
        plan.is_some_and(|plan| plan.frail.is_some_and(|frail| plan.servers[frail].role.is_broker()));
    let (has_replicas, has_disks) = (scenario.replication().is_some(), scenario.log_dirs.len() > 1);
    let fitting = [
        (Absence, has_replicas),
        (RestoredNode, has_frail_broker),
        (RestoredSnapshot, has_frail_broker),
        (Rejoin, has_frail_broker && features.archive),
        (UnmountedDisk, has_disks),
        (UnlistedDisk, has_disks),
        (NewDisk, !has_disks && rng.one_in(4)),
        (UnsetStore, features.has_object_store()),
        (UnmountedStore, features.has_object_store()),
        (WrongOrder, features.unclean && plan.is_some_and(|plan| plan.voters().count() >= 3)),
    ];
    let fitting = Vec::from_iter(fitting.into_iter().filter(|(_, fits)| *fits).map(|(task, _)| task));
    if !fitting.is_empty() && (rng.one_in(2) || wanted) {
        for _ in 0..=rng.below(2) {
            scenario.add_fault(&rng, Fault::Operator(pick(&rng, &fitting)));
        }
    }
    scenario
}

impl Task {
    /// Returns true if the broker loses records, so that others must have them.
    pub(crate) const fn loses_records(self) -> bool {
        matches!(self, Self::RestoredNode | Self::RestoredSnapshot | Self::Rejoin)
    }

    /// Returns true if the task waits for no other server, so that one of them may be cut off or paused meanwhile.
    pub(crate) const fn is_local(self) -> bool {
        matches!(
            self,
            Self::UnmountedDisk | Self::UnlistedDisk | Self::NewDisk | Self::UnsetStore | Self::UnmountedStore
        )
    }

    /// Does the task. All servers serve when it begins.
    pub(crate) async fn run(self, world: &World, hosts: &mut Hosts, at: ServerNumber, rng: &SimRng) {
        self.carry_out(world, hosts, at, rng).await;
        if self.loses_records() || matches!(self, Self::UnmountedDisk | Self::UnlistedDisk | Self::NewDisk) {
            // Only now: a replica may join the ISR during the task, before it gets old files.
            world.replicas_may_be_outdated(at);
        }
    }

    async fn carry_out(self, world: &World, hosts: &mut Hosts, at: ServerNumber, rng: &SimRng) {
        let mut operator = Operator { world, hosts, at, rng };
        match self {
            Self::Absence => {
                operator.shut_down().await;
                // The broker has 1 minute to catch up.
                let is_slow = world.scenario.replication().is_some_and(Replication::fetches_single_batches);
                let longest = if is_slow { 20_000 } else { 90_000 };
                operator.hosts.pass(ms(1500 + rng.below(if rng.one_in(10) { longest } else { 3000 }))).await;
            }
            Self::RestoredNode | Self::RestoredSnapshot => operator.restore(self == Self::RestoredNode).await,
            Self::Rejoin => operator.rejoin().await,
            Self::UnmountedDisk => operator.unmount_disk().await,
            Self::UnlistedDisk => operator.unlist_disk().await,
            Self::NewDisk => operator.add_disk().await,
            Self::UnsetStore | Self::UnmountedStore => operator.omit_store(self == Self::UnsetStore).await,
            Self::WrongOrder => operator.restart_in_wrong_order().await,
        }
        operator.host().start_after(Duration::ZERO);
    }
}

struct Operator<'a> {
    world: &'a World,
    hosts: &'a mut Hosts,
    at: ServerNumber,
    rng: &'a SimRng,
}

impl Operator<'_> {
    fn host(&mut self) -> &mut Host {
        &mut self.hosts.all[self.at]
    }

    /// Shuts the broker down, or kills it, which leaves records in its journals. It stays down.
    async fn shut_down(&mut self) {
        if self.rng.one_in(2) {
            self.host().stop().await;
        } else {
            self.host().crash_for(false, Duration::ZERO);
        }
        self.host().stay_down();
    }

    async fn wait_a_while(&mut self) {
        let most = if self.world.is_cluster() { 3000 } else { 300 };
        self.hosts.pass(ms(most / 10 + self.rng.below(most))).await;
    }

    /// Starts one process of a broker with a mistake, and shuts it down after a while. It may refuse to start.
    async fn run_with_mistake(&mut self, refusal: ExitReason) {
        let host = self.host();
        (host.may_not_start, host.keeps_offline_disks) = (vec![refusal], true);
        host.start();
        self.wait_a_while().await;
        if self.host().is_ready() {
            self.world.reach(Reach::ServedWithout);
        } else if !self.host().is_running() {
            self.world.reach(Reach::StartRefused);
        }
        self.shut_down().await;
        let host = self.host();
        (host.may_not_start, host.keeps_offline_disks) = (Vec::new(), false);
    }

    async fn restore(&mut self, follows_manual: bool) {
        self.wait_a_while().await;
        let (copy, cluster_id) = (self.host().copy_files("/"), self.host().cluster_id());
        self.wait_a_while().await;
        if !others_have_all(self.world, self.hosts, self.at).await {
            return;
        }
        self.host().crash_for(false, Duration::ZERO);
        self.host().replace_files(&copy);
        // A voter that has forgotten what it acknowledged exits, and its message has the steps of the manual.
        if follows_manual || refuses_to_start(self.hosts, self.at, vec![ExitReason::Damaged]).await {
            let (new_metadata, host) = (later_directory(self.at, &cluster_id, self.rng), self.host());
            // With several disks, the manual has the whole directory of the metadata replaced.
            let is_kept = |name: &str| host.other_dirs().next().is_none() && !is_metadata(name);
            let kept = host.copy_directory().into_iter().filter(|(name, _)| is_kept(name));
            host.replace_metadata(kept.chain(new_metadata).collect());
        } else {
            self.world.runs_on_snapshot.set(Some(self.at));
        }
        self.host().start_after(Duration::ZERO);
        self.world.reach(Reach::OlderCopy);
        // Until it has caught up, a further fault could leave it as the only one that is asked.
        wait_until_recovered(self.world, self.hosts, self.at).await;
    }

    async fn rejoin(&mut self) {
        self.wait_a_while().await;
        if others_have_all(self.world, self.hosts, self.at).await {
            let files = later_directory(self.at, &self.hosts.all[self.at].cluster_id(), self.rng);
            let host = self.host();
            host.crash_for(false, Duration::ZERO);
            host.replace_directory(files);
            host.omissions.retention = true;
        }
    }

    async fn unmount_disk(&mut self) {
        let dir = pick(self.rng, &Vec::from_iter(self.hosts.all[self.at].other_dirs()));
        self.shut_down().await;
        let files = self.host().copy_files(dir);
        self.host().remove_directory(dir);
        self.run_with_mistake(ExitReason::DataDirectory).await;
        self.host().replace_mount(dir, &files);
    }

    async fn unlist_disk(&mut self) {
        let all = self.host().log_dirs.clone();
        let dir = pick(self.rng, &all);
        self.world.trace(|| format!("{dir} is not listed; the metadata is in {DATA_DIR}"));
        self.shut_down().await;
        self.host().log_dirs.retain(|other| *other != dir);
        self.host().has_unlisted_disk = true;
        self.run_with_mistake(ExitReason::DataDirectory).await;
        self.host().has_unlisted_disk = false;
        self.host().log_dirs = all;
    }

    async fn add_disk(&mut self) {
        self.wait_a_while().await;
        self.shut_down().await;
        if self.host().other_dirs().next().is_none() {
            self.host().replace_disk(DISK_A);
        }
        self.host().log_dirs = vec![DISK_A];
        self.run_with_mistake(ExitReason::DataDirectory).await;
        self.host().log_dirs = vec![DATA_DIR, DISK_A];
    }

    async fn omit_store(&mut self, is_unset: bool) {
        self.wait_a_while().await;
        // Until the cluster has recorded which store is its own, any store is.
        if !is_unset && self.world.metadata.image().object_store.location.is_none() {
            return;
        }
        self.shut_down().await;
        let omissions = &mut self.host().omissions;
        (omissions.store_url, omissions.store_mount) = (is_unset, !is_unset);
        self.run_with_mistake(ExitReason::Configuration).await;
        let omissions = &mut self.host().omissions;
        (omissions.store_url, omissions.store_mount) = (false, false);
    }

    async fn restart_in_wrong_order(&mut self) {
        self.wait_a_while().await;
        let Some(partition) = self.world.metadata.partition(unclean_topic::TOPIC) else { return };
        let leader = partition.leader;
        let Some(&follower) = partition.isr.iter().find(|broker| **broker != leader && leader.0 > 0) else { return };
        let server = |broker: BrokerId| broker.0 as usize - 1;
        self.world.fault(&format!(
            "{} is shut down, and then {}",
            server_name(server(follower)),
            server_name(server(leader))
        ));
        self.at = server(follower);
        self.shut_down().await;
        self.wait_for(|partition| !partition.isr.contains(&follower)).await;
        self.at = server(leader);
        self.shut_down().await;
        self.hosts.all[server(follower)].start_after(Duration::ZERO);
        self.wait_for(|partition| partition.leader == follower).await;
    }

    /// Waits for a state of the topic with unclean elections, but not for long, and then lets its producer write.
    async fn wait_for(&mut self, is_reached: impl Fn(&PartitionImage) -> bool) {
        for _ in 0..60 {
            if self.world.metadata.partition(unclean_topic::TOPIC).is_some_and(|partition| is_reached(&partition)) {
                break;
            }
            self.hosts.pass(ms(100)).await;
        }
        self.hosts.pass(ms(500)).await;
    }
}
