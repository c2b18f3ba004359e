//! Decides which connections a node accepts, as Kafka does: who waits, and who is closed.
//!
//! | limit | beyond it |
//! | --- | --- |
//! | `max.connections`, of the node or of a listener | new connections wait in the kernel's queue |
//! | `max.connection.creation.rate`, of the node or of a listener | the same, until enough time has passed |
//! | `max.connections.per.ip` | the new connection is closed |
//!
//! The listener for other brokers also has connections when clients have taken all, if it is not that of the clients.
//! To make room, the connection of a client is closed that was not used for longest.
//!
//! Clients that have not authenticated yet have at most a quarter of all connections, so that they cannot keep others
//! out. The listener for other brokers may have as many besides: they must not push all clients out.

use coreline_config::{ConnectionRules, ListenerId, ListenerRules};
use coreline_io::Monotonic;
use coreline_security::quota::{QuotaKey, QuotaLimit};
use coreline_security::quota_throttling::{Account, QuotaWindows, Rate};
use std::cell::Cell;
use std::collections::HashMap;
use std::fmt;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The part of all connections that clients may have that have not authenticated: one in this many.
const STRANGERS_ONE_IN: usize = 4;

/// Why no further connection may open now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Full {
    /// The node has `max.connections`.
    Node(usize),
    /// The process has as many as it can have.
    Process(usize),
    /// The listener has its own `max.connections`.
    Listener(usize),
    /// Too many clients have not authenticated yet.
    Strangers(usize),
}

impl fmt::Display for Full {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(max) => write!(f, "max.connections={max} reached"),
            Self::Process(max) => {
                write!(f, "{max} connections are open, the maximum that the file descriptor limit allows")
            }
            Self::Listener(max) => write!(f, "a listener has reached its own max.connections={max}"),
            Self::Strangers(max) => {
                write!(f, "{max} connections have not authenticated yet, the limit of 25 % of max.connections")
            }
        }
    }
}

/// Why a connection does not get a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refused {
    /// It must wait.
    Full,
    /// It must be closed: its address has this many connections.
    Address(usize),
}

/// What is counted for a listener.
#[derive(Clone, Copy, Debug, Default)]
struct ListenerCount {
    open: usize,
    created: Account,
}

#[derive(Debug, Default)]
struct Counts {
    open: usize,
    /// Connections that are being closed to make room. They are still open.
    leaving: usize,
    /// Connections whose clients have not authenticated yet: to other listeners, and to the one for brokers.
    strangers: [usize; 2],
    created: Account,
    /// By [`ListenerId`].
    listeners: Vec<ListenerCount>,
    /// Addresses with connections, if their number is limited.
    addresses: HashMap<IpAddr, usize>,
}

#[derive(Debug)]
struct Shared {
    rules: ConnectionRules,
    counts: Mutex<Counts>,
}

/// Counts the connections of all shards of a node. Requests never touch the counts, only connections that open, close
/// or authenticate. Clones share them.
#[derive(Clone, Debug)]
pub struct ConnectionSlots(Arc<Shared>);

impl ConnectionSlots {
    /// Creates a limit of `max` connections.
    pub fn new(max: usize) -> Self {
        Self::limited(ConnectionRules::up_to(max))
    }

    /// Creates limits by these rules.
    pub fn limited(rules: ConnectionRules) -> Self {
        let listeners = vec![ListenerCount::default(); rules.listeners.len()];
        Self(Arc::new(Shared { rules, counts: Mutex::new(Counts { listeners, ..Counts::default() }) }))
    }

    /// Locks the counts. Nothing panics while they are locked, and a panic ends the process.
    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of open connections.
    pub fn open(&self) -> usize {
        self.counts().open
    }

    fn rules_of(&self, listener: ListenerId) -> Option<&ListenerRules> {
        self.0.rules.listeners.get(listener.0)
    }

    /// Returns true for the listener that has connections also when clients have taken all.
    pub(super) fn is_for_brokers(&self, listener: ListenerId) -> bool {
        self.0.rules.for_brokers == Some(listener)
    }

    /// Returns the place of a listener in [`Counts::strangers`].
    fn place(&self, listener: ListenerId) -> usize {
        usize::from(self.is_for_brokers(listener))
    }

    /// Returns why a listener may not accept a further connection now; `None` if it may.
    pub(super) fn full(&self, listener: ListenerId) -> Option<Full> {
        self.full_with(listener, &self.counts())
    }

    fn full_with(&self, listener: ListenerId, counts: &Counts) -> Option<Full> {
        let rules = &self.0.rules;
        let own = self.rules_of(listener);
        if let Some(own) = own.filter(|own| counts.listeners[listener.0].open >= own.max) {
            return Some(Full::Listener(own.max));
        }
        let is_for_brokers = self.is_for_brokers(listener);
        let strangers_max = (rules.max / STRANGERS_ONE_IN).max(1);
        if is_for_brokers && counts.open >= rules.possible {
            // A segment that cannot be opened would stop the node.
            Some(Full::Process(rules.possible))
        } else if !is_for_brokers && counts.open >= rules.max {
            Some(Full::Node(rules.max))
        } else if own.is_some_and(|own| own.is_guarded) && counts.strangers[self.place(listener)] >= strangers_max {
            Some(Full::Strangers(strangers_max))
        } else {
            None
        }
    }

    /// Counts a new connection by the time at which it came. Returns how long its listener must wait before it goes on.
    pub(super) fn pace(&self, listener: ListenerId, now: Monotonic) -> Duration {
        let rules = &self.0.rules;
        let own = self.rules_of(listener).and_then(|own| rate(own.per_second, rules));
        // As in Kafka, clients do not slow down other brokers.
        let all = if self.is_for_brokers(listener) { None } else { rate(rules.per_second, rules) };
        if own.is_none() && all.is_none() {
            return Duration::ZERO;
        }
        let counts = &mut *self.counts();
        let of_node = all.map(|rate| rate.spend(&mut counts.created, now.nanos, 1.0));
        let of_listener = own.map(|rate| rate.spend(&mut counts.listeners[listener.0].created, now.nanos, 1.0));
        of_node.max(of_listener).unwrap_or_default()
    }

    /// Gives a new connection a slot.
    ///
    /// # Errors
    /// The connection must wait or be closed.
    pub(super) fn take(
        &self,
        listener: ListenerId,
        address: IpAddr,
        now: Monotonic,
    ) -> Result<ConnectionSlot, Refused> {
        let counts = &mut *self.counts();
        if self.full_with(listener, counts).is_some() {
            return Err(Refused::Full);
        }
        let max = self.max_of(address);
        if max < usize::MAX {
            let open = counts.addresses.get(&address).copied().unwrap_or_default();
            if open >= max {
                return Err(Refused::Address(max));
            }
            counts.addresses.insert(address, open + 1);
        }
        let is_stranger = self.rules_of(listener).is_some_and(|own| own.is_guarded);
        counts.open += 1;
        counts.strangers[self.place(listener)] += usize::from(is_stranger);
        if let Some(own) = counts.listeners.get_mut(listener.0) {
            own.open += 1;
        }
        Ok(ConnectionSlot { slots: self.clone(), listener, address, is_stranger: Cell::new(is_stranger), since: now })
    }

    /// Returns how many connections an address may have.
    fn max_of(&self, address: IpAddr) -> usize {
        let rules = &self.0.rules;
        // The default is Kafka's way to say that there is no limit.
        let default = if rules.per_address < i32::MAX as usize { rules.per_address } else { usize::MAX };
        rules.addresses.get(&address).copied().unwrap_or(default)
    }

    /// Returns true if a connection must be closed: there are more than `max.connections`, because other brokers have
    /// taken slots of clients.
    pub(super) fn has_excess(&self) -> bool {
        let counts = self.counts();
        counts.open - counts.leaving > self.0.rules.max
    }

    /// Returns the same as [`has_excess`](Self::has_excess). If it is true, the caller must close a connection: no
    /// other shard does it then.
    pub(super) fn claim_excess(&self) -> bool {
        let counts = &mut *self.counts();
        let has_excess = counts.open - counts.leaving > self.0.rules.max;
        counts.leaving += usize::from(has_excess);
        has_excess
    }
}

/// Returns how fast connections may open; `None` if there is no limit.
fn rate(per_second: u32, rules: &ConnectionRules) -> Option<Rate> {
    // Kafka's way to say that there is none.
    let limit = QuotaLimit::new(f64::from(per_second)).filter(|_| per_second < i32::MAX as u32)?;
    let windows = QuotaWindows { clients: rules.windows, ..QuotaWindows::default() };
    Some(windows.rate(QuotaKey::ConnectionCreationRate, limit))
}

/// One counted connection; dropping the slot frees it. It moves with the connection to another shard.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: ConnectionSlots,
    listener: ListenerId,
    address: IpAddr,
    is_stranger: Cell<bool>,
    since: Monotonic,
}

impl ConnectionSlot {
    /// Returns since when the client has been connected without having authenticated; `None` if it has, or need not.
    pub(super) fn stranger_since(&self) -> Option<Monotonic> {
        self.is_stranger.get().then_some(self.since)
    }

    /// Notes that the client has authenticated.
    pub(super) fn authenticated(&self) {
        if self.is_stranger.replace(false) {
            self.slots.counts().strangers[self.slots.place(self.listener)] -= 1;
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let counts = &mut *self.slots.counts();
        counts.open -= 1;
        counts.leaving = counts.leaving.saturating_sub(1);
        counts.strangers[self.slots.place(self.listener)] -= usize::from(self.is_stranger.get());
        if let Some(own) = counts.listeners.get_mut(self.listener.0) {
            own.open -= 1;
        }
        if let Some(open) = counts.addresses.get_mut(&self.address) {
            *open -= 1;
            if *open == 0 {
                counts.addresses.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const CLIENTS: ListenerId = ListenerId(0);
    const BROKERS: ListenerId = ListenerId(1);
    const GUARDED: ListenerId = ListenerId(2);

    fn rules(max: usize) -> ConnectionRules {
        let open = ListenerRules { max: usize::MAX, per_second: u32::MAX, is_guarded: false };
        let listeners = vec![open, open, ListenerRules { is_guarded: true, ..open }];
        ConnectionRules { listeners, for_brokers: Some(BROKERS), ..ConnectionRules::up_to(max) }
    }

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn at(ms: u64) -> Monotonic {
        Monotonic::default().plus(Duration::from_millis(ms))
    }

    fn take(slots: &ConnectionSlots, listener: ListenerId, last: u8) -> Result<ConnectionSlot, Refused> {
        slots.take(listener, address(last), at(0))
    }

    #[test]
    fn other_brokers_keep_their_place() {
        let slots = ConnectionSlots::limited(rules(2));
        let (first, _second) = (take(&slots, CLIENTS, 1).unwrap(), take(&slots, CLIENTS, 2).unwrap());
        assert_eq!((slots.full(CLIENTS), slots.full(BROKERS)), (Some(Full::Node(2)), None));
        assert_eq!(take(&slots, CLIENTS, 3).unwrap_err(), Refused::Full);
        assert!(!slots.claim_excess());
        let broker = take(&slots, BROKERS, 9).unwrap();
        assert!(slots.claim_excess() && !slots.claim_excess(), "one connection must be closed");
        drop(first);
        assert_eq!((slots.open(), slots.full(CLIENTS)), (2, Some(Full::Node(2))));
        drop(broker);
        assert_eq!(slots.full(CLIENTS), None);
    }

    #[test]
    fn other_brokers_leave_descriptors_for_segments() {
        let slots = ConnectionSlots::limited(ConnectionRules { possible: 3, ..rules(2) });
        let _clients = [take(&slots, CLIENTS, 1).unwrap(), take(&slots, CLIENTS, 2).unwrap()];
        let broker = take(&slots, BROKERS, 9).unwrap();
        assert_eq!((slots.full(BROKERS), slots.has_excess()), (Some(Full::Process(3)), true));
        assert_eq!(take(&slots, BROKERS, 9).unwrap_err(), Refused::Full);
        drop(broker);
        assert_eq!(slots.full(BROKERS), None);
    }

    #[test]
    fn a_single_listener_is_for_clients_too() {
        let slots = ConnectionSlots::limited(ConnectionRules { for_brokers: None, ..rules(1) });
        let _only = take(&slots, BROKERS, 1).unwrap();
        assert_eq!(slots.full(BROKERS), Some(Full::Node(1)));
    }

    #[test]
    fn a_listener_has_a_limit_of_its_own() {
        let mut rules = rules(100);
        rules.listeners[BROKERS.0].max = 1;
        let slots = ConnectionSlots::limited(rules);
        let only = take(&slots, BROKERS, 1).unwrap();
        assert_eq!((slots.full(BROKERS), slots.full(CLIENTS)), (Some(Full::Listener(1)), None));
        drop(only);
        assert_eq!(slots.full(BROKERS), None);
    }

    #[test]
    fn connections_beyond_the_limit_of_their_address_are_closed() {
        let addresses = BTreeMap::from([(address(7), 3), (address(8), 0)]);
        let slots = ConnectionSlots::limited(ConnectionRules { per_address: 1, addresses, ..rules(100) });
        let first = take(&slots, CLIENTS, 1).unwrap();
        assert_eq!(take(&slots, BROKERS, 1).unwrap_err(), Refused::Address(1), "over all listeners");
        let three: Vec<_> = (0..3).map(|_| take(&slots, CLIENTS, 7).unwrap()).collect();
        assert_eq!(take(&slots, CLIENTS, 7).unwrap_err(), Refused::Address(3));
        assert_eq!(take(&slots, CLIENTS, 8).unwrap_err(), Refused::Address(0));
        drop(first);
        assert!(take(&slots, CLIENTS, 1).is_ok());
        drop(three);
        assert_eq!((slots.open(), slots.counts().addresses.len()), (0, 0));
    }

    #[test]
    fn clients_that_have_not_authenticated_leave_room_for_others() {
        let slots = ConnectionSlots::limited(rules(8));
        let strangers = [take(&slots, GUARDED, 1).unwrap(), take(&slots, GUARDED, 2).unwrap()];
        assert_eq!((slots.full(GUARDED), slots.full(CLIENTS)), (Some(Full::Strangers(2)), None));
        assert_eq!(strangers[0].stranger_since(), Some(at(0)));
        strangers[0].authenticated();
        strangers[0].authenticated();
        assert_eq!((slots.full(GUARDED), strangers[0].stranger_since()), (None, None));
        drop(strangers);
        assert_eq!(slots.counts().strangers, [0, 0]);
        assert_eq!(take(&slots, CLIENTS, 1).unwrap().stranger_since(), None, "nobody authenticates there");
        // With few connections there is still a slot for one.
        assert!(take(&ConnectionSlots::limited(rules(1)), GUARDED, 1).is_ok());
    }

    #[test]
    fn strangers_do_not_keep_brokers_out_and_do_not_push_all_clients_out() {
        let mut rules = rules(8);
        rules.listeners[BROKERS.0].is_guarded = true;
        let slots = ConnectionSlots::limited(rules);
        let _strangers = [take(&slots, GUARDED, 1).unwrap(), take(&slots, GUARDED, 2).unwrap()];
        let brokers = [take(&slots, BROKERS, 1).unwrap(), take(&slots, BROKERS, 2).unwrap()];
        assert_eq!((slots.full(BROKERS), slots.full(GUARDED)), (Some(Full::Strangers(2)), Some(Full::Strangers(2))));
        brokers[0].authenticated();
        assert_eq!((slots.full(BROKERS), slots.full(GUARDED)), (None, Some(Full::Strangers(2))));
        drop(brokers);
        assert_eq!(slots.counts().strangers, [2, 0]);
    }

    #[test]
    fn new_connections_wait_for_their_rate() {
        let mut rules = ConnectionRules { per_second: 10, ..rules(1000) };
        rules.listeners[GUARDED.0].per_second = 1;
        let slots = ConnectionSlots::limited(rules);
        // Ten complete windows of a second.
        assert!((0..100).all(|_| slots.pace(CLIENTS, at(0)).is_zero()));
        assert_eq!(slots.pace(CLIENTS, at(0)), Duration::from_millis(100));
        assert_eq!(slots.pace(CLIENTS, at(0)), Duration::from_millis(200), "behind the one before");
        assert_eq!(slots.pace(BROKERS, at(0)), Duration::ZERO);
        assert!((0..10).all(|_| slots.pace(GUARDED, at(60_000)).is_zero()));
        assert_eq!(slots.pace(GUARDED, at(60_000)), Duration::from_secs(1), "the longer wait");
    }
}
