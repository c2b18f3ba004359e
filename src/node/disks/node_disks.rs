//! All disks of a node, as its shards share them.

use super::log_dir::{LogDir, Trouble};
use super::placement_records::Placements;
use crate::exit_codes::{ExitReason, FatalHandler};
use coreline_cluster::disks::disk_placement::{Candidate, choose};
use coreline_cluster::disks::placement_file::Placement;
use coreline_formats::ids::PartitionId;
use coreline_io::{IoErrorKind, Monotonic, Runtime, TaskGroup};
use coreline_pacing::rate_limiter::RateLimiter;
use coreline_store::{FatalReason, StoreOptions};
use futures_util::future::{Either, select};
use std::any::Any;
use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often a step of startup looks whether its disk has failed.
const LOOK_FOR_FAILURE: Duration = Duration::from_millis(50);

/// A request to move a replica to another disk, or to create it there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The index of that disk.
    pub to: u16,
    /// The bytes that were copied so far.
    pub copied_bytes: u64,
    /// About how many records were not copied yet.
    pub lag: i64,
}

/// The name of a partition's directory.
pub(super) type DirectoryName = (Arc<str>, i32);

/// What startup has found of the record of placements.
#[derive(Clone, Copy)]
pub(super) struct RecordAtStartup {
    pub(super) exists: bool,
    /// It lists the disks as they are.
    pub(super) is_current: bool,
}

/// All disks of a node, as its shards share them.
pub struct Disks {
    /// The directories of `log.dirs` in their order, and then the absent ones.
    pub dirs: Vec<LogDir>,
    pub(super) placements: Placements,
    moves: Mutex<BTreeMap<PartitionId, Move>>,
    /// Directories that are being removed or renamed, with their disks. No replica may get such a name meanwhile.
    busy: Mutex<BTreeMap<(DirectoryName, u16), usize>>,
    /// Limits the copies between disks.
    pub(super) move_rate: RateLimiter,
    pub(super) record_at_startup: RecordAtStartup,
    fatal: FatalHandler,
    /// The locks on the directories.
    _locks: Vec<Box<dyn Any + Send + Sync>>,
}

impl std::fmt::Debug for Disks {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Disks").field("dirs", &self.dirs).finish_non_exhaustive()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reserves the name of a directory on a disk until it is dropped.
pub(super) struct NameReservation(Arc<Disks>, (DirectoryName, u16));

impl Drop for NameReservation {
    fn drop(&mut self) {
        let mut busy = locked(&self.0.busy);
        if let Some(count) = busy.remove(&self.1).filter(|count| *count > 1) {
            busy.insert(self.1.clone(), count - 1);
        }
    }
}

impl Disks {
    pub(super) fn new(
        dirs: Vec<LogDir>,
        placements: Placements,
        locks: Vec<Box<dyn Any + Send + Sync>>,
        record_at_startup: RecordAtStartup,
        fatal: FatalHandler,
    ) -> Arc<Self> {
        Arc::new(Self {
            dirs,
            placements,
            moves: Mutex::default(),
            busy: Mutex::default(),
            move_rate: RateLimiter::default(),
            record_at_startup,
            fatal,
            _locks: locks,
        })
    }

    /// Returns the disk with this index.
    pub fn dir(&self, disk: u16) -> &LogDir {
        &self.dirs[usize::from(disk)]
    }

    /// Returns the disks of `log.dirs`, with their indexes.
    pub fn configured(&self) -> impl Iterator<Item = (u16, &LogDir)> {
        (0..).zip(&self.dirs).filter(|(_, dir)| dir.is_configured())
    }

    /// Returns the disks that are in use, with their indexes.
    pub fn online(&self) -> impl Iterator<Item = (u16, &LogDir)> {
        (0..).zip(&self.dirs).filter(|(_, dir)| dir.is_online())
    }

    /// Returns the index of the disk that holds a replica.
    pub fn disk_of(&self, id: PartitionId) -> Option<u16> {
        self.placements.get(id).map(|placement| placement.disk)
    }

    /// Takes a disk offline, and keeps the calling shard away from it. Ends the process if the node cannot go on without it.
    pub(super) fn fail(&self, rt: &Runtime, disk: u16, reason: ExitReason, why: &str) {
        let dir = self.dir(disk);
        if dir.holds_metadata {
            return (self.fatal)(reason, why);
        }
        rt.fence(&dir.path);
        if dir.failure.set(why.to_owned()).is_ok() {
            tracing::error!("{}", dir.describe(Trouble::Offline));
        }
        if self.online().next().is_none() {
            (self.fatal)(reason, &format!("all log directories are offline: {why}"));
        }
    }

    /// Returns the options of a shard's store on a disk. `on_failure` is called once the disk is offline.
    pub(super) fn store_options(
        self: &Arc<Self>,
        rt: &Runtime,
        disk: u16,
        of_shard: &StoreOptions,
        on_failure: impl Fn() + 'static,
    ) -> StoreOptions {
        let this = Arc::clone(self);
        let rt = rt.clone();
        let dir = self.dir(disk);
        let fatal = move |reason: FatalReason, message: String| {
            this.fail(&rt, disk, reason.into(), &message);
            on_failure();
        };
        StoreOptions {
            data_dir: dir.path.clone(),
            disk: dir.model.clone(),
            shared_cleaner: dir.cleaner.clone(),
            late_deletions: dir.late_deletions.clone(),
            fatal: Rc::new(fatal),
            ..of_shard.clone()
        }
    }

    /// Waits for work on a disk. Returns `None` if the disk goes offline first: the work would never end.
    pub(super) async fn unless_offline<T>(&self, rt: &Runtime, disk: u16, work: impl Future<Output = T>) -> Option<T> {
        let is_offline = async {
            while self.dir(disk).is_online() {
                rt.sleep(LOOK_FOR_FAILURE).await;
            }
        };
        match select(pin!(is_offline), Box::pin(work)).await {
            Either::Left(_) => None,
            Either::Right((output, _)) => Some(output),
        }
    }

    /// Chooses the disk for a new replica, and counts it there at once: other shards choose at the same time.
    pub(super) fn choose(&self, id: PartitionId, name: &DirectoryName, homes: &[u16], now: Monotonic) -> Option<u16> {
        let busy = locked(&self.busy);
        let is_usable = |(disk, dir): &(u16, &LogDir)| {
            dir.trouble(now) != Some(Trouble::Hung) && !busy.contains_key(&(name.clone(), *disk))
        };
        let candidate = |(disk, dir): (u16, &LogDir)| Candidate {
            disk,
            is_home: homes.contains(&disk),
            is_last_resort: dir.is_cordoned() || dir.trouble(now).is_some(),
            free_bytes: dir.space().unwrap_or_default().free_bytes,
            size_bytes: dir.space().unwrap_or_default().size_bytes,
            replicas: dir.replicas(),
            load: dir.load.load(Relaxed),
        };
        let candidates: Vec<Candidate> = self.online().filter(is_usable).map(candidate).collect();
        let requested = self.move_of(id).map(|wish| wish.to).filter(|to| candidates.iter().any(|c| c.disk == *to));
        let disk = requested.or_else(|| choose(&candidates))?;
        self.dir(disk).replicas.fetch_add(1, Relaxed);
        Some(disk)
    }

    /// Undoes the count of [`Self::choose`].
    pub(super) fn uncount(&self, disk: u16) {
        self.dir(disk).replicas.fetch_sub(1, Relaxed);
    }

    /// Makes placements durable, and takes over those that are `still_wanted` then. Returns false if the metadata directory
    /// has no space for them.
    pub(super) async fn record(
        self: &Arc<Self>,
        rt: &Runtime,
        entries: &[(PartitionId, Placement)],
        still_wanted: impl Fn(PartitionId) -> bool,
    ) -> bool {
        let file = match self.placements.write(rt, entries).await {
            Ok(file) => file,
            Err(error) if error.kind == IoErrorKind::StorageFull => return false,
            Err(error) => {
                (self.fatal)(ExitReason::MetadataFailed, &format!("failed to record the disks of replicas: {error}"));
                return false;
            }
        };
        for (id, placement) in entries.iter().filter(|(id, _)| still_wanted(*id)) {
            self.dir(placement.disk).replicas.fetch_add(1, Relaxed);
            self.placements.insert(*id, *placement).into_iter().for_each(|before| self.uncount(before.disk));
            self.end_move(*id, placement.disk);
        }
        if self.placements.covered(file) {
            let this = Arc::clone(self);
            let runtime = rt.clone();
            drop(rt.spawn(TaskGroup::Background, "merge placements", async move {
                if let Err(error) = this.placements.write_all(&runtime).await {
                    tracing::warn!("failed to merge the files that record the disks of replicas: {error}");
                }
            }));
        }
        true
    }

    /// Forgets the disk of a replica that has left the node.
    pub(super) fn forget(&self, id: PartitionId) {
        self.placements.remove(id).into_iter().for_each(|before| self.uncount(before.disk));
        locked(&self.moves).remove(&id);
    }

    pub(super) fn reserve_name(self: &Arc<Self>, name: &DirectoryName, disk: u16) -> NameReservation {
        *locked(&self.busy).entry((name.clone(), disk)).or_default() += 1;
        NameReservation(Arc::clone(self), (name.clone(), disk))
    }

    pub(super) fn is_busy(&self, name: &DirectoryName, disk: u16) -> bool {
        locked(&self.busy).contains_key(&(name.clone(), disk))
    }

    /// Asks for a replica to be on a disk, also one that this node does not have yet. This replaces an earlier request.
    pub fn request_move(&self, id: PartitionId, to: u16) {
        let mut moves = locked(&self.moves);
        // It stays also if the replica is on that disk: a move away from it may be ending just now.
        if moves.get(&id).is_none_or(|wish| wish.to != to) {
            moves.insert(id, Move { to, copied_bytes: 0, lag: 0 });
        }
    }

    /// Returns the request for a replica.
    pub fn move_of(&self, id: PartitionId) -> Option<Move> {
        locked(&self.moves).get(&id).copied()
    }

    /// Returns all requests.
    pub fn moves(&self) -> Vec<(PartitionId, Move)> {
        locked(&self.moves).iter().map(|(id, wish)| (*id, *wish)).collect()
    }

    pub(super) fn has_moves(&self) -> bool {
        !locked(&self.moves).is_empty()
    }

    pub(super) fn note_progress(&self, id: PartitionId, progress: Move) {
        locked(&self.moves).get_mut(&id).filter(|wish| wish.to == progress.to).into_iter().for_each(|w| *w = progress);
    }

    /// Drops the request for a replica, if it is for this disk.
    pub(super) fn end_move(&self, id: PartitionId, to: u16) {
        let mut moves = locked(&self.moves);
        if moves.get(&id).is_some_and(|wish| wish.to == to) {
            moves.remove(&id);
        }
    }

    /// Drops the requests for partitions that do not `exist`.
    pub(super) fn keep_moves(&self, exist: impl Fn(PartitionId) -> bool) {
        locked(&self.moves).retain(|id, _| exist(*id));
    }
}
