//! `coreline bench`: the load generator, and the commands that compare and show its results.

use super::dry_run::DryRun;
use super::tls_and_sasl_options::ConfigArgs;
use super::{bench_suite, terminal};
use crate::client_config::Part;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use coreline_bench::load::{self, GroupsWorkload, Mode, Workload};
use coreline_connection::{Client, Security};
use coreline_formats::{Error, failure};
use std::path::PathBuf;
use std::time::Duration;

/// The load generator has its own timeouts.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Either a mode of the load generator with its flags, or a subcommand. Clap cannot derive that choice.
#[derive(Debug)]
pub(crate) enum BenchArgs {
    Load(Box<Load<Workload>>),
    Other(Action),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Action {
    Suite(Box<bench_suite::SuiteArgs>),
    /// Benchmark group coordinators with heartbeats, one large rebalance, or offset commits.
    Groups(Box<Load<GroupsWorkload>>),
    /// Print a Markdown table of results from bench --json.
    Table {
        /// Files written by bench --json.
        #[arg(required = true)]
        files: Vec<PathBuf>,
    },
    /// Print one HTML page of results from bench --json: latency by percentile and over time, throughput, CPU and memory.
    Page {
        /// Files written by bench --json.
        #[arg(required = true)]
        files: Vec<PathBuf>,
        /// A line about the runs, for the top of the page; may be repeated.
        #[arg(long)]
        note: Vec<String>,
    },
}

impl Args for BenchArgs {
    fn augment_args(command: Command) -> Command {
        let both = Action::augment_subcommands(Load::<Workload>::augment_args(command));
        both.subcommand_negates_reqs(true).args_conflicts_with_subcommands(true)
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for BenchArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand() {
            Some(_) => Action::from_arg_matches(matches).map(Self::Other),
            None => FromArgMatches::from_arg_matches(matches).map(Self::Load),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|parsed| *self = parsed)
    }
}

/// A load, and how to connect to the cluster.
#[derive(Debug, Args)]
pub(crate) struct Load<W: Args> {
    #[command(flatten)]
    workload: W,
    #[command(flatten)]
    config: ConfigArgs,
    #[command(flatten)]
    dry_run: DryRun,
}

impl<W: Args> Load<W> {
    fn security(&self) -> Result<Security, Error> {
        let mut config = self.config.read()?;
        let security = config.connection(TIMEOUT.into())?.security;
        config.finish(Part::Producer).map(|()| security)
    }

    /// Says which topic the load would use.
    fn preview(&self, servers: &str, topic: &str) -> Result<String, Error> {
        let found = Client::connect(servers, self.config.options(TIMEOUT)?)?.metadata(None)?.topics;
        let state = if found.contains_key(topic) { "which exists" } else { "which does not exist yet" };
        Ok(format!("would run the load against {servers} with the topic {topic}, {state}\n"))
    }
}

/// Runs the command. Returns its output.
pub(crate) fn run(args: BenchArgs) -> Result<String, Error> {
    match args {
        BenchArgs::Load(args) if args.dry_run.is_on => {
            args.preview(&args.workload.bootstrap_server, &args.workload.topic)
        }
        BenchArgs::Load(args) => {
            let workload = Workload { security: args.security()?, ..args.workload };
            let done = terminal::with_clock(seconds(&workload), || load::run(&workload));
            done.map(|result| result.text()).map_err(|error| failure!("{error}"))
        }
        BenchArgs::Other(Action::Groups(args)) if args.dry_run.is_on => {
            args.preview(&args.workload.bootstrap_server, &args.workload.topic)
        }
        BenchArgs::Other(Action::Groups(args)) => {
            let workload = GroupsWorkload { security: args.security()?, ..args.workload };
            terminal::with_clock(None, || load::run_groups(&workload)).map_err(|error| failure!("{error}"))
        }
        BenchArgs::Other(Action::Suite(args)) => bench_suite::run(&args),
        BenchArgs::Other(Action::Table { files }) => {
            load::read_results(&files).map(|results| load::markdown_table(&results))
        }
        BenchArgs::Other(Action::Page { files, note }) => {
            load::read_results(&files).map(|results| load::html_page(&results, &note))
        }
    }
}

/// Returns the duration of a run of the load generator, if its flags say it.
fn seconds(workload: &Workload) -> Option<f64> {
    let is_timed = matches!(workload.mode, Mode::Produce | Mode::Both) && workload.bytes == 0;
    is_timed.then_some(workload.warmup + workload.seconds)
}
