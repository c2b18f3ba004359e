//! The load generator as a program of its own; `coreline bench` does the same.
//!
//! An example, because `cargo install --git URL` wants one package with programs in the whole repository.

use clap::Parser;
use coreline_bench::load::{self, Workload};
use coreline_formats::failure;
use std::path::PathBuf;
use std::process::ExitCode;

/// Benchmark any Kafka-compatible broker, and print latency and throughput.
#[derive(Debug, Parser)]
#[command(version)]
enum Arguments {
    /// Run one workload.
    Run(Box<Workload>),
    /// Benchmark group coordinators with heartbeats, one large rebalance, or offset commits.
    Groups(Box<load::GroupsWorkload>),
    /// Print a Markdown table of results from run --json.
    Table {
        /// Files written by run --json.
        files: Vec<PathBuf>,
    },
    /// Print one HTML page of results from run --json.
    Page {
        /// Files written by run --json.
        files: Vec<PathBuf>,
    },
}

fn main() -> ExitCode {
    let done = match Arguments::parse() {
        Arguments::Run(workload) => load::run(&workload).map(|r| r.text()).map_err(|e| failure!("{e}")),
        Arguments::Groups(workload) => load::run_groups(&workload).map_err(|e| failure!("{e}")),
        Arguments::Table { files } => load::read_results(&files).map(|results| load::markdown_table(&results)),
        Arguments::Page { files } => load::read_results(&files).map(|results| load::html_page(&results, &[])),
    };
    match done {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(problem) => {
            eprintln!("{problem}");
            ExitCode::FAILURE
        }
    }
}
