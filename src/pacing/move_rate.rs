//! Chooses how fast the balancer's moves are copied, so that the p99 latency of producers stays within a multiple of what it is
//! without them.
//!
//! ```text
//!              enough requests, or 5 s
//!   Measuring ─────────────────────────▶ Copying: late requests lower the rate, the others raise it
//!   (no copies) ◀──────────────────────────┘
//!              after 10 minutes, or 30 s at the lowest rate
//! ```
//! The baseline is measured again because the load of clients changes: otherwise the morning's traffic would be taken for harm
//! that the copies do. It is lowered if producers are faster beside the copies: a stall during the measurement would otherwise
//! permit any harm.

use std::cmp::min_by_key;
use std::time::Duration;

/// The interval of decisions.
pub const PERIOD: Duration = Duration::from_millis(500);
/// The lowest rate of a broker, in bytes per second. Moves must end even if producers are slow for another reason.
pub(crate) const RATE_MIN: u64 = 4 << 20;
const RATE_AT_FIRST: u64 = 2 * RATE_MIN;
/// This rate is no limit in practice.
pub const RATE_MAX: u64 = 16 << 30;
/// A measurement ends when it has this many requests and has lasted the shorter time, or else after the longer one.
const BASELINE_REQUESTS: u64 = 1000;
const BASELINE_TIME: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(5));
const BASELINE_AGE_MAX: Duration = Duration::from_secs(600);
const SLOWEST_FOR_MAX: Duration = Duration::from_secs(30);
/// The change of the logarithm of the rate for each late request.
const LATE_WEIGHT: f64 = 0.1;
/// Bounds on the factor of one decision: the requests of one period are often late for the same reason.
const FACTOR_MIN: f64 = 0.6;
const FACTOR_MAX: f64 = 1.15;

/// The number of classes of latency: 8 for each power of 2, from 8 µs to 134 s.
pub const CLASSES: usize = 24 * 8;

/// Returns the class of a latency.
pub fn class_of(latency: Duration) -> usize {
    let micros = latency.as_micros().max(8);
    let shift = micros.ilog2() - 3;
    (8 * shift as usize + (micros >> shift) as usize - 8).min(CLASSES - 1)
}

/// Returns the shortest latency of a class.
const fn shortest(class: usize) -> Duration {
    Duration::from_micros((8 + class as u64 % 8) << (class / 8))
}

/// The numbers of Produce requests by the class of their latency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counts([u64; CLASSES]);

impl Default for Counts {
    fn default() -> Self {
        Self([0; CLASSES])
    }
}

impl Counts {
    /// Adds counts, which begin with the first class.
    pub fn add(&mut self, counts: impl IntoIterator<Item = u32>) {
        self.0.iter_mut().zip(counts).for_each(|(sum, count)| *sum += u64::from(count));
    }

    fn from(&self, class: usize) -> u64 {
        self.0[class..].iter().sum()
    }

    fn p99_class(&self) -> usize {
        let all = self.from(0);
        (0..CLASSES).find(|class| self.from(class + 1) * 100 <= all).unwrap_or(CLASSES - 1)
    }
}

/// What producers have without copies, and what they may have with them.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Baseline {
    /// The p99 latency without copies.
    pub p99: Duration,
    /// Requests from this class on are late.
    late_class: usize,
    /// The share of late requests at which the rate settles. It leaves a margin to the 1 % that the p99 allows.
    late_share: f64,
}

impl Baseline {
    fn of(counts: &Counts, percent: u32) -> Self {
        let p99 = shortest(counts.p99_class());
        // Half of the increase is left for what brokers do not see: copies also delay requests in the network and in sockets.
        let late_class = class_of(p99 * (100 + percent) / 200).max(counts.p99_class() + 1);
        let late_anyway = counts.from(late_class) as f64 / counts.from(0) as f64;
        Self { p99, late_class, late_share: f64::midpoint(late_anyway, 0.01) }
    }

    fn factor(self, period: &Counts) -> f64 {
        let allowed = period.from(0) as f64 * self.late_share;
        (LATE_WEIGHT * (allowed - period.from(self.late_class) as f64)).exp().clamp(FACTOR_MIN, FACTOR_MAX)
    }
}

#[derive(Clone, Debug)]
enum Phase {
    Measuring,
    /// There is no baseline if no producer was active.
    Copying {
        baseline: Option<Baseline>,
        unhindered_at: Duration,
    },
}

/// The controller of a cluster's rate. Times are since any fixed start.
#[derive(Clone, Debug)]
pub struct Pace {
    phase: Phase,
    since: Duration,
    /// The requests of this phase.
    counts: Box<Counts>,
    rate: u64,
}

impl Pace {
    /// Begins to measure the baseline.
    pub fn new(now: Duration) -> Self {
        Self { phase: Phase::Measuring, since: now, counts: Box::default(), rate: RATE_AT_FIRST }
    }

    fn begin(&mut self, phase: Phase, now: Duration) {
        (self.phase, self.since, *self.counts) = (phase, now, Counts::default());
    }

    /// Returns the bytes per second that each broker may copy.
    pub const fn rate(&self) -> u64 {
        if let Phase::Copying { .. } = self.phase { self.rate } else { 0 }
    }

    /// Returns the baseline, while replicas are copied beside producers.
    pub const fn baseline(&self) -> Option<Baseline> {
        if let Phase::Copying { baseline, .. } = self.phase { baseline } else { None }
    }

    /// Decides at the end of a period. `percent` is the tolerated p99, relative to the baseline.
    pub fn decide(&mut self, now: Duration, period: &Counts, percent: u32) {
        let (lasted, has_requests) = (now.saturating_sub(self.since), period.from(0) > 0);
        self.counts.0.iter_mut().zip(period.0).for_each(|(sum, count)| *sum += count);
        let requests = self.counts.from(0);
        match &mut self.phase {
            Phase::Measuring => {
                let is_enough = requests == 0 || requests >= BASELINE_REQUESTS;
                if lasted >= if is_enough { BASELINE_TIME.0 } else { BASELINE_TIME.1 } {
                    let baseline = (requests > 0).then(|| Baseline::of(&self.counts, percent));
                    self.begin(Phase::Copying { baseline, unhindered_at: now }, now);
                }
            }
            // Producers have come. Rare ones must not stop the copies all the time.
            Phase::Copying { baseline: None, .. } if has_requests && lasted >= SLOWEST_FOR_MAX => {
                *self = Self::new(now)
            }
            Phase::Copying { baseline: None, .. } => self.rate = RATE_MAX,
            Phase::Copying { baseline: Some(baseline), unhindered_at } => {
                if requests >= BASELINE_REQUESTS && lasted >= BASELINE_TIME.1 {
                    *baseline = min_by_key(*baseline, Baseline::of(&self.counts, percent), |one| one.p99);
                }
                let factor = if has_requests { baseline.factor(period) } else { FACTOR_MAX };
                self.rate = ((self.rate as f64 * factor) as u64).clamp(RATE_MIN, RATE_MAX);
                if self.rate >= RATE_AT_FIRST {
                    *unhindered_at = now;
                }
                if lasted >= BASELINE_AGE_MAX || now.saturating_sub(*unhindered_at) >= SLOWEST_FOR_MAX {
                    self.begin(Phase::Measuring, now);
                }
            }
        }
    }
}

/// Returns the size of the responses in which a broker copies at a rate. A producer waits for up to one of them, so a low rate
/// must also mean small responses.
pub const fn response_bytes(rate: u64) -> u64 {
    if rate < 16 << 20 { 128 << 10 } else { rate / 128 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MIB: u64 = 1 << 20;

    /// A cluster whose producers send 1,000 requests per second.
    struct Cluster {
        pace: Pace,
        now: Duration,
    }

    impl Cluster {
        fn new() -> Self {
            Self { pace: Pace::new(Duration::ZERO), now: Duration::ZERO }
        }

        /// Requests take `usual_ms`, and a share of them, which depends on the rate, 20 times as long. Returns the p99 in ms
        /// and the mean rate in MiB/s.
        fn run(&mut self, seconds: u64, usual_ms: u64, slow_share: impl Fn(u64) -> f64) -> (u128, u64) {
            let (mut all, mut slow_sum, mut rates) = (Counts::default(), 0.0_f64, 0);
            for _ in 0..2 * seconds {
                let (before, mut period) = (slow_sum as u64, Counts::default());
                slow_sum += 500.0 * slow_share(self.pace.rate()).min(1.0);
                rates += self.pace.rate();
                for counts in [&mut all, &mut period] {
                    counts.0[class_of(Duration::from_millis(20 * usual_ms))] += slow_sum as u64 - before;
                    counts.0[class_of(Duration::from_millis(usual_ms))] += 500 - (slow_sum as u64 - before);
                }
                self.now += PERIOD;
                self.pace.decide(self.now, &period, 200);
            }
            (shortest(all.p99_class() + 1).as_millis(), rates / (2 * seconds) / MIB)
        }
    }

    /// Up to 100 MiB/s no request is slow, and at 200 MiB/s every tenth.
    fn busy_disk(rate: u64) -> f64 {
        rate.saturating_sub(100 * MIB) as f64 / (1000 * MIB) as f64
    }

    #[test]
    fn the_rate_settles_where_the_p99_just_holds() {
        let (p99_ms, rate) = Cluster::new().run(3600, 1, busy_disk);
        assert!(p99_ms == 1 && (85..115).contains(&rate), "{p99_ms} ms at {rate} MiB/s");
    }

    #[test]
    fn a_stall_during_the_measurement_permits_no_harm() {
        let mut cluster = Cluster::new();
        cluster.run(1, 1, |_| 0.5);
        let (p99_ms, rate) = cluster.run(300, 1, busy_disk);
        assert!(p99_ms == 1 && rate < 115, "{p99_ms} ms at {rate} MiB/s");
    }

    #[test]
    fn harmless_copies_are_not_limited() {
        let mut cluster = Cluster::new();
        cluster.run(47, 1, |_| 0.008);
        assert!(cluster.pace.rate() > 500 * MIB, "slow requests that the baseline has do not count");
    }

    #[test]
    fn producers_that_become_slower_by_themselves_get_a_new_baseline() {
        let mut cluster = Cluster::new();
        cluster.run(60, 1, busy_disk);
        assert!(cluster.run(25, 5, busy_disk).1 < 16);
        cluster.run(30, 5, busy_disk);
        assert!(cluster.run(60, 5, busy_disk).1 > 85);
    }

    #[test]
    fn copies_go_on_although_they_always_harm() {
        let (_, rate) = Cluster::new().run(3600, 1, |rate| f64::from(rate > 0));
        assert!((3..=4).contains(&rate), "{rate} MiB/s");
    }

    #[test]
    fn there_is_no_limit_until_producers_come() {
        let mut cluster = Cluster::new();
        for _ in 0..5 {
            cluster.now += PERIOD;
            cluster.pace.decide(cluster.now, &Counts::default(), 200);
        }
        assert_eq!((cluster.pace.rate(), cluster.pace.baseline()), (RATE_MAX, None));
        cluster.run(60, 1, busy_disk);
        assert_eq!(cluster.run(60, 1, busy_disk).0, 1);
    }

    proptest! {
        #[test]
        fn a_class_contains_its_latencies(micros in 8..100_000_000_u64) {
            let latency = Duration::from_micros(micros);
            prop_assert!((shortest(class_of(latency))..shortest(class_of(latency) + 1)).contains(&latency));
        }

        /// The counts come from other brokers.
        #[test]
        fn any_counts_give_a_valid_rate(
            periods in prop::collection::vec(prop::collection::vec(prop::sample::select(vec![0, 1, u32::MAX]), 0..200), 0..30),
            percent in 110..=100_000_u32,
        ) {
            let mut pace = Pace::new(Duration::ZERO);
            for (number, counts) in (1..).zip(periods) {
                let mut period = Counts::default();
                period.add(counts);
                pace.decide(PERIOD * number, &period, percent);
                prop_assert!(pace.rate() == 0 || (RATE_MIN..=RATE_MAX).contains(&pace.rate()));
            }
        }
    }
}
