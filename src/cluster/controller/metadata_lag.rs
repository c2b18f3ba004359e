//! How long the metadata of a node has been behind that of the active controller.
//!
//! While nothing changes, there is no new entry whose time would show that. So the active controller regularly sends
//! the index of its last committed entry. The lag is the time since the node last had all entries up to the index that
//! it had received:
//!
//! ```text
//! time          1   2   3   4   5   6   7   8
//! last entry    5   5   7   7   7   nothing is heard
//! this node     5   5   5   6   7   7   7   7
//! lag           0   0   1   2   0   1   2   3
//! ```

use std::time::Duration;

/// See the [module](self). Times are those of the node's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MetadataLag {
    /// When the node last had everything.
    caught_up: Duration,
    /// The node has had everything since its start.
    has_caught_up: bool,
    /// The first index that the node has received before the entry itself, and when that was.
    awaited: Option<(u64, Duration)>,
}

impl MetadataLag {
    /// Creates the state of a node that has just started. It counts as behind until it has heard of the active
    /// controller.
    pub const fn new(now: Duration) -> Self {
        Self { caught_up: now, has_caught_up: false, awaited: None }
    }

    /// Notes the index of the last committed entry, as the active controller has just sent it. The node has all entries
    /// up to `applied`.
    pub fn told(&mut self, committed: u64, applied: u64, now: Duration) {
        self.applied(applied);
        if applied >= committed {
            (self.caught_up, self.has_caught_up) = (now, true);
        } else {
            self.awaited = self.awaited.or(Some((committed, now)));
        }
    }

    /// Returns the lag of a node that has all entries up to `applied`.
    pub fn at(&mut self, applied: u64, now: Duration) -> Duration {
        self.applied(applied);
        now.saturating_sub(self.caught_up)
    }

    /// Returns true if the node has had everything since its start, as far as [`Self::at`] knew last.
    pub const fn has_caught_up(&self) -> bool {
        self.has_caught_up
    }

    fn applied(&mut self, applied: u64) {
        if let Some((_, told)) = self.awaited.take_if(|(entry, _)| *entry <= applied) {
            (self.caught_up, self.has_caught_up) = (told, true);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn second(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn the_lag_is_the_time_since_a_node_had_everything() {
        let mut lag = MetadataLag::new(second(100));
        assert_eq!(lag.at(0, second(103)), second(3), "it has heard of nobody yet");
        assert!(!lag.has_caught_up());
        // The seconds, what the active controller has told, what the node has, and its lag.
        for (now, told, applied, expected) in [
            (201, Some(5), 5, 0),
            (202, Some(5), 5, 0),
            (203, Some(7), 5, 1),
            (204, Some(7), 6, 2),
            (205, Some(7), 7, 0),
            (206, None, 7, 1),
            (208, None, 7, 3),
            (209, Some(9), 7, 4),
            // What it lacked at second 209 is there, and nobody has told anything since.
            (212, None, 9, 3),
        ] {
            if let Some(committed) = told {
                lag.told(committed, applied, second(now));
            }
            assert_eq!(lag.at(applied, second(now)), second(expected), "second {now}");
            assert!(lag.has_caught_up());
        }
    }

    #[test]
    fn a_node_that_lacks_metadata_has_not_caught_up() {
        let mut lag = MetadataLag::new(second(0));
        lag.told(7, 3, second(1));
        assert_eq!((lag.at(6, second(1)), lag.has_caught_up()), (second(1), false));
        assert_eq!((lag.at(7, second(2)), lag.has_caught_up()), (second(1), true));
    }

    #[test]
    fn a_node_that_follows_constant_changes_is_hardly_behind() {
        let mut lag = MetadataLag::new(second(0));
        for now in 1..100 {
            // It always lacks the last entry.
            lag.told(now + 1, now, second(now));
            assert!(lag.at(now, second(now)) <= second(2), "second {now}");
        }
    }
}
