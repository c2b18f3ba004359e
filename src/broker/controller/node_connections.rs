//! Connections to the controller listeners of other nodes, one for each purpose. A node answers the requests of one
//! connection in order, and a request without an answer in time closes its connection. So requests that wait for each
//! other must not share one, and those that must not be late share none with any that may take long.

use super::helper_threads::ControllerHelpers;
use crate::peers::Peers;
use crate::security::outgoing::Outgoing;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::node_messages::NodeRequest;
use coreline_config::BrokerConfig;
use coreline_io::{Runtime, TaskGroup};
use std::rc::Rc;

/// Raft's messages of this size do not hold up its heartbeats.
const LARGE: usize = 2 << 20;

/// See the [module](self).
pub(super) struct Lines<R: Runtime> {
    raft: Rc<Peers<R>>,
    /// What may take long: snapshots, changes of the voters.
    slow: Rc<Peers<R>>,
    fetches: Rc<Peers<R>>,
    commands: Rc<Peers<R>>,
    heartbeats: Rc<Peers<R>>,
    stalls: Rc<Peers<R>>,
    hand_overs: Rc<Peers<R>>,
    pub(super) questions: Rc<Peers<R>>,
}

impl<R: Runtime> Lines<R> {
    pub(super) fn new(runtime: &R, helpers: ControllerHelpers, config: &BrokerConfig) -> Self {
        let ControllerHelpers { lookups, workers, .. } = helpers;
        let security = Outgoing::new(config.to_controllers.clone(), workers);
        let line = || {
            let (runtime, security, name) = (runtime.clone(), Rc::clone(&security), format!("node-{}", config.node_id));
            Peers::secure(runtime, lookups.clone(), security, name, TaskGroup::Cluster)
        };
        let (raft, slow, fetches, commands, heartbeats, questions) = (line(), line(), line(), line(), line(), line());
        Self { raft, slow, fetches, commands, heartbeats, stalls: line(), hand_overs: line(), questions }
    }

    /// Returns the connections for a request with attachments of this size.
    pub(super) fn of(&self, request: &NodeRequest, attached: usize) -> &Peers<R> {
        match request {
            NodeRequest::Raft { .. } if attached < LARGE => &self.raft,
            NodeRequest::Raft { .. } | NodeRequest::ChangeVoters { .. } => &self.slow,
            NodeRequest::Fetch { .. } => &self.fetches,
            NodeRequest::Submit { command: Command::Heartbeat { .. }, .. } => &self.heartbeats,
            NodeRequest::Submit { .. } => &self.commands,
            NodeRequest::Stalls { .. } => &self.stalls,
            NodeRequest::HandOvers { .. } => &self.hand_overs,
            NodeRequest::Find { .. }
            | NodeRequest::Describe { .. }
            | NodeRequest::StuckJobs { .. }
            | NodeRequest::Join { .. } => &self.questions,
        }
    }
}
