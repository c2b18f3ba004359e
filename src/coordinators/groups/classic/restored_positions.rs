//! Keeps the members of a classic group from overwriting the positions that a restore has set.
//!
//! They know a topic only by its name. So they keep their positions in the deleted one, and commit those once the name exists again.
//! A rebalance makes them read the restored positions, and until then their commits in that topic are refused.

use super::{ClassicGroup, Context, State};

impl ClassicGroup {
    /// Notes that a restore has set the positions in a topic.
    pub(in crate::groups) fn note_restored(&mut self, cx: &mut Context<'_>, topic: &str) {
        if self.is_empty() || !self.is_subscribed(topic) && self.state != State::PreparingRebalance {
            return;
        }
        self.restored.insert(topic.into());
        if self.state != State::PreparingRebalance {
            self.prepare_rebalance(cx);
        }
    }

    /// Returns true if the members may still have positions in a deleted topic of this name.
    pub(in crate::groups) fn has_outdated_positions(&self, topic: &str) -> bool {
        self.restored.contains(topic)
    }
}
