//! `coreline group`: lists, describes and deletes groups, resets or deletes their offsets, and redrives dead letters. It prints
//! the same columns as `kafka-consumer-groups`, and then the lag in time.

pub(crate) mod describe;
pub(crate) mod new_offsets;
mod redrive;
mod reset;
mod share;

use super::CommonArgs;
use super::table::{Layout, fit, fixed, lines};
use crate::dry_run::{DryRun, has_groups};
use coreline_client::group_lag::{self, Lag};
use coreline_client::groups::{Groups, named_partitions};
use coreline_client::in_words::{not_found, not_hosted, printable};
use coreline_client::unread_record_warnings::retention_warnings;
use coreline_client::{error_reason, refused_with_reason};
use coreline_formats::cold::Gather;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::{Error, failure};
use describe::Section;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);

/// List, describe and delete consumer groups, reset their offsets, and redrive dead letters.
#[derive(Debug, clap::Args)]
pub(crate) struct GroupArgs {
    #[command(flatten)]
    common: CommonArgs,
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the groups.
    List {
        /// Only groups in this state, such as Stable or Empty; may be repeated.
        #[arg(long)]
        state: Vec<String>,
        /// Only groups of this type, such as classic, consumer, share or streams; may be repeated.
        #[arg(long = "type")]
        kind: Vec<String>,
        /// Also print type, protocol and state.
        #[arg(long)]
        verbose: bool,
    },
    /// Print the offsets of groups, their lag in records and in time, and whether they are catching up.
    Describe {
        /// The ids of the groups.
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Print the members of groups.
    Members {
        /// The ids of the groups.
        #[arg(required = true)]
        groups: Vec<String>,
        /// Also print the assigned partitions.
        #[arg(long)]
        verbose: bool,
    },
    /// Print coordinator, assignor and state of groups.
    State {
        /// The ids of the groups.
        #[arg(required = true)]
        groups: Vec<String>,
    },
    /// Change the committed offsets of an inactive group. Without --execute, only print the new offsets.
    Reset(reset::ResetArgs),
    /// Deliver the records of a share group's dead letters again, only to this group.
    ///
    /// Each letter is redriven once, so the command can be repeated or interrupted. Letters whose record is gone are named.
    /// The exit code is 1 if letters are left for another run.
    Redrive(redrive::RedriveArgs),
    /// Delete inactive groups and their committed offsets.
    Delete {
        /// The ids of the groups.
        #[arg(required = true)]
        groups: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Discard the records of a group that its coordinator cannot decode. The group keeps its other records.
    Discard(crate::discard::DiscardArgs),
    /// Delete the offsets of topics to which the group is not subscribed.
    DeleteOffsets {
        /// The id of the group.
        group: String,
        /// A topic, or some of its partitions as TOPIC:0,1; may be repeated.
        #[arg(long, required = true)]
        topic: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// Runs the command. Returns its output.
///
/// # Errors
/// Returns a message for the user if an argument is invalid, or if the broker cannot be reached or returns an error.
pub(crate) fn run(args: &GroupArgs) -> Result<String, Error> {
    let mut groups = Groups::connect(&args.common.bootstrap_server, args.common.options(TIMEOUT)?)?;
    let done = match &args.action {
        Action::List { state, kind, verbose } => list(&mut groups, (state, kind), *verbose, args.common.json),
        Action::Describe { groups: names } => show(&mut groups, names, Section::Offsets, false, args.common.json),
        Action::Members { groups: names, verbose } => {
            show(&mut groups, names, Section::Members, *verbose, args.common.json)
        }
        Action::State { groups: names } => show(&mut groups, names, Section::State, false, args.common.json),
        Action::Reset(reset) => reset::run(&mut groups, reset, args.common.json),
        Action::Redrive(redrive) => redrive::run(&args.common.access(TIMEOUT)?, redrive, args.common.json),
        Action::Delete { groups: names, dry_run } => delete(&mut groups, names, *dry_run, args.common.json),
        Action::Discard(discard) => return crate::discard::run(&args.common, discard, false),
        Action::DeleteOffsets { group, topic, dry_run } => {
            delete_offsets(&mut groups, group, topic, *dry_run, args.common.json)
        }
    };
    done.map_err(|why| why.reworded(printable))
}

/// Explains why a request about a group has failed.
fn explained(groups: &mut Groups, name: &str, why: Error) -> Error {
    // A client that may not describe the group does not find it either, but may not read its offsets.
    let is_missing = groups.find(name).is_ok_and(|found| found.is_none()) && groups.offsets(name).is_ok();
    if is_missing { not_found("group", name).into() } else { why.about(name) }
}

/// Returns the error code with which the coordinator refuses to change a group because of its members; 0 if it has none.
fn code_for_members(groups: &mut Groups, name: &str) -> Result<i16, Error> {
    if !has_groups(groups)? {
        return Err(not_found("group", name).into());
    }
    let group = groups.describe(name).map_err(|why| explained(groups, name, why))?;
    Ok(if group.members.is_empty() { 0 } else { ErrorCode::NonEmptyGroup.code() })
}

fn show(groups: &mut Groups, names: &[String], what: Section, verbose: bool, as_json: bool) -> Result<String, Error> {
    let (mut rows, mut out) = (Vec::new(), String::new());
    for name in names {
        let mut add = |groups: &mut Groups| {
            let (lags, first) = (if what == Section::Offsets { groups.lateness(name) } else { Vec::new() }, rows.len());
            match (what == Section::Offsets && groups.is_share_group(name)?, as_json) {
                (true, true) => rows.extend(share::offsets_json(groups, name)?),
                (true, false) => out += &share::offsets_text(groups, name)?,
                (false, true) => rows.extend(describe::json(groups, name, what, &lags)?),
                (false, false) => {
                    let (notice, table) = describe::text(groups, name, what, verbose, &lags)?;
                    out.extend(notice.map(|notice| notice + "\n"));
                    out += &table;
                }
            }
            for row in &mut rows[first..] {
                if let Some(lag) = lags.iter().find(|lag| row["topic"] == *lag.topic) {
                    row["topicLag"] = group_lag::to_json(lag);
                }
            }
            out += &summary(&lags);
            Ok(())
        };
        add(groups).map_err(|why: Error| explained(groups, name, why))?;
    }
    Ok(crate::json_or_text(as_json, Value::Array(rows), out))
}

/// Says how late a group is in each of its topics.
fn summary(lags: &[Lag]) -> String {
    let each = lags.iter().map(|lag| format!("{}: {}", lag.topic, group_lag::in_words(lag)));
    let warnings = lags.iter().flat_map(retention_warnings).map(|warning| format!("Warning: {warning}"));
    if lags.is_empty() { String::new() } else { format!("\n{}", lines(each.chain(warnings))) }
}

fn list(
    groups: &mut Groups,
    (states, kinds): (&[String], &[String]),
    verbose: bool,
    as_json: bool,
) -> Result<String, Error> {
    let found = groups.list(states, kinds)?;
    if as_json {
        let row = |g| {
            let coreline_client::groups::Listed { group, protocol, kind, state } = g;
            json!({ "group": group, "type": kind, "protocol": protocol, "state": state })
        };
        return Ok(format!("{}\n", Value::Array(found.into_iter().map(row).collect())));
    }
    if !verbose {
        return Ok(lines(found.iter().map(|g| &g.group)));
    }
    let columns = [fit("GROUP", 15), fixed("TYPE", 15), fixed("PROTOCOL", 15), fixed("STATE", 0)];
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    Ok(Layout::Padded.table(&columns, found.into_iter().map(|g| [g.group, g.kind, or_dash(g.protocol), g.state])))
}

/// Returns what was deleted as text or JSON. Fails if something was not deleted.
fn deleted(done: Vec<(String, Value)>, failed: &[String], dry_run: DryRun, as_json: bool) -> Result<String, Error> {
    dry_run.check_deletions(done.iter().map(|(name, _)| name), failed)?;
    let text = lines(done.iter().map(|(name, _)| format!("{} {name}", dry_run.words("deleted", "would delete"))));
    Ok(crate::json_or_text(as_json, done.into_iter().map(|(_, row)| row).collect(), text))
}

fn delete(groups: &mut Groups, names: &[String], dry_run: DryRun, as_json: bool) -> Result<String, Error> {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for name in names {
        let code = if dry_run.is_on {
            code_for_members(groups, name)
        } else {
            groups.delete(name).map(|result| result.err().unwrap_or(0))
        };
        match code {
            Ok(0) => done.push((name.clone(), json!({ "group": name, "deleted": true }))),
            Ok(code) if code == ErrorCode::GroupIdNotFound.code() => failed.push(not_found("group", name)),
            Ok(code) => failed.push(format!("{name}: {}", error_reason(code, None))),
            Err(why) => {
                // Each further group could take its own timeout.
                failed.push(why.into_message());
                break;
            }
        }
    }
    deleted(done, &failed, dry_run, as_json)
}

fn delete_offsets(
    groups: &mut Groups,
    group: &str,
    topics: &[String],
    dry_run: DryRun,
    as_json: bool,
) -> Result<String, Error> {
    let may_exist = !dry_run.is_on || has_groups(groups)?;
    if may_exist && groups.is_share_group(group)? {
        return delete_share_offsets(groups, group, topics, dry_run, as_json);
    }
    let (partitions, unknown) = named_partitions(groups, topics)?;
    if let Some(topic) = unknown.first() {
        return Err(not_hosted("topic", topic).into());
    }
    let (code, codes) = if !may_exist {
        return Err(not_found("group", group).into());
    } else if dry_run.is_on {
        let members = groups.describe(group).map_err(|why| explained(groups, group, why))?.members;
        let mut codes = BTreeMap::new();
        for (topic, index) in partitions {
            let code = if !(0..groups.partitions(&topic)?.unwrap_or(0)).contains(&index) {
                ErrorCode::UnknownTopicOrPartition
            } else if members.iter().any(|member| member.assignment.contains_key(&topic)) {
                ErrorCode::GroupSubscribedToTopic
            } else {
                ErrorCode::None
            };
            codes.insert((topic, index), code.code());
        }
        (0, codes)
    } else {
        groups.delete_offsets(group, &partitions)?
    };
    if code != 0 {
        return Err(explained(groups, group, refused_with_reason(code, None)));
    }
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for ((topic, partition), code) in codes {
        let name = format!("{topic}-{partition}");
        match code {
            0 => done.push((name, json!({ "topic": topic, "partition": partition, "deleted": true }))),
            code => failed.push(format!("{name}: {}", error_reason(code, None))),
        }
    }
    deleted(done, &failed, dry_run, as_json)
}

fn delete_share_offsets(
    groups: &mut Groups,
    group: &str,
    topics: &[String],
    dry_run: DryRun,
    as_json: bool,
) -> Result<String, Error> {
    if let Some(topic) = topics.iter().find(|topic| topic.contains(':')) {
        return Err(failure!(
            "--topic {topic}: the offsets of a share group are deleted for whole topics; name no partitions"
        ));
    }
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    let results = if !dry_run.is_on {
        groups.delete_share_offsets(group, topics).map_err(|why| why.about(printable(group)))?
    } else if let code @ 1.. = code_for_members(groups, group)? {
        return Err(refused_with_reason(code, None).about(printable(group)));
    } else {
        let found = |topic: &String| {
            Ok((topic.clone(), groups.partitions(topic)?.map(drop).ok_or_else(|| not_hosted("topic", topic).into())))
        };
        topics.iter().map(found).try_gather::<BTreeMap<String, Result<(), Error>>, _, Error>()?
    };
    for (topic, result) in results {
        match result {
            Ok(()) => done.push((topic.clone(), json!({ "topic": topic, "deleted": true }))),
            Err(why) => failed.push(format!("{topic}: {why}")),
        }
    }
    deleted(done, &failed, dry_run, as_json)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletions_are_text_or_json_or_an_error() {
        let done = || vec![("t-0".to_owned(), json!({ "partition": 0 }))];
        assert_eq!(deleted(done(), &[], DryRun::default(), false).as_deref(), Ok("deleted t-0\n"));
        assert_eq!(deleted(done(), &[], DryRun::default(), true).as_deref(), Ok("[{\"partition\":0}]\n"));
        let failed = ["t-1: A".to_owned(), "t-2: B".to_owned()];
        assert_eq!(deleted(done(), &failed, DryRun::default(), true), Err("t-1: A; t-2: B; deleted t-0".into()));
    }
}
