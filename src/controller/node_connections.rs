//! Connections to the controller listeners of other nodes, one for each purpose. A node answers the requests of one
//! connection in order, and a request without an answer in time closes its connection. So requests that wait for each
//! other must not share one, and those that must not be late share none with any that may take long.

use super::helper_threads::ControllerHelpers;
use coreline_cluster::controller::Command;
use coreline_cluster::controller::node_messages::NodeRequest;
use coreline_config::BrokerConfig;
use coreline_io::{Runtime, TaskGroup};
use coreline_node::peers::Peers;
use coreline_node::security::outgoing::Outgoing;
use std::rc::Rc;

/// Raft's messages of this size do not hold up its heartbeats.
const LARGE: usize = 2 << 20;

/// See the [module](self).
pub(super) struct Lines {
    raft: Rc<Peers>,
    /// What may take long: snapshots, changes of the voters.
    slow: Rc<Peers>,
    fetches: Rc<Peers>,
    commands: Rc<Peers>,
    heartbeats: Rc<Peers>,
    stalls: Rc<Peers>,
    hand_overs: Rc<Peers>,
    pub(super) questions: Rc<Peers>,
}

impl Lines {
    pub(super) fn new(runtime: &Runtime, helpers: ControllerHelpers, config: &BrokerConfig) -> Self {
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
    pub(super) fn of(&self, request: &NodeRequest, attached: usize) -> &Peers {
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
