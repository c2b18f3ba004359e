//! The command line of the binary `coreline`: a file or folder for each subcommand. `kafka` replaces Kafka's own
//! command line tools: it imports from the subcommands, and they never import from it. What works with a cluster is in
//! `coreline_client`.
//!
//! | what all commands share | module |
//! | --- | --- |
//! | the grouped help, the examples, and the tests of the rules | `command_tree` |
//! | the settings of Kafka's clients; TLS and SASL | `client_config`; `tls_and_sasl_options` |
//! | `--dry-run` | `dry_run` |
//! | refusing until a flag is given; the records that a change deletes | `refusal_wording`; `accept_loss_check` |
//! | durations and sizes | `units` |
//! | tables; escaped output | `table`; `terminal` |

mod accept_loss_check;
mod acl;
mod apply;
mod audit;
mod backup;
mod balance;
mod base64;
mod bench;
pub mod bench_suite;
mod broker;
mod client_config;
mod cluster;
mod command_tree;
mod config;
mod consume;
mod debug_bundle;
#[cfg(feature = "uring")]
mod demo;
#[cfg(feature = "uring")]
mod dev;
mod discard;
mod disk;
mod disk_locality;
mod dry_run;
mod feature;
mod file_modes;
mod group;
mod host_facts;
mod import;
mod internal_records;
mod json_records;
mod json_text;
mod kafka;
mod kerberos_environment;
mod latency;
mod line_sender;
mod log;
mod log_level;
mod log_messages;
mod manual;
mod mirror;
mod parallel;
mod partition;
mod produce;
mod quorum;
mod quota;
mod rack;
mod reassignment;
mod record_printer;
mod refusal_wording;
mod registry;
mod restore;
mod role;
mod schema;
mod secret_text;
mod self_test;
mod setting;
#[cfg(feature = "uring")]
mod start;
mod status;
#[cfg(feature = "uring")]
mod storage;
mod table;
mod terminal;
mod text_input;
mod tier;
mod tls;
mod tls_and_sasl_options;
mod top;
mod topic;
mod transaction;
pub mod tune;
mod units;
mod user;

pub use apply::fuzz_desired_state;
pub use audit::fuzz_audit_event;

use clap::error::{ContextKind, ContextValue};
use clap::{ArgMatches, FromArgMatches, Parser, Subcommand};
use coreline_client::ClusterAccess;
use coreline_client::in_words::printable;
use coreline_connection::{Client, ConnectOptions};
use coreline_formats::Error;
use std::process::ExitCode;
use std::time::Duration;
use tls_and_sasl_options::ConfigArgs;

/// A Kafka-compatible broker: thread-per-core, with every acknowledged write on disk.
#[derive(Debug, Parser)]
#[command(name = "coreline", version, propagate_version = true)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

/// Flags of most subcommands that connect to a cluster.
#[derive(Debug, clap::Args)]
struct CommonArgs {
    /// The broker to connect to.
    #[arg(
        long,
        global = true,
        env = "CORELINE_BOOTSTRAP_SERVER",
        default_value = "127.0.0.1:9092",
        value_name = "HOST:PORT"
    )]
    bootstrap_server: String,
    #[command(flatten)]
    config: ConfigArgs,
    /// Print JSON.
    #[arg(long, global = true)]
    json: bool,
}

impl CommonArgs {
    /// Returns the settings of all connections, see [`ConfigArgs::options`].
    fn options(&self, timeout: Duration) -> Result<ConnectOptions, Error> {
        self.config.options(timeout)
    }

    /// Connects to the first broker that responds.
    fn connect(&self, timeout: Duration) -> Result<Client, Error> {
        Ok(Client::connect(&self.bootstrap_server, self.options(timeout)?)?)
    }

    /// Returns the brokers to ask first, with the settings of all connections.
    fn access(&self, timeout: Duration) -> Result<ClusterAccess, Error> {
        Ok(ClusterAccess { servers: self.bootstrap_server.clone(), options: self.options(timeout)? })
    }
}

/// What the help says of a command is here or, if it is more than a sentence, at the command's arguments: a description here
/// would hide that one.
#[derive(Debug, Subcommand)]
enum Command {
    #[cfg(feature = "uring")]
    Start(start::StartArgs),
    #[cfg(feature = "uring")]
    Demo(demo::DemoArgs),
    #[cfg(feature = "uring")]
    Dev(dev::DevArgs),
    /// Check and explain the settings of a node without starting it.
    Config(config::ConfigArgs),
    Status(status::StatusArgs),
    Cluster(cluster::ClusterArgs),
    Broker(broker::BrokerArgs),
    Disk(disk::DiskArgs),
    Setting(setting::SettingArgs),
    Export(apply::export::ExportArgs),
    Apply(apply::ApplyArgs),
    Rack(rack::RackArgs),
    Feature(feature::FeatureArgs),
    Reassignment(reassignment::ReassignmentArgs),
    Mirror(mirror::MirrorArgs),
    /// Describe the controller quorum, add or remove voters, recover from quorum loss.
    Quorum(quorum::QuorumArgs),
    /// Describe or format a data directory. The nodes of a multi-node cluster need formatted directories.
    #[cfg(feature = "uring")]
    Storage(storage::Args),
    /// Create, list, describe, alter and delete topics.
    Topic(topic::TopicArgs),
    /// Print the core of each partition, and move partitions to other cores.
    Partition(partition::PartitionArgs),
    /// Show and verify what tiered storage and the backup have in the object store.
    Tier(tier::TierArgs),
    /// Take, list, verify, export and purge the backups in the object store.
    Backup(backup::BackupArgs),
    /// List, describe and delete consumer groups, reset their offsets, and redrive dead letters.
    Group(group::GroupArgs),
    /// List and describe transactions, and find and abort hanging ones.
    Transaction(transaction::TransactionArgs),
    User(user::UserArgs),
    Role(role::RoleArgs),
    Acl(Box<acl::AclArgs>),
    Quota(quota::QuotaArgs),
    Audit(audit::AuditArgs),
    Produce(produce::ProduceArgs),
    /// Print the records of a topic.
    Consume(consume::ConsumeArgs),
    /// List, print, register, check and delete schemas.
    Schema(schema::SchemaArgs),
    Registry(registry::RegistryArgs),
    /// Print request latency by stage, and what the slowest requests waited for.
    Latency(latency::LatencyArgs),
    Top(top::TopArgs),
    LogLevel(log_level::LogLevelArgs),
    DebugBundle(debug_bundle::DebugBundleArgs),
    SelfTest(self_test::SelfTestArgs),
    Tune(tune::TuneArgs),
    Import(import::ImportArgs),
    Restore(restore::RestoreArgs),
    /// Dump, verify and repair the files of a data directory, and compact topics.
    Log(log::LogArgs),
    /// Generate a CA and certificates for TLS and mTLS.
    Tls(tls::TlsArgs),
    Manual(manual::ManualArgs),
    /// Benchmark any Kafka-compatible broker, and print latency and throughput.
    Bench(bench::BenchArgs),
}

/// Says what to write instead of a flag that only Kafka's tools have. Clap's own tip is to put `--` before it, which would make
/// a topic with the name `--topic`.
fn with_tip(mut error: clap::Error) -> clap::Error {
    let tip = match error.get(ContextKind::InvalidArg).map(ToString::to_string).as_deref() {
        Some("--topic" | "--group") => "topic and group names are positional arguments, without a flag",
        Some("--from-beginning") => "omit it: 'coreline consume' reads from the beginning unless --offset is given",
        _ => return error,
    };
    // Commands that take no names have no tip.
    if error.get(ContextKind::Suggested).is_some() {
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
    }
    error
}

/// Runs the command line. The exit code is 0, or 1 if a command failed; `start`, `config`, `log` and `apply` have more exit codes,
/// which `src/docs/troubleshooting.md` lists.
pub fn main() -> ExitCode {
    log_messages::to_stderr();
    let mut words = std::env::args_os().peekable();
    if let Some(tool) = words.peek().and_then(|program| kafka::tool(program.as_ref())) {
        return tool(&mut words);
    }
    let tree = client_config::with_servers_of_file(command_tree::tree());
    let matches = tree.try_get_matches_from(words);
    let matches = matches.unwrap_or_else(|error| with_tip(error).exit());
    let code = run(Arguments::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()).command);
    if let Some(command) = dry_run_of(&matches) {
        if let Some(what) = dry_run::not_checked(&command).filter(|_| code == ExitCode::SUCCESS) {
            terminal::note(format_args!("Not checked: {what}."));
        }
        terminal::note("Dry run: nothing was changed.");
    }
    code
}

/// Returns the words that name the command, each followed by a blank, if it has `--dry-run`.
fn dry_run_of(matches: &ArgMatches) -> Option<String> {
    match matches.subcommand() {
        Some((name, below)) => dry_run_of(below).map(|rest| format!("{name} {rest}")),
        None => matches.try_get_one("dry_run").is_ok_and(|is_on| is_on == Some(&true)).then(String::new),
    }
}

fn run(command: Command) -> ExitCode {
    // These write to data directories or to an object store, as a node does.
    if matches!(
        command,
        Command::Import(_)
            | Command::Storage(_)
            | Command::Restore(_)
            | Command::Log(_)
            | Command::Quorum(_)
            | Command::Tier(_)
            | Command::Backup(_)
    ) {
        file_modes::close_new_files();
    }
    let done = match command {
        #[cfg(feature = "uring")]
        Command::Start(args) => return start::run(&args),
        #[cfg(feature = "uring")]
        Command::Demo(args) => demo::run(&args),
        #[cfg(feature = "uring")]
        Command::Dev(args) => return dev::run(&args),
        Command::Config(args) => return config::run(&args),
        Command::Log(args) => return log::run(&args),
        Command::Status(args) => return finish(status::run(&args)),
        Command::LogLevel(args) => return finish_with_problems(log_level::run(&args)),
        Command::SelfTest(args) => return finish(terminal::with_clock(None, || self_test::run(&args))),
        Command::Tune(args) => return finish(tune::run(&args)),
        Command::Tier(args) => return tier::run(&args),
        Command::Backup(args) => return backup::run(&args),
        Command::Apply(args) => return apply::run(&args),
        Command::Restore(args) => restore::run(&args),
        #[cfg(feature = "uring")]
        Command::Storage(args) => return finish(storage::output(&args)),
        // Usually quick, but not with thousands of topics, while a broker is busy, or until a new voter has caught up.
        Command::Quorum(args) => terminal::with_clock(None, || quorum::run(&args)),
        Command::Topic(args) => terminal::with_clock(None, || topic::run(&args)),
        Command::Partition(args) => terminal::with_clock(None, || partition::run(&args)),
        Command::Group(args) => terminal::with_clock(None, || group::run(&args)),
        Command::Transaction(args) => terminal::with_clock(None, || transaction::run(&args)),
        Command::DebugBundle(args) => terminal::with_clock(None, || debug_bundle::run(&args)),
        Command::Export(args) => terminal::with_clock(None, || apply::export::run(&args)),
        Command::Cluster(args) => cluster::run(&args),
        Command::Broker(args) => broker::run(&args),
        Command::Disk(args) => disk::run(&args),
        Command::Setting(args) => setting::run(&args),
        Command::Rack(args) => rack::run(&args),
        Command::Feature(args) => feature::run(&args),
        Command::Reassignment(args) => reassignment::run(&args),
        Command::Mirror(args) => mirror::run(&args),
        Command::User(args) => user::run(&args),
        Command::Role(args) => role::run(&args),
        Command::Acl(args) => acl::run(&args),
        Command::Quota(args) => quota::run(&args),
        Command::Audit(args) => terminal::with_clock(None, || audit::run(&args)),
        Command::Top(args) => top::run(&args),
        Command::Latency(args) => latency::run(&args),
        Command::Produce(args) => produce::run(&args),
        Command::Consume(args) => consume::run(&args),
        Command::Schema(args) => return finish(schema::run(&args)),
        Command::Registry(args) => registry::run(&args),
        Command::Import(args) => import::run(&args),
        Command::Tls(args) => tls::run(&args),
        Command::Manual(args) => manual::run(&args),
        Command::Bench(args) => bench::run(args),
    };
    finish(done.map(|text| (text, true)))
}

/// Returns the output of a command in the form that the user has asked for. It suits output that is cheap to make in both.
fn json_or_text(as_json: bool, json: serde_json::Value, text: String) -> String {
    if as_json { format!("{json}\n") } else { text }
}

/// Prints the output of a command, or why it has failed. With `false` beside the output, the exit code is 1, too: the
/// output tells of a problem.
fn finish(done: Result<(String, bool), Error>) -> ExitCode {
    match done.and_then(|(text, is_good)| terminal::print(&text).map(|()| is_good)) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(problem) => {
            print_error(problem.message());
            ExitCode::FAILURE
        }
    }
}

/// Prints the output of a command, and then the problems that it has found. The exit code is 1 if there are any.
fn finish_with_problems(done: Result<(String, Vec<String>), Error>) -> ExitCode {
    let problems = done.as_ref().map(|(_, problems)| problems.clone()).unwrap_or_default();
    let code = finish(done.map(|(text, _)| (text, problems.is_empty())));
    problems.iter().for_each(|problem| print_error(&printable(problem)));
    code
}

/// Prints to standard error why a command failed. The exit code reports the failure, too.
fn print_error(problem: &str) {
    terminal::note(format_args!("coreline: {problem}"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_of_kafkas_tools_are_explained() {
        let said =
            |line: &str| with_tip(Arguments::try_parse_from(line.split(' ')).expect_err("no such flag")).to_string();
        for (line, tip) in [
            ("coreline topic create --topic t", "without a flag"),
            ("coreline consume t --from-beginning", "omit it"),
            ("coreline group describe --group=g", "without a flag"),
        ] {
            let said = said(line);
            assert!(said.contains(tip) && !said.contains("'-- --"), "{said}");
        }
        assert!(!said("coreline topic list --topic t").contains("without a flag"));
    }

    #[test]
    fn a_directory_after_the_hosts_is_refused_with_the_right_order() {
        let error = Arguments::try_parse_from(["coreline", "tls", "init", "--host", "a", "b", "directory"]);
        let said = error.expect_err("three hosts").to_string();
        assert!(said.contains("Usage: coreline tls init <DIRECTORY> [--host "), "{said}");
    }

    #[test]
    fn group_reset_needs_exactly_one_target() {
        let parse = |line: &str| Arguments::try_parse_from(line.split(' '));
        assert!(parse("coreline group reset g --topic t --shift-by -5").is_ok());
        assert!(parse("coreline group reset g --topic t").is_err());
        assert!(parse("coreline group reset g --topic t --to-latest --to-earliest").is_err());
    }
}
