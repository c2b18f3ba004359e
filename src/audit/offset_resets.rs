//! Tells resets of offsets from the commits of consumers.
//!
//! The protocol does not: a tool resets offsets by a commit from outside the group, and a consumer that chooses its own
//! partitions sends the same request every few seconds. So each connection has an allowance for each group:
//!
//! ```text
//! time of the commit    0 s  1 s  2 s  3 s  4 s  5 s  …  59 s  60 s  61 s
//! without leader epochs yes  yes  yes  yes  yes  no      no    yes   no
//! with leader epochs    yes  no   no   no   no   no      no    no    no      as consumers send them
//! ```

use crate::changes::{Changes, listed};
use crate::requests::{OFFSETS_RESET, overall};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetCommitResponse};
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::time::Duration;

/// The commits that are recorded in a row, and the time after which one more is.
const BURST: u32 = 5;
const REFILL: Duration = Duration::from_secs(60);
/// The most pairs of a connection and a group that are remembered. After that all begin anew, so no reset is missed.
const KNOWN_MAX: usize = 16_384;

/// The allowances of the connections of one shard.
#[derive(Debug, Default)]
pub struct ResetFilter {
    /// When each allowance is full again. The keys are hashes, because clients choose the length of group ids.
    full_at: HashMap<u64, Duration>,
}

/// A commit that counts as a reset.
#[derive(Debug)]
pub struct OffsetReset {
    group: String,
    offsets: String,
}

impl ResetFilter {
    /// Returns the reset that a commit is, if it is one. `now` returns the time of any clock that never goes back.
    pub fn reset_of(
        &mut self,
        now: impl FnOnce() -> Duration,
        peer: SocketAddr,
        commit: &OffsetCommitRequest,
    ) -> Option<OffsetReset> {
        if commit.generation_id_or_member_epoch >= 0 {
            return None;
        }
        let now = now();
        let partitions = || commit.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t.name.as_str(), p)));
        let has_epochs = partitions().any(|(_, partition)| partition.committed_leader_epoch >= 0);
        let key = BuildHasherDefault::<DefaultHasher>::default().hash_one((peer, commit.group_id.as_str(), has_epochs));
        let full_at = match self.full_at.get(&key) {
            Some(full_at) if has_epochs || *full_at > now + REFILL * (BURST - 1) => return None,
            Some(full_at) => now.max(*full_at),
            None => now,
        };
        if self.full_at.len() >= KNOWN_MAX {
            self.full_at.clear();
        }
        self.full_at.insert(key, full_at + REFILL);
        let offsets = partitions().map(|(topic, p)| format!("{topic}-{} to {}", p.partition_index, p.committed_offset));
        Some(OffsetReset { group: commit.group_id.as_str().to_owned(), offsets: listed(offsets) })
    }
}

impl OffsetReset {
    /// Returns the change that the response tells of.
    #[must_use]
    pub fn changes(&self, response: &OffsetCommitResponse) -> Changes {
        let codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code);
        let mut changes = Changes::default();
        changes.add_result(OFFSETS_RESET, &self.group, overall(0, codes), &self.offsets);
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::protocol::codec::text;
    use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};

    fn commit(group: &str, generation: i32, epoch: i32) -> OffsetCommitRequest {
        let partition =
            OffsetCommitRequestPartition::default().with_committed_offset(7).with_committed_leader_epoch(epoch);
        let topic = OffsetCommitRequestTopic::default().with_name(text("t").into()).with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default().with_group_id(text(group).into()).with_topics(vec![topic]);
        request.with_generation_id_or_member_epoch(generation)
    }

    #[test]
    fn tools_are_recorded_and_consumers_seldom() {
        let (mut filter, peer) = (ResetFilter::default(), |port: u16| SocketAddr::from(([10, 0, 0, 1], port)));
        let mut seconds = |port, commit: OffsetCommitRequest| -> Vec<u64> {
            (0..100).filter(|at| filter.reset_of(|| Duration::from_secs(*at), peer(port), &commit).is_some()).collect()
        };
        assert_eq!(seconds(1, commit("g", -1, -1)), [0, 1, 2, 3, 4, 60]);
        assert_eq!(seconds(1, commit("other", -1, -1))[0], 0);
        assert_eq!(seconds(2, commit("g", -1, 3)), [0]);
        assert_eq!(seconds(2, commit("g", -1, -1))[0], 0);
        assert!(seconds(3, commit("g", 1, -1)).is_empty(), "a member");
        let reset = filter.reset_of(|| Duration::ZERO, peer(4), &commit("g", -1, -1)).expect("the first");
        assert_eq!((&*reset.group, &*reset.offsets), ("g", "t-0 to 7"));
    }
}
