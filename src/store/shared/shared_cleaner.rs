//! What the cleaners of a node share: the memory for key maps, and the rate of reads and writes.
//!
//! Equal parts would shrink with the number of cores, although few cleaners run at a time. Instead, each cleaning borrows
//! the memory that it needs, up to a whole buffer, and the cleanings that run share the whole rate.

use coreline_pacing::rate_limiter::RateLimiter;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The most cleanings of a node at a time, however small their maps. This limits their I/O buffers.
const CLEANINGS_MAX: usize = 16;

/// A handle to the memory and the rate for compaction. All stores of a node have the same.
#[derive(Clone, Debug, Default)]
pub struct SharedCleaner(Arc<(Mutex<State>, RateLimiter)>);

#[derive(Debug, Default)]
struct State {
    /// The bytes of each loan, granted or not, in the order of the requests.
    loans: BTreeMap<u64, usize>,
    requests: u64,
}

/// Memory for a key map, or a place in the queue for it. Dropping it gives either back.
#[derive(Debug)]
pub(crate) struct Loan {
    lender: SharedCleaner,
    number: u64,
    capacity: usize,
}

impl SharedCleaner {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Requests `bytes` out of the node's `capacity`.
    pub(crate) fn request(&self, bytes: usize, capacity: usize) -> Loan {
        let capacity = capacity.max(CLEANINGS_MAX);
        let mut state = self.state();
        state.requests += 1;
        let number = state.requests;
        state.loans.insert(number, bytes.clamp(capacity / CLEANINGS_MAX, capacity));
        Loan { lender: self.clone(), number, capacity }
    }

    /// Returns the limit on the reads and writes of all cleanings.
    pub(crate) fn rate(&self) -> &RateLimiter {
        &self.0.1
    }
}

impl Loan {
    /// Returns true once the memory may be used. Earlier requests come first, so small ones cannot starve a large one.
    pub(crate) fn is_granted(&self) -> bool {
        let state = self.lender.state();
        let up_to_this = state.loans.range(..=self.number).fold(0_usize, |sum, (_, bytes)| sum.saturating_add(*bytes));
        up_to_this <= self.capacity
    }
}

impl Drop for Loan {
    fn drop(&mut self) {
        self.lender.state().loans.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn granted(loans: &[Loan]) -> Vec<bool> {
        loans.iter().map(Loan::is_granted).collect()
    }

    #[test]
    fn loans_are_granted_in_order_while_they_fit() {
        let cleaner = SharedCleaner::default();
        let mut loans = Vec::from([600, 300, 5000, 100].map(|bytes| cleaner.request(bytes, 1000)));
        assert_eq!(granted(&loans), [true, true, false, false], "the last one would fit, but it is not its turn");
        loans.drain(..2);
        assert_eq!(granted(&loans), [true, false]);
        loans.remove(0);
        assert_eq!(granted(&loans), [true]);
    }

    #[test]
    fn the_number_of_small_loans_is_limited() {
        for capacity in [0, 128 << 20] {
            let cleaner = SharedCleaner::default();
            let loans: Vec<Loan> = (0..128).map(|_| cleaner.request(0, capacity)).collect();
            assert_eq!(loans.iter().filter(|loan| loan.is_granted()).count(), CLEANINGS_MAX);
        }
    }
}
