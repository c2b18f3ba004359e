//! The partitions that have just refused a batch of one connection, for a reason that passes.
//!
//! A producer has several requests under way. If one batch is refused, the next one leaves a gap in the sequence numbers.

use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::TopicId;
use std::collections::BTreeMap;

/// An idempotent producer sends at most this many requests behind one without an answer.
const REQUESTS_BEHIND_MAX: u64 = 4;

/// A partition as a request names it: by the name or the id of its topic, and its index.
pub(crate) type NamedPartition = (String, TopicId, i32);

/// See the [module](self).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentRefusals {
    /// The number of Produce requests so far.
    requests: u64,
    /// The number of the last request that was refused, and its error.
    refused: BTreeMap<NamedPartition, (u64, ErrorCode)>,
}

impl RecentRefusals {
    /// Returns the number of a Produce request that has just arrived.
    pub(crate) const fn next_request(&mut self) -> u64 {
        self.requests += 1;
        self.requests
    }

    /// Notes that a partition has refused its batch of a request.
    pub fn note(&mut self, request: u64, partition: NamedPartition, code: ErrorCode) {
        self.refused.insert(partition, (request, code));
    }

    /// Forgets the refusals that cannot have been under way together with this request or later ones.
    pub(crate) fn forget_before(&mut self, request: u64) {
        self.refused.retain(|_, (refused, _)| *refused + REQUESTS_BEHIND_MAX >= request);
    }

    /// Returns the error with which a partition has refused an earlier request that is not forgotten.
    pub fn before(&self, request: u64, partition: &NamedPartition) -> Option<ErrorCode> {
        self.refused.get(partition).filter(|(refused, _)| *refused < request).map(|(_, code)| *code)
    }
}
