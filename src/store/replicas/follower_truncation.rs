//! Finds where the log of a follower parts from that of its leader, and removes what the leader does not have (KIP-101,
//! KIP-595).
//!
//! ```text
//! leader     epoch 1: 0..=49   epoch 4: 50..=79
//! follower   epoch 1: 0..=59   epoch 2: 60..=64     its end: 65, in epoch 2
//!
//! the leader's newest epoch up to 2 is 1, which ends at 50: the follower truncates to min(60, 50)
//! ```
//! Each record has the epoch of the leader that wrote it, and an epoch has one leader. So two logs with the same last
//! epoch are the same up to the end of the shorter one.

use crate::lifecycle::RETRY_AFTER;
use crate::partition::{Log, Partition};
use crate::reads::read::{check_epoch, with_ends};
use crate::replicas::corruption_found_by_reads::UNREADABLE;
use crate::replicas::follower_append::last_epoch;
use crate::replicas::{CheckRole, Diverged, Replicas, check_follows};
use crate::types::{EndOffsets, ReadError, Role, not_leader, read_failed};
use coreline_cluster::replication::truncation_refusal::PlannedTruncation;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset, PartitionId};
use coreline_formats::log::journal::Entry;
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_io::TaskGroup;
use std::rc::Rc;

/// How to truncate a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cut {
    /// It has nothing to remove.
    Nothing,
    /// It was truncated in memory: no segment had the batches from this offset on.
    Done(i64),
    /// Remove the batches from this offset on, also from segments.
    Files(i64),
    /// Both logs have nothing in common.
    All,
}

impl Replicas {
    /// See [`crate::PartitionLog::committed_end`].
    pub(crate) async fn committed_end(self: &Rc<Self>, id: PartitionId) -> Result<(Offset, LeaderEpoch), ReadError> {
        let partition = self.loader.loaded(id).await?;
        // The replica may have been here before. Nothing is fetched until this is noted.
        if !self.storage.lists.write_if_reset(id).await {
            let message = "failed to record that the replica was recreated";
            return Err(ReadError::new(ErrorCode::KafkaStorageError, message));
        }
        loop {
            let turn = self.common.turns.turn(id).await;
            self.loader.load(&partition).await?;
            if self.storage.damage.is_given_up(id) {
                // It is about to be reset, and a leader that knows its end could take it for in sync.
                return Err(ReadError::new(ErrorCode::KafkaStorageError, UNREADABLE));
            }
            let changed = partition.changed.notified();
            let end = self.common.partitions.with_log(&partition, |log, _| {
                (!log.has_uncommitted()).then(|| {
                    log.tell_end();
                    (Offset(log.end()), last_epoch(log))
                })
            })?;
            if let Some(end) = end {
                return Ok(end);
            }
            drop(turn);
            changed.await;
        }
    }

    /// See [`crate::PartitionLog::extent`].
    pub(crate) async fn extent(self: &Rc<Self>, id: PartitionId) -> Result<(LogEnd, Offset), ReadError> {
        let partition = self.loader.loaded(id).await?;
        if self.storage.damage.is_given_up(id) {
            return Err(ReadError::new(ErrorCode::KafkaStorageError, UNREADABLE));
        }
        self.common.partitions.with_log(&partition, |log, _| {
            let EndOffsets { committed, high_watermark, .. } = log.ends();
            (LogEnd { epoch: epoch_before(log, committed), offset: committed }, high_watermark)
        })
    }

    /// See [`crate::PartitionLog::plan_truncation`].
    pub(crate) async fn plan_truncation(
        self: &Rc<Self>,
        id: PartitionId,
        diverged: Diverged,
    ) -> Result<PlannedTruncation, ReadError> {
        let partition = self.loader.loaded(id).await?;
        let is_compacted = partition.spec.borrow().config.compacted;
        self.common.partitions.with_log(&partition, |log, _| {
            let EndOffsets { log_start, high_watermark, .. } = log.ends();
            let (to, committed_epoch) = (Offset(common_end(log, diverged)), epoch_before(log, high_watermark));
            PlannedTruncation { to, log_start, high_watermark, committed_epoch, is_compacted }
        })
    }

    /// See [`crate::PartitionLog::find_divergence`].
    pub(crate) async fn find_divergence(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        (end, last_epoch): (Offset, LeaderEpoch),
        may_lead: bool,
    ) -> Result<Option<Diverged>, ReadError> {
        let partition = self.loader.loaded(id).await?;
        loop {
            let changed = partition.changed.notified();
            let is_follower = partition.spec.borrow().role == Role::Follower;
            let found = self.common.partitions.with_log(&partition, |log, epoch| {
                check_epoch(Some(leader_epoch), epoch, log)?;
                if is_follower {
                    return Err(with_ends(not_leader().into(), log));
                }
                if end.0 < log.start() {
                    let message = format!("the follower ends at {end}, the log begins at {}", log.start());
                    return Err(with_ends(ReadError::new(ErrorCode::OffsetOutOfRange, message), log));
                }
                Ok((!log.is_settling()).then(|| parting(log, end.0, last_epoch, may_lead)))
            })??;
            if let Some(found) = found {
                return Ok(found);
            }
            changed.await;
        }
    }

    /// See [`crate::PartitionLog::truncate_to`].
    pub(crate) async fn truncate_to(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
    ) -> Result<(Offset, LeaderEpoch), ReadError> {
        let partition = self.loader.loaded(id).await?;
        let this = Rc::clone(self);
        // A node that stops drops the tasks that follow leaders. The truncation continues, and the store closes after
        // it: the next startup trusts the files.
        let truncating = async move {
            let _turn = this.common.turns.turn(id).await;
            this.truncate_diverged(&partition, leader_epoch, diverged, check_follows).await
        };
        self.common.rt.spawn(TaskGroup::Replication, "truncate a log", truncating).await?;
        self.committed_end(id).await
    }

    /// See [`crate::PartitionLog::set_aside_and_truncate`].
    pub(crate) async fn set_aside_and_truncate(
        self: &Rc<Self>,
        id: PartitionId,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
        from: Offset,
    ) -> Result<(), ReadError> {
        let partition = self.loader.loaded(id).await?;
        let this = Rc::clone(self);
        // It must not end halfway, as in `truncate_to`.
        let truncating = async move {
            let _turn = this.common.turns.turn(id).await;
            let aside = this.copy_aside(&partition, leader_epoch, from, check_follows).await?;
            this.truncate_diverged(&partition, leader_epoch, diverged, check_follows).await?;
            this.common.counters.count(|stats| stats.set_aside_records += aside.records);
            tracing::warn!(
                partition = %partition.dir_name(),
                records = aside.records,
                "removed records that the leader lacks after an unclean election or a mirror reversal: a copy is in {}",
                aside.directory.display()
            );
            Ok(())
        };
        self.common.rt.spawn(TaskGroup::Replication, "set records aside", truncating).await
    }

    /// See [`Self::truncate_to`]. The caller has the turn.
    pub(super) async fn truncate_diverged(
        self: &Rc<Self>,
        partition: &Rc<Partition>,
        leader_epoch: LeaderEpoch,
        diverged: Diverged,
        check_role: CheckRole,
    ) -> Result<(), ReadError> {
        self.loader.load(partition).await?;
        self.loader.remove_refused(partition).await.map_err(read_failed)?;
        self.commits.hold(partition).await;
        let found = self.storage.segments.find_file_end(partition).await.map_err(read_failed);
        let before = self.common.partitions.with_log(partition, |log, _| log.ends());
        let cut = found
            .and_then(|()| check_role(partition, leader_epoch))
            .and_then(|()| self.common.partitions.with_log(partition, |log, _| cut(log, diverged)));
        self.storage.locks.unlock(partition);
        let mut noted = Ok(());
        if let Ok((Cut::Done(end), journaled)) = cut {
            self.storage.journal.pending().flushed(journaled);
            self.common.lifecycle.progressed();
            noted = self.journal_truncation(partition, end).await;
        }
        // Also after an error: the store is closing, and waits for what is not committed.
        self.commits.resume_commits(partition);
        noted?;
        let keeps_role = || check_role(partition, leader_epoch);
        let is_whole = match cut?.0 {
            Cut::Nothing | Cut::Done(_) => true,
            Cut::Files(to) => {
                let is_cut = self.truncation.cut_segments(partition, Offset(to), keeps_role).await?;
                if is_cut {
                    self.storage.lists.write_after_truncation().await;
                }
                is_cut
            }
            Cut::All => false,
        };
        if !is_whole {
            self.reset_log(partition, keeps_role).await?;
        }
        self.high_watermark_was(partition, before?).await;
        Ok(())
    }

    /// Journals that a log ends at `end` now. Until then, no batches may be committed there: the journal still has the
    /// removed ones.
    async fn journal_truncation(self: &Rc<Self>, partition: &Partition, end: i64) -> Result<(), ReadError> {
        let entry = Entry::Truncate { partition: partition.id, to: Offset(end) };
        while let Err(code) = self.commits.journal_entry(entry.clone()).await {
            // The deletion of the partition waits for this task, and a full disk perhaps for the deletion.
            if !self.common.lifecycle.is_open() || self.common.partitions.get(partition.id).is_none() {
                return Err(ReadError::new(code, "the truncation could not be journaled"));
            }
            self.common.rt.sleep(RETRY_AFTER).await;
        }
        Ok(())
    }

    /// Records that a truncation has lowered the high watermark, if it has. Otherwise the next startup could take
    /// records for committed that were appended in their place.
    async fn high_watermark_was(&self, partition: &Partition, before: EndOffsets) {
        if partition.with(|log| log.ends().high_watermark < before.high_watermark) == Some(true) {
            self.storage.high_watermarks.note_change();
            self.storage.high_watermarks.write().await;
        }
    }
}

/// Returns the newest leader epoch of a log up to `epoch`, and where it ends. If none is known, the epoch that was asked
/// for ends where the first known one begins. That is the log start if retention has deleted what was before.
///
/// Compaction may leave a gap in between, in which a follower keeps records of its own. Even so, the epoch does not end at
/// the log start: if Kafka wrote the file with the epochs, it may lack the first ones, and a follower that has copied their
/// records would drop them again and again.
fn end_of_epoch(log: &Log, epoch: LeaderEpoch) -> (LeaderEpoch, i64) {
    let fetchable = log.fetchable_end();
    let entries = log.epochs().entries();
    let next = entries.partition_point(|entry| entry.epoch <= epoch);
    let end = entries.get(next).map_or(fetchable, |entry| entry.start.0.min(fetchable));
    (next.checked_sub(1).map_or(epoch, |last| entries[last].epoch), end)
}

/// Returns where a log parts from this one, if it does. It ends at `end`, with a record of `epoch`.
///
/// Without an epoch, it is empty. If it may lead next, what was before its end had been deleted. Otherwise it fits only
/// where this one begins: this leader may have been elected without the records that were deleted there, and have others.
/// ```text
/// leader      epoch 4: 0..=199   epoch 6: 200..=349
/// follower    [ 300 )            is reset at 0
/// ```
/// Records before this log's start cannot be compared. If they are wrong, so is the state of their producers, which would outlast
/// them. Such a follower is cut before the start, so that it begins anew there, with the leader's producers.
/// ```text
/// leader      epoch 2: 116..=130
/// follower    epoch 1: 0..=149     is cut at 115: epoch 2 may have begun at 100
/// ```
fn parting(log: &Log, end: i64, epoch: LeaderEpoch, may_lead: bool) -> Option<Diverged> {
    let (known, own_end) = match epoch.0 < 0 && may_lead {
        true => (epoch, log.ends().committed.0),
        false => end_of_epoch(log, epoch),
    };
    // The file with the epochs may have some from before the log start.
    let (has_ended_before, own_end) = (own_end < log.start(), own_end.max(log.start()));
    let parts = known < epoch || own_end < end;
    let is_forgotten = || log.epochs().entries().first().is_none_or(|first| epoch < first.epoch);
    if !may_lead
        && epoch.0 >= 0
        && own_end > 0
        && own_end == log.start()
        && (parts || has_ended_before || is_forgotten())
    {
        return Some(Diverged { epoch: known, end: Offset(own_end - 1) });
    }
    parts.then_some(Diverged { epoch: known, end: Offset(own_end) })
}

/// Returns the leader epoch of the record before `end`; -1 if it is not known.
fn epoch_before(log: &Log, end: Offset) -> LeaderEpoch {
    log.epochs().epoch_of(Offset(end.0 - 1)).unwrap_or(LeaderEpoch(-1))
}

/// Returns where the part of a follower's log ends that its leader has, too.
fn common_end(log: &Log, diverged: Diverged) -> i64 {
    end_of_epoch(log, diverged.epoch).1.min(diverged.end.0)
}

/// Truncates a log that is held, if that needs no I/O; otherwise returns what to do. Also returns how many of the
/// removed bytes were committed through the journal.
fn cut(log: &mut Log, diverged: Diverged) -> (Cut, usize) {
    const WHY: &str = "the log is being truncated";
    log.undo_uncommitted(ErrorCode::NotLeaderOrFollower, WHY);
    let to = common_end(log, diverged);
    if to >= log.end() {
        return (Cut::Nothing, 0);
    }
    if to < log.start() {
        return (Cut::All, 0);
    }
    let Some(end) = log.end_in_memory(to) else { return (Cut::Files(to), 0) };
    let journaled = log.cut_in_memory(end, ErrorCode::NotLeaderOrFollower, WHY);
    (Cut::Done(end), journaled)
}
