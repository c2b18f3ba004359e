//! Holds the p99 latency of light producers below `coreline.latency.objective.ms`, by a limit on the rate of each heavy connection.
//!
//! All heavy connections have the same limit, so the heaviest are throttled first. Each late request lowers it, and each request
//! in time raises it 199 times less. It therefore settles where 1 request in 200 is late, which leaves a margin to the p99.
//!
//! ```text
//!           late requests            still late at the lowest limit, or no request is in time
//!   Met ──────────────────▶ Throttling ──────────────────────────────────────────────▶ Unreachable
//!    ▲◀── limit is not needed ──┘                                                          │ no limit
//!    └──────────────────── requests are in time again, or a minute has passed ◀────────────┘
//! ```

use super::load_meter::LIGHT_BYTES_PER_SECOND;
use std::time::Duration;

/// The interval of decisions.
pub const PERIOD: Duration = Duration::from_millis(200);
/// Below this rate a client is light itself.
const LIMIT_MIN: u64 = LIGHT_BYTES_PER_SECOND;
/// The change of the logarithm of the limit for each late request.
const LATE_WEIGHT: f64 = 0.1;
const IN_TIME_PER_LATE: f64 = 199.0;
/// Bounds on the factor of one decision: the requests of one period are often late for the same reason.
const FACTOR_MIN: f64 = 0.6;
const FACTOR_MAX: f64 = 1.06;
/// The objective is unreachable if it is missed over this time although nothing is left to throttle.
const VERDICT_AFTER: Duration = Duration::from_secs(5);
/// Throttling that has not helped is tried again after this time.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The limit ends this long after the last light request.
const UNUSED_AFTER: Duration = Duration::from_secs(10);

/// What happened in a period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Observed {
    /// Light requests that were answered.
    pub requests: u64,
    /// Those among them that took longer than the objective.
    pub late: u64,
    /// The rate of the heaviest connection; 0 if there is no heavy one.
    pub heaviest_bytes_per_second: u64,
}

impl Observed {
    /// Adds what another shard has observed, or a later period.
    pub fn add(&mut self, other: Self) {
        self.requests += other.requests;
        self.late += other.late;
        self.heaviest_bytes_per_second = self.heaviest_bytes_per_second.max(other.heaviest_bytes_per_second);
    }

    fn is_missed(self) -> bool {
        self.late * 100 > self.requests
    }
}

/// Whether the objective holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum State {
    /// It holds without throttling.
    #[default]
    Met,
    /// Heavy connections are limited to this many bytes per second.
    Throttling(u64),
    /// The device, the network or other replicas are too slow even without heavy clients. Nobody is throttled.
    Unreachable,
}

impl State {
    /// The names of all states, for metrics.
    pub const NAMES: [&str; 3] = ["met", "throttling", "unreachable"];

    /// Returns the position in [`Self::NAMES`].
    pub fn number(self) -> usize {
        match self {
            Self::Met => 0,
            Self::Throttling(_) => 1,
            Self::Unreachable => 2,
        }
    }

    /// Returns the limit of a heavy connection in bytes per second.
    pub fn limit(self) -> Option<u64> {
        if let Self::Throttling(limit) = self { Some(limit) } else { None }
    }
}

/// The controller of one node. Times are since any fixed start.
#[derive(Clone, Debug, Default)]
pub struct Objective {
    state: State,
    last_request: Duration,
    unreachable_since: Duration,
    /// Since when there has been nothing more to throttle, and what has happened since.
    trial: Option<(Duration, Observed)>,
}

impl Objective {
    /// Returns the state at a time, which may be long after the last decision.
    pub fn state(&self, now: Duration) -> State {
        if now.saturating_sub(self.last_request) > UNUSED_AFTER { State::Met } else { self.state }
    }

    /// Decides at the end of a period.
    pub fn decide(&mut self, now: Duration, period: Observed) {
        if now.saturating_sub(self.last_request) > UNUSED_AFTER {
            (self.state, self.trial) = (State::Met, None);
        }
        if period.requests == 0 {
            return;
        }
        self.last_request = now;
        let has_heavy = period.heaviest_bytes_per_second > 0;
        let is_exhausted = match self.state {
            State::Unreachable => true,
            // A single slow second must not look like a slow device, so the limit may have risen a little since.
            state => !has_heavy || state.limit().is_some_and(|limit| limit < 2 * LIMIT_MIN),
        };
        match self.verdict(now, period, is_exhausted) {
            Some(true) if self.state != State::Unreachable => {
                (self.state, self.unreachable_since) = (State::Unreachable, now)
            }
            Some(false) if self.state == State::Unreachable => self.state = State::Met,
            _ => {}
        }
        let is_retry_due = has_heavy && now - self.unreachable_since > RETRY_AFTER && period.late < period.requests;
        if self.state != State::Unreachable || is_retry_due {
            self.state = next_limit(self.state.limit(), period).map_or(State::Met, State::Throttling);
        }
    }

    /// Returns whether the objective was missed, each time that throttling has been exhausted for [`VERDICT_AFTER`].
    fn verdict(&mut self, now: Duration, period: Observed, is_exhausted: bool) -> Option<bool> {
        if !is_exhausted {
            self.trial = None;
            return None;
        }
        let (since, sum) = self.trial.get_or_insert((now, Observed::default()));
        sum.add(period);
        let verdict = (now - *since >= VERDICT_AFTER).then(|| sum.is_missed());
        self.trial.take_if(|_| verdict.is_some());
        verdict
    }
}

fn next_limit(limit: Option<u64>, period: Observed) -> Option<u64> {
    let Observed { requests, late, heaviest_bytes_per_second: heaviest } = period;
    let exponent = LATE_WEIGHT * ((requests - late) as f64 / IN_TIME_PER_LATE - late as f64);
    let factor = exponent.exp().clamp(FACTOR_MIN, FACTOR_MAX);
    let from = match limit {
        // A limit that no connection reaches would take many periods to have an effect.
        _ if factor < 1.0 && heaviest > 0 => limit.map_or(heaviest, |limit| limit.min(heaviest)),
        // A throttled connection may be silent for a whole period, so a low limit must not end at once.
        Some(limit) if limit < heaviest.max(4 * LIMIT_MIN).saturating_mul(2) => limit,
        _ => return None,
    };
    Some(((from as f64 * factor) as u64).max(LIMIT_MIN))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MB: u64 = 1_000_000;

    #[derive(Debug, Default)]
    struct Node {
        objective: Objective,
        now: Duration,
    }

    impl Node {
        /// Runs 1,000 light requests per second beside a heavy client that wants `demand`. `late_share` depends on its rate.
        /// Returns the share of late requests, and the mean rate of the heavy client in MB/s.
        fn run(&mut self, seconds: u32, demand: u64, late_share: impl Fn(u64) -> f64) -> (f64, u64) {
            let (periods, mut late_sum, mut rates) = (u64::from(seconds) * 5, 0.0_f64, 0);
            for _ in 0..periods {
                let rate = self.state().limit().map_or(demand, |limit| limit.min(demand));
                let before = late_sum as u64;
                late_sum += 200.0 * late_share(rate);
                self.now += PERIOD;
                let late = (late_sum as u64 - before).min(200);
                self.objective.decide(self.now, Observed { requests: 200, late, heaviest_bytes_per_second: rate });
                rates += rate;
            }
            (late_sum / (200 * periods) as f64, rates / periods / MB)
        }

        fn state(&self) -> State {
            self.objective.state(self.now)
        }
    }

    /// Up to 200 MB/s no request is late, and at 300 MB/s every tenth.
    fn busy_disk(rate: u64) -> f64 {
        rate.saturating_sub(200 * MB) as f64 / (1000 * MB) as f64
    }

    #[test]
    fn the_limit_settles_where_the_objective_just_holds() {
        let mut node = Node::default();
        node.run(2, 700 * MB, busy_disk);
        let (late, rate) = node.run(60, 700 * MB, busy_disk);
        assert!(late < 0.01 && (180..220).contains(&rate), "{late} late at {rate} MB/s");
        node.run(10, 700 * MB, |_| 0.0);
        assert!(node.run(5, 700 * MB, |_| 0.0) == (0.0, 700) && node.state() == State::Met, "{node:?}");
    }

    #[test]
    fn nobody_is_throttled_while_the_objective_holds() {
        assert_eq!(Node::default().run(60, 700 * MB, |_| 0.0).1, 700);
    }

    #[test]
    fn throttling_that_does_not_help_ends() {
        for late_share in [0.05, 1.0] {
            let mut node = Node::default();
            node.run(10, 700 * MB, |_| late_share);
            assert_eq!(node.state(), State::Unreachable);
            let (_, rate) = node.run(600, 700 * MB, |_| late_share);
            assert!(rate > 620, "{rate} MB/s");
            node.run(80, 100 * MB, busy_disk);
            assert_eq!(node.state(), State::Met);
        }
    }

    #[test]
    fn a_slow_device_is_reported_without_heavy_clients() {
        let mut node = Node::default();
        node.run(6, 0, |_| 0.5);
        assert_eq!(node.state(), State::Unreachable);
    }

    #[test]
    fn the_limit_ends_when_light_clients_have_left() {
        let mut node = Node::default();
        node.run(3, 700 * MB, busy_disk);
        assert!(node.state().limit().is_some());
        node.now += UNUSED_AFTER + PERIOD;
        assert_eq!(node.state(), State::Met);
    }
}
