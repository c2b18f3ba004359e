//! Submits commands about mirrors to the controller.

use coreline_cluster::controller::commands::MirrorCommand;
use coreline_cluster::controller::{Command, CommandError, Outcome};
use coreline_node::Shard;

/// How long a change of the metadata may take.
pub(super) const SUBMIT_TIMEOUT_MS: i32 = 30_000;

/// Changes the metadata of a mirror. Returns what was changed, in words.
pub(super) async fn submit(shard: &Shard, name: &str, command: MirrorCommand) -> Result<Vec<String>, CommandError> {
    match shard.submit(Command::Mirror(name.to_owned(), command), Some(SUBMIT_TIMEOUT_MS)).await? {
        Outcome::Decisions(decided) => decided,
        other => unreachable!("expected decisions, got {other:?}"),
    }
}
