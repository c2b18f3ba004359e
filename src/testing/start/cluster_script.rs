//! `scripts/cluster`, with which users try a cluster on one machine.

use super::harness::{eventually, free_ports};
use super::{directory, text};
use std::path::Path;
use std::process::Command;
use tempfile::TempDir;

/// The nodes that the script runs. Dropping this ends them.
struct Nodes {
    dir: TempDir,
    /// The port of the first node.
    port: u16,
}

impl Nodes {
    fn new() -> Self {
        // The ports of controllers are 1000 higher.
        Self { dir: directory(), port: free_ports(&[0, 1, 2, 1000, 1001, 1002]) }
    }

    /// Runs the script. Returns what it prints, or its error.
    fn run(&self, arguments: &[&str]) -> Result<String, String> {
        let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts/cluster"));
        command.args(arguments).env("PORT", self.port.to_string());
        command.env("CORELINE_TEST_DIR", self.dir.path()).env("CORELINE_BIN", env!("CARGO_BIN_EXE_coreline"));
        let output = command.output().expect("the script runs");
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}

impl Drop for Nodes {
    fn drop(&mut self) {
        // Fails if the test has removed them.
        let _ = self.run(&["remove"]);
    }
}

#[test]
fn nodes_are_started_killed_and_paused() {
    let nodes = Nodes::new();
    let run = |arguments: &[&str]| nodes.run(arguments).unwrap_or_else(|error| panic!("{arguments:?}: {error}"));
    let table = run(&["3"]);
    let is_told = |port: u16| table.contains(&format!(" 127.0.0.1:{port} "));
    assert!((nodes.port..nodes.port + 3).all(is_told), "{table}");
    for (command, state) in [("pause", "paused"), ("resume", "runs"), ("kill", "stopped"), ("start", "runs")] {
        run(&[command, "2"]);
        eventually("the table does not show what has happened", || {
            let table = run(&["status"]);
            let row = table.lines().find(|row| row.starts_with("2 "))?;
            (row.split_whitespace().nth(2) == Some(state)).then_some(())
        });
    }
    run(&["remove"]);
    assert!(nodes.run(&["status"]).is_err_and(|error| error.contains("there is no cluster")));
}
