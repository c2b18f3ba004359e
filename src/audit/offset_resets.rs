//! Tells resets of offsets from the commits of consumers.
//!
//! The protocol does not: a tool resets offsets by a commit from outside the group, and a consumer that chooses its own
//! partitions sends the same request every few seconds. So each connection has an allowance for each group:
//!
//! ```text
//! time of the commit  0 s  1 s  2 s  3 s  4 s  5 s  …  59 s  60 s  61 s
//! recorded            yes  yes  yes  yes  yes  no      no    yes   no
//! ```
//!
//! A commit that fails renews the allowance, and one that goes back from the offsets of the one before needs none.
//!
//! A commit in a transaction counts in the same way. From outside the group, it is accepted even while the group has members.

use crate::changes::{Changes, listed};
use crate::event::{NAME_BYTES_MAX, cut};
use crate::requests::{OFFSETS_RESET, overall};
use coreline_security::Principal;
use kafka_protocol::messages::{OffsetCommitRequest, TxnOffsetCommitRequest};
use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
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
    /// The keys are hashes, because clients choose the length of group ids.
    known: HashMap<u64, Allowance>,
}

#[derive(Debug, Default)]
struct Allowance {
    full_at: Duration,
    /// A hash of the partitions of the last commit, and the sum of its offsets.
    last: (u64, i64),
}

/// A commit that counts as a reset.
#[derive(Debug)]
pub struct OffsetReset {
    key: u64,
    group: String,
    offsets: String,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

impl ResetFilter {
    /// Returns the reset that a commit is, if it is one. `now` returns the time of any clock that never goes back.
    pub fn reset_of(
        &mut self,
        now: impl FnOnce() -> Duration,
        sender: (SocketAddr, &Principal),
        commit: &OffsetCommitRequest,
    ) -> Option<OffsetReset> {
        if commit.generation_id_or_member_epoch >= 0 {
            return None;
        }
        let partitions = commit.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t.name.as_str(), p)));
        let offsets = partitions.map(|(topic, p)| (topic, p.partition_index, p.committed_offset));
        self.count(now(), sender, &commit.group_id, offsets)
    }

    /// As [`Self::reset_of`], for a commit in a transaction.
    pub fn reset_in_transaction(
        &mut self,
        now: impl FnOnce() -> Duration,
        sender: (SocketAddr, &Principal),
        commit: &TxnOffsetCommitRequest,
    ) -> Option<OffsetReset> {
        if commit.generation_id_or_member_epoch >= 0 {
            return None;
        }
        let partitions = commit.topics.iter().flat_map(|t| t.partitions.iter().map(move |p| (t.name.as_str(), p)));
        let offsets = partitions.map(|(topic, p)| (topic, p.partition_index, p.committed_offset));
        let mut reset = self.count(now(), sender, &commit.group_id, offsets)?;
        let id = cut(&commit.transactional_id, NAME_BYTES_MAX);
        reset.offsets.insert_str(0, &format!("if transaction {id} commits: "));
        Some(reset)
    }

    /// Counts a commit from outside a group against the allowance. Each offset comes with its topic and its partition.
    fn count<'a>(
        &mut self,
        now: Duration,
        sender: (SocketAddr, &Principal),
        group: &str,
        offsets: impl Iterator<Item = (&'a str, i32, i64)> + Clone,
    ) -> Option<OffsetReset> {
        let (set, sum) = offsets.clone().fold((0_u64, 0_i64), |(set, sum), (topic, index, offset)| {
            (set.wrapping_add(hash((topic, index))), sum.saturating_add(offset))
        });
        if self.known.len() >= KNOWN_MAX {
            self.known.clear();
        }
        let key = hash((sender, group));
        let allowance = self.known.entry(key).or_default();
        let (last_set, last_sum) = std::mem::replace(&mut allowance.last, (set, sum));
        if allowance.full_at <= now + REFILL * (BURST - 1) {
            allowance.full_at = now.max(allowance.full_at) + REFILL;
        } else if set != last_set || sum >= last_sum {
            return None;
        }
        let offsets = offsets.map(|(topic, index, offset)| format!("{topic}-{index} to {offset}"));
        Some(OffsetReset { key, group: group.to_owned(), offsets: listed(offsets) })
    }

    /// Returns the change that the error codes of a reset's partitions tell of.
    pub fn end(&mut self, reset: &OffsetReset, codes: impl Iterator<Item = i16>) -> Changes {
        let (code, mut changes) = (overall(0, codes), Changes::default());
        if code != 0 {
            self.known.remove(&reset.key);
        }
        changes.add_result(OFFSETS_RESET, &reset.group, code, &reset.offsets);
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::error_code::ErrorCode;
    use coreline_formats::protocol::codec::text;
    use kafka_protocol::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
    use kafka_protocol::messages::txn_offset_commit_request::{
        TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
    };

    fn commit(filter: &mut ResetFilter, second: u64, user: &str, generation: i32, offset: i64) -> Option<OffsetReset> {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default().with_name(text("t").into()).with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default().with_group_id(text("g").into()).with_topics(vec![topic]);
        let (peer, user) = (SocketAddr::from(([10, 0, 0, 1], 0)), Principal::user(user));
        let request = request.with_generation_id_or_member_epoch(generation);
        filter.reset_of(|| Duration::from_secs(second), (peer, &user), &request)
    }

    #[test]
    fn tools_are_recorded_and_consumers_seldom() {
        let mut filter = ResetFilter::default();
        let seconds: Vec<u64> = (0..100).filter(|at| commit(&mut filter, *at, "app", -1, 7).is_some()).collect();
        assert_eq!(seconds, [0, 1, 2, 3, 4, 60]);
        assert!(commit(&mut filter, 100, "other", -1, 7).is_some(), "another user behind the same proxy");
        assert!(commit(&mut filter, 100, "member", 1, 7).is_none());
        let reset = commit(&mut filter, 100, "app", -1, 3).expect("it goes back");
        assert_eq!((&*reset.group, &*reset.offsets), ("g", "t-0 to 3"));
    }

    #[test]
    fn failed_attempts_do_not_hide_the_one_that_succeeds() {
        let (mut filter, refused) = (ResetFilter::default(), ErrorCode::UnknownMemberId.code());
        for _ in 0..20 {
            let reset = commit(&mut filter, 0, "tool", -1, 7).expect("recorded");
            assert!(filter.end(&reset, std::iter::once(refused)).all()[0].status.is_failure());
        }
    }

    #[test]
    fn a_transaction_from_outside_the_group_is_recorded_like_a_tool() {
        let (mut filter, sender) = (ResetFilter::default(), SocketAddr::from(([10, 0, 0, 1], 0)));
        let mut details = |generation: i32, offset: i64| {
            let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(offset);
            let topic = TxnOffsetCommitRequestTopic::default().with_name(text("t").into());
            let request = TxnOffsetCommitRequest::default().with_topics(vec![topic.with_partitions(vec![partition])]);
            let request =
                request.with_transactional_id(text("x").into()).with_generation_id_or_member_epoch(generation);
            let reset = filter.reset_in_transaction(|| Duration::ZERO, (sender, &Principal::user("app")), &request);
            reset.map(|reset| reset.offsets)
        };
        assert_eq!(details(1, 0), None, "a member");
        assert_eq!((0..100).filter_map(|offset| details(-1, offset)).count(), 5);
        assert_eq!(details(-1, 3).as_deref(), Some("if transaction x commits: t-0 to 3"));
    }
}
