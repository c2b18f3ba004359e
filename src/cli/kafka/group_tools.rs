//! What the tools for consumer groups, share groups and Streams groups have in common.

use super::client_config::ClientConfig;
use super::{ToolResult, print};
use crate::table::{Column, Layout, fit, fixed, lines};
use coreline_client::groups::Groups;
use std::path::Path;
use std::time::Duration;

pub(super) const GROUP: Column<'static> = fit("GROUP", 15);

/// Prints an error after `prefix` to standard output, as Kafka's tools do. An empty error has been printed already.
pub(super) fn report(prefix: &str, result: ToolResult) -> ToolResult {
    result.map_err(|problem| {
        if !problem.is_empty() {
            print(&format!("\nError: {prefix}{problem}\n"));
        }
        String::new()
    })
}

pub(super) fn connect(servers: &str, command_config: Option<&Path>, timeout_ms: u64) -> Result<Groups, String> {
    let mut config = ClientConfig::read(command_config, &[])?;
    let options = config.connection(Duration::from_millis(timeout_ms.max(1)).into())?;
    config.warn_of_rest();
    Groups::connect(servers, options)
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

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
