//! Share sessions: the partitions that one member fetches from one broker, and the order of its requests.
//!
//! A session belongs to the connection that has opened it, moves with it between cores, and ends with it.

use coreline_formats::cold::Gather;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::PartitionId;
use coreline_formats::protocol::share::Acquired;
use std::collections::BTreeSet;
use std::sync::Arc;

pub use coreline_formats::protocol::share::{CLOSE, OPEN};
/// The largest number of partitions in one session.
pub const PARTITIONS_MAX: usize = 10_000;

/// Names a session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    /// The share group.
    pub group: Arc<str>,
    /// The member's id.
    pub member: Arc<str>,
    /// Tells the session from earlier ones of the member, whose end must not release what this one holds.
    pub id: u64,
}

/// One share session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareSession {
    /// Its name.
    pub key: SessionKey,
    /// The epoch of the next request.
    pub epoch: i32,
    /// The partitions to fetch from.
    pub partitions: BTreeSet<PartitionId>,
    /// The records in the current response, until the connection has tried to send it.
    pub unsent: Vec<(PartitionId, Vec<Acquired>)>,
}

impl ShareSession {
    /// Creates the session of a request with the epoch [`OPEN`].
    pub const fn new(key: SessionKey) -> Self {
        Self { key, epoch: OPEN, partitions: BTreeSet::new(), unsent: Vec::new() }
    }

    /// Counts a request, and applies its changes to the partitions.
    ///
    /// # Errors
    /// `INVALID_SHARE_SESSION_EPOCH`, or `INVALID_REQUEST` for more than [`PARTITIONS_MAX`] partitions.
    pub fn advance(
        &mut self,
        epoch: i32,
        added: impl Iterator<Item = PartitionId>,
        forgotten: &[PartitionId],
    ) -> Result<(), CommandError> {
        if epoch != self.epoch {
            let message = format!("The share session expects epoch {}, but the request has {epoch}.", self.epoch);
            return Err(CommandError::new(ErrorCode::InvalidShareSessionEpoch, message));
        }
        let forgotten: BTreeSet<&PartitionId> = forgotten.iter().gather();
        let added: BTreeSet<PartitionId> =
            added.filter(|id| !self.partitions.contains(id) && !forgotten.contains(id)).collect();
        let removed = forgotten.iter().filter(|id| self.partitions.contains(id)).count();
        if self.partitions.len() + added.len() - removed > PARTITIONS_MAX {
            let message = format!("A share session may have at most {PARTITIONS_MAX} partitions.");
            return Err(CommandError::new(ErrorCode::InvalidRequest, message));
        }
        self.partitions.extend(added);
        for id in forgotten {
            self.partitions.remove(id);
        }
        self.epoch = epoch.checked_add(1).unwrap_or(1);
        Ok(())
    }
}
