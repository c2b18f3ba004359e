//! Decides whether a follower may continue a log although its leader has removed tombstones or transaction markers.
//!
//! A follower that skips a tombstone keeps the deleted value. One that skips a marker takes the producer's next marker for
//! the outcome of the earlier transaction. With a leader that has removed some before offset 500:
//!
//! ```text
//! follower   [ 0 ‥ 600 )                           continues: it has received all of them
//! follower   [ 0 )                                 continues: it has nothing that they would cancel
//! follower   [ 0 ‥ 200 )                           begins again
//! ```
//! An interrupted copy begins again too. A part of it may have come from another leader, which still had the deleted values.

use crate::ids::Offset;
use std::ops::Range;

/// The log of a follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerLog {
    /// From the log start offset to the log end offset.
    pub offsets: Range<Offset>,
}

impl FollowerLog {
    /// Returns true if the log may continue with one that lacks tombstones and markers before `removed_end`.
    pub fn can_continue(&self, removed_end: Offset) -> bool {
        self.offsets.is_empty() || self.offsets.end >= removed_end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_log_that_may_have_missed_a_removal_begins_again() {
        for (offsets, expected) in [(0..500, true), (0..499, false), (0..0, true), (200..200, true), (0..200, false)] {
            let log = FollowerLog { offsets: Offset(offsets.start)..Offset(offsets.end) };
            assert_eq!(log.can_continue(Offset(500)), expected, "{log:?}");
        }
    }
}
