//! The choices of one seed: the size of the broker, its settings, the topics, the clients, the faults. `cluster` has those
//! that only clusters need.

use crate::broker::DATA_DIR;
use crate::cleanup::Cleanup;
use crate::cluster::ClusterPlan;
use crate::disks::Sickness;
use crate::features::Features;
use crate::finale::Finale;
use crate::groups::GroupPlan;
use crate::operator::Task;
use crate::records::Codec;
use crate::topics::Intent;
use crate::transactions::LONG_MS;
use coreline_io::sim::SimRng;
use std::time::Duration;

/// Something that happens to the broker; in a cluster, to a random server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// A power loss or `kill -9`, and `again` further crashes of both kinds during the recovery. With `slow`, writes to the
    /// disk take longer meanwhile.
    Crash { power: bool, again: u32, slow: bool },
    /// A clean stop and start.
    Restart,
    /// A crash during a clean stop.
    CrashWhileStopping { power: bool },
    /// A network partition between the broker and the clients; in a cluster, also between servers.
    Partition { one_way: bool },
    /// Disk operations on all files, or on one kind of file, take longer.
    SlowDisk { files: &'static str },
    /// The disk is full.
    FullDisk,
    /// The disk has little free space, which changes several times: so different operations fail halfway.
    AlmostFullDisk,
    /// A sync or a write fails, for any file or for one kind of file.
    FailingDisk { write: bool, files: &'static str },
    /// All reads of one partition's files fail for a while.
    UnreadablePartition,
    /// All reads fail for a while, or a single one fails.
    FailingReads { all: bool },
    /// The wall clock jumps.
    ClockJump,
    /// All servers crash at the same moment.
    CrashOfAll { power: bool },
    /// All servers of a rack crash at the same moment.
    RackCrash,
    /// The servers of a rack reach only each other, and sometimes the clients.
    RackCutOff,
    /// The network between a server and the clients, another server, or all others is slow.
    SlowNetwork,
    /// A firewall silently forgets the idle connections of a server.
    ForgottenConnections,
    /// A process stands still, and its connections stay open.
    Pause,
    /// No write or sync of a server completes.
    HungDisk,
    /// Each sync of a server takes up to 2 s.
    VerySlowDisk,
    /// One core of a server stands still.
    StoppedCore,
    /// A server cannot create files, although its disk has free blocks.
    NoInodes,
    /// The clocks of a server are faster or slower than others.
    ClockSpeed,
    /// A server comes back with an empty disk: one that only votes on the metadata, or whose records others have.
    EmptyDisk,
    /// A server that was a cluster of its own gets others beside it.
    Grow,
    /// One of several disks, other than that of the metadata, is sick for a while.
    OneDisk(Sickness),
    /// An operator does a task of the manual, or makes a mistake and corrects it.
    Operator(Task),
}

impl Fault {
    /// Returns true if the fault may affect all files.
    pub(crate) fn is_of_whole_disk(self) -> bool {
        let fails = matches!(self, Self::FailingDisk { .. } | Self::FailingReads { .. } | Self::OneDisk(_));
        let is_absent = matches!(self, Self::Operator(Task::UnmountedDisk | Task::UnlistedDisk | Task::NewDisk));
        fails || is_absent || matches!(self, Self::FullDisk | Self::AlmostFullDisk | Self::NoInodes)
    }

    /// Returns true if a server, or a part of it, stands still for a while.
    pub(crate) fn is_stall(self) -> bool {
        matches!(self, Self::Pause | Self::HungDisk | Self::VerySlowDisk | Self::StoppedCore | Self::OneDisk(_))
    }
}

/// A topic that the clients create.
#[derive(Clone, Debug)]
pub(crate) struct TopicPlan {
    pub(crate) name: String,
    pub(crate) partitions: i32,
    /// The topic is created by a Metadata request instead of CreateTopics.
    pub(crate) auto: bool,
    pub(crate) configs: Vec<(&'static str, String)>,
    /// How many times the topic is created. It is deleted in between.
    pub(crate) lives: u32,
    /// The topic gets more partitions from time to time.
    pub(crate) grows: bool,
    pub(crate) cleanup: Cleanup,
    /// The topic's records are deleted from time to time (DeleteRecords).
    pub(crate) is_cut: bool,
    /// The longest time between such changes.
    pub(crate) change_ms_max: u64,
}

impl TopicPlan {
    /// Returns true if an administrator changes the topic during the run.
    pub(crate) fn changes(&self) -> bool {
        self.lives > 1 || self.grows || self.is_cut
    }

    pub(crate) fn intent(&self) -> Intent {
        // Auto-creation takes no settings.
        let log_append_time = !self.auto && self.configs.iter().any(|(_, value)| value == "LogAppendTime");
        // A topic that is created automatically has `num.partitions` partitions.
        let partitions_max = if self.auto { NUM_PARTITIONS_MAX } else { self.partitions } as usize;
        let cleanup = if self.auto { Cleanup::default() } else { self.cleanup };
        Intent { lives: self.lives, log_append_time, cleanup, partitions_max }
    }
}

/// How a producer behaves.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerPlan {
    pub(crate) idempotent: bool,
    /// The producer sends failed batches again until they succeed.
    pub(crate) retries: bool,
    pub(crate) acks: i16,
    pub(crate) in_flight_max: usize,
    pub(crate) records_max: u64,
    pub(crate) record_bytes_max: u64,
    pub(crate) pause_ms_max: u64,
    pub(crate) codec: Codec,
    /// If set, all batches of the producer have this size and one record.
    pub(crate) batch_bytes: Option<usize>,
    /// The producer closes its connection after one in this many requests; 0 for never.
    pub(crate) breaks_one_in: u64,
}

/// The kind of faults in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bias {
    /// All kinds.
    None,
    /// Several crashes in a row, each during the recovery from the last one, then a clean stop.
    Recovery,
    /// Full and failing disks.
    Disk,
}

/// Settings of retention and compaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CleanerPlan {
    pub(crate) backoff_ms: u64,
    pub(crate) retention_check_ms: u64,
    pub(crate) dedupe_buffer_bytes: u64,
    pub(crate) io_buffer_bytes: u64,
}

/// Transactional producers and their topic.
#[derive(Clone, Debug)]
pub(crate) struct TransactionPlan {
    pub(crate) producers: u32,
    pub(crate) configs: Vec<(&'static str, String)>,
    /// `transaction.timeout.ms`
    pub(crate) timeout_ms: i32,
    /// The longest pause between transactions.
    pub(crate) pause_ms_max: u64,
    /// If set, the broker writes markers a second time after this time.
    pub(crate) markers_again_us: Option<u64>,
}

/// See the [module](self).
#[derive(Clone, Debug)]
pub(crate) struct Scenario {
    pub(crate) shards: usize,
    pub(crate) journal_file_bytes: u64,
    pub(crate) unflushed_bytes: usize,
    pub(crate) cache_bytes: usize,
    pub(crate) flush_bytes: usize,
    /// If at least this many bytes of a partition wait, they go directly to its segment, not through the journal.
    pub(crate) direct_bytes_min: usize,
    /// The broker moves partitions to less busy cores.
    pub(crate) balances: bool,
    pub(crate) open_files: usize,
    pub(crate) cleaner: CleanerPlan,
    /// The broker acknowledges records after the write, without a sync. Then there are no power losses.
    pub(crate) written: bool,
    pub(crate) topics: Vec<TopicPlan>,
    pub(crate) producers: Vec<ProducerPlan>,
    /// Records have the times of events: old ones, which do not grow, or zero.
    pub(crate) has_event_times: bool,
    pub(crate) consumers: usize,
    /// Members of the consumer group; 0 for no group.
    pub(crate) group_members: usize,
    pub(crate) group_plan: GroupPlan,
    pub(crate) faults: Vec<(Duration, Fault)>,
    pub(crate) quiet_after: Duration,
    pub(crate) last_crash: bool,
    pub(crate) net_delay_us_max: u64,
    pub(crate) transactions: TransactionPlan,
    /// If set, a client moves partitions between cores, with pauses up to this time.
    pub(crate) moves_us_max: Option<u64>,
    /// The broker moves connections to the core that has their partitions.
    pub(crate) steering: bool,
    /// The number of clients that never finish their requests.
    pub(crate) half_sent: usize,
    /// `queued.max.request.bytes`, if it is not the default.
    pub(crate) request_bytes: Option<usize>,
    /// `coreline.commit.pause.max.us`.
    pub(crate) commit_pause_us: u64,
    /// The servers of a cluster; `None` for a single server that is a cluster of its own.
    pub(crate) cluster: Option<ClusterPlan>,
    /// What happens after the last fault, if there is more.
    pub(crate) finale: Option<Finale>,
    /// The value of `log.dirs` on every server.
    pub(crate) log_dirs: &'static [&'static str],
    /// The longest pause between two moves of replicas to other disks; `None` if there are none.
    pub(crate) disk_moves_us_max: Option<u64>,
    pub(crate) features: Features,
    /// After the last fault, the run goes on until a job that does not advance would be reported.
    pub(crate) outwaits_jobs: bool,
}

pub(crate) fn pick<T: Copy>(rng: &SimRng, of: &[T]) -> T {
    of[rng.index(of.len())]
}

impl Scenario {
    /// Creates a random scenario of a single server. Without a `bias` it chooses one itself.
    pub(crate) fn new(rng: &SimRng, bias: Option<Bias>) -> Self {
        let own = pick(rng, &[Bias::None, Bias::None, Bias::None, Bias::None, Bias::Recovery, Bias::Disk]);
        let bias = bias.unwrap_or(own);
        let written = rng.one_in(8);
        let journal_file_bytes = pick(rng, &[64 << 10, 64 << 10, 128 << 10, 256 << 10]);
        let unflushed_bytes = pick(rng, &[16 << 10, 64 << 10, 256 << 10]);
        Self {
            shards: pick(rng, &[1, 1, 2, 2, 3, 4]),
            journal_file_bytes,
            unflushed_bytes,
            cache_bytes: pick(rng, &[0, 8 << 10, 64 << 10, 1 << 20]),
            flush_bytes: pick(rng, &[4 << 10, 16 << 10, 64 << 10]),
            direct_bytes_min: pick(rng, &[usize::MAX, usize::MAX, usize::MAX, 6000, 1]),
            balances: rng.one_in(2),
            open_files: pick(rng, &[16, 16, 256]),
            cleaner: CleanerPlan {
                backoff_ms: pick(rng, &[0, 5, 20, 50]),
                retention_check_ms: pick(rng, &[3, 10, 50]),
                dedupe_buffer_bytes: pick(rng, &[60, 1000, 128 << 20]),
                io_buffer_bytes: pick(rng, &[64, 4000, 512 << 10]),
            },
            written,
            topics: (0..1 + rng.below(4)).map(|i| topic(rng, i)).collect(),
            producers: producers(rng),
            has_event_times: false,
            consumers: rng.below(3) as usize,
            group_members: pick(rng, &[0, 0, 1, 2, 3]),
            group_plan: pick(rng, &[GroupPlan::Classic, GroupPlan::Consumer, GroupPlan::Mixed]),
            faults: faults(rng, bias, written),
            quiet_after: Duration::from_millis(20 + rng.below(150)),
            last_crash: rng.one_in(2),
            net_delay_us_max: pick(rng, &[100, 300, 300, 5000]),
            transactions: transactions(rng),
            moves_us_max: pick(rng, &[None, Some(500), Some(5000), Some(50_000)]),
            steering: !rng.one_in(4),
            half_sent: pick(rng, &[0, 0, 1, 4]),
            request_bytes: pick(rng, &[None, Some(100_000), Some(10 << 20)]),
            commit_pause_us: pick(rng, &[0, 0, 1000]),
            cluster: None,
            finale: None,
            log_dirs: &[DATA_DIR],
            disk_moves_us_max: None,
            features: Features::default(),
            outwaits_jobs: false,
        }
    }
}

impl Scenario {
    pub(crate) fn has(&self, fault: Fault) -> bool {
        self.faults.iter().any(|(_, other)| *other == fault)
    }

    /// Returns true if a server loses its metadata. A controller may not have its vote again by the end of the faults.
    pub(crate) fn loses_metadata(&self) -> bool {
        [Fault::EmptyDisk, Fault::Operator(Task::Rejoin), Fault::Operator(Task::RestoredNode)]
            .iter()
            .any(|fault| self.has(*fault))
    }

    /// Adds a fault at a random place.
    pub(crate) fn add_fault(&mut self, rng: &SimRng, fault: Fault) {
        // A cluster that begins as one server grows with its first fault.
        let first = self.faults.iter().position(|(_, fault)| *fault == Fault::Grow).map_or(0, |at| at + 1);
        let at = first + rng.index(self.faults.len() - first + 1);
        self.faults.insert(at, (Duration::from_millis(rng.below(300)), fault));
    }

    /// Returns true if the broker moves partitions. It does not if a client does, because broker and client would undo
    /// each other's moves.
    pub(crate) fn balances(&self) -> bool {
        self.moves_us_max.is_none() && self.balances
    }
}

fn transactions(rng: &SimRng) -> TransactionPlan {
    let mut configs = Vec::new();
    if rng.one_in(2) {
        configs.push(("segment.ms", (5 + rng.below(200)).to_string()));
    }
    if rng.one_in(2) {
        configs.push(("index.interval.bytes", rng.below(1000).to_string()));
        configs.push(("segment.index.bytes", (8 * (1 + rng.below(20))).to_string()));
    }
    TransactionPlan {
        producers: pick(rng, &[0, 0, 1, 2, 3]),
        configs,
        timeout_ms: pick(rng, &[LONG_MS, LONG_MS, 30]),
        pause_ms_max: pick(rng, &[1, 5, 20]),
        markers_again_us: pick(rng, &[None, Some(100), Some(1000), Some(5000), Some(30_000)]),
    }
}

/// The greatest value of `num.partitions`.
pub(crate) const NUM_PARTITIONS_MAX: i32 = 3;

fn topic(rng: &SimRng, index: u64) -> TopicPlan {
    let mut configs = Vec::new();
    if rng.one_in(2) {
        configs.push(("segment.ms", (10 + rng.below(200)).to_string()));
    }
    match rng.below(6) {
        0 => configs.push(("index.interval.bytes", rng.below(2000).to_string())),
        // Full indexes also end a segment. So segments can be smaller than the least `segment.bytes`.
        1 | 2 => {
            configs.push(("index.interval.bytes", (500 + rng.below(4000)).to_string()));
            configs.push(("segment.index.bytes", (8 * (1 + rng.below(20))).to_string()));
        }
        _ => {}
    }
    if rng.one_in(6) {
        configs.push(("message.timestamp.type", "LogAppendTime".to_owned()));
    }
    let cleanup = cleanup(rng, &mut configs);
    TopicPlan {
        name: format!("topic-{index}"),
        partitions: 1 + rng.below(pick(rng, &[1, 3, 8])) as i32,
        auto: rng.one_in(5),
        configs,
        lives: pick(rng, &[1, 1, 1, 2, 4]),
        grows: rng.one_in(5),
        // DeleteRecords is not allowed if the cleanup policy is only `compact`.
        is_cut: rng.one_in(4) && (!cleanup.compacted || cleanup.moves_start()),
        cleanup,
        change_ms_max: pick(rng, &[30, 150, 400]),
    }
}

/// Chooses retention, compaction, both or neither, and settings that end segments soon.
fn cleanup(rng: &SimRng, configs: &mut Vec<(&'static str, String)>) -> Cleanup {
    let mut cleanup = Cleanup::default();
    let what = rng.below(10);
    if what < 5 {
        return cleanup;
    }
    if !configs.iter().any(|(key, _)| key.starts_with("segment.")) {
        configs.push(("segment.ms", (5 + rng.below(100)).to_string()));
    }
    configs.push(("file.delete.delay.ms", pick(rng, &[0, 1, 100, 60_000]).to_string()));
    if matches!(what, 5 | 6 | 9) {
        if rng.one_in(2) {
            let ms = rng.below(400) as i64;
            configs.push(("retention.ms", ms.to_string()));
            cleanup.retention_ms = Some(ms);
        } else {
            let bytes = rng.below(40_000);
            configs.push(("retention.bytes", bytes.to_string()));
            cleanup.retention_bytes = Some(bytes);
        }
    }
    if what >= 7 {
        cleanup.compacted = true;
        let policy = if what == 9 { "compact,delete" } else { "compact" };
        configs.push(("cleanup.policy", policy.to_owned()));
        configs.push(("min.cleanable.dirty.ratio", pick(rng, &["0", "0.2", "0.5"]).to_owned()));
        configs.push(("delete.retention.ms", rng.below(300).to_string()));
        if rng.one_in(4) {
            configs.push(("min.compaction.lag.ms", rng.below(100).to_string()));
        }
    }
    cleanup
}

fn producers(rng: &SimRng) -> Vec<ProducerPlan> {
    // Sometimes all batches have the same size and fill blocks. Then old data behind a torn batch may look valid.
    let batch_bytes = pick(rng, &[None, None, None, Some(4096), Some(2048)]);
    (0..1 + rng.below(4)).map(|_| ProducerPlan { batch_bytes, ..producer(rng) }).collect()
}

fn producer(rng: &SimRng) -> ProducerPlan {
    let idempotent = !rng.one_in(3);
    ProducerPlan {
        idempotent,
        retries: idempotent || rng.one_in(2),
        acks: if idempotent { -1 } else { pick(rng, &[-1, 1, 1, 0]) },
        in_flight_max: pick(rng, &[1, 2, 5, 5]),
        records_max: pick(rng, &[1, 4, 20]),
        record_bytes_max: pick(rng, &[10, 200, 2000, 8000]),
        pause_ms_max: pick(rng, &[2, 10, 30]),
        batch_bytes: None,
        codec: pick(rng, &[Codec::None, Codec::None, Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd]),
        breaks_one_in: pick(rng, &[0, 20, 100]),
    }
}

pub(crate) fn faults(rng: &SimRng, bias: Bias, written: bool) -> Vec<(Duration, Fault)> {
    match bias {
        Bias::None => (0..rng.below(6)).map(|_| fault(rng, written)).collect(),
        Bias::Recovery => (0..2 + rng.below(4)).flat_map(|_| interrupted_recovery(rng, written)).collect(),
        Bias::Disk => (0..2 + rng.below(4)).map(|_| disk_fault(rng, written)).collect(),
    }
}

/// Parts of paths that select the files of a fault: all, the journal, segments, indexes, producer snapshots, files of the
/// log cleaner, metadata.
const FILES: [&str; 9] = ["", "", "", "/journal/", ".log", "index", ".snapshot", "clean", "cluster_metadata"];

/// Crashes during recovery, then often a clean restart, sometimes at once.
fn interrupted_recovery(rng: &SimRng, written: bool) -> Vec<(Duration, Fault)> {
    let power = !written && rng.one_in(2);
    let crashes = Fault::Crash { power, again: 1 + rng.below(4) as u32, slow: rng.one_in(2) };
    let soon = Duration::from_micros(pick(rng, &[0, 300, 3000, 30_000]));
    let mut faults = vec![(Duration::from_millis(rng.below(100)), crashes)];
    if !rng.one_in(4) {
        faults.push((soon, Fault::Restart));
    }
    faults
}

fn disk_fault(rng: &SimRng, written: bool) -> (Duration, Fault) {
    let fault = match rng.below(11) {
        0 | 1 => Fault::FullDisk,
        2 | 3 => Fault::AlmostFullDisk,
        4 | 5 => Fault::FailingDisk { write: rng.one_in(2), files: pick(rng, &FILES) },
        6 => Fault::FailingReads { all: rng.one_in(2) },
        7 => Fault::SlowDisk { files: pick(rng, &FILES) },
        8 => Fault::UnreadablePartition,
        9 => Fault::Crash { power: !written, again: 0, slow: false },
        _ => Fault::Restart,
    };
    (Duration::from_millis(rng.below(100)), fault)
}

pub(crate) fn fault(rng: &SimRng, written: bool) -> (Duration, Fault) {
    let power = !written && !rng.one_in(3);
    let fault = match rng.below(18) {
        17 => Fault::UnreadablePartition,
        16 => Fault::FailingReads { all: rng.one_in(2) },
        0..=4 => Fault::Crash { power, again: rng.below(3) as u32 * rng.below(2) as u32, slow: rng.one_in(4) },
        5 | 6 => Fault::Restart,
        7 => Fault::CrashWhileStopping { power },
        8 | 9 => Fault::Partition { one_way: rng.one_in(3) },
        10 => Fault::SlowDisk { files: pick(rng, &FILES) },
        11 => Fault::FullDisk,
        12 => Fault::AlmostFullDisk,
        13 | 14 => Fault::FailingDisk { write: rng.one_in(3), files: pick(rng, &FILES) },
        _ => Fault::ClockJump,
    };
    (Duration::from_millis(5 + rng.below(200)), fault)
}
