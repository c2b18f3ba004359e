//! Group commit: one task per shard writes everything that waits as one frame, then answers the appends.
//!
//! An idle writer writes a batch at once; while a write is in progress, the next group gathers. A writer that would never
//! be idle [pauses](super::commit_pause). If much data of one partition waits, it is written directly to the segment, in
//! parallel with the journal (see [`super::direct_write`]).

use super::commit_queue::{Control, FLUSHED_PART};
use super::files::Live;
use crate::LogStore;
use crate::disk_full::{DISK_FULL_CODE, storage_full};
use crate::partition::{Partition, Progress, Submitted, prefetch};
use crate::types::{CommitTimes, FatalReason, Role};
use coreline_io::sync::oneshot;
use coreline_io::{IoErrorKind, Runtime, WriteSyncError};
use coreline_pure::error_code::ErrorCode;
use coreline_pure::ids::Offset;
use coreline_pure::log::journal::{Entry, FrameBuilder};
use futures_util::future::{Either, select};
use std::pin::pin;
use std::rc::Rc;

/// A group commit.
#[derive(Default)]
pub(crate) struct Group {
    frame: FrameBuilder,
    members: Vec<Member>,
    control: Vec<Control>,
    sync: bool,
    /// Times, number and size of its write.
    times: CommitTimes,
}

struct Member {
    partition: Rc<Partition>,
    bytes: usize,
    end: i64,
}

impl<R: Runtime> LogStore<R> {
    /// Queues a partition for the journal's writer if it has uncommitted batches.
    pub(crate) fn queue_commit(&self, partition: &Rc<Partition>) {
        let ready = partition.with(|log| log.bytes_to_submit() > 0);
        if ready == Some(true) && !partition.commit_queued.replace(true) {
            self.commits.partitions.borrow_mut().push_back(partition.clone());
            self.commits.wake.notify_all();
        }
    }

    /// Journals an entry and returns once it is durable. On a full disk, the entry of a deletion or of a move of the
    /// log start may use the disk reserve.
    pub(crate) async fn journal_entry(self: &Rc<Self>, entry: Entry) -> Result<(), ErrorCode> {
        let makes_room = matches!(entry, Entry::Deleted { .. } | Entry::LogStart { .. });
        let times_spent = self.reserve.times_spent();
        let journaled = self.try_journal_entry(entry.clone()).await;
        if journaled.is_ok() || !makes_room || !self.lifecycle.disk_is_full() {
            return journaled;
        }
        let _alone = self.reserve.use_alone().await;
        // Another entry may have spent the reserve meanwhile, and left some of it.
        let has_room = self.reserve.times_spent() > times_spent || self.spend_reserve().await;
        if has_room { self.try_journal_entry(entry).await } else { journaled }
    }

    async fn try_journal_entry(self: &Rc<Self>, entry: Entry) -> Result<(), ErrorCode> {
        if !self.lifecycle.is_open() {
            return Err(ErrorCode::KafkaStorageError);
        }
        if let Entry::Deleted { partition } = entry {
            if let Err(error) = self.state_ends(partition).await {
                self.states_end_without_room(&error).await?;
            }
            if !self.lifecycle.is_open() {
                return Err(ErrorCode::KafkaStorageError);
            }
        }
        if let Entry::LogStart { partition, .. } = entry {
            self.commits.starts.borrow_mut().push(partition);
        }
        let (done, receiver) = oneshot();
        self.commits.control.borrow_mut().push_back(Control { entry, done });
        self.hurry_commit();
        self.commits.wake.notify_all();
        // The writer may wait for room that only this entry makes: see `truncates`.
        self.journal.changed.notify_all();
        receiver.await.unwrap_or(Err(ErrorCode::KafkaStorageError))
    }

    /// Runs the journal's writer until the store has stopped.
    pub(crate) async fn run_writer(self: Rc<Self>) {
        loop {
            self.wait_for_work().await;
            if !self.lifecycle.is_running() {
                return;
            }
            // Waiting for space in the journal counts, too: that is how a hung flush stalls producers.
            let _timed = self.write_times.begin(|| self.rt.now().since_start());
            self.sync_if_due().await;
            if !self.has_work() {
                continue;
            }
            self.commits.busy.set(true);
            self.pause_before_commit().await;
            self.wait_for_flush_room().await;
            let group = self.take_group();
            if !group.frame.is_empty() {
                self.commit(group).await;
            }
            self.commits.busy.set(false);
            self.shared_reads.journal_used(self.rt.now());
            self.lifecycle.progressed();
        }
    }

    pub(crate) fn has_work(&self) -> bool {
        let writer = &self.commits;
        !writer.partitions.borrow().is_empty() || !writer.control.borrow().is_empty() || !writer.joined.is_empty()
    }

    async fn wait_for_work(&self) {
        while !self.has_work() && self.lifecycle.is_running() {
            let woken = self.commits.wake.notified();
            let Some(due) = self.commits.sync_due.get() else {
                woken.await;
                continue;
            };
            let now = self.rt.now();
            if due <= now {
                return;
            }
            let timer = self.rt.sleep(due.since(now));
            if let Either::Right(_) = select(pin!(woken), pin!(timer)).await {
                return;
            }
        }
    }

    /// Back-pressure: waits while too many acknowledged bytes are not in segments.
    async fn wait_for_flush_room(&self) {
        let max = self.options.unflushed_bytes_max;
        while self.pending.unflushed() > max && self.lifecycle.is_running() && !self.lifecycle.disk_is_full() {
            let progress = self.lifecycle.next_progress();
            self.start_flush_pass(|last| self.journal.live_after(last));
            progress.await;
        }
    }

    /// Takes what waits: small amounts of a partition go into the group's frame, large ones directly to the segment.
    fn take_group(self: &Rc<Self>) -> Group {
        let frame = FrameBuilder::reusing(self.commits.frame_memory.take());
        let frame = frame.after_unsynced(self.journal.unsynced_frames());
        let mut group = Group { frame, ..Group::default() };
        // On a full disk, entries that may free space get a frame of their own, because a small frame may still find
        // room.
        let alone = self.lifecycle.disk_is_full() && !self.commits.control.borrow().is_empty();
        if !alone {
            self.take_joined(&mut group);
        }
        let mut taken = 0;
        while !alone && group.frame.bytes() < self.options.group_bytes_max {
            let Some(partition) = self.next_to_commit(taken) else { break };
            taken += 1;
            partition.commit_queued.set(false);
            let waiting = partition.with(|log| (log.bytes_to_submit(), log.needs_direct_write()));
            let Some((waiting, direct)) = waiting.filter(|w| w.0 > 0) else { continue };
            let is_alone = || taken == 1 && group.frame.is_empty() && !self.has_work();
            if direct || self.is_better_direct(&partition, waiting, is_alone) {
                self.start_direct(partition);
            } else {
                self.add_member(&mut group, partition, i64::MAX);
            }
        }
        if self.commits.partitions.borrow().is_empty() {
            self.commits.pace.borrow_mut().all_taken();
        }
        let mut control = self.commits.control.borrow_mut();
        if !group.frame.is_empty() || !control.is_empty() {
            let now = |id| self.resident(id)?.with(|log| (log.synced_end(), log.mark()));
            self.commits.tell_flushed(&mut group.frame, self.options.group_bytes_max / FLUSHED_PART, now);
        }
        for control in control.drain(..) {
            if let Entry::Truncate { partition, .. } | Entry::Deleted { partition } = &control.entry {
                // The offset is from before the truncation or deletion.
                self.commits.flushed.borrow_mut().remove(partition);
            }
            group.frame.push(&control.entry);
            group.control.push(control);
            group.sync = true;
        }
        group
    }

    /// Takes the next partition from the queue, after `taken` others for the same group.
    fn next_to_commit(&self, taken: usize) -> Option<Rc<Partition>> {
        let mut queue = self.commits.partitions.borrow_mut();
        if prefetch::is_due(taken, queue.len()) {
            prefetch::first_of(queue.iter().map(Rc::as_ref));
        }
        queue.pop_front()
    }

    /// Adds a partition's waiting batches below `limit` to a group.
    pub(crate) fn add_member(&self, group: &mut Group, partition: Rc<Partition>, limit: i64) {
        let taken = partition.with(|log| {
            let Submitted { base, end, range, bytes } = log.submit_to_journal(limit);
            group.frame.batches(partition.id, Offset(base), bytes, |pieces| {
                log.bytes_of(range, |piece| pieces.put(piece));
            });
            group.sync |= log.needs_sync(&partition.spec.borrow(), end);
            (bytes, end)
        });
        let Some((bytes, end)) = taken else { return };
        group.members.push(Member { partition, bytes, end });
    }

    async fn commit(self: &Rc<Self>, group: Group) {
        if let Err(error) = self.make_room(&group).await {
            return self.group_failed(group, error);
        }
        let Group { mut frame, members, control, sync, .. } = group;
        if self.journal.at_start() {
            frame.push(&self.journal.start_of_lap());
            self.plan_recovery();
        }
        let (lap, sequence) = self.journal.next_frame();
        let frame = frame.finish(lap, sequence);
        let (began, len) = (self.rt.now(), frame.bytes.len() as u64);
        let written = self.write_frame(&frame.bytes, sync).await;
        self.commits.keep(frame);
        let times = CommitTimes {
            began,
            done: self.rt.now(),
            group: Some(self.counters.stats().groups + 1),
            partitions: members.len() as u32,
            bytes: len,
            ..CommitTimes::default()
        };
        let group = Group { frame: FrameBuilder::default(), members, control, sync, times };
        if let Err(error) = written {
            return self.group_failed(group, error);
        }
        self.counters.count(|s| {
            s.groups += 1;
            s.journal_bytes += len;
        });
        self.counters.count_commit(times.done.nanos.saturating_sub(times.began.nanos));
        self.note_commit_time(times.began, times.done);
        self.lifecycle.disk_has_room();
        self.group_done(group);
        let store = self.clone();
        self.journal.fill_ahead(move |error| store.fill_failed(&error));
    }

    /// Waits until the ring has room for a group. On a full disk, the ring grows for a group without records, because
    /// such a group may free space. Otherwise it grows while the flush of many partitions gets on, unless a start would
    /// take too long then. It always grows for a truncation.
    async fn make_room(self: &Rc<Self>, group: &Group) -> Result<(), WriteSyncError> {
        loop {
            let changed = self.journal.changed.notified();
            let may_grow = if self.lifecycle.disk_is_full() {
                group.members.is_empty()
            } else {
                self.journal.has_earned_file() && !self.journal_is_too_long()
            };
            if self.journal.make_room(group.frame_len(), may_grow || self.truncates(group)).await? {
                return Ok(());
            }
            if self.lifecycle.disk_is_full() {
                // Segments cannot grow, so no lap can be freed. Refuse the group instead of waiting until somebody
                // frees space.
                return Err(WriteSyncError::Write(storage_full()));
            }
            if !self.lifecycle.is_running() {
                std::future::pending::<()>().await;
            }
            self.start_flush_pass(|last| self.journal.oldest_live_after(last));
            let progress = self.lifecycle.next_progress();
            select(pin!(changed), pin!(progress)).await;
        }
    }

    /// Returns true if a truncation is in the group, or waits for the next one. Until it is journaled, the removed
    /// batches keep their laps in use. No flush can free these, so the writer must not wait for them.
    fn truncates(&self, group: &Group) -> bool {
        let is_truncation = |control: &Control| matches!(control.entry, Entry::Truncate { .. });
        group.control.iter().any(is_truncation) || self.commits.control.borrow().iter().any(is_truncation)
    }

    /// Refuses a group for which the disk has no room. Any other failure ends the process, and so does any failed sync:
    /// earlier groups may be lost, too.
    fn group_failed(self: &Rc<Self>, group: Group, error: WriteSyncError) {
        let error = match error {
            WriteSyncError::Write(error) if error.kind == IoErrorKind::StorageFull => error,
            WriteSyncError::Write(error) => return self.die(FatalReason::JournalWrite, &error),
            WriteSyncError::Sync(error) => return self.die(FatalReason::JournalSync, &error),
        };
        self.space_ran_out("journal", &error);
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
        let now = group.times.done;
        for (done, &Member { ref partition, bytes, end }) in group.members.iter().enumerate() {
            if prefetch::is_due(done, group.members.len() - done) {
                prefetch::first_of(group.members[done..].iter().map(|member| &*member.partition));
            }
            self.journal.note(partition.id, Live { end, log_start: false });
            self.pending.add_unflushed(bytes);
            let progress = partition.with(|log| {
                let progress = log.journal_done(bytes, group.sync, group.times);
                (progress, log.journaled_bytes() >= partition.flush_share(self.options.flush_bytes))
            });
            let Some((progress, flush)) = progress else { continue };
            if flush {
                self.queue_flush(partition);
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
        if self.pending.unflushed() > self.options.unflushed_bytes_max / 2
            || self.journal.is_short()
            || self.journal_is_long()
        {
            self.start_flush_pass(|last| self.journal.oldest_live_after(last));
        }
    }

    fn note_control(&self, entry: &Entry) {
        match entry {
            Entry::LogStart { partition, start } => {
                // Skip partitions that have left: nobody would flush them, and the lap would never be freed.
                let Some(found) = self.resident(*partition) else { return };
                self.journal.note(*partition, Live { end: 0, log_start: true });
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
            Entry::Truncate { partition, to } => self.journal.cut(*partition, to.0),
            _ => {}
        }
    }

    /// Notes that a move of a log start was journaled or refused. A hand-over of the partition waits for this.
    fn start_is_settled(&self, entry: &Entry) {
        let Entry::LogStart { partition, .. } = entry else { return };
        let mut starts = self.commits.starts.borrow_mut();
        if let Some(at) = starts.iter().position(|id| id == partition) {
            starts.swap_remove(at);
        }
        drop(starts);
        if let Some(partition) = self.resident(*partition) {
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
            self.cleaner.mark(partition.id);
        }
        for marker in &progress.markers {
            self.hooks.marker_committed(marker);
        }
    }
}

impl Group {
    /// Returns the size of the frame with room for the entry that begins a lap.
    fn frame_len(&self) -> usize {
        self.frame.encoded_len() + coreline_io::BLOCK
    }
}
