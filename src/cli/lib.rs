//! The command line of the binary `coreline`: a file or folder for each subcommand. `kafka` replaces Kafka's own
//! command line tools. What works with a cluster is in `coreline_client`.

pub mod acl;
mod backup;
pub mod balance;
mod base64;
pub mod bench_suite;
mod client_security;
pub mod config;
pub mod consume;
pub mod debug_bundle;
#[cfg(feature = "uring")]
pub mod demo;
mod disk_locality;
pub mod group;
mod host_facts;
pub mod import;
mod internal_records;
mod json_records;
mod json_text;
mod kafka;
mod kerberos_environment;
pub mod latency;
mod line_sender;
pub mod log;
pub mod log_level;
mod log_messages;
pub mod manual;
pub mod mirror;
mod parallel;
pub mod partition;
pub mod produce;
pub mod quorum;
pub mod quota;
mod record_printer;
pub mod registry;
mod restore;
pub mod schema;
mod secret_text;
pub mod self_test;
#[cfg(feature = "uring")]
pub mod start;
pub mod status;
mod table;
mod terminal;
mod text_input;
mod tier;
pub mod tls;
pub mod top;
pub mod topic;
pub mod transaction;
pub mod tune;
pub mod user;

use clap::error::{ContextKind, ContextValue};
use clap::{Parser, Subcommand};
use client_security::ConfigArgs;
use coreline_bench::load::{self, Mode, Workload};
use coreline_client::ClusterAccess;
use coreline_connection::{ConnectOptions, Security};
use std::process::ExitCode;
use std::time::Duration;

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
    fn options(&self, timeout: Duration) -> Result<ConnectOptions, String> {
        self.config.options(timeout)
    }

    /// Returns the brokers to ask first, with the settings of all connections.
    fn access(&self, timeout: Duration) -> Result<ClusterAccess, String> {
        Ok(ClusterAccess { servers: self.bootstrap_server.clone(), options: self.options(timeout)? })
    }
}

/// A load, and how to connect to the cluster.
#[derive(Debug, clap::Args)]
struct Load<W: clap::Args> {
    #[command(flatten)]
    workload: W,
    #[command(flatten)]
    config: ConfigArgs,
}

impl<W: clap::Args> Load<W> {
    /// Returns what makes the connections secure.
    fn security(&self) -> Result<Security, String> {
        // The load generator has its own timeouts.
        Ok(self.config.options(Duration::from_secs(60))?.security)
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
    /// Check and explain the settings of a node without starting it.
    Config(config::ConfigArgs),
    Status(status::StatusArgs),
    Cluster(balance::cluster::ClusterArgs),
    Broker(balance::broker::BrokerArgs),
    Mirror(mirror::MirrorArgs),
    /// Describe the controller quorum, add or remove voters, recover from quorum loss.
    Quorum(quorum::QuorumArgs),
    /// Describe or format a data directory. The nodes of a multi-node cluster need formatted directories.
    #[cfg(feature = "uring")]
    Storage(kafka::storage::Args),
    /// Create, list, describe, alter and delete topics.
    Topic(topic::TopicArgs),
    /// Print the core of each partition, and move partitions to other cores.
    Partition(partition::PartitionArgs),
    /// Show and verify what tiered storage and the backup have in the object store.
    Tier(tier::TierArgs),
    /// List the backups in the object store, and estimate their requests.
    Backup(backup::BackupArgs),
    /// List, describe and delete consumer groups, and reset their offsets.
    Group(group::GroupArgs),
    /// List and describe transactions, and find and abort hanging ones.
    Transaction(transaction::TransactionArgs),
    User(user::UserArgs),
    Acl(Box<acl::AclArgs>),
    Quota(quota::QuotaArgs),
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
    Bench(Box<Load<Workload>>),
    BenchSuite(Box<bench_suite::SuiteArgs>),
    /// Benchmark group coordinators with heartbeats, one large rebalance, or offset commits.
    BenchGroups(Box<Load<load::GroupsWorkload>>),
    /// Print a Markdown table of results from bench --json.
    BenchTable {
        /// Files written by bench --json.
        #[arg(required = true)]
        files: Vec<std::path::PathBuf>,
    },
    /// Print one HTML page of results from bench --json: latency by percentile and over time, throughput, CPU and memory.
    BenchPage {
        /// Files written by bench --json.
        #[arg(required = true)]
        files: Vec<std::path::PathBuf>,
        /// A line about the runs, for the top of the page; may be repeated.
        #[arg(long)]
        note: Vec<String>,
    },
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

/// Runs the command line. The exit code is 0, or 1 if a command failed; `start`, `config` and `log` have more exit codes,
/// which `src/docs/troubleshooting.md` lists.
#[must_use]
pub fn main() -> ExitCode {
    log_messages::to_stderr();
    let mut words = std::env::args_os().peekable();
    if let Some(tool) = words.peek().and_then(|program| kafka::tool(program.as_ref())) {
        return tool(&mut words);
    }
    let arguments = Arguments::try_parse().unwrap_or_else(|error| with_tip(error).exit());
    let done = match arguments.command {
        #[cfg(feature = "uring")]
        Command::Start(args) => return start::run(&args),
        #[cfg(feature = "uring")]
        Command::Demo(args) => demo::run(&args),
        Command::Config(args) => return config::run(&args),
        Command::Log(args) => return log::run(&args),
        Command::Status(args) => return status::run(&args),
        Command::LogLevel(args) => return log_level::run(&args),
        Command::SelfTest(args) => return self_test::run(&args),
        Command::Tune(args) => return tune::run(&args),
        Command::Tier(args) => return tier::run(&args),
        Command::Backup(args) => return backup::run(&args),
        Command::Restore(args) => return restore::run(&args),
        #[cfg(feature = "uring")]
        Command::Storage(args) => match kafka::storage::run(&args) {
            // It has printed the problem.
            Err(problem) if problem.is_empty() => return ExitCode::FAILURE,
            done => done.map(|()| String::new()),
        },
        // Usually quick, but not with thousands of topics, while a broker is busy, or until a new voter has caught up.
        Command::Quorum(args) => terminal::with_clock(None, || quorum::run(&args)),
        Command::Topic(args) => terminal::with_clock(None, || topic::run(&args)),
        Command::Partition(args) => terminal::with_clock(None, || partition::run(&args)),
        Command::Group(args) => terminal::with_clock(None, || group::run(&args)),
        Command::Transaction(args) => terminal::with_clock(None, || transaction::run(&args)),
        Command::DebugBundle(args) => terminal::with_clock(None, || debug_bundle::run(&args)),
        Command::Cluster(args) => balance::cluster::run(&args),
        Command::Broker(args) => balance::broker::run(&args),
        Command::Mirror(args) => mirror::run(&args),
        Command::User(args) => user::run(&args),
        Command::Acl(args) => acl::run(&args),
        Command::Quota(args) => quota::run(&args),
        Command::Top(args) => top::run(&args),
        Command::Latency(args) => latency::run(&args),
        Command::Produce(args) => produce::run(&args),
        Command::Consume(args) => consume::run(&args),
        Command::Schema(args) => return schema::run(&args),
        Command::Registry(args) => registry::run(&args),
        Command::Import(args) => import::run(&args),
        Command::Tls(args) => tls::run(&args),
        Command::Manual(args) => manual::run(&args),
        Command::BenchSuite(args) => bench_suite::run(&args),
        Command::BenchGroups(args) => run_groups(*args),
        Command::BenchTable { files } => load::read_results(&files).map(|results| load::markdown_table(&results)),
        Command::BenchPage { files, note } => {
            load::read_results(&files).map(|results| load::html_page(&results, &note))
        }
        Command::Bench(args) => run_load(*args),
    };
    match done {
        Ok(text) => print_output(&text),
        Err(problem) => {
            print_error(&problem);
            ExitCode::FAILURE
        }
    }
}

fn run_load(args: Load<Workload>) -> Result<String, String> {
    let workload = Workload { security: args.security()?, ..args.workload };
    let done = terminal::with_clock(seconds(&workload), || load::run(&workload));
    done.map(|result| result.text()).map_err(|error| error.to_string())
}

fn run_groups(args: Load<load::GroupsWorkload>) -> Result<String, String> {
    let workload = load::GroupsWorkload { security: args.security()?, ..args.workload };
    terminal::with_clock(None, || load::run_groups(&workload)).map_err(|error| error.to_string())
}

/// Returns the duration of a run of the load generator, if its flags say it.
fn seconds(workload: &Workload) -> Option<f64> {
    let is_timed = matches!(workload.mode, Mode::Produce | Mode::Both) && workload.bytes == 0;
    is_timed.then_some(workload.warmup + workload.seconds)
}

/// Prints the output of a command.
fn print_output(text: &str) -> ExitCode {
    match terminal::print(text) {
        Ok(()) => ExitCode::SUCCESS,
        Err(problem) => {
            print_error(&problem);
            ExitCode::FAILURE
        }
    }
}

/// Prints to standard error why a command failed. The exit code reports the failure, too.
fn print_error(problem: &str) {
    terminal::note(format_args!("coreline: {problem}"));
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_arguments_are_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn the_help_has_all_that_is_written_about_a_command() {
        let all = Arguments::command();
        for command in all.get_subcommands() {
            assert!(command.get_about().is_some(), "{}", command.get_name());
        }
        let import =
            all.find_subcommand("import").and_then(|command| command.get_long_about()).map(ToString::to_string);
        assert!(import.is_some_and(|about| about.contains("run it again to resume")));
    }

    #[test]
    fn every_command_with_a_result_can_print_json() {
        // Servers, and commands whose result is a document.
        let without = ["start", "demo", "registry", "manual", "bench-table", "bench-page", "help"];
        let mut all = Arguments::command();
        all.build();
        let mut commands: Vec<&clap::Command> = all.get_subcommands().collect();
        while let Some(command) = commands.pop() {
            if !without.contains(&command.get_name()) {
                let has_json = command.get_arguments().any(|argument| argument.get_long() == Some("json"));
                assert!(has_json || command.has_subcommands(), "{:?}", command.get_bin_name());
                commands.extend(command.get_subcommands());
            }
        }
    }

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
