//! A member of a classic group.

use crate::groups::Token;
use crate::groups::records::MemberMetadata;
use crate::groups::timers::Deadline;
use bytes::Bytes;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use std::sync::Arc;

/// A member of a classic group. It exists from its join (with an id) until it leaves or its session expires.
#[derive(Clone, Debug)]
pub struct Member {
    /// Member id, assigned by the coordinator.
    pub id: Arc<str>,
    /// `group.instance.id` of a static member (KIP-345).
    pub instance_id: Option<Arc<str>>,
    /// `client.id` of the client.
    pub client_id: Arc<str>,
    /// Address of the client.
    pub client_host: Arc<str>,
    /// How long the member may take to rejoin in a rebalance.
    pub rebalance_timeout_ms: i32,
    /// The session expires after this time without a heartbeat.
    pub session_timeout_ms: i32,
    /// Names and metadata of the supported protocols, the preferred one first.
    pub protocols: Vec<(Arc<str>, Bytes)>,
    /// The last assignment by a leader. During a rebalance, it is that of an earlier generation.
    pub assignment: Bytes,
    /// The join that awaits a response.
    pub(super) awaiting_join: Option<Token>,
    /// The sync that awaits a response.
    pub(super) awaiting_sync: Option<Token>,
    /// True before the member's first generation, unless it is static and was restarted. Until then its session can expire
    /// even while it awaits a response.
    pub(super) is_new: bool,
    /// The epoch that the member had in the consumer group which became this one. Until the group has a new generation,
    /// the member uses it in place of one.
    pub(in crate::groups) had_epoch: Option<i32>,
    pub(super) session: Deadline,
}

impl Member {
    pub(super) fn from_record(record: MemberMetadata, protocol: Arc<str>) -> Self {
        Self {
            id: record.member_id,
            instance_id: record.group_instance_id,
            client_id: record.client_id,
            client_host: record.client_host,
            rebalance_timeout_ms: match record.rebalance_timeout_ms {
                -1 => record.session_timeout_ms,
                timeout => timeout,
            },
            session_timeout_ms: record.session_timeout_ms,
            protocols: vec![(protocol, record.subscription)],
            assignment: record.assignment,
            awaiting_join: None,
            awaiting_sync: None,
            is_new: false,
            had_epoch: None,
            session: Deadline::default(),
        }
    }

    /// The member's metadata for a protocol; empty if it does not support the protocol.
    pub fn metadata(&self, protocol: &str) -> Bytes {
        self.protocols
            .iter()
            .find(|(name, _)| **name == *protocol)
            .map(|(_, metadata)| metadata.clone())
            .unwrap_or_default()
    }

    /// True if the protocols of a join are the same as before.
    pub(super) fn matches(&self, protocols: &[JoinGroupRequestProtocol]) -> bool {
        self.protocols.len() == protocols.len()
            && self
                .protocols
                .iter()
                .zip(protocols)
                .all(|((name, metadata), theirs)| **name == *theirs.name.as_str() && metadata == &theirs.metadata)
    }

    /// True if the member awaits a response from the coordinator, and so need not send heartbeats. False for new
    /// members: their sessions can expire while they wait.
    pub(super) fn awaits_response(&self) -> bool {
        !self.is_new && (self.awaiting_join.is_some() || self.awaiting_sync.is_some())
    }
}

/// Copies the protocols of a request. Without the copy they would keep the request's whole buffer alive.
pub(super) fn copy_protocols(protocols: &[JoinGroupRequestProtocol]) -> Vec<(Arc<str>, Bytes)> {
    protocols.iter().map(|p| (Arc::from(p.name.as_str()), Bytes::copy_from_slice(&p.metadata))).collect()
}
