//! Decides whether a group commit waits for more appends.
//!
//! A commit costs more CPU than a small append. If appends come faster than the device commits them, it is never idle,
//! and each commit has only one or two. A short pause then halves the cost of an append.
//!
//! ```text
//! commit ─▶ pause ─┬─ the group is full ────────────────▶ commit; the next one pauses, too
//!                  └─ four times a commit's time is over ─▶ commit; if that happens often, none pauses for a while
//! ```
//! Clients that wait for each answer never fill a group, and would only be slowed down. Nothing else tells them from
//! the others, so a pause is tried now and then, and only if an append has come during a commit.

use std::time::Duration;

/// A group is full with so many appends. A producer may have five requests under way: it would wait for a sixth in vain.
const FULL_APPENDS: usize = 5;
/// It is also full with so many bytes, the default `batch.size`. A producer whose batches are full must not be slowed down.
const FULL_BYTES: usize = 16 << 10;
/// A pause takes at most so many times as long as a commit.
const PAUSE_COMMITS: u32 = 4;
/// A pause that fills its group earns one credit, any other costs so many. So two of three must fill their groups.
const COST_OF_VAIN_PAUSE: u8 = 2;
const CREDIT_MAX: u8 = 16;
/// The shortest and the longest time from the end of the credit to the next trial. It doubles after each one that fails.
const TRIAL_AFTER_MIN: Duration = Duration::from_millis(10);
const TRIAL_AFTER_MAX: Duration = Duration::from_secs(5);
/// The newest commit has one part in so many of the usual time.
const SMOOTHED_OVER: u32 = 8;

/// What has come since the last group was taken.
#[derive(Clone, Copy, Debug, Default)]
struct Gathered {
    appends: usize,
    bytes: usize,
    is_urgent: bool,
}

impl Gathered {
    fn is_full(self) -> bool {
        self.appends >= FULL_APPENDS || self.bytes >= FULL_BYTES
    }
}

/// The pace of a shard's group commits. Points in time are given as the time since some start.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommitPace {
    pause_max: Duration,
    gathered: Gathered,
    /// How long a commit usually takes; zero before the first one.
    commit_time: Duration,
    last_done: Duration,
    /// Commits pause while this is above zero.
    credit: u8,
    next_trial: Duration,
    trial_after: Duration,
}

impl CommitPace {
    /// Creates a pace whose pauses take `pause_max` at most.
    pub fn new(pause_max: Duration) -> Self {
        Self { pause_max, ..Self::default() }
    }

    /// Notes an append for the next group. Returns true if it has filled the group.
    #[inline]
    pub fn appended(&mut self, bytes: usize) -> bool {
        let was_full = self.gathered.is_full();
        self.gathered.appends += 1;
        self.gathered.bytes += bytes;
        !was_full && self.gathered.is_full()
    }

    /// Notes that the next group has something that must not wait.
    pub fn hurry(&mut self) {
        self.gathered.is_urgent = true;
    }

    /// Returns for how much longer the next commit is to wait; `None` if it is to begin.
    pub fn pause_left(&self, now: Duration) -> Option<Duration> {
        if self.credit == 0 || self.gathered.is_full() || self.gathered.is_urgent {
            return None;
        }
        let end = self.last_done + (self.commit_time * PAUSE_COMMITS).min(self.pause_max);
        end.checked_sub(now).filter(|left| !left.is_zero())
    }

    /// Notes that a commit has waited until now.
    pub fn pause_ended(&mut self, now: Duration) {
        if self.gathered.is_full() {
            self.credit = (self.credit + 1).min(CREDIT_MAX);
            if self.credit == CREDIT_MAX {
                self.trial_after = Duration::ZERO;
            }
            return;
        }
        self.credit = self.credit.saturating_sub(COST_OF_VAIN_PAUSE);
        if self.credit == 0 {
            self.trial_after = (self.trial_after * 2).clamp(TRIAL_AFTER_MIN, TRIAL_AFTER_MAX);
            self.next_trial = now + self.trial_after;
        }
    }

    /// Notes that a group has taken all that waited.
    pub fn all_taken(&mut self) {
        self.gathered = Gathered::default();
    }

    /// Notes that a commit took from `began` until now.
    pub fn committed(&mut self, began: Duration, now: Duration) {
        let (took, usual) = (now.saturating_sub(began), self.commit_time);
        // One commit that hangs says little about the device.
        let sum = usual * (SMOOTHED_OVER - 1) + took.min(usual * 2);
        self.commit_time = if usual.is_zero() { took } else { sum / SMOOTHED_OVER };
        self.last_done = now;
        if self.credit == 0 && self.gathered.appends > 0 && now >= self.next_trial {
            self.credit = COST_OF_VAIN_PAUSE;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::cmp::Reverse;
    use std::collections::BinaryHeap;

    const APPENDS: usize = 20_000;
    /// In microseconds, as all times of these tests.
    const PAUSE_MAX: u64 = 1000;

    /// Clients and a device.
    #[derive(Clone, Copy, Debug)]
    struct Load {
        commit: u64,
        bytes: usize,
        /// The time between two appends; with `waiting`, from an answer to the next append of its client.
        gap: u64,
        /// The number of clients, if each waits for its answer.
        waiting: Option<u64>,
    }

    #[derive(Debug, Default, PartialEq, Eq)]
    struct Outcome {
        commits: usize,
        pauses: usize,
        longest_latency: u64,
        end: u64,
    }

    fn run(load: Load, pause_max: u64) -> Outcome {
        let at = Duration::from_micros;
        let mut pace = CommitPace::new(at(pause_max));
        let mut due: BinaryHeap<Reverse<u64>> = match load.waiting {
            Some(clients) => (0..clients).map(|client| Reverse(client * 37)).collect(),
            None => (0..APPENDS as u64 + 10).map(|append| Reverse(append * load.gap)).collect(),
        };
        let arrive = |due: &mut BinaryHeap<Reverse<u64>>, pace: &mut CommitPace, group: &mut Vec<u64>, now| {
            while due.peek().is_some_and(|next| next.0 <= now) {
                group.extend(due.pop().map(|next| next.0));
                pace.appended(load.bytes);
            }
        };
        let (mut outcome, mut group, mut now, mut done) = (Outcome::default(), Vec::new(), 0, 0);
        while done < APPENDS {
            if group.is_empty() {
                now = now.max(due.peek().expect("more appends").0);
                arrive(&mut due, &mut pace, &mut group, now);
            }
            let before = now;
            while let Some(left) = pace.pause_left(at(now)) {
                now = (now + left.as_nanos().div_ceil(1000) as u64).min(due.peek().map_or(u64::MAX, |next| next.0));
                arrive(&mut due, &mut pace, &mut group, now);
            }
            if now > before {
                pace.pause_ended(at(now));
                outcome.pauses += 1;
            }
            pace.all_taken();
            let taken = std::mem::take(&mut group);
            now += load.commit;
            arrive(&mut due, &mut pace, &mut group, now);
            pace.committed(at(now - load.commit), at(now));
            due.extend(taken.iter().filter_map(|_| load.waiting.map(|_| Reverse(now + load.gap))));
            outcome.longest_latency = outcome.longest_latency.max(now - taken[0]);
            outcome.commits += 1;
            done += taken.len();
        }
        Outcome { end: now, ..outcome }
    }

    const DENSE: Load = Load { commit: 250, bytes: 1000, gap: 200, waiting: None };

    #[test]
    fn dense_appends_share_their_commits() {
        let (paced, unpaced) = (run(DENSE, PAUSE_MAX), run(DENSE, 0));
        assert!(unpaced.commits > APPENDS * 3 / 4 && unpaced.pauses == 0, "{unpaced:?}");
        assert!(paced.commits < APPENDS / FULL_APPENDS + 10, "{paced:?}");
    }

    #[test]
    fn nothing_changes_for_one_client_that_waits_sparse_appends_and_full_batches() {
        let one_client = Load { gap: 50, waiting: Some(1), ..DENSE };
        for load in [one_client, Load { gap: 300, ..DENSE }, Load { bytes: FULL_BYTES, ..DENSE }] {
            assert_eq!(run(load, PAUSE_MAX), run(load, 0), "{load:?}");
        }
    }

    #[test]
    fn a_few_clients_that_wait_meet_only_a_few_trials() {
        for clients in 2..FULL_APPENDS as u64 {
            let load = Load { gap: 50, waiting: Some(clients), ..DENSE };
            let (paced, unpaced) = (run(load, PAUSE_MAX), run(load, 0));
            assert!((1..12).contains(&paced.pauses) && paced.end < unpaced.end * 101 / 100, "{paced:?}, {unpaced:?}");
        }
    }

    #[test]
    fn a_commit_that_hangs_hardly_lengthens_the_pause() {
        let at = Duration::from_micros;
        let mut pace = CommitPace::new(at(PAUSE_MAX));
        pace.appended(1);
        pace.committed(at(0), at(40));
        assert_eq!(pace.pause_left(at(50)), Some(at(150)));
        pace.committed(at(50), at(100_000));
        assert_eq!(pace.pause_left(at(100_000)), Some(at(180)));
        pace.hurry();
        assert_eq!(pace.pause_left(at(100_000)), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(40))]

        #[test]
        fn a_pause_adds_no_more_than_its_limits(commit in 20..2000u64, gap in 10..2000u64, waiting in prop::option::of(1..40u64)) {
            let paced = run(Load { commit, gap, waiting, ..DENSE }, PAUSE_MAX);
            prop_assert!(paced.longest_latency <= 2 * commit + PAUSE_MAX.min(4 * commit), "{paced:?}");
        }
    }
}
