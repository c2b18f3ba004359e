//! The commands that `coreline dev --control` reads, such as `kill 2` or `start 1 2 3`.

use coreline_formats::{Error, failure};

/// What to do with a node. A node that is in the resulting state already stays as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// A graceful shutdown.
    Stop,
    /// SIGKILL.
    Kill,
    /// SIGSTOP: connections stay open, and get no responses.
    Pause,
    /// SIGCONT.
    Resume,
    /// Starts the node with its data and its ports.
    Start,
    /// `Stop`, then `Start`.
    Restart,
}

const ACTIONS: [(&str, Action); 6] = [
    ("stop", Action::Stop),
    ("kill", Action::Kill),
    ("pause", Action::Pause),
    ("resume", Action::Resume),
    ("start", Action::Start),
    ("restart", Action::Restart),
];

/// A valid command.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Command {
    pub(super) action: Action,
    /// The ids of existing nodes; at least one.
    pub(super) nodes: Vec<u8>,
}

/// Parses a line for a cluster whose nodes have the ids 1 to `count`.
pub(super) fn parse(line: &str, count: u8) -> Result<Command, Error> {
    let mut words = line.split_whitespace();
    let name = words.next().unwrap_or_default();
    let Some((_, action)) = ACTIONS.into_iter().find(|(known, _)| *known == name) else {
        return Err(failure!("expected one of {}, got '{name}'", ACTIONS.map(|(known, _)| known).join(", ")));
    };
    let id = |word: &str| {
        let found = word.parse::<u8>().ok().filter(|id| (1..=count).contains(id));
        found.ok_or_else(|| failure!("expected a node id from 1 to {count}, got '{word}'"))
    };
    let nodes = words.map(id).collect::<Result<Vec<u8>, Error>>()?;
    if nodes.is_empty() {
        return Err(failure!("expected a node id, as in '{name} 1'"));
    }
    Ok(Command { action, nodes })
}
