//! Lets `bootstrap.servers` in the file of `--command-config` select the cluster. `--bootstrap-server` and its environment
//! variable take precedence.
//!
//! The addresses become the default of that flag before the command line is parsed, so no command needs to know of them.

use super::ClientConfig;
use clap::Command;
use std::env;
use std::path::PathBuf;

const VARIABLE: &str = "CORELINE_BOOTSTRAP_SERVER";

/// Returns the addresses in the file of this process, unless it has been given others. The command itself reports what is
/// wrong with the file.
pub(crate) fn servers_of_file() -> Option<String> {
    let words: Vec<String> = env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    if env::var_os(VARIABLE).is_some() || words.iter().any(|word| word.starts_with("--bootstrap")) {
        return None;
    }
    let named = words.iter().enumerate().find_map(|(at, word)| match word.strip_prefix("--command-config")? {
        "" => words.get(at + 1).map(PathBuf::from),
        rest => rest.strip_prefix('=').map(PathBuf::from),
    });
    let file = named.or_else(|| env::var_os("CORELINE_COMMAND_CONFIG").map(PathBuf::from));
    // A pipe can be read only once.
    let file = file.filter(|file| file.is_file())?;
    ClientConfig::read(Some(&file), &[]).ok()?.take("bootstrap.servers").filter(|servers| !servers.is_empty())
}

/// Makes the addresses in the file the default of `--bootstrap-server`, in a command and all below it.
pub(crate) fn with_servers_of_file(command: Command) -> Command {
    match servers_of_file() {
        Some(servers) => with_default(command, servers.leak()),
        None => command,
    }
}

fn with_default(command: Command, servers: &'static str) -> Command {
    let change = |flag: clap::Arg| {
        if flag.get_env() == Some(VARIABLE.as_ref()) { flag.required(false).default_value(servers) } else { flag }
    };
    command.mut_args(change).mut_subcommands(|below| with_default(below, servers))
}
