//! Simulates the whole broker in one thread, with real Kafka requests: a cluster, or with every third seed a single server.
//! Each seed gives another run with power losses, `kill -9`, full and failing disks, network partitions and changing
//! numbers of cores. Oracles check that the answers are correct all the same.
//!
//! `CORELINE_SEEDS=1000 cargo sim-long` runs many seeds. `CORELINE_SEED=n cargo sim` replays one with a trace; add
//! `CORELINE_LOG=debug` for the broker's own log. `CORELINE_BIAS` is a list of these names, with commas:
//!
//! | name | effect |
//! | --- | --- |
//! | `none`, `recovery`, `disk` | the same kind of faults in all seeds |
//! | `cluster`, `replicas` | only clusters; only those with up to 3 replicas |
//! | `balancer`, `racks` | clusters with replicas, and with the balancer or with 2 or 3 racks |
//! | `jbod`, `bucket` | several disks; tiering and backups |
//! | `queue`, `mirrors`, `streams`, `trash`, `users`, `operator`, `cores` | that feature in every seed that can have it |
//! | `jobs` | every seed goes on for 1 minute after its last fault, to find stuck jobs |
//! | `kills`, or another name of `finale` | seeds end with that chain of faults |
//!
//! | file | content |
//! | --- | --- |
//! | `scenario`, `cluster` | the choices of a seed: servers, topics, clients, settings, faults |
//! | `features`, `bucket` | the optional features of a seed; the object store and its faults |
//! | `side_clients`, `side_topic` | starts the clients of those features; the topics that they have for themselves |
//! | `queue`, `second_cluster`, `acls`, `unclean_topic`, `unclean_transactions`, `deleted_keys`, `archive`, `trash` | those clients, each with its checks |
//! | `operator` | tasks of the manual, and mistakes in them |
//! | `excuses` | what a fault of a disk or a stall excuses, where and until when |
//! | `newest_metadata` | the newest metadata that any server has |
//! | `coverage` | how often pairs of features and rare events were reached |
//! | `stuck_jobs`, `usage` | check that background work finishes, and the lag of groups |
//! | `failover`, `lost_writes`, `small_cluster` | replication without seeds: a test for each step, and for rare ways to lose records |
//! | `short_replicas` | a replica comes back with less than it acknowledged: each defence alone |
//! | `overlapping_writes` | a leader sends records while it writes them, and may then lose them |
//! | `replaced_coordinator` | what a coordinator of transactions answers that does not know of its successor; how long calls wait for a silent broker |
//! | `stalls` | how soon writes resume while a node is stalled but not dead |
//! | `racks`, `rack_outages` | seeds with racks, and the check of `min.insync.racks`; the stall and the loss of a rack without seeds |
//! | `large_cluster` | many brokers, cores and partitions: a start of all nodes, and a failover |
//! | `replica_moves` | leaders and followers move between cores, also while brokers lose power |
//! | `topic_cores` | `coreline.max.cores` changes under faults, and is reached |
//! | `balancer` | repair, decommissioning and maintenance; an operator who gives the balancer random tasks |
//! | `share_groups`, `share_consumer` | share consumers that crash, stall and acknowledge late, while brokers fail and partitions move |
//! | `mirror`, `mirror_source` | a mirror between two clusters with faults in both, and from a source that misbehaves |
//! | `rights` | ACLs that change while clients work and servers fail |
//! | `audit_log` | audit events through outages, shutdowns and upgrades |
//! | `oracle`, `topics`, `epochs`, `cleanup` | checks answers about topics and records; pure |
//! | `group_oracle` | checks answers about consumer groups; pure |
//! | `transaction_oracle`, `cycles` | checks answers about transactions; pure |
//! | `broker`, `nemesis` | the machines of the servers, and the faults that happen to them |
//! | `finale`, `kills`, `cut_off`, `unreadable`, `handovers`, `retention`, `shrinking`, `lost_files`, `damaged_file`, `restore`, `older_controller`, `returned_disks`, `full_disks`, `erasure`, `bit_rot`, `unfinished_copy`, `moved_away` | chains of faults at the end of some seeds |
//! | `all_logs` | the records that some finales must bring back |
//! | `probe` | a client that finales use |
//! | `client`, `links` | a connection, and the way of a client through a cluster |
//! | `producer`, `consumer`, `groups`, `consumer_member`, `streams_member`, `admin`, `auditor`, `mover` | clients |
//! | `half_sent` | clients that never finish their requests |
//! | `replicas` | compares the logs of all replicas |
//! | `transactions`, `committed` | transactional producers, and consumers that read committed records |
//! | `records` | encodes and decodes batches without the broker's code |
//! | `world` | the state that all tasks of a run share |
//!
//! The header of each oracle and client lists the invariants that it checks. These hold for the run as a whole:
//!
//! - A broker exits by itself only if its disk has failed, or after an operator's mistake. It never writes to a file
//!   after a failed fsync.
//! - Producer ids are unique, each command takes effect once, and all nodes converge on the same metadata.
//! - A producer is fenced only by a successor or a timeout.
//! - The object store has all chunks of each backup that its head names.
//! - Every client finishes within 1 minute of the last fault. Every partition is then read from start to end.

mod acls;
mod admin;
mod all_logs;
mod archive;
mod audit_log;
mod auditor;
mod balancer;
mod bit_rot;
mod broker;
mod bucket;
mod cleanup;
mod client;
mod cluster;
mod cluster_defaults;
mod committed;
mod consumer;
mod consumer_member;
mod coverage;
mod cut_off;
mod cycles;
mod damaged_file;
mod deleted_keys;
mod disk_tests;
mod disks;
mod epochs;
mod erasure;
mod excuses;
mod failover;
mod features;
mod finale;
mod full_disks;
mod governance;
mod group_oracle;
mod groups;
mod half_sent;
mod handovers;
mod kills;
mod large_cluster;
mod leader_racks;
mod links;
mod long_links;
mod lost_files;
mod lost_writes;
mod mirror;
mod mirror_reversal;
mod mirror_source;
mod moved_away;
mod mover;
mod nemesis;
mod newest_metadata;
mod older_controller;
mod operator;
mod oracle;
mod overlapping_writes;
mod probe;
mod producer;
mod queue;
mod rack_outages;
mod racks;
mod records;
mod replaced_coordinator;
mod replica_moves;
mod replicas;
mod restore;
mod retention;
mod returned_disks;
mod rights;
mod run;
mod scenario;
mod second_cluster;
mod share_consumer;
mod share_groups;
mod short_replicas;
mod shrinking;
mod side_clients;
mod side_topic;
mod small_cluster;
mod stalls;
mod streams_member;
mod stuck_jobs;
mod topic_cores;
mod topics;
mod transaction_oracle;
mod transactions;
mod trash;
mod unclean_topic;
mod unclean_transactions;
mod unfinished_copy;
mod unreadable;
mod usage;
mod world;

use coreline_io::sim::{self, polled_node};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::FormatTime;
use world::{faults_so_far, server_name};

/// One in this many seeds runs twice, to check that both runs are the same.
const TWICE_ONE_IN: u64 = 50;
/// The number of seeds for a plain `cargo test`.
const SEEDS: u64 = 9;

fn seed(seed: u64, trace: bool) -> Result<run::Summary, String> {
    let run = || {
        let ended = catch_unwind(AssertUnwindSafe(|| run::run(seed, trace)));
        ended
            .map_err(|panic| format!("{}\nthe faults until then, by their time:\n  {}", text(&*panic), faults_so_far()))
    };
    let first = run()?;
    if seed.is_multiple_of(TWICE_ONE_IN) {
        let second = run()?;
        if first != second {
            return Err(format!("BROKEN: two runs of this seed differ: {first:?}, {second:?}"));
        }
    }
    Ok(first)
}

/// Begins the lines of the servers' logs as those of the trace, with the virtual time; and names the server.
struct Origin;

impl FormatTime for Origin {
    fn format_time(&self, line: &mut Writer<'_>) -> std::fmt::Result {
        let Some((server, at)) = polled_node() else { return Ok(()) };
        write!(line, "{:>12.6}  {}", at.nanos as f64 / 1e9, server_name(server))
    }
}

fn text(panic: &(dyn std::any::Any + Send)) -> String {
    let known = panic.downcast_ref::<String>().cloned();
    known.or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned())).unwrap_or_else(|| "a panic".to_owned())
}

#[test]
fn the_same_seed_gives_the_same_run() {
    let run = |number| seed(number, false).expect("passes");
    // When the nodes of the last two seeds stop, several group members wait for another shard, or several fetches for
    // records. Their answers must come in the same order each time.
    let repeat = |number, again| {
        let first = run(number);
        for _ in 0..again {
            assert_eq!(first, run(number), "seed {number}");
        }
        first
    };
    // This is the longest test, and begins among the last, so on one thread it would leave the other processors idle.
    let runs = std::thread::scope(|scope| {
        [(2, 1), (8, 1), (2000, 3), (970_916_000, 3)]
            .map(|(number, again)| scope.spawn(move || repeat(number, again)))
            .map(|thread| thread.join().expect("the runs of one seed are equal"))
    });
    assert_ne!(runs[0], runs[1]);
}

#[test]
fn seeds() {
    let chosen = sim::seeds(SEEDS);
    if std::env::var_os("CORELINE_SEED").is_some() {
        let one = chosen.start;
        let filter = std::env::var("CORELINE_LOG").unwrap_or_else(|_| "warn".to_owned());
        tracing_subscriber::fmt().with_timer(Origin).with_ansi(false).with_env_filter(filter).init();
        println!("{:#?}", run::scenario(one));
        println!("{:?}", run::run(one, true));
        return;
    }
    let seconds = std::env::var("CORELINE_SECONDS").ok().map(|text| text.parse().expect("CORELINE_SECONDS: a number"));
    let deadline = seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let next = AtomicU64::new(chosen.start);
    let failed: Mutex<Vec<(u64, String)>> = Mutex::default();
    let total = Mutex::new(run::Summary::default());
    let coverage = Mutex::new(coverage::Coverage::default());
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while deadline.is_none_or(|deadline| Instant::now() < deadline) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= chosen.end || failed.lock().expect("no panic inside").len() >= 5 {
                        return;
                    }
                    match seed(number, false) {
                        Ok(summary) => {
                            total.lock().expect("no panic inside").add(&summary);
                            coverage.lock().expect("no panic inside").add(summary.reached);
                        }
                        Err(message) => failed.lock().expect("no panic inside").push((number, message)),
                    }
                }
            });
        }
    });
    let coverage = coverage.into_inner().expect("no panic inside");
    println!("{}\n{coverage}", total.into_inner().expect("no panic inside"));
    let mut failed = failed.into_inner().expect("no panic inside");
    failed.sort();
    let bias = std::env::var("CORELINE_BIAS").map_or_else(|_| String::new(), |bias| format!("CORELINE_BIAS={bias} "));
    for (seed, message) in &failed {
        println!("\nseed {seed}: {message}\nreplay: {bias}CORELINE_SEED={seed} cargo sim");
    }
    assert!(failed.is_empty(), "{} of the seeds failed", failed.len());
    if bias.is_empty() && chosen.end.min(next.into_inner()) - chosen.start >= coverage::COMPLETE_FROM {
        assert_eq!(coverage.never_reached(), [], "no run has reached these");
    }
}
