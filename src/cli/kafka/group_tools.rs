//! What the tools for consumer groups, share groups and Streams groups have in common.

use super::{ToolResult, already_printed, print};
use crate::client_config::options_of_file;
use crate::group::describe::GROUP;
use crate::table::{Layout, fixed, lines};
use coreline_client::error_name;
use coreline_client::groups::Groups;
use coreline_client::in_words::printable;
use coreline_formats::cold::Gather;
use coreline_formats::{Error, failure};
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

/// Prints an error after `prefix` to standard output, as Kafka's tools do. It skips one that is [`already_printed`].
pub(super) fn report(prefix: &str, result: ToolResult) -> ToolResult {
    result.map_err(|problem| {
        if !problem.message().is_empty() {
            print(&format!("\nError: {prefix}{problem}\n"));
        }
        already_printed()
    })
}

pub(super) fn connect(servers: &str, command_config: Option<&Path>, timeout_ms: u64) -> Result<Groups, Error> {
    Groups::connect(servers, options_of_file(command_config, Duration::from_millis(timeout_ms.max(1)).into())?)
}

/// Lists the groups of the type `share` or `streams`; with `states`, those in these states, or all with their states.
pub(super) fn list(groups: &mut Groups, kind: &str, states: Option<&str>) -> ToolResult {
    let filter = states.unwrap_or_default().split(',').map(|state| state.trim().replace('_', ""));
    let found = groups.list(&filter.filter(|state| !state.is_empty()).collect::<Vec<_>>(), &[kind.to_owned()])?;
    print(&match states {
        Some(_) => {
            Layout::Padded.table(&[GROUP, fixed("STATE", 0)], found.into_iter().map(|each| [each.group, each.state]))
        }
        None => lines(found.iter().map(|each| &each.group)),
    });
    Ok(())
}

/// Returns the groups that `--group` names, or with `all`, those of the type `share` or `streams`.
pub(super) fn named(groups: &mut Groups, kind: &str, names: &[String], all: bool) -> Result<BTreeSet<String>, Error> {
    let listed = if all { groups.list(&[], &[kind.to_owned()])? } else { Vec::new() };
    Ok(names.iter().cloned().chain(listed.into_iter().map(|found| found.group)).gather())
}

/// Deletes a group. The inner error is the coordinator's refusal.
pub(super) fn delete_group(groups: &mut Groups, name: &str) -> Result<ToolResult, Error> {
    Ok(groups.delete(name)?.map_err(|code| Error::refused(code, error_name(code))))
}

/// Deletes groups. Returns a list of the deleted ones, and a line for each of the others. The inner error of `delete` is
/// why a group stays; the outer one ends the tool.
pub(super) fn delete_each<'a>(
    names: impl IntoIterator<Item = &'a String>,
    mut delete: impl FnMut(&str) -> Result<ToolResult, Error>,
) -> Result<(String, String), Error> {
    let (mut deleted, mut kept) = (Vec::new(), String::new());
    for name in names {
        match delete(name)? {
            Ok(()) => deleted.push(format!("'{}'", printable(name))),
            Err(why) => kept += &format!("\n* Group '{}' could not be deleted due to: {why}", printable(name)),
        }
    }
    Ok((deleted.join(", "), kept))
}

/// Prints the result of [`delete_each`] for groups of the type `consumer` or `share`.
pub(super) fn print_deleted(kind: &str, (deleted, mut kept): (String, String)) -> ToolResult {
    if kept.is_empty() {
        print(&format!("Deletion of requested {kind} groups ({deleted}) was successful.\n"));
        return Ok(());
    }
    if !deleted.is_empty() {
        kept += &format!("\n\nThese {kind} groups were deleted successfully: {deleted}");
    }
    report(&format!("Deletion of some {kind} groups failed:"), Err(kept.into()))
}

/// Says that a group with members is not reset.
pub(super) fn refuse_active(group: &str, state: &str) -> ToolResult {
    let why = failure!("the group '{}' is inactive, but the current state is {state}.", printable(group));
    report("Assignments can only be reset if ", Err(why))
}
