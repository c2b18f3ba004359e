//! A limited number of places, of which one user can hold or queue for only a part. A user's further requests wait in a queue of
//! their own, so those of other users do not wait behind them.

use coreline_node::net::on_behalf::Asker;
use coreline_security::Principal;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// See the [module](self).
#[derive(Debug)]
pub(crate) struct Places {
    all: Arc<Semaphore>,
    of_user: usize,
    /// A user's semaphore exists while the user holds or waits for a place.
    users: Mutex<HashMap<Arc<Principal>, Weak<Semaphore>>>,
}

/// Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct Place {
    _of_node: OwnedSemaphorePermit,
    _of_user: Option<OwnedSemaphorePermit>,
}

impl Places {
    pub(crate) fn new(all: usize, of_user: usize) -> Self {
        Self { all: Arc::new(Semaphore::new(all)), of_user, users: Mutex::default() }
    }

    /// Returns `None` for the node itself, and without authentication, when users cannot be told apart.
    fn share_of(&self, asker: &Asker) -> Option<Arc<Semaphore>> {
        let Asker::User { principal, .. } = asker else { return None };
        if **principal == Principal::anonymous() {
            return None;
        }
        let mut users = self.users.lock().unwrap_or_else(PoisonError::into_inner);
        let present = users.get(principal).and_then(Weak::upgrade);
        Some(present.unwrap_or_else(|| {
            let share = Arc::new(Semaphore::new(self.of_user));
            users.retain(|_, share| share.strong_count() > 0);
            users.insert(Arc::clone(principal), Arc::downgrade(&share));
            share
        }))
    }

    /// Waits for a place.
    pub(crate) async fn take(&self, asker: &Asker) -> Place {
        let acquire = async |places: Arc<Semaphore>| places.acquire_owned().await.expect("nothing closes it");
        let of_user = match self.share_of(asker) {
            Some(share) => Some(acquire(share).await),
            None => None,
        };
        Place { _of_node: acquire(Arc::clone(&self.all)).await, _of_user: of_user }
    }

    /// Returns a place if one is free now.
    pub(crate) fn try_take(&self, asker: &Asker) -> Option<Place> {
        let of_user = self.share_of(asker).map(Semaphore::try_acquire_owned).transpose().ok()?;
        Some(Place { _of_node: Arc::clone(&self.all).try_acquire_owned().ok()?, _of_user: of_user })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_security::Groups;
    use futures_util::FutureExt;

    fn user(name: &str) -> Asker {
        let principal = Arc::new(Principal::user(name));
        Asker::User { principal, address: ([127, 0, 0, 1], 1).into(), groups: Groups::default() }
    }

    #[test]
    fn one_user_leaves_places_for_others() {
        let places = Places::new(4, 3);
        let take_all = |name: &str| (0..9).filter_map(|_| places.try_take(&user(name))).collect::<Vec<_>>();
        let (greedy, other) = (take_all("greedy"), take_all("other"));
        assert_eq!((greedy.len(), other.len()), (3, 1));
        drop((greedy, other));
        assert_eq!(take_all("ANONYMOUS").len(), 4);
        assert_eq!(take_all("third").len(), 3);
        assert_eq!(places.users.lock().expect("not poisoned").len(), 1, "users without a place are forgotten");
    }

    #[test]
    fn nobody_waits_behind_the_backlog_of_another_user() {
        let (places, greedy, other) = (Places::new(1, 1), user("greedy"), user("other"));
        let first = places.try_take(&greedy);
        let mut waiting = [&greedy, &greedy, &other].map(|asker| Box::pin(places.take(asker)));
        assert!(waiting.iter_mut().all(|each| each.now_or_never().is_none()));
        drop(first);
        let served = waiting.each_mut().map(|each| each.now_or_never());
        assert_eq!(served.map(|place| place.is_some()), [false, false, true]);
    }
}
