//! Decides where a connection should be that uses several cores: on one with little load. The kernel distributes new
//! connections by a hash, which leaves 37 % of N cores without any of N connections. This module does no I/O; time is an
//! argument.
//!
//! Load is estimated from requests and bytes, as for partitions, and averaged over periods that begin at the same time on
//! all shards. The load of a core is that of its connections, plus the work for its partitions beyond 25 % of its time.
//! Connections thus avoid the cores of a busy topic, and need not leave those of a quiet one, where they save a wake-up.
//!
//! ```text
//! connection A has load 4    core 0: A + B = 10    core 1: 3    the gap of 7 is at least 1.5 × 4: A moves, leaving 6 and 7
//!                            core 0: A + B = 10    core 1: 5    the gap of 5 is not: 6 and 9 would gain too little
//! ```
//!
//! A connection takes its load along, so the next decision already sees the move. A shard invites one connection when a
//! period begins, and the next when that one has arrived. So shards never choose the same target at once, and a shard that
//! has stalled gets at most one connection, however idle it looks.

use coreline_cluster::controller::core_balancing::PartitionLoad;
use coreline_io::Monotonic;
use coreline_shards::ShardId;
use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

/// The weight of the last period in an average, as a fraction.
const LAST_PART: u64 = 4;
/// After this many periods without requests, nothing is left of any average.
const FORGOTTEN_AFTER: u64 = 128;
/// The work for the partitions of a core counts only beyond this fraction of its time. Below, requests hardly wait for it.
const FREE_PART: u64 = 4;
/// A move needs a target whose load is lower by at least this fraction. Smaller differences are mostly chance.
const GAP_PART: u64 = 4;
/// No connection moves in this first fraction of a period, in which the other shards publish their loads.
const QUIET_PART: u64 = 8;
/// The value of [`Core::invites_in`] while a shard takes no connection. Periods are numbered from 1.
const NEVER: u64 = 0;

/// A moving average of the cost per period, in nanoseconds of a core. The average of a sum is the sum of the averages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Load {
    period: u64,
    /// The cost in `period` so far.
    current: u64,
    /// The average of the periods before.
    average: u64,
}

impl Load {
    fn advance(&mut self, period: u64) {
        for _ in 0..period.saturating_sub(self.period).min(FORGOTTEN_AFTER) {
            self.average = self.average - self.average.div_ceil(LAST_PART) + self.current / LAST_PART;
            self.current = 0;
        }
        self.period = self.period.max(period);
    }
}

/// The load of one connection. It moves with the connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectionLoad {
    load: Load,
    /// The last period in which a move was considered.
    considered: u64,
}

/// What one shard publishes. The values are hints, and order no other memory.
#[derive(Debug, Default)]
struct Core {
    /// The average load of its connections.
    connections: AtomicU64,
    /// The average work that the connections of all shards cause for its partitions.
    partitions: AtomicU64,
    /// The period in which it takes one more connection.
    invites_in: AtomicU64,
}

/// The loads of all cores of a node. Clones share them. They are written once in a period and when a connection moves.
#[derive(Clone, Debug)]
pub struct LoadBoard(Arc<[Core]>);

impl LoadBoard {
    /// Creates the board of a node whose shards have published nothing yet.
    pub fn new(shards: usize) -> Self {
        Self((0..shards).map(|_| Core::default()).collect())
    }
}

/// Measures the connections of one shard, and finds better cores for them.
#[derive(Debug)]
pub(crate) struct Spreader {
    here: usize,
    board: LoadBoard,
    period_nanos: u64,
    /// The sum of the connections of this shard, including closed ones. Its period is the current one.
    connections: Load,
    /// By shard: the work that these connections cause for its partitions. The board has the sum of the averages.
    caused: Vec<Load>,
}

impl Spreader {
    /// Creates the spreader of the shard `here`. All shards of the board must have the same `period`.
    ///
    /// # Panics
    /// If the board has no such shard, or the period is 0.
    pub(crate) fn new(here: ShardId, board: LoadBoard, period: Duration) -> Self {
        let here = usize::from(here.0);
        let period_nanos = u64::try_from(period.as_nanos()).unwrap_or(u64::MAX);
        assert!(here < board.0.len() && period_nanos > 0, "shard {here} of {}, period {period:?}", board.0.len());
        let caused = vec![Load::default(); board.0.len()];
        Self { here, board, period_nanos, connections: Load::default(), caused }
    }

    /// Publishes the loads if a new period has begun, which also shows that this shard runs. Returns the time until the
    /// next period, when this must be called again.
    pub(crate) fn advance(&mut self, now: Monotonic) -> Duration {
        let period = now.nanos / self.period_nanos + 1;
        if period > self.connections.period {
            self.connections.advance(period);
            for (caused, core) in self.caused.iter_mut().zip(self.board.0.iter()) {
                let before = caused.average;
                caused.advance(period);
                if caused.average != before {
                    // The addition wraps, so it also subtracts.
                    core.partitions.fetch_add(caused.average.wrapping_sub(before), Relaxed);
                }
            }
            self.publish();
            self.invite();
        }
        Duration::from_nanos(self.period_nanos - now.nanos % self.period_nanos)
    }

    fn publish(&self) {
        self.board.0[self.here].connections.store(self.connections.average, Relaxed);
    }

    fn invite(&self) {
        self.board.0[self.here].invites_in.store(self.connections.period, Relaxed);
    }

    /// Counts a request for partitions of `shards`, and bytes that the connection has received and sent.
    pub(crate) fn count(
        &mut self,
        connection: &mut ConnectionLoad,
        shards: impl ExactSizeIterator<Item = ShardId>,
        bytes_in: u64,
        bytes_out: u64,
        now: Monotonic,
    ) {
        self.advance(now);
        connection.load.advance(self.connections.period);
        // The request is divided into one for each shard.
        let requests = shards.len().max(1) as u64;
        let cost = PartitionLoad { bytes_in, bytes_out, requests }.cost();
        connection.load.current += cost;
        self.connections.current += cost;
        let part = cost / requests;
        for shard in shards {
            self.caused[usize::from(shard.0)].current += part;
        }
    }

    /// Returns true once in a period for a connection with at least one request per period. Moving a quieter one gains
    /// nothing, and its load is mostly chance.
    pub(crate) fn is_due(&self, connection: &mut ConnectionLoad, now: Monotonic) -> bool {
        let period = self.connections.period;
        if connection.considered == period || now.nanos % self.period_nanos < self.period_nanos / QUIET_PART {
            return false;
        }
        connection.considered = period;
        connection.load.average >= PartitionLoad { requests: 1, ..PartitionLoad::default() }.cost()
    }

    /// Returns the core with the least load, if the connection should move there. Of several, it is the one of which the
    /// connection `uses` most, and then the last: core 0 has other work.
    pub(crate) fn target(&self, connection: &ConnectionLoad, uses: impl Fn(ShardId) -> u32) -> Option<ShardId> {
        let load_of = |core: &Core| {
            let partitions = core.partitions.load(Relaxed).saturating_sub(self.period_nanos / FREE_PART);
            core.connections.load(Relaxed) + partitions
        };
        let cores = ShardId::all(self.board.0.len()).zip(self.board.0.iter());
        let inviting = cores.filter(|(_, core)| core.invites_in.load(Relaxed) == self.connections.period);
        let (there, _, Reverse(to)) =
            inviting.map(|(id, core)| (load_of(core), Reverse(uses(id)), Reverse(id))).min()?;
        let here = load_of(&self.board.0[self.here]);
        let own = connection.load.average;
        let is_better = here.saturating_sub(there) > (own + own / 2).max(here / GAP_PART);
        Some(to).filter(|to| is_better && usize::from(to.0) != self.here)
    }

    /// Takes the invitation of a target. Returns false if another shard was faster.
    pub(crate) fn claim(&self, to: ShardId) -> bool {
        let invites_in = &self.board.0[usize::from(to.0)].invites_in;
        invites_in.compare_exchange(self.connections.period, NEVER, Relaxed, Relaxed).is_ok()
    }

    /// Takes the load of a connection off this shard, for whatever reason it leaves. Its last request was just counted.
    pub(crate) fn leave(&mut self, connection: &ConnectionLoad) {
        // Averages are rounded down, each by itself.
        self.connections.average = self.connections.average.saturating_sub(connection.load.average);
        self.connections.current = self.connections.current.saturating_sub(connection.load.current);
        self.publish();
    }

    /// Adds the load of a connection that has come from another shard.
    pub(crate) fn arrive(&mut self, connection: &mut ConnectionLoad, now: Monotonic) {
        self.advance(now);
        connection.load.advance(self.connections.period);
        self.connections.average += connection.load.average;
        self.connections.current += connection.load.current;
        self.publish();
        self.invite();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    const PERIOD: Duration = Duration::from_secs(1);
    /// Each connection sends this many requests in a period.
    const STEPS: u64 = 4;

    /// A client whose requests all have the same size, and use the first shards.
    struct Client {
        shard: usize,
        bytes: u64,
        load: ConnectionLoad,
    }

    struct Node {
        shards: Vec<Spreader>,
        clients: Vec<Client>,
        /// The number of shards that each request uses.
        width: usize,
        /// A shard that does not run.
        stalled: Option<usize>,
        now: Monotonic,
        moves: usize,
    }

    impl Node {
        /// `clients` are the shard and the request size of each.
        fn new(shards: usize, width: usize, clients: impl IntoIterator<Item = (usize, u64)>) -> Self {
            let board = LoadBoard::new(shards);
            let shards = ShardId::all(shards).map(|id| Spreader::new(id, board.clone(), PERIOD)).collect();
            let client = |(shard, bytes)| Client { shard, bytes, load: ConnectionLoad::default() };
            let clients = clients.into_iter().map(client).collect();
            Self { shards, clients, width, stalled: None, now: Monotonic::default(), moves: 0 }
        }

        fn step(&mut self) {
            let (now, width, stalled) = (self.now, self.width, self.stalled);
            for (_, shard) in self.shards.iter_mut().enumerate().filter(|(id, _)| Some(*id) != stalled) {
                shard.advance(now);
            }
            for client in self.clients.iter_mut().filter(|client| Some(client.shard) != stalled) {
                let here = &mut self.shards[client.shard];
                here.count(&mut client.load, (0..width as u16).map(ShardId), client.bytes, 0, now);
                if here.is_due(&mut client.load, now)
                    && let Some(to) = here.target(&client.load, |id| u32::from(usize::from(id.0) < width))
                {
                    assert!(here.claim(to) && !here.claim(to));
                    here.leave(&client.load);
                    (client.shard, self.moves) = (usize::from(to.0), self.moves + 1);
                    if Some(client.shard) != stalled {
                        self.shards[client.shard].arrive(&mut client.load, now);
                    }
                }
            }
            self.now = now.plus(PERIOD / STEPS as u32);
        }

        /// Returns the number of moves in these periods.
        fn run(&mut self, periods: u64) -> usize {
            let before = self.moves;
            (0..periods * STEPS).for_each(|_| self.step());
            self.moves - before
        }

        fn connections(&self) -> Vec<usize> {
            (0..self.shards.len()).map(|id| self.clients.iter().filter(|client| client.shard == id).count()).collect()
        }
    }

    #[test]
    fn each_of_64_cores_gets_one_of_64_connections_with_the_fewest_moves() {
        let mut node = Node::new(64, 64, (0..64).map(|n| (n * n % 61, 100)));
        let empty = node.connections().iter().filter(|count| **count == 0).count();
        assert!(empty > 22, "{empty}");
        assert_eq!((node.run(2), node.connections()), (empty, vec![1; 64]));
        assert_eq!(node.run(100), 0);
    }

    #[test]
    fn load_counts_and_not_the_number_of_connections() {
        let mut node = Node::new(2, 2, [(0, 10 << 20), (0, 100), (0, 100), (1, 100), (1, 100), (1, 100)]);
        node.run(10);
        assert_eq!((node.connections(), node.clients[0].shard), (vec![1, 5], 0));
    }

    #[test]
    fn connections_leave_the_cores_of_a_narrow_topic_only_when_those_are_busy() {
        let mut node = Node::new(64, 4, (0..4).map(|shard| (shard, 100)));
        assert_eq!(node.run(20), 0);
        // Each of the four cores appends 640 MiB/s.
        node.clients.iter_mut().for_each(|client| client.bytes = 160 << 20);
        node.clients.extend((0..28).map(|n| Client { shard: n % 4, bytes: 20 << 20, load: ConnectionLoad::default() }));
        node.run(20);
        let connections = node.connections();
        assert_eq!((&connections[..4], connections.iter().max()), (&[0; 4][..], Some(&1)));
    }

    #[test]
    fn of_idle_cores_one_that_the_connection_uses_is_chosen() {
        let mut node = Node::new(64, 4, [(40, 100), (40, 100)]);
        node.run(5);
        assert_eq!([node.clients[0].shard, node.clients[1].shard], [3, 40]);
    }

    #[test]
    fn a_stalled_shard_gets_at_most_one_connection() {
        for (steps_before, expected) in [(STEPS, 0), (STEPS + 1, 1)] {
            let mut node = Node::new(3, 3, [(0, 100); 30]);
            (0..steps_before).for_each(|_| node.step());
            node.stalled = Some(2);
            node.run(20);
            assert!(node.connections()[2] == expected && node.connections()[1] >= 12, "{:?}", node.connections());
            node.stalled = None;
            node.run(20);
            assert!(node.connections()[2] >= 8, "{:?}", node.connections());
        }
    }

    #[test]
    fn nothing_is_left_of_closed_connections() {
        let mut node = Node::new(4, 4, [(0, 1 << 30), (0, 7), (1, 1 << 20)]);
        node.run(10);
        node.clients.clear();
        node.run(FORGOTTEN_AFTER);
        let loads = |core: &Core| core.connections.load(Relaxed) + core.partitions.load(Relaxed);
        assert_eq!(node.shards[0].board.0.iter().map(loads).collect::<Vec<_>>(), [0; 4]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// With constant loads the moves end, and then no core has much more than the least loaded one.
        #[test]
        fn constant_loads_come_to_rest(clients in vec((0..8usize, 0..1u64 << 20), 1..40)) {
            let mut node = Node::new(8, 8, clients);
            node.run(60);
            prop_assert_eq!(node.run(20), 0);
            let cost = |client: &Client| PartitionLoad { bytes_in: client.bytes, bytes_out: 0, requests: 8 }.cost();
            let sum = |id: usize| node.clients.iter().filter(|client| client.shard == id).map(cost).sum::<u64>();
            let least = (0..8).map(sum).min().unwrap_or_default();
            for client in &node.clients {
                let here = sum(client.shard);
                prop_assert!(here - least <= (2 * cost(client)).max(here / 3), "{:?}", node.connections());
            }
        }
    }
}
