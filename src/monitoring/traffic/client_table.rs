//! The recent requests and bytes of the clients of one core, in bounded memory.
//!
//! The table is set-associative: the hash of a client selects a set of 8 entries. In a full set, a new client replaces
//! the lightest entry and inherits its weight as a head start, as in the Space-Saving algorithm (Metwally, Agrawal and
//! El Abbadi, 2005). A stream of short-lived clients therefore cannot displace a heavy one. Inherited weight is never
//! reported, so the rates of a client are a lower bound.
//!
//! A connection remembers the [`Slot`] of its client. Counting a request then takes one comparison of the client's name
//! and three additions, without hashing or allocation.

use super::REQUEST_WEIGHT_BYTES;
use super::summary::{ClientKey, Rates, Summary};
use coreline_security::Principal;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::sync::Arc;

const SETS: usize = 128;
const WAYS: usize = 8;
/// The most clients that a table distinguishes at a time.
pub const CLIENTS_MAX: usize = SETS * WAYS;
/// Longer client ids are truncated. The protocol allows 32 KiB.
pub const CLIENT_ID_BYTES_MAX: usize = 128;
/// Rates cover the current window of this length, and the one before it.
const WINDOW_NANOS: u64 = 5_000_000_000;
/// The shortest period of a rate. The first request after startup would otherwise look like a flood.
const PERIOD_MIN_NANOS: u64 = 1_000_000_000;

/// The sender of a request.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Client<'a> {
    /// The authenticated user.
    pub principal: &'a Arc<Principal>,
    /// The `client.id` of the request.
    pub id: &'a str,
    /// The address that it connects from.
    pub host: IpAddr,
}

impl Client<'_> {
    fn is(&self, key: &ClientKey) -> bool {
        // `Arc` compares addresses first.
        self.host == key.host && *self.id == *key.id && *self.principal == key.principal
    }
}

/// Where a client was last counted. Any value is safe: a stale one costs a lookup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slot {
    set: u8,
    way: u8,
}

const _: () = assert!(SETS <= 1 << u8::BITS && WAYS <= 1 << u8::BITS);

/// The counts of one window.
#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    requests: u64,
    received_bytes: u64,
    sent_bytes: u64,
    /// The weight of the clients that had this entry before.
    inherited: u64,
}

impl Counts {
    fn weight(&self) -> u64 {
        self.requests * REQUEST_WEIGHT_BYTES + self.received_bytes + self.sent_bytes + self.inherited
    }
}

/// The counts of the newest window with a request, and of the window before it.
#[derive(Clone, Copy, Debug, Default)]
struct Recent {
    window: u64,
    counts: [Counts; 2],
}

impl Recent {
    /// Returns the counts of `window` and of the one before it.
    fn at(&self, window: u64) -> [Counts; 2] {
        match window.saturating_sub(self.window) {
            0 => self.counts,
            1 => [Counts::default(), self.counts[0]],
            _ => [Counts::default(); 2],
        }
    }

    fn add(&mut self, window: u64, received_bytes: u64, sent_bytes: u64) {
        if window > self.window {
            *self = Self { window, counts: self.at(window) };
        }
        let current = &mut self.counts[0];
        current.requests += 1;
        current.received_bytes += received_bytes;
        current.sent_bytes += sent_bytes;
    }

    fn rates(&self, now_nanos: u64) -> Rates {
        let [current, previous] = self.at(now_nanos / WINDOW_NANOS);
        let period = (WINDOW_NANOS + now_nanos % WINDOW_NANOS).min(now_nanos).max(PERIOD_MIN_NANOS);
        let per_second = |count: u64| count as f64 * 1e9 / period as f64;
        Rates {
            requests: per_second(current.requests + previous.requests),
            received_bytes: per_second(current.received_bytes + previous.received_bytes),
            sent_bytes: per_second(current.sent_bytes + previous.sent_bytes),
        }
    }
}

#[derive(Debug)]
struct Entry {
    key: ClientKey,
    recent: Recent,
}

/// The bytes of one request and its response.
#[derive(Clone, Copy, Debug)]
pub struct Transferred {
    /// The size of the request.
    pub received: u64,
    /// The size of the response.
    pub sent: u64,
}

/// The clients of one core. It allocates nothing before the first request.
#[derive(Debug, Default)]
pub struct ClientTable {
    /// Empty, or [`SETS`] sets of at most [`WAYS`] entries.
    sets: Vec<Vec<Entry>>,
    /// All requests, including those of replaced clients.
    total: Recent,
}

impl ClientTable {
    /// Counts a request and its response. `slot` is the result of the previous call for the same connection.
    pub fn count(&mut self, now_nanos: u64, slot: Slot, client: Client<'_>, bytes: Transferred) -> Slot {
        let window = now_nanos / WINDOW_NANOS;
        let client = Client { id: &client.id[..client.id.floor_char_boundary(CLIENT_ID_BYTES_MAX)], ..client };
        let known = self.sets.get(usize::from(slot.set)).and_then(|set| set.get(usize::from(slot.way)));
        let slot = if known.is_some_and(|entry| client.is(&entry.key)) { slot } else { self.find(window, client) };
        self.sets[usize::from(slot.set)][usize::from(slot.way)].recent.add(window, bytes.received, bytes.sent);
        self.total.add(window, bytes.received, bytes.sent);
        slot
    }

    /// Returns the slot of a client, which is added if it has none.
    #[cold]
    fn find(&mut self, window: u64, client: Client<'_>) -> Slot {
        self.sets.resize_with(SETS, Vec::new);
        let mut hasher = DefaultHasher::new();
        client.hash(&mut hasher);
        let index = (hasher.finish() % SETS as u64) as usize;
        let set = &mut self.sets[index];
        let way = set.iter().position(|entry| client.is(&entry.key)).unwrap_or_else(|| {
            let key = ClientKey { principal: Arc::clone(client.principal), id: client.id.into(), host: client.host };
            if set.len() < WAYS {
                set.push(Entry { key, recent: Recent::default() });
                return set.len() - 1;
            }
            let weight = |way: &usize| set[*way].recent.at(window).iter().map(Counts::weight).sum::<u64>();
            let lightest = (0..WAYS).min_by_key(weight).expect("a set has entries");
            let inherit = |replaced: Counts| Counts { inherited: replaced.weight(), ..Counts::default() };
            set[lightest] =
                Entry { key, recent: Recent { window, counts: set[lightest].recent.at(window).map(inherit) } };
            lightest
        });
        Slot { set: index as u8, way: way as u8 }
    }

    /// Returns the `most` heaviest clients and users of the last 5 to 10 seconds.
    pub fn summary(&self, now_nanos: u64, most: usize) -> Summary {
        let rates = self.sets.iter().flatten().map(|entry| (&entry.key, entry.recent.rates(now_nanos)));
        let active = rates.filter(|(_, rates)| rates.requests > 0.0).map(|(key, rates)| (key.clone(), rates));
        Summary::of_clients(active.collect(), self.total.rates(now_nanos), most)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;
    use std::net::Ipv4Addr;

    const SECOND: u64 = 1_000_000_000;

    fn count(table: &mut ClientTable, now: u64, slot: Slot, (user, id): (&str, &str), bytes: (u64, u64)) -> Slot {
        let principal = &Arc::new(Principal::user(user));
        table.count(
            now,
            slot,
            Client { principal, id, host: Ipv4Addr::LOCALHOST.into() },
            Transferred { received: bytes.0, sent: bytes.1 },
        )
    }

    fn listed(summary: &Summary) -> Vec<(&str, [f64; 3])> {
        summary.clients.iter().map(|(key, r)| (&*key.id, [r.requests, r.received_bytes, r.sent_bytes])).collect()
    }

    #[test]
    fn rates_cover_the_last_two_windows() {
        let mut table = ClientTable::default();
        for second in 0..18 {
            count(&mut table, second * SECOND, Slot::default(), ("alice", "a"), (100, 10));
        }
        assert_eq!(listed(&table.summary(18 * SECOND, 9)), [("a", [1.0, 100.0, 10.0])]);
        // The client has stopped: 3 requests fall into the period from second 15 on.
        assert_eq!(listed(&table.summary(21 * SECOND, 9)), [("a", [0.5, 50.0, 5.0])]);
        assert_eq!(table.summary(25 * SECOND, 9), Summary::default());
    }

    #[test]
    fn a_connection_may_change_its_client_id_and_its_user() {
        let (mut table, mut slot) = (ClientTable::default(), Slot::default());
        for (client, bytes) in [(("alice", "a"), 4000), (("alice", "b"), 2000), (("bob", "b"), 1000)] {
            slot = count(&mut table, 0, slot, client, (bytes, 0));
        }
        let summary = table.summary(SECOND, 9);
        assert_eq!(listed(&summary), [("a", [1.0, 4000.0, 0.0]), ("b", [1.0, 2000.0, 0.0]), ("b", [1.0, 1000.0, 0.0])]);
        let users: Vec<_> = summary.users.iter().map(|(user, rates)| (&*user.name, rates.received_bytes)).collect();
        assert_eq!(users, [("alice", 6000.0), ("bob", 1000.0)]);
    }

    #[test]
    fn short_lived_clients_neither_grow_the_table_nor_hide_a_heavy_one() {
        let (mut table, long) = (ClientTable::default(), "é".repeat(200));
        for number in 0..40_000 {
            // The first ones fill the table, and send more than the heavy client does at a time.
            let bytes = if number < 4000 { 5000 } else { 100 };
            count(&mut table, SECOND, Slot::default(), ("alice", &format!("{number}{long}")), (bytes, 0));
            // Its set sees 2 new clients between 2 of its requests.
            if number >= 4000 && number % (2 * SETS) == 0 {
                count(&mut table, SECOND, Slot::default(), ("bob", "heavy"), (2000, 0));
            }
        }
        let summary = table.summary(SECOND, usize::MAX);
        assert_eq!(summary.clients.len(), CLIENTS_MAX);
        assert!(summary.clients.iter().all(|(key, _)| key.id.len() <= CLIENT_ID_BYTES_MAX));
        let (id, [requests, ..]) = listed(&summary)[0];
        assert!(id == "heavy" && requests > 120.0, "{id} has {requests} of 141 requests");
        assert_eq!(summary.total.requests, 40_141.0);
    }

    proptest! {
        #[test]
        fn few_clients_are_counted_exactly(requests in prop::collection::vec((0..8_u8, 0..9999_u64, any::<(u8, u8)>()), 0..99)) {
            let (mut table, mut expected) = (ClientTable::default(), BTreeMap::<String, f64>::new());
            for (client, bytes, (set, way)) in requests {
                count(&mut table, 0, Slot { set, way }, ("alice", &client.to_string()), (0, bytes));
                *expected.entry(client.to_string()).or_default() += bytes as f64;
            }
            let found = table.summary(SECOND, 8).clients.into_iter().map(|(key, rates)| (key.id.to_string(), rates.sent_bytes));
            prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), expected);
        }
    }
}
