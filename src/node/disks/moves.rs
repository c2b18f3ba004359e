//! Moves a replica to another disk of its node while it is in use (KIP-113). It stays on its core and keeps its leader epoch.
//!
//! | step | clients | after a crash |
//! | --- | --- | --- |
//! | 1. Copy the flushed bytes, throttled, until few are missing. | notice nothing | the move begins again |
//! | 2. Queue new appends at the destination; wait until the earlier ones are replicated. | appends wait | the same |
//! | 3. The source flushes and gives up the partition. Copy the rest. | reads wait, too | the same |
//! | 4. Record the new placement. | | startup completes the move |
//! | 5. Rename the copy, and load it. | go on | the same |
//! | 6. Remove the old directory. | | the same |
//!
//! If a step before 4 fails, the source goes on with the partition, and the queued appends get a retriable error.

use super::copy::{Copier, FutureReplica, Pace, remove_directory, set_stray_aside};
use super::move_progress::{MoveProgress, Obstacle};
use super::node_disks::{Move, NameReservation};
use super::shard_disks::{ShardDisks, Switch};
use coreline_cluster::disks::placement_file::Placement;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::{IoError, IoErrorKind, IoResult, TaskGroup, within};
use coreline_store::{Departed, LogStore, PartitionSpec, Patience, ReadError, StoreError, Trouble};
use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The switch begins when no more flushed bytes than this are missing. Clients wait while they are copied.
const MISSING_BYTES_MAX: u64 = 4 << 20;
/// How long appends are held for the other replicas to confirm the earlier ones, and how often that is checked.
const REPLICATED_WITHIN: Duration = Duration::from_millis(500);
const LOOK_AGAIN: Duration = Duration::from_millis(1);
/// How long clients wait for the last bytes to be copied.
const COPIED_WITHIN: Duration = Duration::from_secs(5);
/// The pause after an attempt that has failed, and the longest one of the throttle.
const PAUSE: Duration = Duration::from_millis(500);

/// Why an attempt ends without a move.
#[derive(Debug)]
enum MoveError {
    /// The request stays, and the copy begins again if it is still for this shard.
    Later(String),
    /// The request is dropped.
    Failed(String),
}

impl From<ReadError> for MoveError {
    fn from(error: ReadError) -> Self {
        match error.code {
            ErrorCode::KafkaStorageError => Self::Failed(error.message),
            _ => Self::Later(error.message),
        }
    }
}

/// One attempt to move a replica.
struct Attempt<'a> {
    shard: &'a Rc<ShardDisks>,
    id: PartitionId,
    name: String,
    from: u16,
    to: Placement,
    source: &'a Rc<LogStore>,
    destination: &'a Rc<LogStore>,
    future: FutureReplica,
    /// The bytes that were copied, and the size of the log in bytes and in records.
    copied: Cell<u64>,
    size: Cell<(u64, i64)>,
}

impl ShardDisks {
    /// Carries out the requests for partitions of this shard, one after the other.
    pub(super) async fn move_requested(self: &Rc<Self>) {
        let progress = self.progress();
        let mut has_work = false;
        for (id, Move { to, .. }) in self.disks.moves() {
            let Some(from) = self.route(id).filter(|_| !self.is_closed.get()) else { continue };
            let Some(spec) = self.slot(from).store.get().and_then(|store| store.spec(id)) else { continue };
            let name = format!("{}-{}", spec.topic, id.index);
            let dir = &self.disks.dir(to).name;
            if from == to {
                self.disks.end_move(id, to);
                continue;
            }
            has_work = true;
            progress.begins(id, &name, dir);
            if self.disks.is_busy(&Self::name_of(&spec), to) {
                progress.waits_for(Obstacle::Name);
                continue;
            }
            match self.attempt(id, name.clone(), from, to).await {
                Ok(()) => {
                    tracing::info!("moved the replica {name} to {dir}");
                    progress.ends();
                }
                Err(MoveError::Later(why)) => {
                    tracing::debug!("the move of {name} to {dir} is interrupted: {why}");
                    progress.is_interrupted(&why);
                    self.rt.sleep(PAUSE).await;
                }
                Err(MoveError::Failed(why)) => {
                    tracing::warn!("failed to move the replica {name} to {dir}; it stays where it is: {why}");
                    self.disks.end_move(id, to);
                    progress.ends();
                }
            }
        }
        if !has_work {
            progress.is_idle();
        }
    }

    fn progress(&self) -> &MoveProgress {
        self.moves.get().expect("moves begin when the shard serves")
    }

    async fn attempt(self: &Rc<Self>, id: PartitionId, name: String, from: u16, to: u16) -> Result<(), MoveError> {
        let unusable = |disk| MoveError::Failed(format!("{} cannot be used", self.disks.dir(disk).name));
        let destination = self.store_on(to).await.ok_or_else(|| unusable(to))?;
        let source = self.live(from).ok_or_else(|| unusable(from))?;
        let number = self.disks.placements.next_number();
        let future = FutureReplica::new(&self.disks.dir(to).path, id, number);
        let to = Placement { disk: to, number };
        let copied = Cell::default();
        let size = Cell::default();
        let attempt = Attempt { shard: self, id, name, from, to, source, destination, future, copied, size };
        source.pause_compaction(Some(id));
        let moved = attempt.run().await;
        source.pause_compaction(None);
        // After a shutdown, the next startup continues the move.
        if !self.is_closed.get() {
            drop(attempt.on(to.disk, attempt.future.remove(&self.rt)).await);
        }
        moved
    }
}

impl Pace for Attempt<'_> {
    fn chunk_bytes(&self) -> u64 {
        self.shard.disks.move_rate.rate() / 10
    }

    async fn before(&self, bytes: u64) -> IoResult<()> {
        let rt = &self.shard.rt;
        let disks = &self.shard.disks;
        while self.is_wanted() {
            if disks.move_rate.try_book(rt.now().since_start(), bytes) {
                self.copied.set(self.copied.get() + bytes);
                self.note_progress();
                self.shard.progress().copies();
                return Ok(());
            }
            let pause = disks.move_rate.wait(rt.now().since_start());
            rt.sleep(if pause.is_zero() { PAUSE } else { pause.min(PAUSE) }).await;
        }
        Err(IoError::new("copy", std::io::Error::other("the move is cancelled")))
    }
}

impl Attempt<'_> {
    fn is_wanted(&self) -> bool {
        let shard = self.shard;
        let is_requested = shard.disks.move_of(self.id).is_some_and(|wish| wish.to == self.to.disk);
        is_requested && shard.route(self.id) == Some(self.from) && !shard.is_closed.get()
    }

    fn note_progress(&self) {
        let (bytes, records) = self.size.get();
        let copied_bytes = self.copied.get();
        let missing = bytes.saturating_sub(copied_bytes) as f64 / bytes.max(1) as f64;
        let lag = (records as f64 * missing).ceil() as i64;
        self.shard.disks.note_progress(self.id, Move { to: self.to.disk, copied_bytes, lag });
    }

    /// Waits for work on a disk, unless that goes offline.
    async fn on<T>(&self, disk: u16, work: impl Future<Output = T>) -> Result<T, MoveError> {
        Ok(self.shard.slot(disk).alarm.watch(Patience::UntilOffline, Box::pin(work).as_mut()).await?)
    }

    async fn on_both<T>(&self, work: impl Future<Output = T>) -> Result<T, MoveError> {
        self.on(self.from, self.on(self.to.disk, work)).await?
    }

    /// Decides what a failed copy means. The destination goes offline if its device has failed.
    fn stop(&self, error: &IoError) -> MoveError {
        let root = &self.shard.disks.dir(self.to.disk).path;
        if error.kind == IoErrorKind::Device && error.path.as_ref().is_some_and(|path| path.starts_with(root)) {
            self.shard.fail(self.to.disk, &error.to_string());
        }
        match error.kind {
            // The log was truncated meanwhile, or the move was cancelled.
            IoErrorKind::Other if error.cause.raw_os_error().is_none() => MoveError::Later(error.to_string()),
            IoErrorKind::NotFound => MoveError::Later(error.to_string()),
            _ => MoveError::Failed(error.to_string()),
        }
    }

    async fn run(&self) -> Result<(), MoveError> {
        let rt = &self.shard.rt;
        let disks = &self.shard.disks;
        let size = self.on(self.from, self.source.log(self.id).size()).await??;
        let free = disks.dir(self.to.disk).space().unwrap_or_default().free_bytes;
        // A part stays free: on a full disk, all partitions would refuse writes.
        if size > free / 10 * 9 {
            return Err(MoveError::Failed(format!("it has {size} bytes, and {free} are free there")));
        }
        self.on(self.to.disk, self.future.create(rt)).await?.map_err(|error| self.stop(&error))?;
        self.on(self.to.disk, self.destination.prepare_arrival(self.id)).await?;
        let mut copier = Copier::new(rt, disks.dir(self.from).path.join(&self.name), &self.future);
        let mut version = None;
        loop {
            let flushed = self.on(self.from, self.source.flushed_segments(self.id)).await??;
            if !self.is_wanted() || version.is_some_and(|version| version != flushed.version) {
                return Err(MoveError::Later("the log or the request has changed".to_owned()));
            }
            // The first pass is made in any case, so that the throttle holds for small replicas, too.
            let missing_bytes = copier.missing_bytes(&flushed);
            let may_switch = version.replace(flushed.version).is_some() && missing_bytes <= MISSING_BYTES_MAX;
            if may_switch {
                if self.is_ready().await && self.hold_appends().await {
                    return self.switch(copier, flushed.version).await;
                }
                let hung = self.hung_disk().map(|disk| Obstacle::HungDisk(&disks.dir(disk).name));
                self.shard.progress().cannot_switch(hung.unwrap_or(Obstacle::Replicas));
                rt.sleep(PAUSE).await;
            } else {
                self.shard.progress().pass_begins(missing_bytes);
            }
            let ends = self.source.log(self.id).local_end_offsets().unwrap_or_default();
            let bytes = self.source.log(self.id).bytes_from(ends.log_start);
            self.size.set((bytes, ends.log_end.0 - ends.log_start.0));
            self.note_progress();
            self.on_both(copier.catch_up(&flushed, self)).await?.map_err(|error| self.stop(&error))?;
        }
    }

    /// Returns true if a switch would probably be quick. Unlike the switch itself, this test delays nobody.
    async fn is_ready(&self) -> bool {
        let ends = || self.source.log(self.id).local_end_offsets().unwrap_or_default();
        let end = ends().log_end;
        self.soon(|| self.source.may_depart(self.id) || ends().high_watermark >= end).await
            && self.hung_disk().is_none()
    }

    fn hung_disk(&self) -> Option<u16> {
        [self.from, self.to.disk].into_iter().find(|disk| self.shard.slot(*disk).alarm.trouble() == Some(Trouble::Hung))
    }

    async fn soon(&self, holds: impl Fn() -> bool) -> bool {
        let rt = &self.shard.rt;
        let until = rt.now().plus(REPLICATED_WITHIN);
        while !holds() && rt.now() < until {
            rt.sleep(LOOK_AGAIN).await;
        }
        holds()
    }

    /// Step 2. Returns true if the source may give up the partition; it must do that before anything else waits.
    async fn hold_appends(&self) -> bool {
        let spec = self.source.spec(self.id).filter(|_| self.source.log(self.id).is_here() && self.is_wanted());
        let Some(spec) = spec.filter(|_| self.destination.spec(self.id).is_none()) else { return false };
        let _busy = self.reserve_names(&spec);
        self.destination.hold_arrival(spec);
        self.shard.switch.set(Some(Switch { id: self.id, from: self.from, to: self.to.disk }));
        let may_depart =
            self.soon(|| !self.is_switching() || self.source.may_depart(self.id)).await && self.is_switching();
        if !may_depart {
            self.switch_back(None).await;
        }
        may_depart
    }

    /// If the partition is deleted during the switch, no successor gets its name on either disk before the end.
    fn reserve_names(&self, spec: &PartitionSpec) -> [NameReservation; 2] {
        [self.from, self.to.disk].map(|disk| self.shard.disks.reserve_name(&ShardDisks::name_of(spec), disk))
    }

    /// Returns false once the partition is deleted. The deletion leaves the stores to this attempt.
    fn is_switching(&self) -> bool {
        self.shard.switch.get().is_some()
    }

    /// Steps 3 to 6.
    async fn switch(&self, copier: Copier, version: u64) -> Result<(), MoveError> {
        let shard = self.shard;
        let rt = &self.shard.rt;
        let _busy = self.reserve_names(&self.destination.spec(self.id).expect("it is held"));
        shard.routes.borrow_mut().insert(self.id, self.to.disk);
        let departed = match self.on(self.from, self.source.depart(self.id)).await {
            Ok(Ok(departed)) => departed,
            refused => {
                self.switch_back(None).await;
                return Err(match refused? {
                    Err(error @ StoreError::Unsettled(_)) => MoveError::Later(error.to_string()),
                    other => MoveError::Failed(other.err().map(|error| error.to_string()).unwrap_or_default()),
                });
            }
        };
        if departed.version != version {
            self.switch_back(Some(&departed)).await;
            return Err(MoveError::Later("the log has changed".to_owned()));
        }
        self.destination.expect_arrival(&departed);
        // A task of its own: if the clients cannot wait for it, it still must end before another attempt begins.
        let mut finishing = pin!(rt.spawn(TaskGroup::Requests, "finish a copy", self.finish(copier)));
        let finished = within(rt, COPIED_WITHIN, self.on_both(finishing.as_mut())).await;
        let stop = match finished {
            Some(Ok(Ok(()))) if self.record().await => return self.complete(&departed).await,
            Some(Ok(Ok(()))) => MoveError::Later("the placement was not recorded".to_owned()),
            Some(Ok(Err(error))) => self.stop(&error),
            Some(Err(stop)) => stop,
            None => {
                self.switch_back(Some(&departed)).await;
                drop(self.on_both(finishing).await);
                return Err(MoveError::Later("the last bytes took too long".to_owned()));
            }
        };
        self.switch_back(Some(&departed)).await;
        Err(stop)
    }

    fn finish(&self, mut copier: Copier) -> impl Future<Output = IoResult<()>> + 'static {
        let rt = self.shard.rt.clone();
        let destination = Rc::clone(self.destination);
        let name = self.name.clone();
        let root = self.shard.disks.dir(self.to.disk).path.clone();
        async move {
            copier.finish().await?;
            set_stray_aside(&rt, &root, &name).await?;
            let no_space = || IoError::new("write checkpoints", std::io::ErrorKind::StorageFull.into()).on(&root);
            destination.checkpoint_arrival().await.then_some(()).ok_or_else(no_space)
        }
    }

    /// Step 4.
    async fn record(&self) -> bool {
        let shard = self.shard;
        let entry = [(self.id, self.to)];
        let may_record = self.is_switching() && !shard.is_closed.get();
        may_record && shard.disks.record(&shard.rt, &entry, |_| self.is_switching()).await && self.is_switching()
    }

    /// Steps 5 and 6.
    async fn complete(&self, departed: &Departed) -> Result<(), MoveError> {
        let shard = self.shard;
        let rt = &self.shard.rt;
        let root = &shard.disks.dir(self.to.disk).path;
        let target = root.join(&self.name);
        while let Ok(Err(error)) = self.on(self.to.disk, self.future.put_in_place(rt, &target)).await {
            match error.kind {
                IoErrorKind::StorageFull => {
                    shard.progress().waits_for(Obstacle::Space);
                    rt.sleep(PAUSE).await;
                }
                _ => shard.fail(self.to.disk, &error.to_string()),
            }
        }
        let is_online = shard.disks.dir(self.to.disk).is_online();
        if shard.switch.take().is_none() {
            self.destination.cancel_arrival(self.id);
            drop(self.on(self.to.disk, remove_directory(rt, root, &self.name)).await);
        } else if is_online && !shard.is_closed.get() {
            self.destination.complete_arrival(self.id);
            shard.reroute(self.id, self.to.disk);
        }
        shard.changed.notify_all();
        if !is_online {
            // The old directory may be the only copy now. Startup removes it if the destination returns.
            return Ok(());
        }
        // Under its own name, the old directory could become the replica again once the new disk is gone.
        while let Ok(Err(error)) = self.on(self.from, self.source.remove_departed(departed)).await {
            if shard.is_closed.get() {
                break;
            } else if error.is_full() {
                shard.progress().waits_for(Obstacle::Space);
                rt.sleep(PAUSE).await;
            } else {
                shard.fail(self.from, &format!("failed to remove the old directory of {}: {error}", self.name));
            }
        }
        Ok(())
    }

    /// Has the source go on with the partition, or delete it if that was asked for meanwhile.
    async fn switch_back(&self, departed: Option<&Departed>) {
        let spec = self.destination.cancel_arrival(self.id).expect("it is held");
        if self.shard.switch.take().is_none() {
            return match departed {
                Some(departed) => drop(self.on(self.from, self.source.remove_departed(departed)).await),
                None => drop(self.on(self.from, self.source.delete(self.id)).await),
            };
        }
        if let Some(departed) = departed {
            self.source.hold_arrival(spec);
            self.source.expect_arrival(departed);
            if !self.shard.is_closed.get() {
                self.source.complete_arrival(self.id);
            }
        }
        self.shard.reroute(self.id, self.from);
    }
}
