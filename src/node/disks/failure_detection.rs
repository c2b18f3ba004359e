//! Watches the disks of a shard. Each shard measures its own writes, and one shard probes each disk for the whole node.
//!
//! A slow disk is always reported. But it counts as hung, or loses its leaderships, only if the disks of the other nodes are
//! much faster: otherwise clients would repeat their writes, and gain nothing.

use super::log_dir::{LogDir, Trouble};
use super::node_disks::Disks;
use super::shard_disks::ShardDisks;
use super::space::{accepts_data, disk_space};
use super::startup_directory_checks::PROPERTIES;
use coreline_cluster::stalls::Thresholds;
use coreline_cluster::stalls::self_check::{SelfCheck, Symptom};
use coreline_cluster::stalls::slow_broker_verdicts::compare_disk;
use coreline_cluster::stalls::write_times::WriteSample;
use coreline_formats::ids::PartitionId;
use coreline_io::{IoErrorKind, Monotonic, Runtime, TaskGroup};
use coreline_store::StoreOptions;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The pause between two probes of a disk.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// A report holds for this many check intervals.
const REPORT_CHECKS: u32 = 2;

/// What a shard and the node's check for stalls tell each other about the speed of disks.
#[derive(Debug, Default)]
pub(super) struct Comparison {
    /// The slowest writes of this shard since the last check.
    own: Cell<WriteSample>,
    /// How long a slow write takes on the other nodes; zero if that is unknown.
    usual: Cell<Duration>,
}

/// Opens the stores of a shard, and starts its tasks. `homes` are the home disks of all shards, and `partitions` those that
/// this one owns.
pub async fn start(
    rt: &Runtime,
    disks: &Arc<Disks>,
    options: StoreOptions,
    thresholds: Thresholds,
    homes: &[Vec<u16>],
    partitions: impl Iterator<Item = PartitionId>,
) -> Rc<ShardDisks> {
    let shard = ShardDisks::open(rt, disks, options, homes, partitions).await;
    drop(rt.spawn(TaskGroup::Cluster, "disk checks", Rc::clone(&shard).check(thresholds)));
    for disk in &shard.kept {
        drop(rt.spawn(TaskGroup::Background, "disk probes", Rc::clone(&shard).probe(*disk)));
    }
    shard
}

impl ShardDisks {
    /// Takes how long a slow write takes on the other nodes, and returns the slowest writes since the last call.
    pub(crate) fn compare_writes(&self, usual: Duration) -> WriteSample {
        self.comparison.usual.set(usual);
        self.comparison.own.take()
    }

    /// Reports a disk as slow or hung until a time, if its writes show that.
    fn judge(
        &self,
        dir: &LogDir,
        check: &mut SelfCheck,
        writes: WriteSample,
        thresholds: Thresholds,
        until: Monotonic,
    ) {
        let Comparison { own, usual } = &self.comparison;
        // Such a disk holds up the requests for the other disks of the node, and must not excuse those of other nodes.
        let is_lost = writes.unfinished >= thresholds.dead();
        if !is_lost {
            own.set(own.get().max(writes));
        }
        let report = check.check(writes, &[], self.rt.now().since_start());
        let Some(symptom) = report.symptom else { return };
        let confirmed = if is_lost { Some(symptom) } else { compare_disk(symptom, report.slowest_write, usual.get()) };
        if confirmed.is_some() {
            dir.report_slower(until);
        }
        dir.report(if confirmed == Some(Symptom::HungDisk) { Trouble::Hung } else { Trouble::Slow }, until);
    }

    /// Never waits for a disk. Also starts the work that is due.
    async fn check(self: Rc<Self>, thresholds: Thresholds) {
        let mut checks = vec![(SelfCheck::new(thresholds), 0); self.slots.len()];
        let moving = coreline_io::sync::Semaphore::new(1);
        while !self.is_closed.get() {
            let now = self.rt.now();
            let until = now.plus(thresholds.check_interval() * REPORT_CHECKS);
            for (disk, store) in self.stores() {
                let dir = self.disks.dir(disk);
                let (check, counted) = &mut checks[usize::from(disk)];
                self.judge(dir, check, store.write_times().sample(now.since_start()), thresholds, until);
                if store.disk_is_full() {
                    dir.report(Trouble::Full, until);
                }
                let stats = store.stats();
                let written = stats.journal_bytes + stats.segment_bytes;
                dir.written_bytes.fetch_add(written - std::mem::replace(counted, written), Relaxed);
            }
            (0..).zip(&self.slots).for_each(|(disk, _)| self.follow_trouble(disk));
            if self.is_serving() && !self.unplaced.borrow().is_empty() && self.placing.available() > 0 {
                let this = Rc::clone(&self);
                drop(self.rt.spawn(TaskGroup::Requests, "place replicas", async move { this.place_all().await }));
            }
            match moving.try_acquire(1).zip(self.moves.get()) {
                Some((turn, _)) if self.disks.has_moves() => {
                    let this = Rc::clone(&self);
                    drop(self.rt.spawn(TaskGroup::Flush, "move replicas between disks", async move {
                        this.move_requested().await;
                        drop(turn);
                    }));
                }
                Some((_, progress)) => progress.is_idle(),
                None => {}
            }
            self.rt.sleep(thresholds.check_interval()).await;
        }
    }

    /// Measures the space and the load of a disk, and notices if it fails or is unmounted while nothing is written to it.
    async fn probe(self: Rc<Self>, disk: u16) {
        let rt = &self.rt;
        let dir = self.disks.dir(disk);
        let mut written = 0;
        let mut told = None;
        while !self.is_closed.get() && dir.is_online() {
            match rt.read_file(&dir.path.join(PROPERTIES)).await {
                Err(error)
                    if matches!(error.kind, IoErrorKind::Device | IoErrorKind::NotFound) && !dir.holds_metadata =>
                {
                    return self.fail(disk, &error.to_string());
                }
                _ => {}
            }
            disk_space(rt, &dir.path).await.into_iter().for_each(|space| dir.set_space(space));
            // A store that has refused a write learns of free space only from its next one.
            let has_room = dir.is_reported(Trouble::Full, rt.now())
                && !dir.model.is_below_reserve()
                && accepts_data(rt, &dir.path).await;
            dir.has_room.store(has_room, Relaxed);
            let more = dir.written_bytes() - std::mem::replace(&mut written, dir.written_bytes());
            // An average over about 10 s.
            dir.load.store((dir.load.load(Relaxed) * 9 + more) / 10, Relaxed);
            rt.sleep(PROBE_INTERVAL).await;
            match dir.trouble(rt.now()) {
                same if std::mem::replace(&mut told, same) == same => {}
                Some(Trouble::Offline) => {}
                Some(trouble) => tracing::warn!("{}", dir.describe(trouble)),
                None => tracing::info!("the log directory {} works normally again", dir.name),
            }
        }
    }
}
