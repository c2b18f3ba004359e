//! Tells the HTTP side whose sessions and streams `coreline user disconnect` has ended. They live on other threads, and look here
//! whenever they act.

use coreline_security::Principal;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The moment of a login, as the number of disconnections before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoginMark(u64);

/// See the [module](self). Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Disconnections(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    count: AtomicU64,
    /// The number of each user's last disconnection, from 1. Only administrators add entries.
    last: Mutex<BTreeMap<String, u64>>,
}

impl Disconnections {
    fn last(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.last.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Ends all logins that a user has now.
    pub fn add(&self, principal: &Principal) {
        let mut last = self.last();
        last.insert(principal.to_string(), self.0.count.fetch_add(1, Ordering::SeqCst) + 1);
    }

    /// Returns the mark of a login that happens now.
    pub fn mark(&self) -> LoginMark {
        LoginMark(self.0.count.load(Ordering::SeqCst))
    }

    /// Returns true if a user has been disconnected since its login.
    pub fn has_ended(&self, principal: &Principal, login: LoginMark) -> bool {
        login != self.mark() && self.last().get(&principal.to_string()).is_some_and(|last| *last > login.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_earlier_logins_of_that_user_end() {
        let (all, [ada, bob]) = (Disconnections::default(), ["ada", "bob"].map(Principal::user));
        let before = all.mark();
        all.add(&ada);
        let after = all.mark();
        all.add(&Principal::user("eve"));
        let found = [(&ada, before), (&ada, after), (&bob, before)].map(|(user, login)| all.has_ended(user, login));
        assert_eq!(found, [true, false, false]);
    }
}
