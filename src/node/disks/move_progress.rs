//! Tells the [jobs](coreline_jobs) of a shard whether its moves between disks advance. They are one job, because they are
//! carried out one after the other.
//!
//! Copying is not always progress: a move may begin again and again, or copy for ever what producers add.

use coreline_formats::ids::PartitionId;
use coreline_jobs::{Job, Jobs, Kind};
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

/// After this many interruptions of a move, only its end counts as progress.
const INTERRUPTIONS_MAX: u32 = 3;
const THROTTLE: &str = "raise replica.alter.log.dirs.io.max.bytes.per.second if it is set, and check both disks";

/// What a move waits for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Obstacle<'a> {
    /// Bytes are being copied.
    Copy,
    /// The switch needs all records committed.
    Replicas,
    HungDisk(&'a str),
    /// An earlier directory with the same name is still being removed.
    Name,
    Space,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct MoveProgress {
    job: Job,
    interruptions: RefCell<BTreeMap<PartitionId, u32>>,
    /// The current attempt: its partition, and the move in words.
    current: RefCell<(PartitionId, String)>,
    /// The fewest bytes that were missing before a pass of this attempt.
    missing_bytes_min: Cell<u64>,
    /// Whether the bytes of the current pass count as progress.
    is_gaining: Cell<bool>,
}

impl MoveProgress {
    pub(super) fn new(jobs: &Jobs) -> Self {
        Self {
            job: jobs.track(Kind::Move, "log directories"),
            interruptions: RefCell::default(),
            current: RefCell::default(),
            missing_bytes_min: Cell::new(u64::MAX),
            is_gaining: Cell::new(false),
        }
    }

    /// Notes that the shard turns to a move.
    pub(super) fn begins(&self, id: PartitionId, name: &str, to: &str) {
        self.current.replace((id, format!("the move of {name} to {to}")));
        self.missing_bytes_min.set(u64::MAX);
        self.is_gaining.set(false);
        self.job.working();
    }

    /// Notes how many bytes the next pass has to copy.
    pub(super) fn pass_begins(&self, missing_bytes: u64) {
        let has_fewer = missing_bytes < self.missing_bytes_min.get();
        self.missing_bytes_min.set(missing_bytes.min(self.missing_bytes_min.get()));
        let is_futile = self.interruptions.borrow().get(&self.current.borrow().0) >= Some(&INTERRUPTIONS_MAX);
        self.is_gaining.set(has_fewer && !is_futile);
        if !is_futile {
            self.waits_for(Obstacle::Copy);
        }
    }

    /// Notes that the pass copies further bytes.
    pub(super) fn copies(&self) {
        if self.is_gaining.get() {
            self.job.advanced();
            self.waits_for(Obstacle::Copy);
        }
    }

    /// Notes that only the switch remains, and cannot begin. What is copied meanwhile is new.
    pub(super) fn cannot_switch(&self, obstacle: Obstacle<'_>) {
        self.is_gaining.set(false);
        self.waits_for(obstacle);
    }

    pub(super) fn waits_for(&self, obstacle: Obstacle<'_>) {
        let (cause, next_step) = match obstacle {
            Obstacle::Copy if self.is_gaining.get() => ("copies nothing".to_owned(), THROTTLE),
            Obstacle::Copy => ("copies no faster than the partition grows".to_owned(), THROTTLE),
            Obstacle::Replicas => (
                "waits until the records of the partition are committed".to_owned(),
                "bring min.insync.replicas of its replicas back in sync",
            ),
            Obstacle::HungDisk(dir) => (format!("waits for {dir}, which hangs"), "check the disk and the kernel log"),
            Obstacle::Name => {
                ("waits for the removal of an earlier directory with this name".to_owned(), "check that disk")
            }
            Obstacle::Space => ("waits for space on that disk".to_owned(), "free space or inodes there"),
        };
        self.job.waits_for(format_args!("{} {cause}", self.current.borrow().1), next_step);
    }

    /// Notes that the attempt has ended, and that another one follows.
    pub(super) fn is_interrupted(&self, why: &str) {
        let (id, words) = &*self.current.borrow();
        *self.interruptions.borrow_mut().entry(*id).or_default() += 1;
        let next_step = "check both disks, and that the metadata directory has free space";
        self.job.waits_for(format_args!("{words} begins again and again: {why}"), next_step);
    }

    /// Notes that the move is complete, or was given up.
    pub(super) fn ends(&self) {
        self.interruptions.borrow_mut().remove(&self.current.borrow().0);
        self.job.advanced();
    }

    /// Notes that the shard has no move to carry out.
    pub(super) fn is_idle(&self) {
        self.interruptions.borrow_mut().clear();
        self.job.idle();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::Monotonic;
    use std::rc::Rc;

    /// Calls `step` for each of 30 steps of 10 s, and returns the cause if the job is stuck after any of them.
    fn cause_after(step: impl Fn(&MoveProgress, u64)) -> Option<String> {
        let seconds = Rc::new(Cell::new(0));
        let clock = Rc::clone(&seconds);
        let jobs = Jobs::with_time(move || Monotonic { nanos: clock.get() * 1_000_000_000 });
        let progress = MoveProgress::new(&jobs);
        progress.begins(PartitionId::default(), "t-0", "/b");
        let cause = (0..30).find_map(|number| {
            step(&progress, number);
            seconds.set(seconds.get() + 10);
            jobs.stuck().pop().map(|stuck| stuck.cause)
        });
        progress.is_idle();
        assert_eq!(jobs.stuck(), []);
        cause
    }

    #[test]
    fn a_long_move_is_not_stuck_while_it_gains_on_the_log() {
        let one_pass = cause_after(|progress, step| {
            if step == 0 {
                progress.pass_begins(1000);
            }
            progress.copies();
        });
        let shorter_passes = cause_after(|progress, step| {
            progress.pass_begins(1000 - step);
            progress.copies();
        });
        assert_eq!((one_pass, shorter_passes), (None, None));
    }

    #[test]
    fn copying_that_leads_nowhere_is_no_progress() {
        let outgrown = cause_after(|progress, step| {
            progress.pass_begins(1000 + step);
            progress.copies();
        });
        assert_eq!(outgrown.as_deref(), Some("the move of t-0 to /b copies no faster than the partition grows"));
        let uncommitted = cause_after(|progress, step| {
            if step == 0 {
                progress.pass_begins(1000);
            }
            progress.cannot_switch(Obstacle::Replicas);
            progress.copies();
        });
        assert!(uncommitted.is_some_and(|cause| cause.ends_with("are committed")));
        let repeated = cause_after(|progress, _| {
            progress.begins(PartitionId::default(), "t-0", "/b");
            progress.pass_begins(1000);
            progress.copies();
            progress.is_interrupted("the log has changed");
        });
        assert_eq!(repeated.as_deref(), Some("the move of t-0 to /b begins again and again: the log has changed"));
    }
}
