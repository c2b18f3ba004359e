//! `coreline bench suite`: runs a set of workloads against 1 or 2 clusters, and writes one HTML page.

use super::terminal;
use super::tls_and_sasl_options::ConfigArgs;
use crate::client_config::options_of_file;
pub use coreline_bench::load::suite::parse_workload;
use coreline_bench::load::suite::{Spec, Suite, Target, WORKLOAD_BYTES_MAX, standard_workloads, suite_page};
use coreline_formats::text::decode;
use coreline_formats::{Error, failure};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The load generator has its own timeouts.
const TIMEOUT: Duration = Duration::from_secs(60);
const STANDARD_SECONDS: f64 = 20.0;

/// Run standard or OpenMessaging workloads against 1 or 2 clusters, and write an HTML page.
///
/// Each step creates topics named bench-suite-…, and deletes them afterwards. A step at full speed writes as much as the cluster
/// accepts, so do not run this against a cluster that is in use.
#[derive(Debug, clap::Args)]
pub struct SuiteArgs {
    /// Workload files of the OpenMessaging Benchmark; by default, 3 standard workloads at 5 rates each.
    #[arg(value_name = "WORKLOAD.yaml")]
    workloads: Vec<PathBuf>,
    /// The cluster to measure.
    #[arg(long, env = "CORELINE_BOOTSTRAP_SERVER", default_value = "127.0.0.1:9092", value_name = "HOST:PORT")]
    bootstrap_server: String,
    #[command(flatten)]
    config: ConfigArgs,
    /// The name of the cluster on the page; by default its address.
    #[arg(long)]
    name: Option<String>,
    /// A second cluster, to show beside the first.
    #[arg(long, value_name = "HOST:PORT")]
    compare: Option<String>,
    /// The name of the second cluster.
    #[arg(long, requires = "compare", value_name = "NAME")]
    compare_name: Option<String>,
    /// As --command-config, for the second cluster.
    #[arg(long, requires = "compare", value_name = "FILE")]
    compare_config: Option<PathBuf>,
    /// The page to write.
    #[arg(long, default_value = "benchmark.html", value_name = "FILE")]
    output: PathBuf,
    /// A line for the top of the page, such as the hardware of the brokers; may be repeated.
    #[arg(long)]
    note: Vec<String>,
    /// The duration of each measurement, after a quarter of that for warm-up; by default 20, or as the workload file says.
    #[arg(long, value_parser = parse_seconds)]
    seconds: Option<f64>,
    /// Seconds of load on each cluster before the first measurement. A JVM needs about a minute.
    #[arg(long, default_value = "60", value_parser = parse_seconds)]
    warmup: f64,
    /// The most producers, and the most consumers of a subscription, that run as threads of their own.
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: u16,
    /// The replication factor; by default 3, or fewer if a cluster has fewer brokers.
    #[arg(long, value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A setting of the topics, such as flush.messages=1; may be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = parse_setting)]
    topic_config: Vec<(String, String)>,
    /// Print the workloads as JSON, and run nothing.
    #[arg(long)]
    dry_run: bool,
    /// Also print all results as JSON.
    #[arg(long)]
    json: bool,
}

fn parse_seconds(text: &str) -> Result<f64, Error> {
    text.parse()
        .ok()
        .filter(|seconds| (0.0..=1e6).contains(seconds))
        .ok_or_else(|| "expected 0 to 1000000 seconds".into())
}

fn parse_setting(text: &str) -> Result<(String, String), Error> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.trim().to_owned(), value.trim().to_owned()))
}

/// Runs the command, and returns its output.
///
/// # Errors
/// A message for the user. If single steps fail, the page is written all the same.
pub fn run(args: &SuiteArgs) -> Result<String, Error> {
    let workloads = workloads(args)?;
    if args.dry_run {
        return Ok(format!("{:#}\n", serde_json::json!(workloads)));
    }
    let output = args.output.display();
    // Find out now, not after an hour. An earlier page stays until there is a new one.
    let opened = std::fs::OpenOptions::new().create(true).append(true).open(&args.output);
    opened.map_err(|error| failure!("cannot write {output}: {error}"))?;
    let suite = Suite {
        targets: targets(args)?,
        workloads,
        warmup_seconds: args.warmup,
        threads: args.threads.into(),
        replication_factor: args.replication_factor,
        topic_configs: args.topic_config.clone(),
    };
    let report = suite.run(&|line| terminal::note(line)).map_err(|error| error.to_string())?;
    std::fs::write(&args.output, suite_page(&report, &args.note))
        .map_err(|error| failure!("cannot write {output}: {error}"))?;
    let text = if args.json { format!("{}\n", serde_json::json!(report)) } else { format!("wrote {output}\n") };
    match report.failures() {
        0 => Ok(text),
        failed => terminal::print(&text).and(Err(failure!("{failed} of the steps failed; {output} has the others"))),
    }
}

fn workloads(args: &SuiteArgs) -> Result<Vec<Spec>, Error> {
    if args.seconds == Some(0.0) {
        return Err("--seconds must be above 0".into());
    }
    if args.workloads.is_empty() {
        return Ok(standard_workloads(args.seconds.unwrap_or(STANDARD_SECONDS)));
    }
    let read = |path: &PathBuf| {
        let mut spec = read_workload(path).map_err(|why| why.about(path.display()))?;
        spec.notes.iter().for_each(|note| terminal::note(format_args!("{}: {note}", path.display())));
        if let Some(seconds) = args.seconds {
            (spec.seconds, spec.warmup_seconds) = (seconds, seconds / 4.0);
        }
        Ok(spec)
    };
    args.workloads.iter().map(read).collect()
}

fn read_workload(path: &Path) -> Result<Spec, Error> {
    let mut bytes = Vec::new();
    // Enough to find out that it is too large, also in UTF-16.
    let file = std::fs::File::open(path).map(|file| file.take(4 * WORKLOAD_BYTES_MAX as u64));
    file.and_then(|mut file| file.read_to_end(&mut bytes)).map_err(|error| error.to_string())?;
    let text = decode(&bytes).map_err(|error| error.to_string())?;
    parse_workload(&text, &path.file_stem().unwrap_or_default().to_string_lossy())
}

fn targets(args: &SuiteArgs) -> Result<Vec<Target>, Error> {
    let target = |name: &Option<String>, servers: &String, security| Target {
        name: name.as_ref().unwrap_or(servers).clone(),
        servers: servers.clone(),
        security,
    };
    let mut targets = vec![target(&args.name, &args.bootstrap_server, args.config.options(TIMEOUT)?.security)];
    if let Some(servers) = &args.compare {
        let security = options_of_file(args.compare_config.as_deref(), TIMEOUT.into())?.security;
        targets.push(target(&args.compare_name, servers, security));
        if targets[0].name == targets[1].name {
            return Err(failure!("both clusters are named {}: give them different names with --name", targets[0].name));
        }
    }
    Ok(targets)
}
