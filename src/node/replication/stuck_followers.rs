//! Reports the followers of a shard that do not advance, as [jobs](coreline_jobs).
//!
//! A follower that only waits for its turn, or for a throttle, is not stuck. So a partition has a job only while its attempts
//! keep failing, or while it is being fetched without getting closer to its leader. Healthy partitions cost nothing.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::PartitionId;
use coreline_io::sync::Notify;
use coreline_jobs::{Job, Jobs, Kind};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

/// The lag of a follower is compared at this interval: between two responses, it depends on when producers write.
pub(super) const COMPARED_EVERY: Duration = Duration::from_secs(10);
/// A failure or a lag that has not recurred for this long is over. Failed attempts are repeated within a few seconds.
const OVER_AFTER: Duration = Duration::from_secs(30);
const _: () = assert!(OVER_AFTER.as_secs() + COMPARED_EVERY.as_secs() < coreline_jobs::PATIENCE.as_secs());

struct Failure {
    job: Job,
    at: Duration,
    is_logged: bool,
}

struct Lag {
    job: Job,
    bytes: u64,
    at: Duration,
}

/// See the [module](self). Times are those of the shard's monotonic clock.
pub(super) struct StuckFollowers {
    jobs: Jobs,
    failures: RefCell<BTreeMap<PartitionId, Failure>>,
    lags: RefCell<BTreeMap<PartitionId, Lag>>,
    /// Notified when a partition gets a job.
    pub(super) added: Notify,
}

impl StuckFollowers {
    pub(super) fn new(jobs: Jobs) -> Self {
        Self { jobs, failures: RefCell::default(), lags: RefCell::default(), added: Notify::default() }
    }

    fn track(&self, name: String) -> Job {
        self.added.notify_all();
        self.jobs.track(Kind::Replication, name)
    }

    /// Notes that an attempt to fetch a partition has failed. `name` returns the name of the partition.
    pub(super) fn failed(
        &self,
        id: PartitionId,
        name: impl FnOnce() -> String,
        cause: impl Display,
        next_step: &str,
        now: Duration,
    ) {
        let mut failures = self.failures.borrow_mut();
        let failure =
            failures.entry(id).or_insert_with(|| Failure { job: self.track(name()), at: now, is_logged: false });
        failure.at = now;
        failure.job.waits_for(cause, next_step);
    }

    /// Returns true once for each series of failures. The stuck job tells of later attempts, so that they do not flood the log.
    pub(super) fn must_log(&self, id: PartitionId) -> bool {
        self.failures.borrow_mut().get_mut(&id).is_some_and(|failure| !std::mem::replace(&mut failure.is_logged, true))
    }

    /// Notes that a partition has stored records of its leader.
    pub(super) fn advanced(&self, id: PartitionId) {
        self.failures.borrow_mut().remove(&id);
    }

    /// Notes how many bytes a partition that is far behind lacks after a response with records.
    pub(super) fn lags(&self, id: PartitionId, name: impl FnOnce() -> String, bytes: u64, now: Duration) {
        let mut lags = self.lags.borrow_mut();
        let lag = lags.entry(id).or_insert_with(|| Lag { job: self.track(name()), bytes, at: now });
        if now < lag.at + COMPARED_EVERY {
            return;
        }
        if bytes < lag.bytes {
            lag.job.idle();
        } else {
            lag.job.waits_for(
                format_args!("the replica lacks {bytes} bytes, and producers write faster than it catches up"),
                "raise the replication throttle if there is one, or check the disks and the network of both brokers",
            );
        }
        lag.bytes = bytes;
        lag.at = now;
    }

    /// Notes that a partition is no longer far behind. Its next lag is not compared with this one.
    pub(super) fn caught_up(&self, id: PartitionId) {
        self.lags.borrow_mut().remove(&id);
    }

    /// Forgets a partition that is not followed any more, or has another leader.
    pub(super) fn forget(&self, id: PartitionId) {
        self.failures.borrow_mut().remove(&id);
        self.lags.borrow_mut().remove(&id);
    }

    /// Ends the jobs whose failures and lags are over. Returns true if others are left. Call this once in [`COMPARED_EVERY`].
    pub(super) fn expire(&self, now: Duration) -> bool {
        let mut failures = self.failures.borrow_mut();
        let mut lags = self.lags.borrow_mut();
        failures.retain(|_, failure| now < failure.at + OVER_AFTER);
        lags.retain(|_, lag| now < lag.at + OVER_AFTER);
        !failures.is_empty() || !lags.is_empty()
    }
}

/// Returns what an operator can do about an error of this broker's own log.
pub(super) fn next_step_here(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::KafkaStorageError => "check the disk of this broker and its free space",
        _ => "check the logs of this broker, of the leader and of the active controller",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::Monotonic;
    use std::cell::Cell;
    use std::rc::Rc;

    /// Calls `each_second` for 2 minutes, and returns the causes of the jobs that are stuck at the end.
    fn stuck_after(each_second: impl Fn(&StuckFollowers, u64)) -> Vec<String> {
        let second = Rc::new(Cell::new(0));
        let clock = Rc::clone(&second);
        let jobs = Jobs::with_time(move || Monotonic { nanos: clock.get() * 1_000_000_000 });
        let stuck_followers = StuckFollowers::new(jobs.clone());
        for now in 0..120 {
            second.set(now);
            each_second(&stuck_followers, now);
            if now.is_multiple_of(COMPARED_EVERY.as_secs()) {
                stuck_followers.expire(Duration::from_secs(now));
            }
        }
        jobs.stuck().into_iter().map(|stuck| format!("{}: {}", stuck.subject, stuck.cause)).collect()
    }

    fn name() -> String {
        "orders-0".to_owned()
    }

    fn fail(stuck_followers: &StuckFollowers, now: u64) {
        stuck_followers.failed(
            PartitionId::default(),
            name,
            "the disk is full",
            "free space",
            Duration::from_secs(now),
        );
    }

    #[test]
    fn only_a_follower_that_keeps_failing_is_stuck() {
        assert_eq!(stuck_after(fail), ["orders-0: the disk is full"]);
        let waits_for_its_turn = |stuck_followers: &StuckFollowers, now: u64| {
            if now < 5 {
                fail(stuck_followers, now);
            }
        };
        assert_eq!(stuck_after(waits_for_its_turn), [""; 0]);
        let advances = |stuck_followers: &StuckFollowers, now: u64| match now {
            100 => stuck_followers.advanced(PartitionId::default()),
            _ => fail(stuck_followers, now),
        };
        assert_eq!(stuck_after(advances), [""; 0]);
    }

    #[test]
    fn a_follower_is_stuck_if_it_does_not_get_closer() {
        // Producers write in bursts, so the lag shrinks in most seconds.
        let with_trend = |trend: i64| {
            stuck_after(|stuck_followers, now| {
                let bytes = (10_000 - now % 5 * 100).saturating_add_signed(trend * now as i64);
                stuck_followers.lags(PartitionId::default(), name, bytes, Duration::from_secs(now));
            })
        };
        assert_eq!(with_trend(-1), [""; 0]);
        assert!(with_trend(1)[0].contains("producers write faster"));
    }

    #[test]
    fn a_follower_that_catches_up_after_each_burst_is_not_stuck() {
        let bursts = |stuck_followers: &StuckFollowers, now: u64| match now % 20 {
            0 => stuck_followers.lags(PartitionId::default(), name, 1000 + now, Duration::from_secs(now)),
            _ => stuck_followers.caught_up(PartitionId::default()),
        };
        assert_eq!(stuck_after(bursts), [""; 0]);
    }

    #[test]
    fn a_failure_that_was_not_logged_hides_no_later_one() {
        let stuck_followers = StuckFollowers::new(Jobs::default());
        fail(&stuck_followers, 0);
        fail(&stuck_followers, 1);
        assert!(stuck_followers.must_log(PartitionId::default()));
        fail(&stuck_followers, 2);
        assert!(!stuck_followers.must_log(PartitionId::default()));
    }
}
