//! What the tools for consumer groups, share groups and Streams groups have in common.

use super::client_config::ClientConfig;
use super::{ToolResult, print};
use coreline_client::groups::Groups;
use std::path::Path;
use std::time::Duration;

/// A column: its title, its minimum width, and whether only `--verbose` prints it.
pub(super) type Column = (&'static str, usize, bool);

pub(super) const GROUP: Column = ("GROUP", 15, false);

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
    let width = found.iter().map(|each| each.group.len()).max().unwrap_or(0).max(15);
    let line = |group: &str, state: &str| match states {
        Some(_) => format!("{group:width$} {state}\n"),
        None => format!("{group}\n"),
    };
    let header = states.map(|_| line("GROUP", "STATE"));
    print(&header.into_iter().chain(found.iter().map(|each| line(&each.group, &each.state))).collect::<String>());
    Ok(())
}

pub(super) fn table<const N: usize>(columns: [Column; N], rows: &[[String; N]], verbose: bool) -> String {
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].len()).fold(columns[at].1, usize::max));
    let line = |row: &[String; N]| {
        let cells = (0..N).filter(|at| verbose || !columns[*at].2).map(|at| format!("{:1$} ", row[at], widths[at]));
        cells.collect::<String>().trim_end().to_owned() + "\n"
    };
    std::iter::once(&columns.map(|(title, ..)| title.to_owned())).chain(rows).map(line).collect()
}

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}
