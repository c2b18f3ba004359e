//! What an error code in a response means for a client: an outage that ends by itself, or a permanent refusal.

use crate::error_code::ErrorCode;

/// The kind of problem behind an error code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The partition has no leader, another one, or one that has not taken over yet.
    Leader,
    /// The coordinator is loading, has moved, or is not elected yet.
    Coordinator,
    /// Too few replicas are in sync, or they have not confirmed a write in time.
    Replicas,
    /// The leader cannot use its disk. Another replica may take over.
    Storage,
    /// The topic does not exist, or this broker has not learned of it yet.
    UnknownTopic,
    /// The broker does not know the last batches of an idempotent producer, or knows a newer epoch of it.
    Producer,
    /// The client lacks a permission.
    Forbidden,
    /// Any other code, also 0.
    Other,
}

impl Cause {
    /// Classifies one of Kafka's error codes.
    pub fn of(code: i16) -> Self {
        use ErrorCode as E;
        match ErrorCode::from(code) {
            E::FencedLeaderEpoch
            | E::LeaderNotAvailable
            | E::NotLeaderOrFollower
            | E::OffsetNotAvailable
            | E::ReplicaNotAvailable
            | E::UnknownLeaderEpoch => Self::Leader,
            E::CoordinatorLoadInProgress | E::CoordinatorNotAvailable | E::NotCoordinator => Self::Coordinator,
            E::NotEnoughReplicas | E::NotEnoughReplicasAfterAppend | E::RequestTimedOut => Self::Replicas,
            E::KafkaStorageError => Self::Storage,
            E::UnknownTopicOrPartition => Self::UnknownTopic,
            E::InvalidProducerEpoch | E::OutOfOrderSequenceNumber | E::UnknownProducerId => Self::Producer,
            E::ClusterAuthorizationFailed
            | E::DelegationTokenAuthorizationFailed
            | E::GroupAuthorizationFailed
            | E::TopicAuthorizationFailed
            | E::TransactionalIdAuthorizationFailed => Self::Forbidden,
            _ => Self::Other,
        }
    }

    /// Returns true if the same request may succeed later, possibly at another broker.
    pub const fn may_pass(self) -> bool {
        matches!(self, Self::Leader | Self::Coordinator | Self::Replicas | Self::Storage | Self::UnknownTopic)
    }
}
