//! The messages of the balancer between cores.

use crate::rates::TopicSample;
use coreline_cluster::controller::CommandError;
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::protocol::balance::{DescribeBalanceResponse, Scope};
use coreline_node::cores::messages::ShardCall;
use std::collections::BTreeMap;
use std::time::Duration;

/// A request of the balancer.
#[derive(Debug)]
pub(crate) enum BalancerCall {
    /// The sizes and counters of the receiver's replicas.
    Sample,
    /// To the last shard: this plan for this broker, with rates that are measured for this long.
    Describe((Scope, BrokerId), Duration),
}

impl ShardCall for BalancerCall {
    type Reply = BalancerReply;

    fn is_long(&self) -> bool {
        matches!(self, Self::Describe(..))
    }
}

/// The response to the [`BalancerCall`] of the same name.
#[derive(Debug)]
pub(crate) enum BalancerReply {
    /// By topic.
    Sample(BTreeMap<TopicId, TopicSample>),
    /// The state of the balancer.
    Describe(Box<Result<DescribeBalanceResponse, CommandError>>),
}
