//! `coreline quorum`: who decides about topics and settings. Prints the controllers, gives them votes or takes them
//! away, and brings a cluster back that has lost most of them.
//!
//! | module | job |
//! | --- | --- |
//! | `new_controller` | read who a controller is, from its configuration file and its data directory |
//! | `recover` | make the directory of a stopped node the only voter |

pub(super) mod new_controller;
mod recover;

use super::CommonArgs;
use crate::dry_run::DryRun;
use crate::refusal_wording::refusal;
use crate::table::joined;
use coreline_client::Admin;
use coreline_client::in_words::not_found;
use coreline_client::quorum::{NewVoter, Quorum, Replica, objection_to_voters, progress_in_words};
use coreline_formats::ids::TopicId;
use coreline_formats::log::partition_metadata::encode_id;
use coreline_formats::{Error, failure};
use serde_json::{Value, json};
use std::fmt::Write as _;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(65);

/// Describe the controller quorum, add or remove voters, recover from quorum loss.
#[derive(Debug, clap::Args)]
pub(crate) struct QuorumArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the active controller, the voters and observers, and the metadata lag of each node.
    Describe,
    /// Add the controller that is running on this machine to the quorum as a voter.
    Add {
        /// The configuration file of the node, in the format of Kafka's server.properties.
        #[arg(long, value_name = "FILE")]
        config: std::path::PathBuf,
        /// Proceed although the quorum will have 2 voters, which tolerate no failure.
        #[arg(long)]
        allow_two_voters: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Remove a voter from the quorum. Stop it first: a running controller that is configured as a voter is added
    /// again.
    Remove {
        /// The node id of the controller.
        node: i32,
        /// Proceed although the quorum will have 2 voters, which tolerate no failure.
        #[arg(long)]
        allow_two_voters: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Recover from the permanent loss of a majority of controllers: make a stopped node the only voter, using the
    /// metadata in its data directory. Without --yes, only print what would be lost.
    Recover(recover::RecoverArgs),
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if the broker cannot be reached or refuses the change, or if a directory cannot be
/// used.
pub(crate) fn run(args: &QuorumArgs) -> Result<String, Error> {
    let connect = || args.common.connect(TIMEOUT);
    let as_json = args.common.json;
    match &args.action {
        Action::Describe => {
            let quorum = Quorum::describe_patiently(&mut connect()?)?;
            Ok(if as_json { format!("{}\n", to_json(&quorum)) } else { to_text(&quorum) })
        }
        Action::Add { config, allow_two_voters, dry_run } => {
            let voter = new_controller::read(config)?;
            let mut client = connect()?;
            let quorum = Quorum::describe(&mut client)?;
            if !allow_two_voters && quorum.voters.iter().all(|known| known.id != voter.id) {
                refuse_two_voters(quorum.voters.len() + 1)?;
            }
            let note = if dry_run.is_on {
                check_new_voter(&quorum, &voter).map(|()| None)?
            } else {
                Admin::new(&mut client).add_voter(&voter)?
            };
            Ok(changed(voter.id, true, note.as_deref(), *dry_run, as_json))
        }
        Action::Remove { node, allow_two_voters, dry_run } => {
            let mut client = connect()?;
            let quorum = Quorum::describe(&mut client)?;
            let voter = quorum.voters.iter().find(|voter| voter.id == *node);
            let voters = joined(quorum.voters.iter().map(|voter| voter.id), ", ");
            let voter = voter.ok_or_else(|| failure!("{}: the voters are {voters}", not_found("voter", node)))?;
            if quorum.voters.len() == 1 {
                return Err(failure!("node {node} is the only voter: add another voter first"));
            }
            if !allow_two_voters {
                refuse_two_voters(quorum.voters.len() - 1)?;
            }
            let note =
                if dry_run.is_on { None } else { Admin::new(&mut client).remove_voter(*node, voter.directory)? };
            Ok(changed(*node, false, note.as_deref(), *dry_run, as_json))
        }
        Action::Recover(args) => recover::run(args, as_json),
    }
}

/// Refuses a change after which the quorum has 2 voters.
pub(crate) fn refuse_two_voters(count_after: usize) -> Result<(), Error> {
    objection_to_voters(count_after).map_or(Ok(()), |why| Err(refusal(why, &["--allow-two-voters"]).into()))
}

/// Refuses a controller that the active one would not add.
fn check_new_voter(quorum: &Quorum, NewVoter { id, directory, .. }: &NewVoter) -> Result<(), Error> {
    if quorum.voters.iter().any(|voter| voter.id == *id) {
        return Err(failure!("node {id} is already a voter"));
    }
    if !quorum.observers.iter().any(|node| (node.id, node.directory) == (*id, *directory)) {
        return Err(failure!("node {id} does not follow the quorum yet: start it first"));
    }
    Ok(())
}

fn changed(node: i32, votes: bool, note: Option<&str>, dry_run: DryRun, as_json: bool) -> String {
    let change = if votes {
        dry_run.words("is now a voter", "would be a voter")
    } else {
        dry_run.words("is no longer a voter", "would no longer be a voter")
    };
    let text = format!("node {node} {change}\n{}", note.map(|note| format!("{note}\n")).unwrap_or_default());
    crate::json_or_text(as_json, json!({ "node": node, "votes": votes, "note": note }), text)
}

fn to_text(quorum: &Quorum) -> String {
    let mut out = match quorum.leading() {
        Some(leader) => format!("node {} is the active controller in epoch {}\n", leader.id, quorum.epoch),
        None => "no active controller: topics and settings cannot be changed\n".to_owned(),
    };
    let mut line = |replica: &Replica, kind: &str| {
        let address = quorum.address_of(replica.id).map(|address| format!(" at {address}")).unwrap_or_default();
        let _ = writeln!(out, "{kind} {}{address}: {}", replica.id, progress_in_words(quorum, replica));
    };
    quorum.voters.iter().for_each(|voter| line(voter, "voter"));
    quorum.observers.iter().for_each(|observer| line(observer, "observer"));
    let spare = quorum.voters.len().saturating_sub(1) / 2;
    let silent = quorum.voters.iter().filter(|voter| quorum.is_silent(voter)).count();
    match spare.checked_sub(silent) {
        None => out + "too few voters are reachable: topics and settings cannot be changed\n",
        Some(more) => out + &format!("tolerated voter failures: {more}\n"),
    }
}

pub(super) fn to_json(quorum: &Quorum) -> Value {
    let replica = |replica: &Replica| {
        json!({
            "id": replica.id,
            "directory_id": encode_id(TopicId(replica.directory)),
            "address": quorum.address_of(replica.id),
            "answers": !quorum.is_silent(replica),
            "behind": quorum.lag(replica).max(0),
            "behind_ms": quorum.lag_ms(replica),
            "last_heard_ms": replica.heard_ms,
            "last_caught_up_ms": replica.caught_up_ms,
        })
    };
    json!({
        "leader": quorum.leading().map(|leader| leader.id),
        "epoch": quorum.epoch,
        "high_watermark": quorum.high_watermark,
        "voters": quorum.voters.iter().map(replica).collect::<Vec<_>>(),
        "observers": quorum.observers.iter().map(replica).collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_client::quorum::samples::three;

    #[test]
    fn the_quorum_is_described_in_words() {
        let expected = [
            "node 1 is the active controller in epoch 7",
            "voter 1 at [::1]:9093: up to date",
            "voter 2: 3 changes and 0.5 s behind",
            "voter 3: unreachable",
            "observer 4: up to date",
            "tolerated voter failures: 0",
        ];
        let mut quorum = three();
        assert_eq!(to_text(&quorum).lines().collect::<Vec<_>>(), expected);
        let json = to_json(&quorum);
        assert_eq!((&json["leader"], &json["voters"][1]["behind"]), (&1.into(), &3.into()));
        assert_eq!(json["voters"][1]["behind_ms"], 500);
        assert_eq!((&json["voters"][2]["answers"], &json["voters"][0]["answers"]), (&false.into(), &true.into()));
        quorum.voters[2].heard_ms = Some(50_000);
        assert!(to_text(&quorum).ends_with("\ntolerated voter failures: 1\n"));
        quorum.voters.pop();
        assert!(to_text(&quorum).ends_with("\ntolerated voter failures: 0\n"), "two survive no loss");
        quorum.leader = -1;
        assert!(to_text(&quorum).starts_with("no active controller") && to_json(&quorum)["leader"].is_null());
    }

    #[test]
    fn changes_are_text_or_json() {
        assert_eq!(
            changed(4, true, Some("One more, please."), DryRun::default(), false),
            "node 4 is now a voter\nOne more, please.\n"
        );
        assert_eq!(changed(4, false, None, DryRun::default(), false), "node 4 is no longer a voter\n");
        assert_eq!(changed(4, false, None, DryRun::default(), true), "{\"node\":4,\"note\":null,\"votes\":false}\n");
    }
}
