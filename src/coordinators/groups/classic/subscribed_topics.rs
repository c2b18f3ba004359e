//! The topics that a classic group is subscribed to, which decide whether its offsets may expire or be deleted.

use super::{ClassicGroup, State};
use coreline_formats::error_code::ErrorCode;
use coreline_formats::protocol::consumer_protocol::subscription_topics;
use std::collections::BTreeSet;
use std::sync::Arc;

impl ClassicGroup {
    /// Checks whether offsets may be deleted. In a group of consumers, offsets of topics without subscribed members may
    /// be; in other groups, none while there are members.
    pub(crate) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        if self.is_empty() || self.has_consumers() { Ok(()) } else { Err(ErrorCode::NonEmptyGroup) }
    }

    /// True if a member may be subscribed to the topic.
    pub(crate) fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribed.as_ref().map_or(self.has_consumers(), |topics| topics.contains(topic))
    }

    /// Returns the topics that members are known to be subscribed to.
    pub(in crate::groups) fn subscribed_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.subscribed.iter().flatten()
    }

    /// The time before which the retention of no offset starts, in wall-clock milliseconds. `None` if no offset may expire
    /// now.
    pub(crate) fn retention_start(&self) -> Option<i64> {
        if self.protocol_type.is_none() {
            return Some(0);
        }
        if self.is_empty() {
            return Some(self.state_since_ms.unwrap_or(0));
        }
        (self.has_consumers() && self.subscribed.is_some() && self.state == State::Stable).then_some(0)
    }

    pub(super) fn compute_subscribed(&self) -> Option<BTreeSet<Arc<str>>> {
        if !self.has_consumers() {
            return None;
        }
        if self.members.is_empty() {
            return Some(BTreeSet::new());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            subscription_topics(&member.metadata(protocol), &mut topics)?;
        }
        Some(topics)
    }
}
