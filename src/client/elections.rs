//! Leader elections on request (KIP-460).

use super::{Admin, topic_name};
use coreline_connection::ClientResult;
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::{ElectLeadersRequest, ElectLeadersResponse};
use std::collections::{BTreeMap, BTreeSet};

/// How long the cluster may take.
const ELECTED_WITHIN_MS: i32 = 30_000;

/// Which replica becomes the leader. The order is that of the numbers in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ElectionType {
    Preferred,
    Unclean,
}

impl ElectionType {
    /// Returns Kafka's name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Preferred => "PREFERRED",
            Self::Unclean => "UNCLEAN",
        }
    }
}

/// Partitions by topic.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

impl Admin<'_> {
    /// Elects leaders for these partitions; with `None`, for all that need an election.
    pub fn elect_leaders(
        &mut self,
        election: ElectionType,
        partitions: Option<Partitions>,
    ) -> ClientResult<ElectLeadersResponse> {
        let topic = |(name, partitions): (String, BTreeSet<i32>)| {
            TopicPartitions::default().with_topic(topic_name(&name)).with_partitions(partitions.into_iter().collect())
        };
        let request = ElectLeadersRequest::default()
            .with_election_type(election as i8)
            .with_topic_partitions(partitions.map(|partitions| partitions.into_iter().map(topic).collect()))
            .with_timeout_ms(ELECTED_WITHIN_MS);
        self.client.call(&request)
    }
}
