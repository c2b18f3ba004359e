//! What handlers and connections count. The counters are plain cells of one shard.

use coreline_cluster::controller::topic_peaks::TopicPeaks;
use coreline_config::BrokerConfig;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use coreline_formats::protocol::ApiKey;
use coreline_formats::protocol::describe_connections::ConnectionRow;
use coreline_io::Monotonic;
use coreline_monitoring::traffic::{Client, ClientTable, Slot, Summary, Transferred};
use coreline_security::Principal;
use coreline_security::quota::QuotaKey;
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::SocketAddr;
use std::rc::{Rc, Weak};
use std::time::Duration;

/// The connections of a shard. Its listener owns them, and numbers them in the order of their arrival.
pub trait OpenConnections {
    /// Describes the connection with the lowest number from `first` on, except for its core. Returns its number, too.
    fn describe_from(&self, first: u64, config: &BrokerConfig, now: Monotonic) -> Option<(u64, ConnectionRow)>;

    /// Closes the connection with the lowest number from `first` on, if `closes` returns true for its user and its client's
    /// address. Returns its number; `None` if there is no further connection that can be closed.
    fn close_from(&self, _first: u64, _closes: &mut dyn FnMut(&Principal, SocketAddr) -> bool) -> Option<u64> {
        None
    }

    /// Returns the lowest number of a connection from `first` on, and which of these topics it has read (false) or written (true).
    fn uses_from(&self, _first: u64, _wanted: &BTreeSet<(TopicId, bool)>) -> Option<(u64, Vec<(TopicId, bool)>)> {
        None
    }
}

/// By API and code: the error's name, and how many responses held it.
type Errors = BTreeMap<(ApiKey, i16), (&'static str, u64)>;

/// Requests by the shard of their partitions, and connections that moved between shards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RoutingCounts {
    /// Requests for partitions of this shard only.
    pub local: u64,
    /// Requests for partitions of other shards.
    pub remote: u64,
    /// Connections that moved to another shard.
    pub moved_out: u64,
    /// Connections that came from another shard.
    pub moved_in: u64,
}

/// What Fetch requests have read from one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicFetches {
    /// Reads of partitions.
    pub reads: u64,
    /// Reads that failed.
    pub failed: u64,
    /// Bytes of records sent to consumers.
    pub bytes: u64,
}

/// The counters of one shard; they live as long as the shard.
#[derive(Debug, Default)]
pub struct Meters {
    /// Open connections.
    pub connections: Cell<u64>,
    /// Connections that are not read from, by the quota that their clients have used up.
    pub muted: [Cell<u64>; QuotaKey::ALL.len()],
    /// Connections closed because of an invalid request.
    pub refused: Cell<u64>,
    /// How often clients have authenticated: for the first time, and again.
    pub authenticated: [Cell<u64>; 2],
    /// Connections closed because their clients have not: for the first time, and again.
    pub unauthenticated: [Cell<u64>; 2],
    /// Bytes of requests that were copied because they came in pieces.
    pub frame_copied_bytes: Cell<u64>,
    /// Bytes of batches that were copied so that they do not keep their requests in memory.
    pub batch_copied_bytes: Cell<u64>,
    /// Bytes that Fetch requests have reserved for the records which they are reading.
    pub gathered_bytes: Cell<usize>,
    /// Bytes of the responses that are being sent; set when the listeners start.
    pub response_bytes: OnceCell<Rc<Cell<usize>>>,
    /// Bytes of records sent to followers.
    pub replicated_bytes: Cell<u64>,
    /// Rebalances of groups.
    pub rebalances: Cell<u64>,
    /// The longest time that the work for a scrape held the core before it looked whether other tasks wait.
    pub longest_scrape_step: Cell<Duration>,
    /// How much the core's thread works.
    pub busy: BusyTime,
    /// The highest loads of the node's topics. Only the controller's shard has some.
    pub topic_peaks: RefCell<TopicPeaks>,
    /// The records that readers have missed in the partitions of this shard.
    pub skips: super::Skips,
    /// The meters of the controller listener, which lead to its connections. Only the controller's shard has them.
    pub controller_listener: OnceCell<Rc<Self>>,
    /// Errors in responses.
    errors: RefCell<Errors>,
    /// What Fetch requests have read.
    fetches: RefCell<HashMap<TopicId, TopicFetches>>,
    /// The recent traffic of each client.
    clients: RefCell<ClientTable>,
    /// The shared counts of requests and moves; `None` if connections do not move between shards.
    routing: RefCell<Option<Rc<Cell<RoutingCounts>>>>,
    /// The connections themselves; `None` until the shard listens.
    open: RefCell<Option<Weak<dyn OpenConnections>>>,
}

impl Meters {
    /// Makes the connections of the shard's listener known.
    pub(crate) fn share_connections(&self, open: &Rc<impl OpenConnections + 'static>) {
        self.open.replace(Some(Rc::downgrade(open) as Weak<dyn OpenConnections>));
    }

    /// Returns the open connections; `None` while the shard does not listen.
    pub fn open_connections(&self) -> Option<Rc<dyn OpenConnections>> {
        self.open.borrow().as_ref()?.upgrade()
    }

    /// Counts an error in a response.
    pub fn count_error(&self, api: ApiKey, error: ErrorCode) {
        self.errors.borrow_mut().entry((api.on_wire(), error as i16)).or_insert((error.name(), 0)).1 += 1;
    }

    /// Returns the errors by API: the error's name and how many responses held it.
    pub fn errors(&self) -> Vec<(ApiKey, &'static str, u64)> {
        self.errors.borrow().iter().map(|((api, _), (name, count))| (*api, *name, *count)).collect()
    }

    /// Counts a completed request, with the bytes received and sent. See [`ClientTable::count`].
    pub(crate) fn count_request(&self, now: Monotonic, slot: Slot, client: Client<'_>, bytes: Transferred) -> Slot {
        self.clients.borrow_mut().count(now.nanos, slot, client, bytes)
    }

    /// Returns the `most` heaviest clients and users of the last seconds.
    pub fn heaviest_clients(&self, now: Monotonic, most: usize) -> Summary {
        self.clients.borrow().summary(now.nanos, most)
    }

    /// Counts reads of partitions of one topic.
    pub fn count_fetches(&self, topic: TopicId, more: TopicFetches) {
        let mut fetches = self.fetches.borrow_mut();
        let sum = fetches.entry(topic).or_default();
        sum.reads += more.reads;
        sum.failed += more.failed;
        sum.bytes += more.bytes;
    }

    /// Returns the topics that Fetch requests have read.
    pub fn fetched_topics(&self) -> Vec<TopicId> {
        self.fetches.borrow().keys().copied().collect()
    }

    /// Returns what Fetch requests have read from a topic.
    pub fn fetches_of(&self, topic: TopicId) -> Option<TopicFetches> {
        self.fetches.borrow().get(&topic).copied()
    }

    /// Forgets a topic that was deleted.
    pub fn forget_topic(&self, topic: TopicId) {
        self.fetches.borrow_mut().remove(&topic);
    }

    /// Includes these counts in the meters. The code that moves connections updates them.
    pub fn share_routing(&self, counts: Rc<Cell<RoutingCounts>>) {
        self.routing.replace(Some(counts));
    }

    /// Returns the counts of requests and moves, or `None` if connections do not move between shards.
    pub fn routing(&self) -> Option<RoutingCounts> {
        self.routing.borrow().as_ref().map(|counts| counts.get())
    }

    /// Adds one to a counter.
    pub(crate) fn increment(counter: &Cell<u64>) {
        Self::add(counter, 1);
    }

    /// Adds a number to a counter.
    pub(crate) fn add(counter: &Cell<u64>, more: usize) {
        counter.set(counter.get().wrapping_add(more as u64));
    }
}

/// The share of time that a core's thread was idle, measured from scrape to scrape.
#[derive(Debug, Default)]
pub struct BusyTime {
    /// The time and the thread's processor time at the begin of the current period.
    began: Cell<(Monotonic, Duration)>,
    idle: Cell<Option<f64>>,
}

impl BusyTime {
    /// The shortest period. Several scrapers share one.
    const PERIOD_MIN: Duration = Duration::from_secs(5);

    /// Returns the idle share of the last period, from 0 to 1. `used` is the processor time of the thread until `now`.
    pub fn idle_share(&self, now: Monotonic, used: Duration) -> f64 {
        let (began, used_before) = self.began.get();
        let period = now.since(began);
        if let Some(idle) = self.idle.get().filter(|_| period < Self::PERIOD_MIN) {
            return idle;
        }
        let busy = used.saturating_sub(used_before).as_secs_f64() / period.as_secs_f64().max(1e-9);
        let idle = (1.0 - busy).clamp(0.0, 1.0);
        self.began.set((now, used));
        self.idle.set(Some(idle));
        idle
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_idle_share_is_that_of_the_last_period() {
        let busy = BusyTime::default();
        let idle = |second, used| {
            let now = Monotonic::default().plus(Duration::from_secs(second));
            (busy.idle_share(now, Duration::from_secs(used)) * 100.0).round()
        };
        assert_eq!(idle(10, 4), 60.0, "since the start");
        assert_eq!(idle(12, 6), 60.0, "another scrape soon after");
        assert_eq!(idle(20, 14), 0.0);
        assert_eq!(idle(30, 14), 100.0);
        assert_eq!(idle(40, 30), 0.0, "never below 0");
    }
}
