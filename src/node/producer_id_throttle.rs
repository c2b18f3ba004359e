//! Delays new producer IDs while the node remembers too many, and counts who asks for them. An application that creates a producer
//! for each record is slowed down, while any other one waits once.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

const DELAY: Duration = Duration::from_secs(1);
const HOSTS_MAX: usize = 1000;
const CLIENT_ID_BYTES_MAX: usize = 100;

/// The number of requests from each host, and the client ID of its last one. Java's producers number their default IDs.
pub type Askers = BTreeMap<Arc<str>, (u64, String)>;

/// The throttle of one shard.
#[derive(Debug, Default)]
pub struct ProducerIdThrottle {
    /// True while the node remembers too many producers.
    pub is_on: Cell<bool>,
    /// How many requests have had to wait.
    pub delayed: Cell<u64>,
    /// Who has asked recently, whether or not the throttle was on.
    pub askers: RefCell<Askers>,
}

impl ProducerIdThrottle {
    /// Counts a request, and returns how long it must wait.
    pub fn delay(&self, host: &Arc<str>, client_id: &str) -> Option<Duration> {
        let mut askers = self.askers.borrow_mut();
        if askers.len() < HOSTS_MAX || askers.contains_key(host) {
            let (count, last) = askers.entry(Arc::clone(host)).or_default();
            *count += 1;
            client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].clone_into(last);
        }
        self.delayed.set(self.delayed.get() + u64::from(self.is_on.get()));
        self.is_on.get().then_some(DELAY)
    }
}
