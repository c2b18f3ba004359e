//! The nodes of `coreline dev` together. A command returns only when its effect is complete, so that tests need no sleeps.

use super::control::{Action, Command};
use super::node::{Node, end_of_log};
use super::{Lifetime, settings};
use crate::log::data_dir::random_bytes;
use crate::start::StartArgs;
use crate::storage::format_new;
use crate::table::joined;
use coreline_cluster::controller::meta_properties::new_id;
use coreline_config::Override;
use coreline_connection::Client;
use coreline_formats::{Error, failure};
use rustix::process::Signal;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};
use tracing::subscriber::{NoSubscriber, with_default};

/// How long nodes may take to serve and to catch up.
const PATIENCE: Duration = Duration::from_secs(60);
/// The timeout of one request to a node.
const TIMEOUT: Duration = Duration::from_secs(2);
const ASK_EVERY: Duration = Duration::from_millis(5);

/// The nodes, with the ids 1, 2, … in this order.
#[derive(Debug)]
pub(super) struct Cluster {
    nodes: Vec<Node>,
}

impl Cluster {
    /// Checks the settings, and formats the data directories of a new cluster in `home`.
    pub(super) fn format(home: &Path, count: u8, overrides: &[Override]) -> Result<Self, Error> {
        let nodes = (1..=count).map(|id| Node::new(id, home)).collect::<io::Result<Vec<Node>>>();
        let mut nodes = nodes.map_err(|cause| failure!("cannot prepare the nodes in {}: {cause}", home.display()))?;
        let cluster_id = new_id(random_bytes);
        for index in 0..nodes.len() {
            let settings = settings::of_node(&nodes[index], &nodes, overrides)?;
            let args = StartArgs { overrides: settings, ..StartArgs::default() };
            let config = args.load()?.config.map_err(|errors| joined(errors, "\ncoreline: "))?;
            // Its messages would end up in the output of every test.
            with_default(NoSubscriber::default(), || format_new(&config, &cluster_id, ""))?;
            nodes[index].settings = args.overrides;
        }
        Ok(Self { nodes })
    }

    pub(super) fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    pub(super) fn is_down(&self) -> bool {
        !self.nodes.iter().any(Node::has_process)
    }

    /// Says how a node has ended that no command has ended; once for each such exit.
    pub(super) fn take_unexpected_exit(&mut self) -> Option<String> {
        self.nodes.iter_mut().find_map(Node::take_unexpected_exit)
    }

    pub(super) fn start_all(&mut self, lifetime: &Lifetime) -> Result<(), Error> {
        let nodes = self.nodes.iter().map(|node| node.id).collect();
        self.obey(&Command { action: Action::Start, nodes }, lifetime)
    }

    /// Carries out a command. If it brings nodes back, this waits until they serve and have caught up.
    pub(super) fn obey(&mut self, command: &Command, lifetime: &Lifetime) -> Result<(), Error> {
        let mut each = |act: fn(&mut Node) -> io::Result<()>| {
            let mut chosen = self.nodes.iter_mut().filter(|node| command.nodes.contains(&node.id));
            chosen.try_for_each(|node| act(node).map_err(|cause| failure!("node {}: {cause}", node.id)))
        };
        match command.action {
            Action::Stop => return each(|node| node.end(Signal::TERM)),
            Action::Kill => return each(|node| node.end(Signal::KILL)),
            Action::Pause => return each(Node::pause),
            Action::Resume => each(Node::resume)?,
            Action::Start => each(Node::start)?,
            Action::Restart => each(|node| node.end(Signal::TERM)).and_then(|()| each(Node::start))?,
        }
        self.settle(lifetime)
    }

    /// Waits until all running nodes serve and are in sync. Without a majority they cannot, and this returns at once.
    fn settle(&mut self, lifetime: &Lifetime) -> Result<(), Error> {
        let running: Vec<i32> = self.running().map(|node| i32::from(node.id)).collect();
        if running.len() <= self.nodes.len() / 2 {
            return Ok(());
        }
        let begun = Instant::now();
        loop {
            if let Some(exit) = self.take_unexpected_exit() {
                return Err(exit.into());
            }
            let unsettled = self.running().find_map(|node| check(node, &running).err().map(|why| (node, why)));
            let Some((node, why)) = unsettled else { return Ok(()) };
            if lifetime.is_over() || begun.elapsed() > PATIENCE {
                let (seconds, log) = (begun.elapsed().as_secs(), end_of_log(&node.log()));
                return Err(failure!(
                    "node {} is not ready after {seconds} s: {why}. Its log ends with:\n{log}",
                    node.id
                ));
            }
            std::thread::sleep(ASK_EVERY);
        }
    }

    fn running(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| node.is_running())
    }
}

/// Checks that a node tells its clients of all `running` nodes, and that their replicas are in sync.
fn check(node: &Node, running: &[i32]) -> Result<(), Error> {
    let seen = Client::connect(&node.clients.address.to_string(), TIMEOUT)?.metadata(None)?;
    if let Some(missing) = running.iter().find(|id| seen.address_of(**id).is_none()) {
        return Err(failure!("it does not list broker {missing}"));
    }
    for (name, topic) in &seen.topics {
        for (index, leader) in topic.leaders.iter().enumerate() {
            let (replicas, in_sync) = (&topic.replicas[index], &topic.in_sync[index]);
            let is_settled = if running.contains(leader) {
                replicas.iter().all(|id| in_sync.contains(id) || !running.contains(id))
            } else {
                // The only electable replica may be one that is down. While that still counts as the leader, an election is due.
                *leader < 0 && replicas.iter().any(|id| !running.contains(id))
            };
            if !is_settled {
                return Err(failure!("{name}-{index} has the leader {leader} and the ISR {in_sync:?} of {replicas:?}"));
            }
        }
    }
    Ok(())
}
