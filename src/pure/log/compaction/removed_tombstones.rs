//! Decides whether a follower may continue a log although its leader has removed tombstones or transaction markers.
//!
//! A follower that skips a tombstone keeps the deleted value. One that skips a marker takes the producer's next marker for
//! the outcome of the earlier transaction. With a leader that has removed some before offset 500:
//!
//! ```text
//! follower   [ 0 ‥ 600 )                           continues: it has received all of them
//! follower   [ 0 )                                 continues: it has nothing that they would cancel
//! follower   [ 0 ‥ 200 )                           begins again
//! follower   [ 0 ‥ 200 ), removed before 500       continues: a copy of a log without the deleted values, still incomplete
//! the same, with an open transaction               begins again: it may have come from a replica that still had the marker
//! ```

use crate::ids::Offset;
use std::ops::Range;

/// The log of a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerLog {
    /// From the log start offset to the log end offset.
    pub offsets: Range<Offset>,
    /// Its own [`super::CleanerCheckpoint::removed_end`].
    pub removed_end: Offset,
    /// True if a transaction has records in the log, and no marker yet.
    pub has_open_transaction: bool,
}

impl FollowerLog {
    /// Returns true if the log may continue with one that lacks tombstones and markers before `removed_end`.
    #[must_use]
    pub fn can_continue(&self, removed_end: Offset) -> bool {
        let is_incomplete_copy = self.removed_end >= removed_end && !self.has_open_transaction;
        self.offsets.is_empty() || self.offsets.end >= removed_end || is_incomplete_copy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_that_may_have_missed_a_removal_begins_again() {
        for (offsets, removed_end, has_open_transaction, expected) in [
            (0..500, 0, true, true),
            (0..499, 0, false, false),
            (0..0, 0, false, true),
            (200..200, 0, true, true),
            (0..200, 499, false, false),
            (0..200, 500, false, true),
            (0..200, 500, true, false),
        ] {
            let (offsets, removed_end) = (Offset(offsets.start)..Offset(offsets.end), Offset(removed_end));
            let log = FollowerLog { offsets, removed_end, has_open_transaction };
            assert_eq!(log.can_continue(Offset(500)), expected, "{log:?}");
        }
    }
}
