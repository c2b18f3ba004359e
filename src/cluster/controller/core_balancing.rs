//! Decides which partition should move to another core, if any. Pure: loads and time are arguments.
//!
//! ```text
//! every interval   loads of the active partitions ─▶ moving averages ─▶ cores that were hot for several intervals in a row
//!                  ─▶ on the hottest of these that can be relieved: the partition whose move to the coolest core leaves
//!                     the lowest maximum of the two cores ─▶ one move
//! ```
//! After a move, both cores must be clearly less loaded than the hot core was. So constant loads need only a few moves,
//! and then no move helps any more. Changing loads cannot cause constant moves either: a partition moves at most once
//! in [`BalanceRules::stay`], and the node moves one partition in three intervals.
//!
//! With many cores, several are hot at a time. Each core has its own count of hot intervals, because the hottest core
//! changes from one interval to the next, and the hottest of all may have no partition that can move. With many cores,
//! one is always hot by chance, so averages are long and a core must stay hot for a while.

use coreline_formats::cold::Gather;
use coreline_formats::ids::{PartitionId, PartitionIndex, TopicId};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;
use uuid::Uuid;

/// Cost of a request in nanoseconds of a core: about what the benchmarks of small requests show.
const REQUEST_COST: u64 = 16_000;
/// A byte read costs this fraction of a byte appended, which costs about a nanosecond.
const READ_PART: u64 = 2;
/// A core is hot if its load exceeds the mean by this fraction of the mean.
const HOT_PART: u64 = 4;
/// A core below this fraction of its time is idle: no move is worth its cost.
const BUSY_PART: u32 = 100;
/// The same by default. On a core with less load, requests hardly wait for each other, so a move would cost more latency
/// than it saves.
const AUTO_BUSY_PART: u32 = 4;
/// How many of a core's partitions are candidates for a move. The planner's work must not grow with the partitions.
const CANDIDATES_MAX: usize = 64;
/// A move must lower the load of the hotter core by at least this fraction of the mean, or by the average cost of a
/// candidate on that core, if that is less (many small partitions).
const GAIN_PART: u64 = 64;
/// Weight of the last interval in a moving average, as a fraction.
const LAST_PART: u64 = 8;
/// A core must be hot for this many intervals in a row before a partition leaves it.
const HOT_ROUNDS: u32 = 6;
/// Minimum number of intervals between two moves.
const PAUSE_ROUNDS: u32 = 3;

/// Load of a partition in some period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartitionLoad {
    /// Bytes appended.
    pub bytes_in: u64,
    /// Bytes read.
    pub bytes_out: u64,
    /// Appends and reads.
    pub requests: u64,
}

impl PartitionLoad {
    /// Adds the load of another core or a later period.
    pub fn add(&mut self, more: Self) {
        self.bytes_in = self.bytes_in.saturating_add(more.bytes_in);
        self.bytes_out = self.bytes_out.saturating_add(more.bytes_out);
        self.requests = self.requests.saturating_add(more.requests);
    }

    /// Returns the approximate cost in nanoseconds of a core. It is good for comparing partitions, not for predictions.
    pub fn cost(&self) -> u64 {
        let requests = self.requests.saturating_mul(REQUEST_COST);
        requests.saturating_add(self.bytes_in).saturating_add(self.bytes_out / READ_PART)
    }
}

/// The rules that decide when partitions move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BalanceRules {
    /// Time between two calls of [`Balancer::plan`].
    pub interval: Duration,
    /// Minimum time between two moves of the same partition.
    pub stay: Duration,
    /// A core that works less than this in an interval is never hot.
    pub busy: Duration,
}

impl BalanceRules {
    /// Rules for this interval: a partition stays for sixty intervals.
    pub fn new(interval: Duration) -> Self {
        Self { interval, stay: interval * 60, busy: interval / BUSY_PART }
    }

    /// The rules of `coreline.balance=auto`.
    pub fn auto(interval: Duration) -> Self {
        Self { busy: interval / AUTO_BUSY_PART, ..Self::new(interval) }
    }
}

/// The load of one core in an interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LoadSummary {
    /// The partitions with the most load.
    pub heaviest: Vec<(PartitionId, PartitionLoad)>,
    /// The sum of all others.
    pub rest: PartitionLoad,
    /// The sum of all partitions of each topic.
    pub topics: Vec<(TopicId, PartitionLoad)>,
    /// The CPU time of the core since startup, in nanoseconds; 0 if it tells nothing about the load.
    pub cpu_nanos: u64,
}

impl LoadSummary {
    /// Summarises the loads of all partitions of a core.
    pub fn of(mut loads: Vec<(PartitionId, PartitionLoad)>) -> Self {
        let (mut rest, mut topics) = (PartitionLoad::default(), BTreeMap::<TopicId, PartitionLoad>::new());
        loads.iter().for_each(|(partition, load)| topics.entry(partition.topic).or_default().add(*load));
        if loads.len() > CANDIDATES_MAX {
            loads.select_nth_unstable_by_key(CANDIDATES_MAX, |(partition, load)| (Reverse(load.cost()), *partition));
            loads.drain(CANDIDATES_MAX..).for_each(|(_, load)| rest.add(load));
        }
        Self { heaviest: loads, rest, topics: topics.into_iter().collect(), cpu_nanos: 0 }
    }
}

/// An active partition and its core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    /// The partition.
    pub partition: PartitionId,
    /// Its core.
    pub shard: u16,
    /// False if the partition must stay on its core.
    pub may_move: bool,
    /// Load since the last call of [`Balancer::plan`].
    pub load: PartitionLoad,
}

impl Placed {
    /// Returns what stands for the [rest](LoadSummary::rest) of a core's load.
    pub fn rest_of(shard: u16, load: PartitionLoad) -> Self {
        Self { partition: rest_id(shard), shard, may_move: false, load }
    }
}

/// No topic has this id.
fn rest_id(shard: u16) -> PartitionId {
    PartitionId { topic: TopicId(Uuid::nil()), index: PartitionIndex(shard.into()) }
}

/// A planned move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Move {
    /// The partition to move.
    pub partition: PartitionId,
    /// The partition's current core.
    pub from: u16,
    /// The partition's new core.
    pub to: u16,
}

/// State that is kept between two plans.
#[derive(Clone, Debug)]
pub struct Balancer {
    rules: BalanceRules,
    shards: u16,
    averages: BTreeMap<PartitionId, Average>,
    /// Time of each partition's last move, failed ones included.
    moved: BTreeMap<PartitionId, Duration>,
    /// For each core, the number of intervals in a row in which it was hot.
    hot: Vec<u32>,
    /// Intervals before the next move is allowed.
    pause: u32,
    /// No partition moves to core 0.
    spares_first_core: bool,
}

/// Moving average of a partition's cost per interval.
#[derive(Clone, Copy, Debug, Default)]
struct Average {
    cost: u64,
    shard: u16,
    /// True if the last interval has listed the partition.
    is_listed: bool,
}

/// Load of a core.
#[derive(Clone, Copy, Debug, Default)]
struct ShardCost {
    cost: u64,
    /// The partitions that may move and have a cost above 0, and the sum of their costs.
    candidates: u64,
    candidates_cost: u64,
}

impl Balancer {
    /// Creates the state of a node that has just started.
    pub fn new(rules: BalanceRules, shards: u16) -> Self {
        let hot = vec![0; usize::from(shards)];
        Self {
            rules,
            shards,
            averages: BTreeMap::new(),
            moved: BTreeMap::new(),
            hot,
            pause: 0,
            spares_first_core: false,
        }
    }

    /// Keeps partitions from moving to core 0, whose other work is not in the loads.
    pub fn spare_first_core(&mut self) {
        self.spares_first_core = true;
    }

    /// Records the loads of the last interval and returns the partition that should move. `now` is the time of any
    /// clock that never goes back. Partitions missing from `placed` were idle. The partition does not move again for
    /// [`BalanceRules::stay`], even if this move fails.
    pub fn plan(&mut self, now: Duration, placed: &[Placed]) -> Option<Move> {
        self.plan_within(now, placed, |_, _| true)
    }

    /// As [`plan`](Self::plan), if a partition may go only to the cores that `allows` accepts for it.
    pub fn plan_within(
        &mut self,
        now: Duration,
        placed: &[Placed],
        mut allows: impl FnMut(&Placed, u16) -> bool,
    ) -> Option<Move> {
        let costs = self.average(placed);
        self.moved.retain(|_, at| now.saturating_sub(*at) < self.rules.stay);
        let mut shards = vec![ShardCost::default(); usize::from(self.shards)];
        for (one, cost) in placed.iter().zip(&costs).filter(|(_, cost)| **cost > 0) {
            let shard = shards.get_mut(usize::from(one.shard))?;
            shard.cost += cost;
            if one.may_move {
                shard.candidates += 1;
                shard.candidates_cost += cost;
            }
        }
        let mean = shards.iter().map(|shard| shard.cost).sum::<u64>() / shards.len() as u64;
        self.count_hot(&shards, mean);
        self.pause = self.pause.saturating_sub(1);
        if self.pause > 0 {
            return None;
        }
        let targets = shards.iter().zip(0_u16..).skip(usize::from(self.spares_first_core));
        let mut targets: Vec<(u64, u16)> = targets.map(|(shard, at)| (shard.cost, at)).collect();
        targets.sort_unstable();
        let relieves = |(one, cost): (&Placed, &u64)| {
            let from = &shards[usize::from(one.shard)];
            let hot = self.hot[usize::from(one.shard)] >= HOT_ROUNDS;
            if !hot || !one.may_move || self.moved.contains_key(&one.partition) {
                return None;
            }
            let (cool, to) = targets.iter().copied().find(|(_, to)| allows(one, *to))?;
            // The load of the hotter of the two cores after the move.
            let after = (from.cost - cost).max(cool + cost);
            let gain_min = (mean / GAIN_PART).min(from.candidates_cost / from.candidates.max(1));
            let gain = from.cost.saturating_sub(after);
            (gain > 0 && gain >= gain_min).then_some((Reverse(from.cost), one.shard, after, *cost, one.partition, to))
        };
        let (_, from, _, _, partition, to) = placed.iter().zip(&costs).filter_map(relieves).min()?;
        self.moved.insert(partition, now);
        self.averages.entry(partition).and_modify(|average| average.shard = to);
        self.pause = PAUSE_ROUNDS;
        Some(Move { partition, from, to })
    }

    /// Counts, for each core, the intervals in a row in which it was hot.
    fn count_hot(&mut self, shards: &[ShardCost], mean: u64) {
        let busy = u64::try_from(self.rules.busy.as_nanos()).unwrap_or(u64::MAX);
        for (rounds, shard) in self.hot.iter_mut().zip(shards) {
            let hot = shard.cost > mean + mean / HOT_PART && shard.cost >= busy;
            *rounds = if hot { rounds.saturating_add(1) } else { 0 };
        }
    }

    /// Adds the last interval to the moving averages. Returns those of these partitions.
    fn average(&mut self, placed: &[Placed]) -> Vec<u64> {
        self.averages.retain(|_, average| {
            average.cost -= average.cost.div_ceil(LAST_PART);
            average.is_listed = false;
            average.cost > 0
        });
        for one in placed {
            // The sum over all partitions of a core must not overflow.
            let cost = one.load.cost().min(1 << 40);
            let average = self.averages.entry(one.partition).or_default();
            *average = Average { cost: average.cost + cost / LAST_PART, shard: one.shard, is_listed: true };
        }
        // A partition that is no longer among the heaviest takes its average to the rest. Otherwise a core with many
        // similar partitions would seem less loaded than it is.
        let has_rest = |one: &&Placed| one.partition == rest_id(one.shard) && one.load.cost() > 0;
        let mut rests: BTreeMap<u16, u64> = placed.iter().filter(has_rest).map(|one| (one.shard, 0)).gather();
        self.averages.retain(|_, average| {
            let rest = rests.get_mut(&average.shard).filter(|_| !average.is_listed);
            rest.map(|rest| *rest += average.cost).is_none()
        });
        for (shard, cost) in rests {
            self.averages.entry(rest_id(shard)).and_modify(|rest| rest.cost += cost);
        }
        placed.iter().map(|one| self.averages[&one.partition].cost).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const INTERVAL: Duration = Duration::from_secs(10);
    /// Load of a core that works all the time.
    const WHOLE: u64 = 10_000_000_000;

    fn id(n: usize) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(1)), index: PartitionIndex(n as i32) }
    }

    /// Partitions, their cores and the moves so far.
    struct Node {
        balancer: Balancer,
        shards: u16,
        places: Vec<u16>,
        now: Duration,
        moves: Vec<(Duration, Move)>,
    }

    impl Node {
        fn new(shards: u16, places: Vec<u16>) -> Self {
            let balancer = Balancer::new(BalanceRules::new(INTERVAL), shards);
            Self { balancer, shards, places, now: Duration::ZERO, moves: Vec::new() }
        }

        fn shard_costs(&self, costs: &[u64]) -> Vec<u64> {
            let mut shards = vec![0; usize::from(self.shards)];
            self.places.iter().zip(costs).for_each(|(shard, cost)| shards[usize::from(*shard)] += cost);
            shards
        }

        /// Runs one interval with these costs; carries out the planned move, if any.
        fn run_interval(&mut self, costs: &[u64]) -> Option<Move> {
            self.now += INTERVAL;
            let mut loads = vec![Vec::new(); usize::from(self.shards)];
            for (n, cost) in costs.iter().enumerate().filter(|(_, cost)| **cost > 0) {
                let load = PartitionLoad { bytes_in: *cost, ..PartitionLoad::default() };
                loads[usize::from(self.places[n])].push((id(n), load));
            }
            let mut placed = Vec::new();
            for (shard, LoadSummary { heaviest, rest, .. }) in (0..).zip(loads.into_iter().map(LoadSummary::of)) {
                assert!(heaviest.len() <= CANDIDATES_MAX);
                placed.extend(heaviest.into_iter().map(|(partition, load)| Placed {
                    partition,
                    shard,
                    may_move: true,
                    load,
                }));
                placed.push(Placed::rest_of(shard, rest));
            }
            let planned = self.balancer.plan(self.now, &placed);
            if let Some(planned) = planned {
                let place = &mut self.places[planned.partition.index.0 as usize];
                assert_eq!(*place, planned.from);
                *place = planned.to;
                self.moves.push((self.now, planned));
            }
            planned
        }
    }

    #[test]
    fn a_partition_goes_to_the_coolest_core_that_it_may_use() {
        let load = |cost| PartitionLoad { bytes_in: cost, ..PartitionLoad::default() };
        let on = |n, shard, cost| Placed { partition: id(n), shard, may_move: true, load: load(cost) };
        let placed = [on(0, 0, WHOLE / 3), on(1, 0, WHOLE / 3), on(2, 1, WHOLE / 100)];
        for (allowed, expected) in [(&[0_u16, 1, 2][..], Some(2)), (&[0, 1][..], Some(1)), (&[0][..], None)] {
            let mut balancer = Balancer::new(BalanceRules::new(INTERVAL), 3);
            let plan = |round: u32| balancer.plan_within(INTERVAL * round, &placed, |_, to| allowed.contains(&to));
            assert_eq!((0..20).find_map(plan).map(|planned| planned.to), expected, "{allowed:?}");
        }
    }

    fn static_loads() -> impl Strategy<Value = (u16, Vec<(u16, u64)>)> {
        let cost = prop_oneof![Just(0_u64), 1..1_000_000_u64, 1..WHOLE / 4];
        (1..6_u16).prop_flat_map(move |shards| (Just(shards), vec((0..shards, cost.clone()), 1..30)))
    }

    fn many_cores() -> impl Strategy<Value = (u16, Vec<(u16, u64)>)> {
        // Nine sizes, each twice the one before. Half of the partitions are on a quarter of the cores.
        let cost = (0..9_u32, WHOLE / 2_000..WHOLE / 1_000).prop_map(|(size, cost)| cost << size);
        let place = |shards| prop_oneof![0..shards, 0..shards / 4];
        (8..65_u16).prop_flat_map(move |shards| (Just(shards), vec((place(shards), cost.clone()), 1..400)))
    }

    proptest! {
        /// Constant loads: each move lowers the hotter of its two cores, and after a while there are no more moves.
        #[test]
        fn constant_loads_end_in_no_moves((shards, partitions) in static_loads()) {
            let (places, costs): (Vec<u16>, Vec<u64>) = partitions.into_iter().unzip();
            let mut node = Node::new(shards, places);
            let mut last = 0;
            for round in 0..2_000 {
                let before = node.shard_costs(&costs);
                if let Some(planned) = node.run_interval(&costs) {
                    let after = node.shard_costs(&costs);
                    let (from, to) = (usize::from(planned.from), usize::from(planned.to));
                    // The averages of the first intervals are slightly below the costs.
                    prop_assert!(after[to] < before[from] && after[from] < before[from], "{before:?} {after:?}");
                    prop_assert!(costs[planned.partition.index.0 as usize] > 0);
                    last = round;
                }
            }
            prop_assert!(last < 1_000, "still moving after {last} intervals: {:?}", node.moves);
        }

        /// Any loads: at most one move in three intervals, and a partition moves at most once in sixty.
        #[test]
        fn moves_are_rare(
            shards in 1..5_u16,
            places in vec(0..5_u16, 8),
            costs in vec(vec(prop_oneof![Just(0), 0..WHOLE], 8), 1..300),
        ) {
            let mut node = Node::new(shards, places.iter().map(|place| place % shards).collect());
            for costs in &costs {
                node.run_interval(costs);
            }
            for pair in node.moves.windows(2) {
                prop_assert!(pair[1].0 - pair[0].0 >= INTERVAL * PAUSE_ROUNDS);
            }
            for (i, (at, planned)) in node.moves.iter().enumerate() {
                prop_assert!(planned.from != planned.to && planned.to < shards);
                let next = node.moves[i + 1..].iter().find(|(_, later)| later.partition == planned.partition);
                prop_assert!(next.is_none_or(|(later, _)| *later - *at >= INTERVAL * 60));
            }
        }

        /// Two cores, equal partitions, all on one core: in the end they are spread over both.
        #[test]
        fn a_hot_core_is_relieved(partitions in 2..24_usize, cost in WHOLE / 200..WHOLE / 20) {
            let costs = vec![cost; partitions];
            prop_assume!(cost * partitions as u64 > WHOLE / 10);
            let mut node = Node::new(2, vec![0; partitions]);
            for _ in 0..partitions as u32 * PAUSE_ROUNDS + 20 {
                node.run_interval(&costs);
            }
            let shards = node.shard_costs(&costs);
            let mean = shards.iter().sum::<u64>() / 2;
            prop_assert!(shards[0].max(shards[1]) <= mean + mean / HOT_PART + cost, "{shards:?}");
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 32, ..ProptestConfig::default() })]

        /// Constant loads on many cores: the moves end, partitions move at most once on average, and no hot core is
        /// left that could be relieved.
        #[test]
        fn constant_loads_on_many_cores_end_in_no_moves((shards, partitions) in many_cores()) {
            let (places, costs): (Vec<u16>, Vec<u64>) = partitions.into_iter().unzip();
            let mut node = Node::new(shards, places);
            let (mut intervals, mut quiet) = (0, 0);
            // A partition that has moved may move again after sixty intervals.
            while quiet < 100 {
                intervals += 1;
                quiet = if node.run_interval(&costs).is_some() { 0 } else { quiet + 1 };
                prop_assert!(node.moves.len() <= costs.len(), "{} moves in {intervals} intervals", node.moves.len());
            }
            let cores = node.shard_costs(&costs);
            let (mean, cool) = (cores.iter().sum::<u64>() / u64::from(shards), *cores.iter().min().expect("some"));
            // The averages are slightly below the costs.
            let bound = (mean + mean / HOT_PART).max(WHOLE / u64::from(BUSY_PART)) + 1_000;
            for (shard, hot) in (0..shards).zip(&cores).filter(|(_, cost)| **cost > bound) {
                let costs_on_shard = || node.places.iter().zip(&costs).filter(|(place, _)| **place == shard).map(|(_, cost)| *cost);
                let gain = costs_on_shard().map(|cost| hot.saturating_sub((hot - cost).max(cool + cost))).max();
                prop_assert!(gain <= Some(mean / GAIN_PART + 1_000), "{shard} could be relieved by {gain:?}: {cores:?}");
            }
        }
    }

    #[test]
    fn cores_that_take_turns_at_being_the_hottest_are_relieved() {
        // Cores 0 and 1 have four partitions, the others two. Cores 0 and 1 take turns at having a little more load.
        let places: Vec<u16> = (0..8).flat_map(|shard| vec![shard; if shard < 2 { 4 } else { 2 }]).collect();
        let mut node = Node::new(8, places);
        for round in 0..60 {
            let mut costs = [WHOLE / 16; 20];
            costs[round % 2 * 4] += WHOLE / 320;
            node.run_interval(&costs);
        }
        let mut shards = node.shard_costs(&[1; 20]);
        shards.sort_unstable();
        assert_eq!((shards, node.moves.len()), (vec![2, 2, 2, 2, 3, 3, 3, 3], 2));
    }

    #[test]
    fn a_hot_core_that_cannot_be_relieved_does_not_block_another() {
        // Core 0 has one partition that makes any core hot. Core 1 has three partitions that can be spread.
        let mut node = Node::new(8, vec![0, 1, 1, 1, 2, 3, 4, 5, 6, 7]);
        let mut costs = [WHOLE / 10; 10];
        costs[0] = WHOLE / 2;
        for _ in 0..60 {
            node.run_interval(&costs);
        }
        assert_eq!(node.places[0], 0);
        let shards = node.shard_costs(&costs);
        assert_eq!(shards[1..].iter().max(), Some(&(WHOLE / 5)), "{shards:?}");
    }

    #[test]
    fn very_many_small_partitions_relieve_a_hot_core() {
        // 300 equal partitions on core 0, 100 on each other core: no single one is worth a 64th of the mean.
        let places: Vec<u16> = (0..8).flat_map(|shard| vec![shard; if shard == 0 { 300 } else { 100 }]).collect();
        let costs = vec![WHOLE / 2_000; places.len()];
        let mut node = Node::new(8, places);
        for _ in 0..500 {
            node.run_interval(&costs);
        }
        let shards = node.shard_costs(&costs);
        // The mean is 125; a core may keep a quarter more than that.
        assert_eq!(shards[0], costs[0] * 156, "{shards:?}");
        assert_eq!(node.moves.len(), 300 - 156);
        // Moving tiny partitions away from a large one is not worth it.
        let mut node = Node::new(8, (0..8).chain(vec![0; 500]).collect());
        let mut costs = vec![WHOLE / 20; 8];
        costs[0] = WHOLE / 2;
        costs.resize(508, WHOLE / 100_000);
        for _ in 0..100 {
            assert_eq!(node.run_interval(&costs), None);
        }
    }

    /// A deterministic random number generator.
    struct Random(u64);

    impl Random {
        /// Returns a number below `n`, from Marsaglia's xorshift64.
        fn below(&mut self, n: u64) -> u64 {
            self.0 ^= self.0 << 13;
            self.0 ^= self.0 >> 7;
            self.0 ^= self.0 << 17;
            self.0 % n
        }
    }

    #[test]
    fn random_variation_causes_few_moves() {
        // 64 cores with 16 partitions each; some partitions are 64 times as large as others. The load of each varies at
        // random from a fifth to nine fifths of its average.
        let mut random = Random(7);
        let sizes: Vec<u64> = (0..64 * 16).map(|_| (1_000 + random.below(1_000)) << random.below(7)).collect();
        let all: u64 = sizes.iter().sum();
        let costs: Vec<u64> = sizes.iter().map(|size| WHOLE / 3 * 64 / all * size).collect();
        let mut node = Node::new(64, sizes.iter().map(|_| random.below(64) as u16).collect());
        let hottest = |node: &Node| {
            let shards = node.shard_costs(&costs);
            shards.iter().max().expect("64 of them") * 64 * 100 / shards.iter().sum::<u64>()
        };
        let mut hour = |node: &mut Node| {
            let before = node.moves.len();
            for _ in 0..360 {
                let now: Vec<u64> = costs.iter().map(|cost| cost / 100 * (20 + random.below(161))).collect();
                node.run_interval(&now);
            }
            node.moves.len() - before
        };
        assert!(hottest(&node) > 180, "{} % of the mean", hottest(&node));
        assert!(hour(&mut node) < 64);
        assert!(hottest(&node) < 130, "{} % of the mean", hottest(&node));
        let later = hour(&mut node) + hour(&mut node);
        assert!(later <= 6, "{later} moves in two hours, although no move helps");
    }

    #[test]
    fn partitions_that_take_turns_at_being_the_heaviest_keep_their_weight() {
        // Core 0 has 40 % more load than core 1, which is not enough to be hot.
        let mut node = Node::new(2, [vec![0; 10], vec![1; 128]].concat());
        let mut random = Random(7);
        for _ in 0..100 {
            let mut costs = vec![WHOLE / 2 * 14 / 100; 10];
            costs.extend((0..128).map(|_| WHOLE / 2 / 128 + random.below(1_000)));
            assert_eq!(node.run_interval(&costs), None);
        }
    }

    #[test]
    fn idle_partitions_stay() {
        // All partitions on one core, with almost no load.
        let mut node = Node::new(2, vec![0; 10]);
        for _ in 0..100 {
            assert_eq!(node.run_interval(&[1_000_000; 10]), None);
        }
    }

    #[test]
    fn by_default_only_a_busy_core_is_relieved() {
        for (percent, moves) in [(20, false), (30, true)] {
            let mut node = Node::new(2, vec![0; 4]);
            node.balancer = Balancer::new(BalanceRules::auto(INTERVAL), 2);
            for _ in 0..100 {
                node.run_interval(&[WHOLE / 400 * percent; 4]);
            }
            assert_eq!(!node.moves.is_empty(), moves, "{percent} %: {:?}", node.moves);
        }
    }

    #[test]
    fn one_hot_partition_stays() {
        // The partition would make any other core just as hot.
        let mut node = Node::new(2, vec![0]);
        for _ in 0..100 {
            assert_eq!(node.run_interval(&[WHOLE / 2]), None);
        }
        // A smaller partition beside it moves.
        let mut node = Node::new(2, vec![0, 0]);
        for _ in 0..100 {
            node.run_interval(&[WHOLE / 2, WHOLE / 8]);
        }
        assert_eq!(node.places, [0, 1]);
        assert_eq!(node.moves.len(), 1);
    }

    #[test]
    fn a_burst_moves_nothing() {
        let mut node = Node::new(2, vec![0, 0, 1, 1]);
        let (even, burst) = ([WHOLE / 8; 4], [WHOLE, WHOLE / 8, WHOLE / 8, WHOLE / 8]);
        for round in 0..100 {
            assert_eq!(node.run_interval(if round % 10 == 5 { &burst } else { &even }), None, "interval {round}");
        }
    }

    #[test]
    fn pinned_partitions_stay() {
        let mut balancer = Balancer::new(BalanceRules::new(INTERVAL), 2);
        let load = PartitionLoad { bytes_in: WHOLE / 4, ..PartitionLoad::default() };
        let placed = [0, 1].map(|n| Placed { partition: id(n), shard: 0, may_move: n == 1, load });
        let planned = (1..10).find_map(|n| balancer.plan(INTERVAL * n, &placed));
        assert_eq!(planned, Some(Move { partition: id(1), from: 0, to: 1 }));
    }

    #[test]
    fn requests_and_bytes_cost() {
        let load = PartitionLoad { bytes_in: 1_000, bytes_out: 1_000, requests: 2 };
        assert_eq!(load.cost(), 32_000 + 1_000 + 500);
    }

    #[test]
    fn nothing_moves_to_a_spared_core() {
        let load = PartitionLoad { bytes_in: WHOLE / 4, ..PartitionLoad::default() };
        let placed = [0, 1].map(|n| Placed { partition: id(n), shard: 1, may_move: true, load });
        let target = |mut balancer: Balancer| (0..20).find_map(|n| balancer.plan(INTERVAL * n, &placed)).map(|m| m.to);
        let mut balancer = Balancer::new(BalanceRules::new(INTERVAL), 3);
        assert_eq!(target(balancer.clone()), Some(0));
        balancer.spare_first_core();
        assert_eq!(target(balancer), Some(2));
    }
}
