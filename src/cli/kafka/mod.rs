//! Kafka's command line tools without a JVM. If `coreline` is started through a link with the name of a tool, it
//! accepts the tool's flags and prints the same output. `scripts/install-links DIR` creates the links.
//!
//! Each tool is a file. The others are parts of tools: `connection` has the flags that most of them connect with, and
//! `consumer_config` the settings of consumers; `console_output` and `message_formatter` belong to the console consumers,
//! `group_tools` to the tools for groups, and `date_format` to `kafka-consumer-perf-test`; `java_exceptions` names errors as
//! Java does.

mod acls;
mod broker_api_versions;
mod cluster;
mod configs;
mod connection;
mod console_consumer;
mod console_output;
mod console_producer;
mod console_share_consumer;
mod consumer_config;
mod consumer_groups;
mod consumer_perf_test;
mod date_format;
mod delegation_tokens;
mod delete_records;
mod dump_log;
mod features;
mod get_offsets;
mod group_tools;
mod groups;
mod java_exceptions;
mod leader_election;
mod log_dirs;
mod message_formatter;
mod metadata_quorum;
mod min_isr;
mod producer_perf_test;
mod reassign_partitions;
#[cfg(feature = "uring")]
mod server_start;
mod server_stop;
mod share_groups;
#[cfg(feature = "uring")]
mod storage;
mod streams_groups;
mod topics;
mod transactions;

use crate::client_config::with_servers_of_file;
use crate::terminal::{note, print_or_exit as print};
use clap::{Command, CommandFactory, FromArgMatches};
use coreline_client::leaders::regex_of_names;
use coreline_formats::{Error, ErrorKind};
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

/// The time limit for each connect and each response.
const TIMEOUT: Duration = Duration::from_secs(60);
const TIMEOUT_MS: i32 = 60_000;

/// The result of a tool, which has printed its output. The error goes to standard error, unless it is [`already_printed`].
type ToolResult = Result<(), Error>;

/// Returns the error of a tool that has printed why it failed. It has no message, and only sets the exit code.
fn already_printed() -> Error {
    Error::new(ErrorKind::Other, "")
}

/// A function that runs a tool with the arguments of the process.
type Tool = fn(&mut dyn Iterator<Item = OsString>) -> ExitCode;

/// Finds a tool by the name of the program, which may be a path and may end with `.sh`.
pub(super) fn tool(program: &Path) -> Option<Tool> {
    #[cfg(feature = "uring")]
    if name_of(program)? == "kafka-server-start" {
        return Some(server_start::main);
    }
    tool_without_node(program)
}

fn name_of(program: &Path) -> Option<&str> {
    let name = program.file_name()?.to_str()?;
    Some(name.strip_suffix(".sh").unwrap_or(name))
}

/// As [`tool`], without the one that runs a node. Unit tests call this one: with the other, their program would contain
/// the whole broker a second time, for the real machine.
fn tool_without_node(program: &Path) -> Option<Tool> {
    let name = name_of(program)?.strip_prefix("kafka-")?;
    TOOLS.iter().find(|(module, ..)| module.replace('_', "-") == name).map(|(_, _, tool)| *tool)
}

/// Returns the row of [`TOOLS`] for a module, which has the name of its tool.
macro_rules! tool {
    ($module:ident) => {
        (stringify!($module), $module::Args::command, |args| run(args, $module::run))
    };
}

/// The definition of a tool's flags.
type Definition = fn() -> Command;

/// All tools but `kafka-server-start`.
const TOOLS: &[(&str, Definition, Tool)] = &[
    tool!(acls),
    tool!(broker_api_versions),
    tool!(cluster),
    tool!(configs),
    tool!(console_consumer),
    tool!(console_producer),
    tool!(console_share_consumer),
    tool!(consumer_groups),
    tool!(consumer_perf_test),
    tool!(delegation_tokens),
    tool!(delete_records),
    tool!(dump_log),
    tool!(features),
    tool!(get_offsets),
    tool!(groups),
    tool!(leader_election),
    tool!(log_dirs),
    tool!(metadata_quorum),
    tool!(producer_perf_test),
    tool!(reassign_partitions),
    tool!(server_stop),
    tool!(share_groups),
    #[cfg(feature = "uring")]
    tool!(storage),
    tool!(streams_groups),
    tool!(topics),
    tool!(transactions),
];

/// Returns the definitions of all tools.
pub(super) fn commands() -> Vec<Command> {
    let all = TOOLS.iter().map(|(_, definition, _)| definition());
    #[cfg(feature = "uring")]
    let all = all.chain([server_start::Args::command()]);
    all.collect()
}

/// Parses the arguments of a tool. As in Kafka's tools, flags may be abbreviated, and the exit code is 1 if they are
/// wrong.
fn parse<A: CommandFactory + FromArgMatches>(args: &mut dyn Iterator<Item = OsString>) -> Result<A, ExitCode> {
    let matches = with_servers_of_file(A::command()).infer_long_args(true).try_get_matches_from(args);
    matches.and_then(|matches| A::from_arg_matches(&matches)).map_err(|error| {
        // Help and version are no errors. A closed output cannot be reported.
        let _ = error.print();
        if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
    })
}

/// Parses the arguments and runs a tool.
fn run<A: CommandFactory + FromArgMatches>(
    args: &mut dyn Iterator<Item = OsString>,
    tool: fn(&A) -> ToolResult,
) -> ExitCode {
    let args = match parse(args) {
        Ok(args) => args,
        Err(code) => return code,
    };
    match tool(&args) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            if !problem.message().is_empty() {
                note(problem);
            }
            ExitCode::FAILURE
        }
    }
}

/// A filter for names, as Kafka's tools read it: regular expressions, separated by commas, that match whole names. Spaces, and
/// quotes around the list, are ignored.
#[derive(Debug)]
struct IncludeList(regex::Regex);

impl IncludeList {
    fn new(list: &str) -> Result<Self, Error> {
        let pattern = list.trim().replace(',', "|").replace(' ', "");
        let pattern = pattern.trim_matches(['"', '\'']);
        regex_of_names(pattern).map(Self)
    }

    fn has(&self, name: &str) -> bool {
        self.0.is_match(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tools_are_found_by_program_name() {
        for name in ["kafka-topics", "/usr/local/bin/kafka-topics.sh", "./kafka-get-offsets"] {
            assert!(tool_without_node(Path::new(name)).is_some(), "{name}");
        }
        for name in ["coreline", "kafka-", "kafka-nothing.sh", ""] {
            assert!(tool_without_node(Path::new(name)).is_none(), "{name}");
        }
    }

    #[test]
    fn an_include_list_matches_whole_names() {
        let list = IncludeList::new("'a, b.*'").expect("valid");
        assert!(list.has("a") && list.has("b.c") && !list.has("ab") && !list.has("xa"));
        assert!(IncludeList::new("(").is_err());
    }

    #[test]
    fn wrong_arguments_have_kafkas_exit_code() {
        let code = |line: &str| run(&mut line.split(' ').map(OsString::from), |_: &groups::Args| Ok(()));
        let show = |code: ExitCode| format!("{code:?}");
        assert_eq!(show(code("kafka-groups --bootstrap-server b:1 --list")), show(ExitCode::SUCCESS));
        assert_eq!(show(code("kafka-groups --bootstrap-server b:1 --lost")), show(ExitCode::FAILURE));
    }

    /// Some read the variable themselves, and say so.
    #[test]
    fn every_tool_finds_its_brokers_in_the_environment() {
        const VARIABLE: &str = "CORELINE_BOOTSTRAP_SERVER";
        for tool in commands() {
            for command in std::iter::once(&tool).chain(tool.get_subcommands()) {
                let Some(brokers) = command.get_arguments().find(|arg| arg.get_id() == "bootstrap_server") else {
                    continue;
                };
                let is_told = brokers.get_help().is_some_and(|help| help.to_string().contains(VARIABLE));
                assert!(is_told || brokers.get_env() == Some(VARIABLE.as_ref()), "{}", tool.get_name());
            }
        }
    }

    /// The file has what the help of Kafka's tools lists. Flags without a meaning here are hidden, and say so if used.
    #[test]
    fn all_flags_of_kafkas_tools_are_known() {
        let is_flag = |arg: &clap::Arg, flag: &str| {
            arg.get_long() == Some(flag) || arg.get_all_aliases().is_some_and(|all| all.contains(&flag))
        };
        let (tools, mut missing) = (commands(), Vec::new());
        for line in include_str!("testdata/kafka-4.2-flags.txt").lines() {
            let (name, flag) = line.split_once(" --").expect("a tool and a flag");
            let Some(tool) = tools.iter().find(|tool| tool.get_name() == name) else {
                // Some of the tools need the backends of a real machine.
                missing.extend(cfg!(feature = "uring").then_some(line));
                continue;
            };
            let mut places = std::iter::once(tool).chain(tool.get_subcommands());
            if !places.any(|command| command.get_arguments().any(|arg| is_flag(arg, flag))) {
                missing.push(line);
            }
        }
        assert_eq!(missing, [""; 0]);
    }

    /// Run books that were written for Kafka 2 and 3 have them.
    #[test]
    fn flags_that_kafka_4_has_renamed_are_known() {
        let tools = commands();
        for (name, renamed, flag) in [
            ("kafka-console-consumer", "whitelist", "include"),
            ("kafka-console-producer", "broker-list", "bootstrap-server"),
            ("kafka-consumer-perf-test", "broker-list", "bootstrap-server"),
            ("kafka-get-offsets", "broker-list", "bootstrap-server"),
        ] {
            let tool = tools.iter().find(|tool| tool.get_name() == name).expect("a tool");
            let arg = tool.get_arguments().find(|arg| arg.get_long() == Some(flag)).expect("a flag");
            assert!(arg.get_all_aliases().is_some_and(|all| all.contains(&renamed)), "{name} --{renamed}");
        }
    }

    #[test]
    fn the_tools_arguments_are_consistent() {
        for command in commands() {
            let name = command.get_name();
            assert!(name == "kafka-server-start" || tool_without_node(Path::new(name)).is_some(), "{name}");
            command.debug_assert();
        }
    }
}
