//! What clients have used of their quotas, over all shards of a node. Only clients with a quota touch it.
//!
//! Clients choose their client ids themselves, so the number of accounts is limited. Further clients with the same
//! quota share an account: together they get what each of them should get, until others have paused for some seconds.

use coreline_io::Monotonic;
use coreline_security::quota::{QuotaKey, QuotaLimit};
use coreline_security::quota_throttling::{Account, QuotaWindows, Rate};
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The parts of the ledger, each with a lock of its own, so that shards seldom wait for each other.
const PARTS: usize = 64;
/// The most accounts of a part, besides those that clients share. A search through them takes some microseconds.
const ACCOUNTS_MAX: usize = 4096;
/// The pause between two searches for accounts that are not needed any more.
const SEARCH_AGAIN: Duration = Duration::from_millis(100);

/// Whose account is counted, and how fast it may be used.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Owner {
    id: u64,
    /// The account that the client shares with others if there is no room for its own.
    shared: u64,
    rate: Rate,
}

impl Owner {
    /// Returns how much may be used at once.
    pub(crate) fn at_once(&self) -> f64 {
        self.rate.at_once()
    }
}

#[derive(Debug, Default)]
struct Part {
    accounts: HashMap<u64, Account>,
    search_at: Monotonic,
}

impl Part {
    /// Returns true if there is an account with this id, or room for one. Removes accounts that may use as much again as
    /// new ones.
    fn has_room_for(&mut self, id: u64, now: Monotonic) -> bool {
        if self.accounts.len() < ACCOUNTS_MAX || self.accounts.contains_key(&id) {
            return true;
        }
        if now >= self.search_at {
            self.accounts.retain(|_, account| !account.is_settled(now.nanos));
            self.search_at = now.plus(SEARCH_AGAIN);
        }
        self.accounts.len() < ACCOUNTS_MAX
    }
}

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Ledger {
    windows: QuotaWindows,
    parts: [Mutex<Part>; PARTS],
    /// Accounts are known by a hash of their owner: a client id may have 32 KB. The hash function is another one in
    /// each process, so nobody can choose a name that leads to the account of somebody else.
    names: RandomState,
}

impl Default for Ledger {
    fn default() -> Self {
        Self::new(QuotaWindows::default())
    }
}

impl Ledger {
    /// Creates a ledger without accounts.
    pub(crate) fn new(windows: QuotaWindows) -> Self {
        Self { windows, parts: std::array::from_fn(|_| Mutex::default()), names: RandomState::new() }
    }

    /// Returns the owner of an account. Clients with the same `name` share the account. After a change of the limit,
    /// they get a new one.
    pub(crate) fn owner(&self, key: QuotaKey, limit: QuotaLimit, name: impl Hash) -> Owner {
        let quota = (key.name(), limit.get().to_bits());
        let id = self.names.hash_one((quota, name));
        let shared = self.names.hash_one(quota);
        Owner { id, shared, rate: self.windows.rate(key, limit) }
    }

    /// Counts what was used. Returns how long the client must wait.
    pub(crate) fn spend(&self, owner: &Owner, now: Monotonic, amount: f64) -> Duration {
        self.change(owner, now, |account| owner.rate.spend(account, now.nanos, amount))
    }

    /// Counts `amount` if there is room for `needed`, see [`Rate::try_spend`].
    ///
    /// # Errors
    /// How long the client must wait. Nothing was counted.
    pub(crate) fn try_spend(&self, owner: &Owner, now: Monotonic, amount: f64, needed: f64) -> Result<(), Duration> {
        self.change(owner, now, |account| owner.rate.try_spend(account, now.nanos, amount, needed))
    }

    fn change<T>(&self, owner: &Owner, now: Monotonic, change: impl FnOnce(&mut Account) -> T) -> T {
        let mut part = lock(&self.parts[(owner.id % PARTS as u64) as usize]);
        let id = if part.has_room_for(owner.id, now) { owner.id } else { owner.shared };
        change(part.accounts.entry(id).or_default())
    }

    /// Returns the number of accounts.
    pub(crate) fn len(&self) -> usize {
        self.parts.iter().map(|part| lock(part).accounts.len()).sum()
    }
}

/// Locks a part. Nothing panics while it is locked, and a panic ends the process.
fn lock(part: &Mutex<Part>) -> MutexGuard<'_, Part> {
    part.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: QuotaKey = QuotaKey::ProducerByteRate;

    fn at(seconds: u64) -> Monotonic {
        Monotonic::default().plus(Duration::from_secs(seconds))
    }

    fn limit(bytes: f64) -> QuotaLimit {
        QuotaLimit::new(bytes).expect("a limit")
    }

    #[test]
    fn owners_with_the_same_name_use_a_quota_together() {
        let ledger = Ledger::default();
        let owner = |bytes, name: (&str, &str)| ledger.owner(KEY, limit(bytes), name);
        assert_eq!(ledger.spend(&owner(1000.0, ("a", "b")), at(1), 10_000.0), Duration::ZERO);
        assert_eq!(ledger.spend(&owner(1000.0, ("a", "b")), at(1), 1000.0), Duration::from_secs(1));
        assert_eq!(ledger.spend(&owner(1000.0, ("ab", "")), at(1), 10_000.0), Duration::ZERO, "another name");
        assert_eq!(ledger.spend(&owner(2000.0, ("a", "b")), at(1), 10_000.0), Duration::ZERO, "another limit");
        assert_eq!(ledger.len(), 3);
    }

    #[test]
    fn a_million_client_ids_use_little_memory_and_never_get_more_than_their_quota() {
        let ledger = Ledger::default();
        // Each uses all that it may use at once, so no account is as good as new before ten seconds have passed.
        let spend = |id: u32, now| ledger.spend(&ledger.owner(KEY, limit(1000.0), id), now, 10_000.0);
        let waiting = (0..1_000_000).filter(|id| !spend(*id, at(1)).is_zero()).count();
        assert!(ledger.len() <= PARTS * (ACCOUNTS_MAX + 1), "{} accounts", ledger.len());
        assert!(waiting >= 1_000_000 - PARTS * (ACCOUNTS_MAX + 1), "{waiting} wait: the others have accounts");
        // The accounts that are as good as new make room.
        assert_eq!(spend(2_000_000, at(12)), Duration::ZERO);
        assert!(ledger.len() <= (PARTS - 1) * (ACCOUNTS_MAX + 1) + 2);
    }
}
