//! Group commit: one task per shard writes everything that waits as one frame, then answers the appends.
//!
//! An idle writer writes a batch at once; while a write is in progress, the next group gathers. A writer that would
//! never be idle [pauses](super::pause). If much data of one partition waits, it is written directly to the segment, in
//! parallel with the journal (see [`super::direct_write`]).

use crate::checkpoints::states::Invalidated;
use crate::commit::Committer;
use crate::commit::fair_share::Share;
use crate::commit::queue::{Control, FLUSHED_PART};
use crate::journal::ring::Live;
use crate::lifecycle::{DISK_FULL_CODE, storage_full};
use crate::partition::{Lane, Partition, Phase, Progress, Submitted, prefetch};
use crate::types::{CommitTimes, FatalReason, Role};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{Entry, FrameBuilder};
use coreline_io::sync::oneshot;
use coreline_io::{IoErrorKind, Monotonic, TaskGroup, WriteSyncError};
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// How often the writer checks whether heavy clients are still held back. Nothing notifies it when light clients have left.
const HELD_BACK_CHECK: Duration = Duration::from_millis(100);
/// While heavy clients wait, light ones leave them this fraction (a quarter) of a group.
const HEAVY_PART: usize = 4;

/// A group commit.
#[derive(Default)]
pub(crate) struct Group {
    frame: FrameBuilder,
    members: Vec<Member>,
    control: Vec<Control>,
    sync: bool,
    /// The share of heavy clients, if it has kept batches out of this group.
    limited_by: Option<Share>,
    /// Times, number and size of its write.
    times: CommitTimes,
}

struct Member {
    partition: Rc<Partition>,
    bytes: usize,
    end: i64,
}

impl Group {
    /// Returns the size of the frame with space for the entry that begins a lap.
    fn frame_len(&self) -> usize {
        self.frame.encoded_len() + coreline_io::BLOCK
    }
}

impl Committer {
    /// Handles a failure to fill the journal with zeros. If the disk has no space for them, the journal does without:
    /// its file then grows with each frame. Any other error is fatal, and so is any error of the sync, which covers
    /// frames, too.
    fn fill_failed(&self, error: &WriteSyncError) {
        match error {
            WriteSyncError::Write(error) if error.kind == IoErrorKind::StorageFull => {
                // It is tried again after each group commit.
                if !self.has_warned_of_fill.replace(true) {
                    tracing::warn!(%error, "failed to preallocate the journal: no disk space");
                }
            }
            WriteSyncError::Write(error) => self.common.lifecycle.die(FatalReason::JournalWrite, error),
            WriteSyncError::Sync(error) => self.common.lifecycle.die(FatalReason::JournalSync, error),
        }
    }

    /// Starts to [preallocate](crate::journal::Journal::preallocate) the journal in the background.
    pub(crate) fn preallocate_journal(self: &Rc<Self>) {
        let this = Rc::clone(self);
        let in_callback = Rc::clone(self);
        drop(self.common.rt.spawn(TaskGroup::Background, "journal preallocation", async move {
            if let Err(error) =
                this.storage.journal.preallocate(&this.common.lifecycle, move |e| in_callback.fill_failed(&e)).await
            {
                this.fill_failed(&error);
            }
        }));
    }

    /// Queues a partition for the journal's writer if it has uncommitted batches.
    pub(crate) fn queue_commit(&self, partition: &Rc<Partition>) {
        let (lane, queue) = match (partition.lane.get(), partition.has_light_batches.get()) {
            (None | Some(Lane::Heavy), true) => (Lane::Light, &self.queue.light),
            (None, false) => (Lane::Heavy, &self.queue.heavy),
            _ => return,
        };
        if partition.with(|log| log.bytes_to_submit() > 0) == Some(true) {
            partition.lane.set(Some(lane));
            queue.borrow_mut().push_back(partition.clone());
            self.queue.wake.notify_all();
        }
    }

    /// Journals a truncation or a new log start offset, and returns once the entry is durable.
    pub(crate) async fn journal_entry(self: &Rc<Self>, entry: Entry) -> Result<(), ErrorCode> {
        match entry {
            Entry::Truncate { .. } => {
                let written = self.try_journal_entry(entry.clone()).await;
                if written.is_ok() || !self.common.lifecycle.disk_is_full() {
                    return written;
                }
                let _alone = self.storage.reserve.spend_half(&self.common.rt, &self.common.lifecycle).await;
                // Another truncation may have spent that half, and left some of it.
                self.try_journal_entry(entry).await
            }
            Entry::LogStart { .. } => self.with_reserve(async || self.try_journal_entry(entry.clone()).await).await,
            _ => unreachable!("{entry:?} is neither a truncation nor a log start offset"),
        }
    }

    /// Journals that the earlier entries of a partition no longer count, and returns once that is durable. Invalidates
    /// its state checkpoint first: if the partition comes back, its files are different.
    pub(crate) async fn journal_deletion(self: &Rc<Self>, partition: PartitionId) -> Result<Invalidated, ErrorCode> {
        self.with_reserve(async || {
            if !self.common.lifecycle.is_open() {
                return Err(ErrorCode::KafkaStorageError);
            }
            let invalidated = match self.storage.states.invalidate_removed(partition).await {
                Ok(invalidated) => invalidated,
                Err(error) => self.storage.states.remove_if_disk_full(&error).await?,
            };
            self.try_journal_entry(Entry::Deleted { partition }).await?;
            self.note_released(partition);
            Ok(invalidated)
        })
        .await
    }

    /// Runs a write that will free disk space. If the disk is full, spends the reserve and tries once more.
    async fn with_reserve<T>(&self, write: impl AsyncFn() -> Result<T, ErrorCode>) -> Result<T, ErrorCode> {
        let times_spent = self.storage.reserve.times_spent();
        let written = write().await;
        if written.is_ok() || !self.common.lifecycle.disk_is_full() {
            return written;
        }
        let _alone = self.storage.reserve.use_alone().await;
        // Another entry may have spent the reserve meanwhile, and left some of it.
        let has_room = self.storage.reserve.times_spent() > times_spent
            || self.storage.reserve.spend_and_renew(&self.common.rt, &self.common.lifecycle).await;
        if has_room { write().await } else { written }
    }

    async fn try_journal_entry(self: &Rc<Self>, entry: Entry) -> Result<(), ErrorCode> {
        if !self.common.lifecycle.is_open() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if let Entry::LogStart { partition, .. } = entry {
            self.queue.starts.borrow_mut().push(partition);
        }
        let (done, receiver) = oneshot();
        self.queue.control.borrow_mut().push_back(Control { entry, done });
        self.hurry_commit();
        self.queue.wake.notify_all();
        // The writer may wait for space that only this entry makes: see `holds_up_flushes`.
        self.storage.journal.changed().notify_all();
        receiver.await.unwrap_or(Err(ErrorCode::KafkaStorageError))
    }

    /// Runs the journal's writer until the store has stopped.
    pub(crate) async fn run(self: Rc<Self>) {
        loop {
            self.wait_for_work().await;
            if !self.common.lifecycle.is_running() {
                return;
            }
            // Waiting for space in the journal counts, too: that is how a hung flush stalls producers.
            let _timed = self.write_times.begin(|| self.common.rt.now().since_start());
            self.sync_if_due().await;
            if !self.has_work() {
                continue;
            }
            self.queue.busy.set(true);
            self.pause_before_commit().await;
            self.wait_for_flush_room().await;
            let mut group = self.take_group();
            let wants_new_lap = self.queue.wants_new_lap.get();
            let begins_lap = wants_new_lap && self.storage.journal.end_lap();
            group.sync |= begins_lap;
            if begins_lap || !group.frame.is_empty() {
                self.commit(group).await;
            }
            if wants_new_lap {
                // Not earlier, or the erasure would ask for another lap while this one begins.
                self.queue.wants_new_lap.set(false);
            }
            self.queue.busy.set(false);
            self.last_commit.set(Some(self.common.rt.now()));
            self.common.lifecycle.progressed();
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        let queue = &self.queue;
        !queue.light.borrow().is_empty()
            || !queue.control.borrow().is_empty()
            || !queue.joined.is_empty()
            || queue.wants_new_lap.get()
            || queue.notes_are_due.get()
            || !queue.heavy.borrow().is_empty() && !self.holds_back_heavy()
    }

    async fn wait_for_work(&self) {
        while !self.has_work() && self.common.lifecycle.is_running() {
            let woken = self.queue.wake.notified();
            let is_held_back = !self.queue.heavy.borrow().is_empty();
            let Some(due) = self.queue.sync_due.get().or(is_held_back.then_some(Monotonic { nanos: u64::MAX })) else {
                woken.await;
                continue;
            };
            let now = self.common.rt.now();
            if due <= now {
                return;
            }
            if is_held_back {
                let progress = self.common.lifecycle.next_progress();
                self.storage.flush_queue.start_pass(|last| self.storage.journal.oldest_live_after(last));
                let timer = self.common.rt.sleep(due.since(now).min(HELD_BACK_CHECK));
                select(select(pin!(woken), pin!(progress)), pin!(timer)).await;
                continue;
            }
            let timer = self.common.rt.sleep(due.since(now));
            if let Either::Right(_) = select(pin!(woken), pin!(timer)).await {
                return;
            }
        }
    }

    fn lacks_flush_room(&self) -> bool {
        self.storage.journal.pending().unflushed() > self.common.options.unflushed_bytes_max
    }

    /// Back-pressure: waits while too many acknowledged bytes are not in segments.
    async fn wait_for_flush_room(&self) {
        while self.lacks_flush_room()
            && self.common.lifecycle.is_running()
            && !self.common.lifecycle.disk_is_full()
            && !self.holds_up_flushes(&[])
        {
            let changed = self.storage.journal.changed().notified();
            let progress = self.common.lifecycle.next_progress();
            self.storage.flush_queue.start_pass(|last| self.storage.journal.live_after(last));
            select(pin!(changed), pin!(progress)).await;
        }
    }

    /// Takes what waits: small amounts of a partition go into the group's frame, large ones directly to the segment.
    fn take_group(self: &Rc<Self>) -> Group {
        let frame = FrameBuilder::reusing(self.queue.frame_memory.take());
        let frame = frame.after_unsynced(self.storage.journal.unsynced_frames());
        let mut group = Group { frame, ..Group::default() };
        // On a full disk, entries that may free space get a frame of their own, because a small frame may still find
        // space. And no records pass the back-pressure together with an entry.
        let alone = (self.common.lifecycle.disk_is_full() || self.lacks_flush_room())
            && !self.queue.control.borrow().is_empty();
        if !alone {
            self.take_joined(&mut group);
            self.take_waiting(&mut group);
        }
        if self.queue.light.borrow().is_empty() && self.queue.heavy.borrow().is_empty() {
            self.queue.pace.borrow_mut().all_taken();
        }
        let mut control = self.queue.control.borrow_mut();
        let notes_are_due = self.queue.notes_are_due.take();
        if !group.frame.is_empty() || !control.is_empty() || notes_are_due {
            let now = |id| self.common.partitions.get(id)?.with(|log| (log.synced_end(), log.mark()));
            self.storage.journal.encode_flushed(
                &mut group.frame,
                self.common.options.group_bytes_max / FLUSHED_PART,
                now,
            );
        }
        if notes_are_due && !group.frame.is_empty() {
            // No append waits for a sync that it does not need.
            group.sync |= group.members.is_empty();
            self.queue.notes_are_due.set(self.storage.journal.has_flushed());
        }
        for control in control.drain(..) {
            if let Entry::Truncate { partition, .. } | Entry::Deleted { partition } = &control.entry {
                // The offset is from before the truncation or deletion.
                self.storage.journal.forget_flushed(*partition);
            }
            group.frame.push(&control.entry);
            group.control.push(control);
            group.sync = true;
        }
        group
    }

    /// Takes partitions from the queues until the group is full: first those of light clients.
    fn take_waiting(self: &Rc<Self>, group: &mut Group) {
        let full = self.common.options.group_bytes_max;
        if self.queue.heavy.borrow().is_empty() {
            return self.take_lane(group, Lane::Light, full);
        }
        // Light clients leave some room: together they may be heavy, too, and must not starve the others.
        self.take_lane(group, Lane::Light, full - full / HEAVY_PART);
        if !self.holds_back_heavy() {
            let share = self.share();
            let room = share.map_or(full, Share::group_bytes);
            self.take_lane(group, Lane::Heavy, full.min(group.frame.bytes() + room));
            group.limited_by = share.filter(|_| !self.queue.heavy.borrow().is_empty());
        }
    }

    /// Takes partitions from one queue until the group has `bytes_max`.
    fn take_lane(self: &Rc<Self>, group: &mut Group, lane: Lane, bytes_max: usize) {
        let mut taken = 0;
        while group.frame.bytes() < bytes_max
            && let Some(partition) = self.next_to_commit(lane, taken)
        {
            taken += 1;
            if partition.lane.get() != Some(lane) {
                continue;
            }
            partition.lane.set(None);
            let waiting = partition.with(|log| (log.bytes_to_submit(), log.needs_direct_write()));
            let Some((waiting, direct)) = waiting.filter(|w| w.0 > 0) else { continue };
            let is_alone = || taken == 1 && group.frame.is_empty() && !self.has_work();
            if self.is_better_direct(&partition, waiting, is_alone) {
                self.queue_direct(partition);
            } else if direct {
                self.start_direct(partition, None);
            } else {
                self.add_member(group, partition, i64::MAX);
            }
        }
    }

    /// Takes the next partition from a queue, after `taken` others for the same group.
    fn next_to_commit(&self, lane: Lane, taken: usize) -> Option<Rc<Partition>> {
        let mut queue = if lane == Lane::Light { &self.queue.light } else { &self.queue.heavy }.borrow_mut();
        if prefetch::is_due(taken, queue.len()) {
            prefetch::first_of(queue.iter().map(Rc::as_ref));
        }
        queue.pop_front()
    }

    /// Adds a partition's waiting batches below `limit` to a group.
    pub(super) fn add_member(&self, group: &mut Group, partition: Rc<Partition>, limit: i64) {
        let taken = partition.with(|log| {
            let Submitted { base, end, range, bytes } = log.submit_to_journal(limit);
            group.frame.batches(partition.id, Offset(base), bytes, |pieces| {
                log.bytes_of(range, |piece| pieces.put(piece));
            });
            group.sync |= log.needs_sync(&partition.spec.borrow(), end);
            (bytes, end)
        });
        let Some((bytes, end)) = taken else { return };
        partition.has_light_batches.set(false);
        group.members.push(Member { partition, bytes, end });
    }

    async fn commit(self: &Rc<Self>, group: Group) {
        if let Err(error) = self.make_room(&group).await {
            return self.group_failed(group, error);
        }
        let Group { mut frame, members, control, sync, limited_by, .. } = group;
        if self.storage.journal.at_start() {
            frame.push(&self.storage.journal.start_of_lap());
            self.storage.journal.plan_recovery();
        }
        let (lap, sequence) = self.storage.journal.next_frame();
        let frame = frame.finish(lap, sequence);
        let began = self.common.rt.now();
        let len = frame.bytes.len() as u64;
        let heavy_write = limited_by.map(|share| self.begin_heavy_write(share, frame.bytes.len(), true));
        let written = self.storage.flush_queue.write_frame(&frame.bytes, sync).await;
        self.queue.recycle(frame);
        let times = CommitTimes {
            began,
            done: self.common.rt.now(),
            group: Some(self.common.counters.stats().groups + 1),
            partitions: members.len() as u32,
            bytes: len,
            ..CommitTimes::default()
        };
        if let Some(heavy_write) = heavy_write.filter(|_| sync && written.is_ok()) {
            heavy_write.synced(times.began, times.done);
        }
        let group = Group { frame: FrameBuilder::default(), members, control, sync, limited_by, times };
        if let Err(error) = written {
            return self.group_failed(group, error);
        }
        self.common.counters.count(|s| {
            s.groups += 1;
            s.journal_bytes += len;
        });
        self.common.counters.count_commit(times.done.nanos.saturating_sub(times.began.nanos));
        self.common.budget.committed(times.began, times.done);
        self.note_commit_time(times.began, times.done);
        self.common.lifecycle.disk_has_space();
        self.group_done(group);
        let this = self.clone();
        self.storage.journal.fill_ahead(move |error| this.fill_failed(&error));
    }

    /// Waits until the ring has space for a group. On a full disk, the ring grows for a group without records, because
    /// such a group may free space. Otherwise it grows while the flush of many partitions gets on, unless a restart
    /// would take too long then. It always grows for an entry that holds up flushes.
    async fn make_room(self: &Rc<Self>, group: &Group) -> Result<(), WriteSyncError> {
        loop {
            let changed = self.storage.journal.changed().notified();
            let may_grow = if self.common.lifecycle.disk_is_full() {
                group.members.is_empty()
            } else {
                self.storage.journal.has_earned_file() && !self.storage.journal.is_too_long()
            };
            if self
                .storage
                .journal
                .make_room(group.frame_len(), may_grow || self.holds_up_flushes(&group.control))
                .await?
            {
                return Ok(());
            }
            if self.common.lifecycle.disk_is_full() {
                // Segments cannot grow, so no lap can be freed. Refuse the group instead of waiting until somebody
                // frees space.
                return Err(WriteSyncError::Write(storage_full()));
            }
            if !self.common.lifecycle.is_running() {
                std::future::pending::<()>().await;
            }
            self.storage.flush_queue.start_pass(|last| self.storage.journal.oldest_live_after(last));
            let progress = self.common.lifecycle.next_progress();
            select(pin!(changed), pin!(progress)).await;
        }
    }

    /// Returns true if flushes may wait for one of the entries that are `taken` or queued, so that the writer must not wait for them.
    fn holds_up_flushes(&self, taken: &[Control]) -> bool {
        let is_held = |partition: Rc<Partition>| {
            partition.with(|log| log.is_held()) == Some(true)
                || partition.with_phase(|phase| matches!(phase, Phase::Loading(_)))
        };
        taken.iter().chain(self.queue.control.borrow().iter()).any(|control| match control.entry {
            // Until it is journaled, the removed batches keep their laps in use, and no flush can free these.
            Entry::Truncate { .. } => true,
            // A round of flushes may wait for a log that is being emptied, and no other round begins meanwhile.
            Entry::LogStart { partition, .. } | Entry::Deleted { partition } => {
                self.common.partitions.get(partition).is_some_and(is_held)
            }
            _ => false,
        })
    }

    /// Refuses a group for which the disk has no space. Any other failure ends the process, and so does any failed
    /// sync: earlier groups may be lost, too.
    fn group_failed(self: &Rc<Self>, group: Group, error: WriteSyncError) {
        let error = match error {
            WriteSyncError::Write(error) if error.kind == IoErrorKind::StorageFull => error,
            WriteSyncError::Write(error) => return self.common.lifecycle.die(FatalReason::JournalWrite, &error),
            WriteSyncError::Sync(error) => return self.common.lifecycle.die(FatalReason::JournalSync, &error),
        };
        self.common.lifecycle.space_ran_out("journal", &error);
        for member in group.members {
            member.partition.with(|log| log.undo_uncommitted(DISK_FULL_CODE, &error.to_string()));
            member.partition.changed.notify_all();
        }
        self.refuse_joined(&error);
        for control in group.control {
            self.start_is_settled(&control.entry);
            control.done.send(Err(ErrorCode::KafkaStorageError));
        }
    }

    fn group_done(self: &Rc<Self>, group: Group) {
        assert!(group.sync || group.control.is_empty(), "a truncation or deletion is durable before it is answered");
        let now = group.times.done;
        for (done, &Member { ref partition, bytes, end }) in group.members.iter().enumerate() {
            if prefetch::is_due(done, group.members.len() - done) {
                prefetch::first_of(group.members[done..].iter().map(|member| &*member.partition));
            }
            self.storage.journal.note(partition.id, Live { end, log_start: false });
            self.storage.journal.pending().add_unflushed(bytes);
            let progress = partition.with(|log| {
                let progress = log.journal_done(bytes, group.sync, group.times);
                let is_large = log.journaled_bytes() >= partition.flush_share(self.common.options.flush_bytes);
                (progress, is_large || log.snapshots.need_flush())
            });
            let Some((progress, flush)) = progress else { continue };
            if flush {
                self.storage.flush_queue.push(partition);
            }
            if !group.sync {
                self.note_journal_unsynced(partition, bytes, now);
            }
            self.report(partition, &progress);
            partition.changed.notify_all();
            self.queue_commit(partition);
        }
        if group.sync {
            self.all_synced();
        }
        for control in group.control {
            self.note_control(&control.entry);
            self.start_is_settled(&control.entry);
            control.done.send(Ok(()));
        }
        self.arm_age_flush();
        if self.storage.journal.pending().unflushed() > self.common.options.unflushed_bytes_max / 2
            || self.storage.journal.is_short()
            || self.storage.journal.is_long()
        {
            self.storage.flush_queue.start_pass(|last| self.storage.journal.oldest_live_after(last));
        }
    }

    fn note_control(&self, entry: &Entry) {
        match entry {
            Entry::LogStart { partition, start } => {
                // Skip partitions that have left: nobody would flush them, and the lap would never be freed.
                let Some(found) = self.common.partitions.get(*partition) else { return };
                self.storage.journal.note(*partition, Live { end: 0, log_start: true });
                // Move the start in the same call: otherwise a flush that ends now could release the lap before the new
                // start is in its file.
                let ends = found.with(|log| {
                    log.move_start(start.0);
                    log.ends()
                });
                let is_leader = found.spec.borrow().role == Role::Leader;
                if let Some(ends) = ends.filter(|_| is_leader) {
                    // The followers move their starts, too.
                    self.hooks.high_watermark_moved(*partition, ends);
                }
            }
            Entry::Truncate { partition, to } => self.storage.journal.cut(*partition, to.0),
            _ => {}
        }
    }

    /// Records that a move of a log start was journaled or refused. A hand-over of the partition waits for this.
    fn start_is_settled(&self, entry: &Entry) {
        let Entry::LogStart { partition, .. } = entry else { return };
        let mut starts = self.queue.starts.borrow_mut();
        if let Some(at) = starts.iter().position(|id| id == partition) {
            starts.swap_remove(at);
        }
        drop(starts);
        if let Some(partition) = self.common.partitions.get(*partition) {
            partition.changed.notify_all();
        }
    }

    /// Calls the hooks for a new committed end of a leader, a new high watermark, and committed markers. Tells the
    /// cleaner about new work.
    pub(crate) fn report(&self, partition: &Partition, progress: &Progress) {
        if let Some(end) = progress.committed {
            // This hook may move the high watermark, so it comes first: the others then see the newest offsets.
            self.hooks.leader_committed(partition.id, Offset(end));
        }
        if progress.high_watermark.is_some()
            && let Some(ends) = partition.with(|log| log.ends())
        {
            self.hooks.high_watermark_moved(partition.id, ends);
        }
        if progress.is_compactable && partition.spec.borrow().config.compacted {
            // The cleaner need not wait until a full segment is flushed.
            self.storage.cleaner_queue.mark(partition.id);
        }
        for marker in &progress.markers {
            self.hooks.marker_committed(marker);
        }
    }

    /// Records that the records below `to` are committed on all in-sync replicas.
    pub(crate) fn replicated_to(&self, partition: &Partition, to: i64) {
        let now = self.common.rt.now();
        let progress = partition.with(|log| log.replicated_to(to, now)).unwrap_or_default();
        if progress.high_watermark.is_some() {
            self.storage.high_watermarks.note_change();
            self.report(partition, &progress);
        }
    }
}
