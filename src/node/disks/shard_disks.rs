//! The stores of a shard with several disks, and the route of each of its partitions.
//!
//! A partition is *routed* to a store, or *parked*: it has no disk yet, or its disk was offline at startup, or the shard has
//! not opened a store on that disk yet. One whose disk fails later stays routed to the dead store.

use super::failure_detection::Comparison;
use super::move_progress::MoveProgress;
use super::node_disks::{DirectoryName, Disks};
use crate::exit_codes::ExitReason;
use coreline_cluster::disks::directory_id_matching::Presence;
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::id_map::{IdMap, walk};
use coreline_formats::ids::PartitionId;
use coreline_io::sync::{Notify, Semaphore};
use coreline_io::{Runtime, TaskGroup};
use coreline_jobs::Jobs;
use coreline_store::{
    Alarm, CleanerOptions, LogStore, PartitionSpec, Patience, ReadError, Routed, Routes, StoreError, StoreOptions,
    Trouble,
};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;

/// Something that is done with each store of a shard, also with those that open later.
pub(super) type Setup = Rc<dyn Fn(&Rc<LogStore>)>;

/// A disk, as one shard uses it.
pub(super) struct Slot {
    pub(super) store: OnceCell<Rc<LogStore>>,
    pub(super) alarm: Rc<Alarm>,
    opening: Rc<Semaphore>,
}

/// A partition without a store.
pub(super) struct Parked {
    pub(super) spec: PartitionSpec,
    /// Tells this assignment from an earlier or later one of the same partition.
    pub(super) serial: u64,
}

/// The end of a move between disks: appends go to the destination already.
#[derive(Clone, Copy, Debug)]
pub(super) struct Switch {
    pub(super) id: PartitionId,
    pub(super) from: u16,
    pub(super) to: u16,
}

/// Why a replica is offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absence {
    /// Its disk has failed or is missing, and may return.
    Waiting,
    /// Its disk is no longer configured. It can be [made again](ShardDisks::make_again) once it does not count as a copy.
    Removed,
    /// Its disk was replaced, so its records are lost.
    Lost,
}

/// The stores of a shard with several disks, and the route of each of its partitions.
pub struct ShardDisks {
    pub(super) rt: Runtime,
    /// The disks of the node.
    pub disks: Arc<Disks>,
    /// The options of a store that has the whole shard.
    options: StoreOptions,
    pub(super) homes: Vec<u16>,
    /// The disks that this shard probes and tidies for the whole node.
    pub(super) kept: Vec<u16>,
    /// One for each disk of the node.
    pub(super) slots: Vec<Slot>,
    pub(super) setups: RefCell<Vec<Setup>>,
    pub(super) cleaner: RefCell<Option<CleanerOptions>>,
    pub(super) routes: RefCell<IdMap<u16>>,
    pub(super) parked: RefCell<IdMap<Parked>>,
    pub(super) serials: Cell<u64>,
    /// The last serial whose placement has been awaited. This shard has not published the partitions with later ones.
    pub(super) awaited: Cell<u64>,
    /// Parked partitions that are to get a store.
    pub(super) unplaced: RefCell<BTreeSet<PartitionId>>,
    /// Parked partitions that begin empty, although a disk may have traces of an earlier replica.
    pub(super) anew: RefCell<BTreeSet<PartitionId>>,
    /// Held while partitions are placed.
    pub(super) placing: Rc<Semaphore>,
    pub(super) switch: Cell<Option<Switch>>,
    /// Unset until all shards have dropped what their journals had of partitions of other stores. Nothing moves before that.
    pub(super) moves: OnceCell<MoveProgress>,
    pub(super) is_closed: Cell<bool>,
    pub(super) comparison: Comparison,
    /// Partitions that have got a store, or another one, since [`Self::take_rerouted`].
    rerouted: RefCell<BTreeSet<PartitionId>>,
    /// Notified when there is a new one of these, when a switch ends, and when the trouble of a disk changes.
    pub changed: Rc<Notify>,
}

impl ShardDisks {
    /// Opens the stores that a shard needs from the start: those of its home disks, of disks on which it has a journal, and of
    /// the disks of its partitions. `homes` are those of all shards.
    pub(super) async fn open(
        rt: &Runtime,
        disks: &Arc<Disks>,
        options: StoreOptions,
        homes: &[Vec<u16>],
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Rc<Self> {
        let shard = usize::from(options.shard);
        let is_kept_here = |disk: &u16| homes.iter().position(|homes| homes.contains(disk)) == Some(shard);
        let slot = |dir: &super::LogDir| {
            let alarm = Rc::new(Alarm::new(dir.name.clone()));
            alarm.set((!dir.is_online()).then_some(Trouble::Offline));
            Slot { store: OnceCell::new(), alarm, opening: Semaphore::new(1) }
        };
        let this = Rc::new(Self {
            rt: rt.clone(),
            disks: Arc::clone(disks),
            options,
            homes: homes[shard].clone(),
            kept: homes[shard].iter().copied().filter(is_kept_here).collect(),
            slots: disks.dirs.iter().map(slot).collect(),
            setups: RefCell::default(),
            cleaner: RefCell::default(),
            routes: RefCell::default(),
            parked: RefCell::default(),
            serials: Cell::new(0),
            awaited: Cell::new(0),
            unplaced: RefCell::default(),
            anew: RefCell::default(),
            placing: Semaphore::new(1),
            switch: Cell::new(None),
            moves: OnceCell::new(),
            is_closed: Cell::new(false),
            comparison: Comparison::default(),
            rerouted: RefCell::default(),
            changed: Rc::default(),
        });
        let mut used: BTreeSet<u16> = partitions.filter_map(|id| disks.disk_of(id)).gather();
        used.extend(&this.homes);
        for (disk, dir) in disks.online() {
            let journal = dir.path.join(format!("journal/shard-{shard:04}"));
            let listed = disks.unless_offline(rt, disk, rt.list_dir(&journal)).await;
            used.extend(listed.is_some_and(|listed| listed.is_ok()).then_some(disk));
        }
        used.retain(|disk| disks.dir(*disk).is_online());
        let opening = used.iter().map(async |disk| {
            let opened = disks.unless_offline(rt, *disk, this.open_store(*disk, used.len())).await;
            if let Some(Err(error)) = opened {
                // Its journal may have records that other stores of the disk must not contradict.
                let reason = ExitReason::Damaged.unless_full(&error);
                this.fail_for(*disk, reason, &format!("its journal cannot be opened: {error}"));
            }
        });
        futures_util::future::join_all(opening).await;
        this
    }

    /// Opens a store that gets one of `shares` equal parts of the shard's memory and open files.
    async fn open_store(&self, disk: u16, shares: usize) -> Result<&Rc<LogStore>, StoreError> {
        let slot = self.slot(disk);
        let all = &self.options;
        let alarm = Rc::clone(&slot.alarm);
        let changed = Rc::clone(&self.changed);
        let on_failure = move || {
            alarm.set(Some(Trouble::Offline));
            changed.notify_all();
        };
        let options = StoreOptions {
            tidies_directory: self.kept.contains(&disk),
            unflushed_bytes_max: all.unflushed_bytes_max / shares,
            cache_bytes_max: all.cache_bytes_max / shares,
            cache_bytes_grown: all.cache_bytes_grown / shares,
            spare_memory: all.spare_memory.clone().map(|ask| Arc::new(move || ask().div_euclid(shares as i64)) as _),
            open_files_max: all.open_files_max.div_ceil(shares),
            ..self.disks.store_options(&self.rt, disk, all, on_failure)
        };
        let store = LogStore::open(self.rt.clone(), options).await?;
        Ok(slot.store.get_or_init(|| store))
    }

    /// Returns the store on a disk, which is opened if necessary. Returns `None` if the disk is offline, hangs or is full.
    pub(super) async fn store_on(self: &Rc<Self>, disk: u16) -> Option<&Rc<LogStore>> {
        let slot = self.slot(disk);
        if slot.store.get().is_none() {
            let this = Rc::clone(self);
            // A task of its own, which goes on if the caller gives up.
            let opening =
                self.rt.spawn(TaskGroup::Requests, "open a store", async move { this.open_later(disk).await });
            slot.alarm.watch(Patience::UntilHung, pin!(opening)).await.ok()?;
        }
        self.live(disk)
    }

    async fn open_later(&self, disk: u16) {
        let _turn = self.slot(disk).opening.acquire(1).await;
        if self.slot(disk).store.get().is_some() || self.is_closed.get() || !self.disks.dir(disk).is_online() {
            return;
        }
        match self.open_store(disk, self.stores().count() + 1).await {
            Ok(store) => {
                // It has no journal from an earlier process: the shard opens all of these at startup.
                store.assignments_complete();
                self.cleaner.borrow().iter().for_each(|options| store.configure_cleaner(options.clone()));
                let setups = self.setups.borrow().clone();
                setups.iter().for_each(|setup| setup(store));
            }
            Err(error) if error.is_full() => tracing::debug!("no journal on a full disk: {error}"),
            Err(error) => self.fail(disk, &format!("a journal cannot be created: {error}")),
        }
    }

    /// Lets moves begin, now that all shards have opened their stores.
    pub fn begin_serving(&self, jobs: &Jobs) {
        self.moves.get_or_init(|| MoveProgress::new(jobs));
    }

    pub(super) fn is_serving(&self) -> bool {
        self.moves.get().is_some()
    }

    /// Takes a disk offline for the whole node.
    pub(super) fn fail(&self, disk: u16, why: &str) {
        self.fail_for(disk, ExitReason::DirectoryFailed, why);
    }

    /// As [`Self::fail`], with the exit code for the case that the node cannot go on without the disk.
    pub(super) fn fail_for(&self, disk: u16, reason: ExitReason, why: &str) {
        self.disks.fail(&self.rt, disk, reason, why);
        self.follow_trouble(disk);
    }

    /// Takes over what the node knows of a disk.
    pub(super) fn follow_trouble(&self, disk: u16) {
        let slot = self.slot(disk);
        let dir = self.disks.dir(disk);
        let trouble = dir.trouble(self.rt.now());
        if !slot.alarm.set(trouble) {
            return;
        }
        if trouble == Some(Trouble::Offline) {
            self.rt.fence(&dir.path);
            slot.store.get().into_iter().for_each(|store| store.abandon());
        }
        self.changed.notify_all();
    }

    pub(super) fn slot(&self, disk: u16) -> &Slot {
        &self.slots[usize::from(disk)]
    }

    /// Returns the store on a disk that is online.
    pub(super) fn live(&self, disk: u16) -> Option<&Rc<LogStore>> {
        self.slot(disk).store.get().filter(|_| self.disks.dir(disk).is_online())
    }

    /// Returns the stores on the disks that are online.
    pub(super) fn stores(&self) -> impl Iterator<Item = (u16, &Rc<LogStore>)> {
        (0..).zip(&self.slots).filter_map(|(disk, _)| Some((disk, self.live(disk)?)))
    }

    /// Returns the disk whose store has a partition.
    pub fn route(&self, id: PartitionId) -> Option<u16> {
        self.routes.borrow().get(&id).copied()
    }

    pub(super) fn reroute(&self, id: PartitionId, disk: u16) {
        self.routes.borrow_mut().insert(id, disk);
        self.rerouted.borrow_mut().insert(id);
        self.changed.notify_all();
    }

    /// Returns the partitions that have got a store, or another one, since the last call.
    pub(crate) fn take_rerouted(&self) -> BTreeSet<PartitionId> {
        self.rerouted.take()
    }

    /// Returns the store on a disk, and its alarm, unless the disk is offline.
    pub(super) fn routed(&self, disk: u16) -> Option<Routed<'_>> {
        Some((self.live(disk)?, Some(&self.slot(disk).alarm)))
    }

    /// Returns the partitions of this shard whose disks are offline. The caller may pause between them.
    pub fn offline(&self) -> impl Iterator<Item = (PartitionId, Absence)> {
        let failed = (0..).zip(&self.slots).filter(|(disk, _)| !self.disks.dir(*disk).is_online());
        let failed =
            failed.filter_map(|(disk, slot)| Some((disk, slot.store.get()?))).flat_map(move |(disk, store)| {
                store.partition_ids().filter(move |id| self.route(*id) == Some(disk)).map(|id| (id, Absence::Waiting))
            });
        let parked = walk(|last| self.parked.borrow().after(last)).filter(|id| !self.anew.borrow().contains(id));
        failed.chain(parked.filter_map(|id| {
            let dir = Some(self.disks.dir(self.disks.disk_of(id)?)).filter(|dir| !dir.is_online())?;
            Some(match dir.presence {
                Presence::Removed => (id, Absence::Removed),
                Presence::Replaced => (id, Absence::Lost),
                Presence::Online | Presence::Offline(_) => (id, Absence::Waiting),
            })
        }))
    }

    /// Returns the counters of each store on a disk that is online.
    pub fn stats(&self) -> impl Iterator<Item = (&super::LogDir, coreline_store::StoreStats)> {
        self.stores().map(|(disk, store)| (self.disks.dir(disk), store.stats()))
    }

    /// Returns true if the disk of a partition hangs.
    pub fn hangs(&self, id: PartitionId) -> bool {
        self.route(id).is_some_and(|disk| self.slot(disk).alarm.trouble() == Some(Trouble::Hung))
    }

    /// Returns the partitions of this shard whose disks hang. The caller may pause between them.
    pub fn hung(&self) -> impl Iterator<Item = PartitionId> {
        let hung = self.stores().filter(|(disk, _)| self.slot(*disk).alarm.trouble() == Some(Trouble::Hung));
        hung.flat_map(|(_, store)| store.partition_ids()).filter(|id| self.hangs(*id))
    }

    /// Returns the trouble of each disk on which this shard has a store.
    pub fn troubles(&self) -> impl Iterator<Item = (u16, Option<Trouble>)> {
        self.stores().map(|(disk, _)| (disk, self.slot(disk).alarm.trouble()))
    }

    pub(super) fn name_of(spec: &PartitionSpec) -> DirectoryName {
        (Arc::clone(&spec.topic), spec.id.index.0)
    }
}

impl Routes for ShardDisks {
    fn store_of(&self, id: PartitionId) -> Option<Routed<'_>> {
        self.routed(self.route(id)?)
    }

    fn store_for_appends(&self, id: PartitionId) -> Option<Routed<'_>> {
        match self.switch.get().filter(|switch| switch.id == id) {
            Some(switch) => self.routed(switch.to),
            None => self.store_of(id),
        }
    }

    fn refusal(&self, id: PartitionId) -> ReadError {
        // Another shard may have published a new partition already. That it has no disk here yet is no storage error.
        let is_parked = self.parked.borrow().get(&id).is_some_and(|parked| parked.serial <= self.awaited.get());
        // At the end of a move, appends go to the destination before the route does.
        let destination = self.switch.get().filter(|switch| switch.id == id).map(|switch| switch.to);
        let destination = destination.filter(|disk| !self.disks.dir(*disk).is_online());
        let disk = destination.or(self.route(id)).or_else(|| self.disks.disk_of(id).filter(|_| is_parked));
        if let Some(dir) = disk.map(|disk| self.disks.dir(disk)).filter(|dir| !dir.is_online()) {
            ReadError::new(ErrorCode::KafkaStorageError, format!("the log directory {} is offline", dir.name))
        } else if is_parked {
            ReadError::new(ErrorCode::KafkaStorageError, format!("partition {id} has no log directory yet"))
        } else if self.slots.iter().filter_map(|slot| slot.store.get()).any(|store| store.has_moved_away(id)) {
            ReadError::new(ErrorCode::NotLeaderOrFollower, format!("partition {id} has left this shard"))
        } else {
            ReadError::new(ErrorCode::UnknownTopicOrPartition, format!("partition {id} is not on this shard"))
        }
    }
}
