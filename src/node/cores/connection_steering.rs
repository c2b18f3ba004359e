//! Decides on which core a connection should be: on the one that owns nearly all partitions that the connection uses. This
//! module does no I/O; time is an argument.
//!
//! Each request counts once, divided among the shards whose partitions it uses. A connection moves when nearly all of its
//! recent requests were for one other shard. The requests of a connection that uses several cores cross the mesh from
//! any core, so `connection_spreading.rs` places it by load. Each stay must be twice as long as the stay before, up to
//! [`SteeringRules::stay_max`], so a client that alternates between cores moves a few times and then hardly ever.

use super::connection_spreading::ConnectionLoad;
use coreline_io::Monotonic;
use coreline_shards::ShardId;
use std::time::Duration;

/// The weight of one request, to be divided among shards.
const REQUEST: u32 = 1 << 10;
/// The share of all weights that a shard must have, so that the connection moves there: 7/8.
const SHARE: (u64, u64) = (7, 8);
/// A connection is placed by load only while no shard has this share: 3/4. It is lower than [`SHARE`], so that a connection
/// whose share varies a little is not moved back and forth by the two rules.
const SPREAD_SHARE: (u64, u64) = (3, 4);

/// When connections move between shards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SteeringRules {
    /// The least number of requests that decide about a move.
    pub requests_min: u32,
    /// After this many requests, older ones count half.
    pub window: u32,
    /// How long a connection stays at least before its first move.
    pub stay_min: Duration,
    /// The longest required stay before a later move.
    pub stay_max: Duration,
    /// Connections that may leave a shard per second.
    pub leave_per_second: u32,
    /// The period in which loads are measured. A connection stays for two of them before it is placed by load.
    pub load_period: Duration,
}

impl SteeringRules {
    /// Connections stay where they are, unless a follower asks for a core.
    pub fn never() -> Self {
        Self { requests_min: u32::MAX, ..Self::default() }
    }
}

impl Default for SteeringRules {
    fn default() -> Self {
        Self {
            requests_min: 32,
            window: 256,
            stay_min: Duration::from_millis(100),
            stay_max: Duration::from_secs(60),
            leave_per_second: 256,
            load_period: Duration::from_secs(1),
        }
    }
}

/// The shards whose partitions one request uses, and how many partitions of each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Touched(Vec<(ShardId, u32)>);

impl Touched {
    /// Adds partitions of `shard`.
    pub fn add(&mut self, shard: ShardId, partitions: usize) {
        let partitions = u32::try_from(partitions).unwrap_or(u32::MAX);
        match self.0.iter_mut().find(|(other, _)| *other == shard) {
            Some((_, count)) => *count = count.saturating_add(partitions),
            None => self.0.push((shard, partitions)),
        }
    }

    /// Returns the shards.
    pub fn shards(&self) -> impl ExactSizeIterator<Item = ShardId> {
        self.0.iter().map(|(shard, _)| *shard)
    }

    /// Empties the list for the next request.
    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Returns true if the request uses a partition of another shard than `here`.
    pub(crate) fn includes_other_than(&self, here: ShardId) -> bool {
        self.0.iter().any(|(shard, _)| *shard != here)
    }

    /// Returns true if the request uses no partition.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The shards that one connection has used recently. The record moves with the connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Steering {
    /// The weights by shard, up to the highest shard that was used.
    weights: Vec<u32>,
    /// Requests recorded on this shard, up to `requests_min`.
    requests: u32,
    /// When the connection came to this shard.
    since: Monotonic,
    /// How long it must stay here.
    stay: Duration,
    /// What the connection costs its shard.
    pub(super) load: ConnectionLoad,
}

impl Steering {
    /// Creates the record of a connection that was just accepted.
    pub fn new(rules: &SteeringRules, now: Monotonic) -> Self {
        Self { weights: Vec::new(), requests: 0, since: now, stay: rules.stay_min, load: ConnectionLoad::default() }
    }

    /// Records a request.
    pub fn record(&mut self, rules: &SteeringRules, touched: &Touched) {
        let partitions: u64 = touched.0.iter().map(|(_, count)| u64::from(*count)).sum();
        if partitions == 0 {
            return;
        }
        self.requests = self.requests.saturating_add(1).min(rules.requests_min);
        for (shard, count) in &touched.0 {
            let place = usize::from(shard.0);
            if self.weights.len() <= place {
                self.weights.resize(place + 1, 0);
            }
            let part = u64::from(REQUEST) * u64::from(*count) / partitions;
            self.weights[place] = self.weights[place].saturating_add(u32::try_from(part).unwrap_or(REQUEST));
        }
        if self.total() >= u64::from(rules.window) * u64::from(REQUEST) {
            self.weights.iter_mut().for_each(|weight| *weight /= 2);
        }
    }

    /// Returns the shard to which the connection should move, or `None` if it should stay on `here`. Call this after
    /// each request.
    pub fn target(&self, rules: &SteeringRules, now: Monotonic, here: ShardId) -> Option<ShardId> {
        let here = usize::from(here.0);
        let total = self.total();
        let nearly_all = |weight: u32| u64::from(weight) * SHARE.1 >= total * SHARE.0;
        // The usual case first: the connection is on the right shard.
        if self.requests < rules.requests_min || self.weights.get(here).copied().is_some_and(nearly_all) {
            return None;
        }
        let place = self.weights.iter().position(|weight| nearly_all(*weight)).filter(|place| *place != here)?;
        let stayed = now.since(self.since) >= self.stay;
        stayed.then(|| ShardId(u16::try_from(place).expect("the place of a shard")))
    }

    /// Returns true if the connection may be placed by load: it uses several shards, and has stayed long enough.
    pub(crate) fn may_spread(&self, rules: &SteeringRules, now: Monotonic) -> bool {
        let most = self.weights.iter().copied().max().map_or(0, u64::from);
        let stayed = now.since(self.since) >= self.stay.max(rules.load_period * 2);
        stayed && most * SPREAD_SHARE.1 < self.total() * SPREAD_SHARE.0
    }

    /// Returns how much of the recent requests was for a shard.
    pub(crate) fn weight(&self, shard: ShardId) -> u32 {
        self.weights.get(usize::from(shard.0)).copied().unwrap_or_default()
    }

    /// Begins a new record on another shard, with a longer stay.
    pub fn restart(&mut self, rules: &SteeringRules, now: Monotonic) {
        let stay = (self.stay * 2).clamp(rules.stay_min, rules.stay_max.max(rules.stay_min));
        *self = Self { weights: Vec::new(), requests: 0, since: now, stay, load: self.load };
    }

    fn total(&self) -> u64 {
        self.weights.iter().map(|weight| u64::from(*weight)).sum()
    }
}

/// Limits how many connections leave one shard: a number per second, and the same number at once after a quiet second.
#[derive(Clone, Debug)]
pub(crate) struct LeaveBudget {
    per_second: u32,
    /// How many connections may leave, in billionths of a connection.
    available: u64,
    updated: Monotonic,
}

/// One connection, in the unit of [`LeaveBudget::available`].
const ONE: u64 = 1_000_000_000;

impl LeaveBudget {
    /// Creates the budget of a shard that no connection has left yet.
    pub(crate) fn new(rules: &SteeringRules, now: Monotonic) -> Self {
        let per_second = rules.leave_per_second;
        Self { per_second, available: u64::from(per_second) * ONE, updated: now }
    }

    /// Returns true if a connection may leave now, and then counts the connection.
    pub(crate) fn take(&mut self, now: Monotonic) -> bool {
        let passed = u64::try_from(now.since(self.updated).as_nanos()).unwrap_or(u64::MAX).min(ONE);
        self.updated = self.updated.max(now);
        let per_second = u64::from(self.per_second);
        self.available = (self.available + passed * per_second).min(per_second * ONE);
        let may_leave = self.available >= ONE;
        if may_leave {
            self.available -= ONE;
        }
        may_leave
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const SHARDS: u16 = 4;

    fn at(ms: u64) -> Monotonic {
        Monotonic { nanos: ms * 1_000_000 }
    }

    fn touched(shards: &[(u16, usize)]) -> Touched {
        let mut touched = Touched::default();
        shards.iter().for_each(|(shard, count)| touched.add(ShardId(*shard), *count));
        touched
    }

    /// A connection and its current shard.
    struct Moving {
        rules: SteeringRules,
        steering: Steering,
        here: ShardId,
        /// The time and the target of each move.
        moves: Vec<(Monotonic, ShardId)>,
    }

    impl Moving {
        fn new() -> Self {
            let rules = SteeringRules::default();
            Self { steering: Steering::new(&rules, at(0)), rules, here: ShardId(0), moves: Vec::new() }
        }

        fn request(&mut self, now: Monotonic, touched: &Touched) {
            self.steering.record(&self.rules, touched);
            if let Some(to) = self.steering.target(&self.rules, now, self.here) {
                assert_ne!(to, self.here, "a move leads elsewhere");
                self.here = to;
                self.moves.push((now, to));
                self.steering.restart(&self.rules, now);
            }
        }
    }

    #[test]
    fn a_connection_moves_after_enough_requests_and_time() {
        let other = touched(&[(2, 1)]);
        let mut many = Moving::new();
        (0..1000).for_each(|_| many.request(at(99), &other));
        assert_eq!(many.moves, [], "too young");
        many.request(at(100), &other);
        assert_eq!(many.moves, [(at(100), ShardId(2))]);
        let mut few = Moving::new();
        (0..31).for_each(|_| few.request(at(5000), &other));
        few.request(at(5000), &Touched::default());
        assert_eq!(few.moves, [], "31 requests");
        few.request(at(5000), &other);
        assert_eq!(few.here, ShardId(2));
        (0..1000).for_each(|i| few.request(at(6000 + i), &other));
        assert_eq!(few.moves.len(), 1);
    }

    #[test]
    fn a_lasting_change_is_followed_and_an_alternating_client_stays() {
        let mut moving = Moving::new();
        let mut now = 0;
        let mut phase = |moving: &mut Moving, shard: u16, ms: u64| {
            (0..ms).for_each(|i| moving.request(at(now + i), &touched(&[(shard, 1)])));
            now += ms;
        };
        phase(&mut moving, 1, 1000);
        assert_eq!(moving.here, ShardId(1));
        phase(&mut moving, 3, 1000);
        assert_eq!(moving.here, ShardId(3), "old requests count less and less");
        // Half a second on each of two shards, for an hour.
        let before = moving.moves.len();
        (0..3600).for_each(|_| {
            phase(&mut moving, 0, 500);
            phase(&mut moving, 2, 500);
        });
        let moves = moving.moves.len() - before;
        assert!(moves < 10 + 60, "{moves} moves, expected about one a minute after the first few");
    }

    #[test]
    fn only_an_older_connection_of_several_shards_is_placed_by_load() {
        let rules = SteeringRules::default();
        let may_spread = |shards: &[(u16, usize)], ms| {
            let mut steering = Steering::new(&rules, at(0));
            steering.record(&rules, &touched(shards));
            steering.may_spread(&rules, at(ms))
        };
        assert!(may_spread(&[(0, 1), (2, 2)], 2000));
        assert!(!may_spread(&[(0, 1), (2, 2)], 1999), "too young");
        assert!(!may_spread(&[(0, 1), (2, 4)], 2000), "steering may soon move it to shard 2");
        assert!(!may_spread(&[], 2000), "it has used no partition");
    }

    #[test]
    fn connections_that_leave_a_shard_are_limited() {
        let rules = SteeringRules { leave_per_second: 10, ..SteeringRules::default() };
        let mut budget = LeaveBudget::new(&rules, at(0));
        let mut leave = |ms: u64, tries: u32| (0..tries).filter(|_| budget.take(at(ms))).count();
        assert_eq!(leave(0, 100), 10);
        assert_eq!(leave(99, 100), 0);
        assert_eq!(leave(100, 100), 1);
        assert_eq!(leave(350, 100), 2, "2.5 are available");
        assert_eq!(leave(400, 100), 1);
        assert_eq!(leave(90_000, 100), 10, "no more than one second accumulates");
        // A clock that goes back adds nothing.
        assert_eq!(leave(80_000, 100), 0);
    }

    fn requests() -> impl Strategy<Value = Vec<(u64, Vec<(u16, usize)>)>> {
        vec((0..2000u64, vec((0..SHARDS, 0..50usize), 0..4)), 0..800)
    }

    proptest! {
        /// Whatever a client does, each stay is long enough, so that moves become rare.
        #[test]
        fn stays_double(requests in requests()) {
            let mut moving = Moving::new();
            let mut now = 0;
            for (pause, shards) in requests {
                now += pause;
                moving.request(at(now), &touched(&shards));
            }
            let (mut before, mut stay) = (at(0), moving.rules.stay_min);
            for (when, _) in &moving.moves {
                prop_assert!(when.since(before) >= stay, "moved after {:?} instead of {stay:?}", when.since(before));
                (before, stay) = (*when, (stay * 2).min(moving.rules.stay_max));
            }
        }

        /// Long runs of requests for one shard, as from a producer that stays with one partition for a while.
        #[test]
        fn long_runs_cause_few_moves(runs in vec((0..SHARDS, 1..500u64), 1..60), pause_ms in 1..50u64) {
            let mut moving = Moving::new();
            let mut now = 0;
            for (shard, count) in &runs {
                for _ in 0..*count {
                    now += pause_ms;
                    moving.request(at(now), &touched(&[(*shard, 1)]));
                }
            }
            prop_assert!(moving.moves.len() <= runs.len());
            // 0.1 s, 0.2 s, … 51.2 s, 60 s, 60 s: ten moves take 102 s, and each later one a minute.
            prop_assert!(moving.moves.len() as u64 <= 10 + now / 60_000);
        }

        /// Every round uses each shard once, in any order: no core is better than another.
        #[test]
        fn a_client_of_all_cores_stays(orders in vec(Just((0..SHARDS).collect::<Vec<_>>()).prop_shuffle(), 1..300)) {
            let mut moving = Moving::new();
            let mut now = 0;
            for shard in orders.into_iter().flatten() {
                now += 20;
                moving.request(at(now), &touched(&[(shard, 1)]));
            }
            prop_assert_eq!(moving.moves, vec![]);
        }

        /// Every request uses two shards, and neither of them has nearly all partitions of the request.
        #[test]
        fn requests_for_several_cores_do_not_move_a_connection(requests in vec((1..7usize, 1..7usize, 0..SHARDS), 1..500)) {
            let mut moving = Moving::new();
            let mut now = 0;
            for (one, other, shard) in requests {
                now += 20;
                moving.request(at(now), &touched(&[(shard, one), ((shard + 1) % SHARDS, other)]));
            }
            prop_assert_eq!(moving.moves, vec![]);
        }

        /// The same mix of shards forever: at most one move.
        #[test]
        fn a_steady_client_moves_once(mix in vec((0..SHARDS, 1..100usize), 1..5), count in 1..2000u64) {
            let mut moving = Moving::new();
            let touched = touched(&mix);
            (1..=count).for_each(|i| moving.request(at(i * 10), &touched));
            prop_assert!(moving.moves.len() <= 1);
            let all = mix.iter().map(|(_, n)| n).sum::<usize>();
            let nearly_all = |shard: &u16| {
                let own = mix.iter().filter(|(s, _)| s == shard).map(|(_, n)| n).sum::<usize>();
                // A little more than 7/8, because weights are rounded.
                own * 100 >= all * 88
            };
            if let Some(shard) = (0..SHARDS).find(nearly_all)
                && count >= 100
            {
                prop_assert_eq!(moving.here, ShardId(shard));
            }
        }
    }
}
