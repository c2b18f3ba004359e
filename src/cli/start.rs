//! `coreline start`: runs a node. Reads the configuration, checks the host, and divides memory and descriptors among the shards.

mod io_backend_choice;
mod join;
mod kafka_variables;
mod service_manager;
mod space_for_core_change;
mod usable_memory;

use super::config::load::{Loaded, environment, load};
use super::config::zookeeper;
use super::disk_locality::numa_nodes_of_disks;
use super::{file_modes, kerberos_environment};
use crate::table::joined;
use coreline_broker::http_link::{HttpLinkToCores, http_link};
use coreline_broker::metrics::ProcessUsage;
use coreline_broker::server::{Node, Ready, linux};
use coreline_config::{
    BrokerConfig, CoreChoice, Endpoint, IoChoice, MemoryPlan, PollChoice, ZeroCopyChoice, keys, parse_override,
};
use coreline_formats::log::log_config::Durability;
use coreline_formats::{Error, failure};
use coreline_io::linux::{
    Backend, HostProblem, LinuxOptions, Polling, ZeroCopy, check_directory, expect_growth, give_back_freed_memory,
    keep_freed_memory, raise_open_files,
};
use coreline_node::exit_codes::{ExitReason, end_process};
use coreline_node::peers::NameLookups;
use coreline_shards::threads::{ShardsError, ShardsOptions};
use coreline_shards::{Blocking, CoreSelection, ShutdownHandle, install_panic_hook, signals, standard_error};
use rustix::process::geteuid;
use std::io::Write;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

/// What the long help of `coreline start` ends with.
const HEALTH_HELP: &str = "\
Health checks: with --override coreline.metrics.listener=0.0.0.0:9644 the node serves
  GET /health/live     200 while the process is responsive, otherwise 503 and the reason
  GET /health/serving  200 while it serves clients, otherwise 503 and the reason
  GET /health/ready    the same, and all replicas of its partitions are in sync: the next node may be restarted
for load balancers and Kubernetes probes, and GET /metrics for Prometheus.

Console and schema registry: with --override coreline.http.listener=127.0.0.1:8081 the node serves the web console at
http://127.0.0.1:8081, and the schema registry API on the same address.";

/// Run a node.
///
/// By default, it listens on 127.0.0.1:9092, stores its data in ./data, and uses all cores.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(override_usage = "coreline start [--config FILE] [--join HOST:PORT] [--override KEY=VALUE]...")]
#[command(after_long_help = HEALTH_HELP)]
pub(crate) struct StartArgs {
    /// A configuration file in the format of Kafka's server.properties. The node reloads it on SIGHUP.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Also read settings from environment variables, as Kafka's container images do: KAFKA_NUM_PARTITIONS sets
    /// num.partitions. They take precedence over the file. CLUSTER_ID is the cluster id for a new data directory.
    #[arg(long)]
    pub kafka_variables: bool,
    /// Join the cluster that has a controller listener at this address; several are separated by commas. A new node learns
    /// the cluster id and formats its empty data directory. Sets controller.quorum.bootstrap.servers, and the defaults
    /// process.roles=broker and controller.listener.names=CONTROLLER.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// A setting that takes precedence over the file and over environment variables; may be repeated.
    #[arg(long = "override", value_name = "KEY=VALUE", value_parser = parse_override)]
    pub overrides: Vec<(String, String)>,
}

impl StartArgs {
    /// Loads the settings of the node.
    pub(super) fn load(&self) -> Result<Loaded, Error> {
        let variables = if self.kafka_variables { environment() } else { Vec::new() };
        let loaded = load(self.config.as_deref(), &variables, &self.overrides)?;
        let Some(servers) = &self.join else { return Ok(loaded) };
        let is_unset = |(key, _): &(&str, &str)| loaded.settings.iter().all(|setting| setting.key != *key);
        let added = JOIN_DEFAULTS.into_iter().filter(is_unset).chain([(BOOTSTRAP_SERVERS, servers.as_str())]);
        let mut overrides = self.overrides.clone();
        overrides.extend(added.map(|(key, value)| (key.to_owned(), value.to_owned())));
        let loaded = load(self.config.as_deref(), &variables, &overrides)?;
        if loaded.config.as_ref().is_ok_and(|config| !config.quorum.names_others) {
            return Err(failure!("--join {servers}: expected the address of another node's controller listener"));
        }
        Ok(loaded)
    }
}

const BOOTSTRAP_SERVERS: &str = keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name;
/// The settings that `--join` implies unless they are set.
const JOIN_DEFAULTS: [(&str, &str); 2] = [("process.roles", "broker"), ("controller.listener.names", "CONTROLLER")];

/// Formats a new data directory with the cluster id from the environment, or with that of the cluster that the node joins.
fn format_if_new(args: &StartArgs, config: &BrokerConfig, shutdown: &ShutdownHandle) -> Result<(), Error> {
    if args.kafka_variables {
        kafka_variables::format_directory(config)?;
    }
    let advice = if args.kafka_variables {
        kafka_variables::FORMAT_ADVICE
    } else {
        "To format it yourself, run `coreline storage format --config FILE --cluster-id ID`, with the same ID on all nodes \
         (`coreline storage random-uuid` generates one for a new cluster)"
    };
    join::format_if_new(config, args.config.as_deref(), advice, shutdown)
}

fn fail(reason: ExitReason, message: &str) -> ExitCode {
    let (code, message) = (reason.code(), crate::terminal::without_controls(message, false));
    // The code has a line of its own, because many messages end with a command to copy.
    let lines = format!("coreline: {message}\nExit code {code}: see {} in the manual.\n", reason.manual_section());
    standard_error::write_last(lines.as_bytes());
    ExitCode::from(code)
}

/// Names the user, because the operator of a container cannot see which one it is.
fn fail_for_directory(problem: &str) -> ExitCode {
    let message = format!(
        "{problem}; make it a directory that the user {} can write to, or choose another directory for a new node with \
         --override log.dirs=DIR",
        geteuid().as_raw()
    );
    fail(ExitReason::DataDirectory, &message)
}

/// Runs the node until a signal stops it.
pub(crate) fn run(args: &StartArgs) -> ExitCode {
    signals::reap_children();
    // Before the first message: after a restart, standard error may still be the pipe that the last process has filled.
    let code = match standard_error::write_in_background() {
        Ok(()) => prepare_and_serve(args),
        Err(cause) => fail(ExitReason::Host, &format!("failed to start the thread that writes the log: {cause}")),
    };
    standard_error::finish();
    code
}

fn prepare_and_serve(args: &StartArgs) -> ExitCode {
    let mut config = match read_config(args) {
        Ok(config) => config,
        Err(error) => return fail(ExitReason::Configuration, error.message()),
    };
    if !args.kafka_variables {
        kafka_variables::warn_of(&config);
    }
    match kerberos_environment::check_node(&config).and_then(|()| zookeeper::check(&config)) {
        Ok(warning) => warning.iter().for_each(|warning| tracing::warn!("{warning}")),
        Err(error) => return fail(ExitReason::Configuration, error.message()),
    }
    if !config.quorum.is_alone() {
        tracing::info!("{}", config.part_in_cluster());
    }
    let backend = match io_backend_choice::choose(config.io_backend) {
        Ok(backend) => backend,
        Err(problem) => return fail(ExitReason::Host, problem.message()),
    };
    file_modes::close_new_files();
    file_modes::close_directories(&config);
    if let Err(cause) = std::fs::create_dir_all(&config.data_dir) {
        return fail_for_directory(&format!("cannot create the data directory {}: {cause}", config.data_dir.display()));
    }
    let direct = check_directory(&config.data_dir);
    if let Err(problem @ HostProblem::Directory { .. }) = &direct {
        return fail_for_directory(&problem.to_string());
    }
    if let Err(problem) = &direct {
        tracing::warn!(
            "{problem}. Falling back to buffered I/O: writes are still synced, but take more CPU, and the page cache \
             takes memory"
        );
    }
    // Before the node waits for its cluster: the first process of a container ignores signals that have no handler.
    let shutdown = ShutdownHandle::new();
    let requested = shutdown.clone();
    if let Err(cause) = signals::on_terminate(move || requested.request()) {
        return fail(ExitReason::Host, &format!("failed to install signal handlers: {cause}"));
    }
    if let Err(problem) = format_if_new(args, &config, &shutdown) {
        return fail(ExitReason::DataDirectory, problem.message());
    }
    if shutdown.is_requested() {
        return ExitCode::SUCCESS;
    }
    let cores = match &config.cores {
        CoreChoice::All => CoreSelection::All,
        CoreChoice::Count(count) => CoreSelection::Count(*count),
        CoreChoice::List(cores) => CoreSelection::List(cores.clone()),
    };
    let shards = match cores.resolve() {
        Ok(cores) => config.test_shards.unwrap_or(cores.len()),
        Err(error) => return fail(ExitReason::Configuration, &format!("coreline.cores: {error}")),
    };
    // A controller alone does not read the journals that the node may have from a time when it was a broker, too.
    // With several disks, the journals of one do not tell the number of shards.
    let fixed_shards = if config.quorum.is_broker && config.other_dirs().next().is_none() {
        space_for_core_change::shards_to_keep(&config.data_dir, shards)
    } else {
        None
    };
    let fixed_shards = fixed_shards.or(config.test_shards);
    let shards = fixed_shards.unwrap_or(shards);
    // With more disks than cores, there is a journal for each disk.
    config.plan_journals(shards.max(config.log_dirs().len()));
    let descriptors = raise_open_files();
    if config.has_http_proxy() && descriptors < DESCRIPTORS_WITH_PROXY_MIN {
        let why = format!(
            "coreline.http.proxy requires a file descriptor limit of at least {DESCRIPTORS_WITH_PROXY_MIN}, got \
             {descriptors}: raise it (`ulimit -Hn` in a shell, LimitNOFILE= in a systemd unit)"
        );
        return fail(ExitReason::Configuration, &why);
    }
    share_descriptors(&mut config, descriptors, shards);
    let usable_bytes = plan_memory(&mut config, shards);
    keep_freed_memory(usize::try_from(usable_bytes / 16).unwrap_or(usize::MAX));
    expect_growth(true);
    if config.huge_code {
        tracing::warn!("coreline.huge.code=on has no effect; remove the setting");
    }
    if let Err(cause) = super::config::reload::on_hang_up(args, &config) {
        return fail(ExitReason::Host, &format!("failed to install signal handlers: {cause}"));
    }
    install_panic_hook();
    serve(&Arc::new(config), (cores, fixed_shards), (shards, usable_bytes), (backend, direct.is_err()), shutdown)
}

/// The assumed memory if the system does not report it.
const MEMORY_UNKNOWN: u64 = 2 << 30;

/// Returns the bytes by which the cache of one shard may grow: its share of the `free` bytes, without an eighth of the
/// usable memory, which stays for other programs. Negative if memory is short: then all that is missing, because one
/// shard may hold most of what is cached.
fn spare_memory(free: u64, usable_bytes: u64, shards: usize) -> i64 {
    let signed = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let spare = signed(free) - signed(usable_bytes / 8);
    if spare < 0 { spare } else { spare / signed(shards.max(1) as u64) }
}

/// Divides the usable memory among requests, caches and unflushed records; a controller alone has none of them. Returns
/// the usable bytes.
fn plan_memory(config: &mut BrokerConfig, shards: usize) -> u64 {
    let usable_bytes = usable_memory::usable_memory().unwrap_or(MEMORY_UNKNOWN);
    if !config.quorum.is_broker {
        return usable_bytes;
    }
    config.plan_memory(MemoryPlan::new(usable_bytes, shards));
    let planned = config.planned_bytes(shards);
    let mib = |bytes: u64| bytes >> 20;
    tracing::info!(
        usable_mib = mib(usable_bytes),
        requests_mib = mib(config.queued_request_bytes.unwrap_or_default() as u64),
        cache_mib_a_shard = mib(config.cache_bytes as u64),
        cache_may_grow_to_mib = mib(config.cache_bytes_grown.max(config.cache_bytes) as u64),
        unflushed_mib_a_shard = mib(config.unflushed_bytes as u64),
        replication_mib_a_shard = mib(config.replication_bytes_of_shard()),
        http_mib = mib(config.http_bytes()),
        "memory budget"
    );
    if planned > usable_bytes / 2 {
        tracing::warn!(
            "memory may run out: requests, cached and unflushed records may take {} MiB of the {} MiB available to \
             this process; lower coreline.cores, queued.max.request.bytes, coreline.cache.bytes or \
             coreline.unflushed.bytes, or add memory",
            mib(planned),
            mib(usable_bytes)
        );
    } else if planned.saturating_add(config.http_bytes()) > usable_bytes {
        tracing::warn!(
            "memory may run out: HTTP requests may take {} MiB and records {} MiB of the {} MiB available to this \
             process; turn off coreline.http.listener or coreline.http.proxy on this node, or add memory",
            mib(config.http_bytes()),
            mib(planned),
            mib(usable_bytes)
        );
    }
    usable_bytes
}

// Descriptors that are neither connections nor segments: rings, journals, the node's own files.
const DESCRIPTORS_OF_NODE: u64 = 64;
const DESCRIPTORS_OF_SHARD: u64 = 64;
/// Connections of browsers and of clients with schemas.
const DESCRIPTORS_OF_HTTP: u64 = 320;
/// With a lower limit, the connections of the REST proxy would leave too few descriptors for segments.
const DESCRIPTORS_WITH_PROXY_MIN: u64 = 4096;
/// A lower limit of descriptors causes a warning.
const DESCRIPTORS_FEW: u64 = 8192;
/// The part of the free descriptors that connections of other nodes get, so that clients cannot keep them out.
const DESCRIPTORS_FOR_NODES: u64 = 16;
/// The part of the rest for connections to other brokers, and the least that a shard gets.
const DESCRIPTORS_TO_BROKERS: u64 = 4;
const TO_BROKERS_MIN: u64 = 16;

/// Keeps open files and connections below the process's limit of descriptors, because a segment that cannot be opened would stop
/// the node. Plans each cached file twice: files may still be in use after they leave the cache.
fn share_descriptors(config: &mut BrokerConfig, limit: u64, shards: usize) {
    let shards = shards as u64;
    let of_proxy = if config.has_http_proxy() { coreline_web::PROXY_CONNECTIONS_MAX as u64 } else { 0 };
    let of_http = if config.http_listener.is_some() { DESCRIPTORS_OF_HTTP + of_proxy } else { 0 };
    let of_metrics = if config.metrics_listener.is_some() { coreline_web::METRICS_CONNECTIONS_MAX as u64 } else { 0 };
    let free = limit.saturating_sub(DESCRIPTORS_OF_NODE + DESCRIPTORS_OF_SHARD * shards + of_http + of_metrics);
    let of_nodes = match (config.quorum.is_broker, &config.quorum.listener) {
        (true, None) => 0,
        (true, Some(_)) => free / DESCRIPTORS_FOR_NODES,
        (false, _) => free,
    };
    config.controller_connections_max = usize::try_from(of_nodes.max(1)).unwrap_or(usize::MAX);
    if !config.quorum.is_broker {
        return;
    }
    let mut free = free - of_nodes;
    if !config.quorum.is_alone() {
        let to_brokers = (free / DESCRIPTORS_TO_BROKERS / shards).max(TO_BROKERS_MIN);
        config.peer_connections_max = usize::try_from(to_brokers).unwrap_or(usize::MAX);
        free = free.saturating_sub(to_brokers * shards);
    }
    let files = (config.open_files as u64).min(free / 3 / shards).max(1);
    let connections = free.saturating_sub(2 * files * shards).max(1);
    if limit < DESCRIPTORS_FEW {
        tracing::warn!(
            limit,
            files_a_shard = files,
            connections,
            "the file descriptor limit is low: raise it (`ulimit -Hn` in a shell, LimitNOFILE= in a systemd unit)"
        );
    }
    config.open_files = usize::try_from(files).unwrap_or(usize::MAX);
    config.connections_possible = usize::try_from(connections).unwrap_or(usize::MAX);
    // With a listener of their own, other brokers connect before the clients whose places they take have left.
    let kept = if config.connection_rules().for_brokers.is_some() { config.connections_possible / 16 } else { 0 };
    config.connections_max = config.connections_max.min(config.connections_possible - kept);
}

/// The time that glommio polls its rings on dedicated cores before it sleeps. Longer than any disk operation.
const DEDICATED_SPIN: Duration = Duration::from_millis(100);

/// The largest number of threads that recompress batches. Smaller nodes have one per shard.
const HELPERS_MAX: usize = 16;
/// Long work is rare, and its threads take their time from the shards.
const SHARDS_PER_LONG_HELPER: usize = 8;
const LONG_HELPERS_MAX: usize = 4;
/// The number of threads that look up the names of other nodes.
const LOOKUPS: usize = 4;

/// Runs the shards on `cores`: one per core, unless `fixed_shards` gives another number.
fn serve(
    config: &Arc<BrokerConfig>,
    (cores, fixed_shards): (CoreSelection, Option<usize>),
    (shards, usable_bytes): (usize, u64),
    (backend, allow_buffered): (Backend, bool),
    shutdown: ShutdownHandle,
) -> ExitCode {
    let polling = match config.poll {
        PollChoice::Never => Polling::Never,
        PollChoice::Adaptive => Polling::Adaptive,
        PollChoice::Dedicated => Polling::Dedicated,
    };
    let even_if_copied = config.zero_copy == ZeroCopyChoice::Always;
    let zero_copy = ZeroCopy { lent_bytes_max: config.lent_bytes_of_shard(shards), even_if_copied };
    let options = ShardsOptions {
        cores,
        // The variable of systemd's container interface, which the image sets.
        shares_host: std::env::var_os("container").is_some(),
        near: numa_nodes_of_disks(config),
        shards: fixed_shards,
        backend,
        shutdown,
        // While operations are pending in its rings, glommio itself waits for them, so it must also poll.
        spin: (polling == Polling::Dedicated).then_some(DEDICATED_SPIN),
        runtime: LinuxOptions {
            allow_buffered,
            data_dir: Some(config.data_dir.clone()),
            other_dirs: config.other_dirs().cloned().collect(),
            polling,
            zero_copy,
        },
        ..ShardsOptions::default()
    };
    let (link, link_to_cores) = http_link();
    let http = match coreline_web::start(config, link.clone()) {
        Ok(address) => address,
        Err((reason, message)) => return fail(reason, &message),
    };
    let mut node = match new_node(config, (link_to_cores, http), (shards, usable_bytes), allow_buffered) {
        Ok(node) => node,
        Err(cause) => return fail(ExitReason::Host, &format!("cannot start helper threads: {cause}")),
    };
    node.object_store = match coreline_buckets::open(config) {
        Ok(store) => store,
        Err(error) => return fail(ExitReason::Configuration, error.message()),
    };
    node.metrics_address = coreline_web::start_metrics(config, link);
    if !config.quorum.is_alone() {
        // It may serve only when others run, too: who starts them one after the other must not wait for that.
        service_manager::tell_ready("joining the cluster");
    }
    // Only the end of the process releases the lock on the data directory: a thread may still be in a write until then.
    std::mem::forget((Arc::clone(&node.lock), Arc::clone(&node.disks)));
    let mut ran = linux::run(options.clone(), node.clone());
    if let Err(error @ ShardsError::Executor { .. }) = &ran
        && (backend, config.io_backend) == (Backend::Uring, IoChoice::Auto)
    {
        // One ring could be set up, but not those of all cores. No shard has begun.
        tracing::warn!("{error}. {}", io_backend_choice::WITHOUT_IO_URING);
        ran = linux::run(ShardsOptions { backend: Backend::Epoll, ..options }, node);
    }
    match ran {
        Ok(()) => ExitCode::SUCCESS,
        Err(ShardsError::Main { error, .. }) => fail(error.reason, &error.message),
        Err(ShardsError::Cores(error)) => fail(ExitReason::Configuration, &format!("coreline.cores: {error}")),
        Err(error) => fail(ExitReason::Host, &error.to_string()),
    }
}

/// Creates the node, with what it needs on a real machine.
///
/// # Errors
/// A helper thread cannot start.
fn new_node(
    config: &Arc<BrokerConfig>,
    (link_to_cores, http): (HttpLinkToCores, Option<SocketAddr>),
    (shards, usable_bytes): (usize, u64),
    allow_buffered: bool,
) -> std::io::Result<Node> {
    let announced_config = config.clone();
    let on_ready = Arc::new(move |ready: &Ready| {
        expect_growth(false);
        announce(&announced_config, ready, http);
    });
    let mut node = Node::new(config.clone(), Arc::new(end_process), on_ready);
    node.http = Some(link_to_cores);
    node.process = Some(process_usage);
    node.tune_store = Some(Arc::new(move |options| {
        if allow_buffered {
            // One sync for many files may hide that the page cache of one could not be written: on overlays, and before
            // Linux 5.8.
            options.shared_sync_partitions = usize::MAX;
        }
        options.give_back_memory = Some(give_back_freed_memory);
        options.spare_memory = Some(Arc::new(move || {
            usable_memory::free_memory().map_or(0, |free| spare_memory(free, usable_bytes, shards))
        }));
    }));
    node.helpers = Blocking::new(shards.clamp(1, HELPERS_MAX))?;
    let long_helpers = (shards / SHARDS_PER_LONG_HELPER).clamp(1, LONG_HELPERS_MAX);
    (node.long_helpers, node.coordinator_helpers) = (Blocking::new(long_helpers)?, Blocking::new(long_helpers)?);
    if !config.quorum.is_alone() {
        node.lookups = NameLookups::new(Blocking::new(LOOKUPS)?);
    }
    Ok(node)
}

/// Returns CPU time, memory and descriptors of this process; 0 for values that cannot be read.
fn process_usage() -> ProcessUsage {
    let used = coreline_io::linux::process_usage();
    let io = std::fs::read_to_string("/proc/self/io").unwrap_or_default();
    let bytes = |name| io.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    ProcessUsage {
        resident_bytes: used.resident_bytes,
        cpu_seconds: used.cpu.as_secs_f64(),
        open_fds: open_descriptors(),
        disk_bytes: bytes("read_bytes:").zip(bytes("write_bytes:")),
    }
}

fn open_descriptors() -> u64 {
    const DIRECTORY: &str = "/proc/self/fd";
    // From Linux 6.2 on, the size of the directory is the number of descriptors: a list of thousands takes
    // milliseconds.
    match std::fs::metadata(DIRECTORY).map_or(0, |directory| directory.len()) {
        0 => std::fs::read_dir(DIRECTORY).map_or(0, |all| all.count() as u64),
        count => count,
    }
}

/// Prints the only line of standard output when the node is ready. Scripts wait for it and parse it. Tells systemd, too.
fn announce(config: &BrokerConfig, ready: &Ready, http: Option<SocketAddr>) {
    let line = ready_line(config, ready, http);
    let tell = move || {
        // A script that has read the line may look for the messages of the startup.
        standard_error::flush(std::time::Duration::from_millis(100));
        service_manager::tell_ready(&line);
        let mut out = std::io::stdout().lock();
        let _ = writeln!(out, "{line}").and_then(|()| out.flush());
    };
    // This is a shard, and standard output may be a full pipe.
    if std::thread::Builder::new().name("coreline-ready".into()).spawn(tell.clone()).is_err() {
        tell();
    }
}

/// Returns the line for a node that is ready. With several listeners it begins with the address of the first one and
/// lists all of them. A controller alone has the address for other nodes there, and no records that could be durable.
fn ready_line(config: &BrokerConfig, ready: &Ready, http: Option<SocketAddr>) -> String {
    let durability = match config.durability {
        Durability::Durable => " durability=durable",
        Durability::Written => " durability=written",
    };
    let all: Vec<String> = ready.listeners.iter().map(|(name, address)| format!("{name}://{address}")).collect();
    let (address, durability, role) = match ready.listeners.first() {
        Some((_, address)) => (address.to_string(), durability, ""),
        None => (controller_address(config), "", " roles=controller"),
    };
    format!(
        "coreline {} ready on {address} cores={} data={}{durability} cluster={}{role}{}{}{}",
        env!("CARGO_PKG_VERSION"),
        ready.shards,
        config.data_dir.display(),
        ready.cluster_id,
        if all.len() > 1 { format!(" listeners={}", all.join(",")) } else { String::new() },
        ready.metrics.map_or_else(String::new, |address| format!(" metrics={address}")),
        http.map_or_else(String::new, |address| format!(" http={address}")),
    )
}

/// Returns where a controller listens for other nodes.
fn controller_address(config: &BrokerConfig) -> String {
    let any = Endpoint { host: "0.0.0.0".to_owned(), port: 0 };
    let address = config.quorum.listener.as_ref().map_or(&any, |listener| &listener.address);
    let host = if address.host.is_empty() { &any.host } else { &address.host };
    Endpoint { host: host.clone(), port: address.port }.to_string()
}

/// Reads the settings of a node.
pub(super) fn read_config(args: &StartArgs) -> Result<BrokerConfig, Error> {
    let loaded = args.load()?;
    // Before the errors, which they may explain.
    for mistyped in &loaded.mistyped {
        tracing::warn!("{mistyped}");
    }
    let config = loaded.config.map_err(|errors| joined(errors, "\ncoreline: "))?;
    loaded.misplaced.map_or(Ok(()), Err)?;
    if let Some(notice) = config.unused_notice() {
        tracing::warn!("{notice} (`coreline config check --config FILE` explains why)");
    }
    if !loaded.other_variables.is_empty() {
        tracing::warn!(
            "ignoring environment variables that do not match any setting: {}",
            loaded.other_variables.join(", ")
        );
    }
    for notice in loaded.of_volumes.iter().chain(&config.notices()).chain(&loaded.open_secrets) {
        tracing::warn!("{notice}");
    }
    Ok(config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_free_is_shared_but_each_shard_gives_back_all_that_is_missing() {
        // free, usable, shards → spare
        let table = [(5000, 8000, 4, 1000), (1000, 8000, 4, 0), (999, 8000, 4, -1), (0, 8000, 16, -1000), (9, 8, 0, 8)];
        for (free, usable, shards, expected) in table {
            assert_eq!(spare_memory(free, usable, shards), expected, "{free} of {usable} for {shards}");
        }
        assert!(spare_memory(u64::MAX, u64::MAX, 1) > 0);
    }

    #[test]
    fn planned_descriptors_stay_below_the_limit() {
        let table = [(1_048_576, 2, 4096), (20_000, 64, 82), (4096, 2, 650), (1024, 1, 298), (256, 1, 42), (64, 4, 1)];
        for (limit, shards, files) in table {
            let mut config = BrokerConfig::default();
            share_descriptors(&mut config, limit, shards);
            assert_eq!(config.open_files, files, "{limit} for {shards}");
            assert!(config.connections_max >= 1);
            if limit > 256 {
                let used = 64 + 64 * shards + 2 * config.open_files * shards + config.connections_max;
                assert!(used as u64 <= limit, "{used} of {limit}");
            }
        }
        let mut config = BrokerConfig::of(&[("max.connections", "10")]);
        share_descriptors(&mut config, 1_048_576, 2);
        assert_eq!(config.connections_max, 10, "a lower setting has precedence");
    }

    const CONTROLLER: [(&str, &str); 5] = [
        ("process.roles", "controller"),
        ("listeners", "C://:9093"),
        ("controller.listener.names", "C"),
        ("controller.quorum.bootstrap.servers", "a:9093"),
        ("log.dirs", "/d"),
    ];

    #[test]
    fn other_nodes_have_descriptors_of_their_own() {
        let mut broker =
            BrokerConfig::of(&[("listeners", "PLAINTEXT://:1,C://:2"), ("controller.listener.names", "C")]);
        share_descriptors(&mut broker, 4096, 2);
        // 3904 are free: 244 for connections of nodes, 457 for those of each shard, and 457 for its files, twice.
        assert_eq!((broker.controller_connections_max, broker.open_files, broker.connections_max), (244, 457, 918));
        let mut two = BrokerConfig::of(&[
            ("listeners", "PLAINTEXT://:1,B://:3,C://:2"),
            ("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,B:PLAINTEXT,C:PLAINTEXT"),
            ("controller.listener.names", "C"),
        ]);
        share_descriptors(&mut two, 4096, 2);
        assert_eq!((two.connections_max, two.connections_possible), (861, 918));
        let mut controller = BrokerConfig::of(&CONTROLLER);
        share_descriptors(&mut controller, 1024, 1);
        assert_eq!(controller.controller_connections_max, 896);
    }

    #[test]
    fn connections_to_other_brokers_are_in_the_plan() {
        for (limit, shards, expected) in [(4096, 2, 457), (65_536, 64, 224), (1_048_576, 128, 1904)] {
            let member = [("process.roles", "broker"), ("listeners", "PLAINTEXT://:1"), CONTROLLER[2], CONTROLLER[3]];
            let mut config = BrokerConfig::of(&member);
            share_descriptors(&mut config, limit, shards);
            let of_shard = 64 + 2 * config.open_files + config.peer_connections_max;
            let used = 64 + of_shard * shards + config.connections_max;
            assert!(used as u64 <= limit, "{used} of {limit}");
            assert!(config.peer_connections_max >= expected, "{} for {limit}", config.peer_connections_max);
        }
    }

    #[test]
    fn the_ready_line_begins_with_an_address() {
        let address = |port| std::net::SocketAddr::from(([127, 0, 0, 1], port));
        let listeners = vec![("A".to_owned(), address(1)), ("B".to_owned(), address(2))];
        let mut ready = Ready { listeners, shards: 2, cluster_id: "id".to_owned(), metrics: Some(address(3)) };
        let line = |config: &BrokerConfig, ready: &Ready| {
            let line = ready_line(config, ready, ready.metrics.map(|_| address(4)));
            line.strip_prefix(concat!("coreline ", env!("CARGO_PKG_VERSION"), " ready on ")).expect(&line).to_owned()
        };
        let broker = BrokerConfig::of(&[("log.dirs", "/d")]);
        let start = "127.0.0.1:1 cores=2 data=/d durability=durable cluster=id";
        let more = "listeners=A://127.0.0.1:1,B://127.0.0.1:2 metrics=127.0.0.1:3 http=127.0.0.1:4";
        assert_eq!(line(&broker, &ready), format!("{start} {more}"));
        (ready.listeners, ready.metrics) = (ready.listeners[..1].to_vec(), None);
        assert_eq!(line(&broker, &ready), start);
        (ready.listeners, ready.shards) = (Vec::new(), 1);
        assert_eq!(
            line(&BrokerConfig::of(&CONTROLLER), &ready),
            "0.0.0.0:9093 cores=1 data=/d cluster=id roles=controller"
        );
    }
}
