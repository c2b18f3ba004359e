//! Whether a broker can be sure that it still leads a partition.
//!
//! A broker that is cut off, or was paused, does not learn that other brokers have replaced it. Writes with `acks=all`
//! are safe all the same, but it would acknowledge writes with `acks=1` and serve outdated committed offsets. So it needs
//! one of two proofs: a recent heartbeat that the active controller has accepted, or recent fetches of all replicas
//! that could be elected in its place. With the second one, partitions stay available while there is no active controller.

use coreline_config::{BrokerConfig, keys};
use coreline_formats::ids::PartitionId;
use coreline_io::Monotonic;
use std::cell::{Cell, OnceCell};
use std::time::Duration;

/// Returns for how long a heartbeat is a proof, from the time when it was sent. It counts only once the broker has the metadata
/// of that time. So after this long, each broker has a change, or knows that it may lack one.
pub fn duration(config: &BrokerConfig) -> Duration {
    Duration::from_millis(config.get(keys::BROKER_SESSION_TIMEOUT_MS).unsigned_abs()) / 2
}

/// Returns true if all replicas of a partition that could be elected still fetch it from this broker.
type IsFollowed = Box<dyn Fn(PartitionId) -> bool>;

/// The lease of one shard. It holds without a limit until the first renewal, and so always on a single node. In a
/// cluster, that renewal follows the first heartbeat, with or without a response.
#[derive(Default)]
pub struct Lease {
    until: Cell<Option<Monotonic>>,
    is_followed: OnceCell<IsFollowed>,
}

impl std::fmt::Debug for Lease {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Lease").field("until", &self.until).finish_non_exhaustive()
    }
}

impl Lease {
    /// Sets the function that consults the followers of a partition.
    ///
    /// # Panics
    /// If it is set already.
    pub(crate) fn consult_followers(&self, is_followed: IsFollowed) {
        assert!(self.is_followed.set(is_followed).is_ok(), "a shard starts its replication once");
    }

    /// Sets the time until which the last heartbeat counts as a proof. An earlier time revokes the lease.
    pub fn renew(&self, until: Monotonic) {
        self.until.set(Some(until));
    }

    /// Returns true if the last heartbeat is a proof at `now`, for all partitions.
    pub fn holds(&self, now: Monotonic) -> bool {
        self.until.get().is_none_or(|until| now < until)
    }

    /// Returns true if there is neither proof for a partition of this shard.
    pub(crate) fn is_in_doubt(&self, id: PartitionId, now: Monotonic) -> bool {
        !self.holds(now) && self.is_followed.get().is_some_and(|is_followed| !is_followed(id))
    }
}

/// The message for clients whose writes are refused because of [`Lease::is_in_doubt`].
pub const IN_DOUBT: &str =
    "this broker may have been replaced as the leader: it has lost contact with the controller and with a follower";
