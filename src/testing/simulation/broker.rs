//! The machines of the servers: each starts, stops and watches the real server on simulated shards.

use crate::bucket;
use crate::cluster::{Beginning, later_directory};
use crate::excuses::may_lack_space;
use crate::features::Omissions;
use crate::scenario::{NUM_PARTITIONS_MAX, Scenario};
use crate::topics::ServerNumber;
use crate::world::{PORT, World, fail, server_name};
use coreline_broker::server::{Node, ServerError, run_shard};
use coreline_cluster::controller::core_balancing::BalanceRules;
use coreline_cluster::controller::format::NewFile;
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_config::BrokerConfig;
use coreline_io::Monotonic;
use coreline_io::sim::{CrashKind, NodeExit, SimNode, SimRng, exit_node};
use coreline_node::cores::connection_steering::SteeringRules;
use coreline_node::cores::messages::BrokerMesh;
use coreline_node::disks::{Disks, Trouble};
use coreline_node::exit_codes::ExitReason;
use coreline_shards::ShutdownHandle;
use coreline_shards::sim::{SimShardError, start};
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// The directory with the metadata.
pub(crate) const DATA_DIR: &str = "/data/coreline";
/// Files in the ring of a shard's journal.
const JOURNAL_FILES: usize = 4;
/// The longest start, in virtual time. Disk operations take tens of microseconds.
const START_MAX: Duration = Duration::from_secs(20);
/// The longest time until all servers of a cluster serve. A server may wait 30 s for an answer that another has lost.
const CLUSTER_START_MAX: Duration = Duration::from_secs(60);
/// How long an attempt is repeated before it counts as failed.
const PATIENCE: Duration = Duration::from_secs(60);
/// The longest clean stop, in virtual time.
const STOP_MAX: Duration = Duration::from_secs(20);
/// The time of a start that waits for something else.
const NEVER: Monotonic = Monotonic { nanos: u64::MAX };

type Ended = Rc<RefCell<Option<Result<(), SimShardError<ServerError>>>>>;

/// What a startup must not find changed, or it needs disk space.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Setup {
    shards: usize,
    is_alone: bool,
    has_other_disks: bool,
    /// How many times files of any server were taken away.
    removals: usize,
}

/// A process of the broker.
struct Process {
    config: Arc<BrokerConfig>,
    shutdown: ShutdownHandle,
    ready: Arc<AtomicBool>,
    disks: Arc<OnceLock<Arc<Disks>>>,
    /// It has started during a fault of a disk. It tells what it has found only once it has the metadata, which may be much later.
    may_lack_a_disk: bool,
    /// The result of the shards' main functions, once they have returned.
    ended: Ended,
}

/// The machine of a server.
pub(crate) struct Host {
    world: Rc<World>,
    pub(crate) server: ServerNumber,
    process: Option<Process>,
    /// Reasons for which the current faults may end the process.
    pub(crate) may_exit_with: Vec<ExitReason>,
    /// Further reasons for which they may end a process that is still starting.
    pub(crate) may_not_start: Vec<ExitReason>,
    /// Another program fills the disks, and takes the space that the server frees.
    pub(crate) is_being_filled: bool,
    /// The setup of the last process, and whether that has come to serve.
    last_start: Option<(Setup, Arc<AtomicBool>)>,
    /// The last process has 1 disk, and the setup of its predecessor, which has served.
    is_plain_restart: bool,
    pub(crate) shards: usize,
    pub(crate) log_dirs: Vec<&'static str>,
    /// A process with an offline disk goes on. Otherwise it is restarted, as an operator would do after a repair.
    pub(crate) keeps_offline_disks: bool,
    /// The operator has left one of the machine's disks out of `log_dirs`.
    pub(crate) has_unlisted_disk: bool,
    /// [`Hosts::pass`] does not start a process before this time.
    starts_at: Monotonic,
    /// The settings name no other server, although there may be some.
    is_alone: bool,
    /// What somebody has added to the settings.
    added: Vec<(&'static str, String)>,
    pub(crate) omissions: Omissions,
    /// Changes what no setting can.
    pub(crate) tune: fn(&mut BrokerConfig),
}

fn config(scenario: &Scenario, host: &Host) -> BrokerConfig {
    let Host { server, shards, .. } = *host;
    let settings = match &scenario.cluster {
        Some(cluster) if !host.is_alone => cluster.settings(server),
        _ => vec![("listeners", format!("PLAINTEXT://10.0.0.1:{PORT}"))],
    };
    let few = [("offsets.topic.num.partitions", "3".to_owned()), ("group.initial.rebalance.delay.ms", "0".to_owned())];
    let durability = if scenario.written { "written" } else { "durable" };
    let few = few.into_iter().chain([
        ("transaction.state.log.num.partitions", "3".to_owned()),
        ("group.streams.initial.rebalance.delay.ms", "0".to_owned()),
        ("group.streams.assignment.interval.ms", "0".to_owned()),
        // The topics take it from the settings, not from the field of `BrokerConfig`.
        ("coreline.durability", durability.to_owned()),
        ("coreline.commit.pause.max.us", scenario.commit_pause_us.to_string()),
    ]);
    let cleaner = &scenario.cleaner;
    let cleaner = [
        ("log.dirs", host.log_dirs.join(",")),
        ("metadata.log.dir", DATA_DIR.to_owned()),
        ("log.cleaner.backoff.ms", cleaner.backoff_ms.to_string()),
        ("log.cleaner.dedupe.buffer.size", cleaner.dedupe_buffer_bytes.to_string()),
        ("log.cleaner.io.buffer.size", cleaner.io_buffer_bytes.to_string()),
    ];
    let settings = settings
        .into_iter()
        .chain(few)
        .chain(cleaner)
        .chain(scenario.features.settings(server, host.omissions))
        .chain(host.added.iter().cloned());
    let mut config = BrokerConfig::from_settings(settings.map(|(key, value)| (key.to_owned(), value)))
        .unwrap_or_else(|errors| fail(format!("the settings of {} are refused: {errors:?}", server_name(server))));
    // Smaller than the settings allow, so that the journal wraps around and the caches overflow within a second.
    config.journal_bytes = scenario.journal_file_bytes * JOURNAL_FILES as u64;
    config.unflushed_bytes = scenario.unflushed_bytes;
    config.cache_bytes = scenario.cache_bytes;
    config.cache_bytes_grown = 4 * scenario.cache_bytes;
    config.queued_request_bytes = scenario.request_bytes;
    config.open_files = scenario.open_files;
    config.retention_check_interval = Duration::from_millis(scenario.cleaner.retention_check_ms);
    config.num_partitions = 1 + shards as i32 % NUM_PARTITIONS_MAX;
    (host.tune)(&mut config);
    config
}

impl Host {
    fn new(world: &Rc<World>, server: ServerNumber) -> Self {
        let shards = world.scenario.cluster.as_ref().map_or(world.scenario.shards, |c| c.servers[server].shards);
        let (may_exit_with, may_not_start, starts_at) = (Vec::new(), Vec::new(), Monotonic::default());
        let (world, process, is_alone, added) = (world.clone(), None, false, Vec::new());
        let (log_dirs, keeps_offline_disks) = (world.scenario.log_dirs.to_vec(), false);
        Self {
            world,
            server,
            process,
            may_exit_with,
            may_not_start,
            is_being_filled: false,
            last_start: None,
            is_plain_restart: false,
            shards,
            log_dirs,
            keeps_offline_disks,
            has_unlisted_disk: false,
            starts_at,
            is_alone,
            added,
            omissions: Omissions::default(),
            tune: |_| (),
        }
    }

    pub(crate) fn node(&self) -> &SimNode {
        &self.world.servers[self.server].machine
    }

    pub(crate) fn name(&self) -> String {
        server_name(self.server)
    }

    /// Starts a process; the machine must be up.
    pub(crate) fn start(&mut self) {
        let scenario = self.world.scenario.clone();
        let processes = &self.world.servers[self.server].processes;
        processes.set(processes.get() + 1);
        self.world.excuses.borrow_mut().process_starts(self.server, || self.node().files());
        let has_other_disks = self.has_unlisted_disk || self.other_dirs().next().is_some();
        self.world.servers[self.server].has_other_disks.set(has_other_disks);
        self.world.trace(|| format!("{} starts with {} shards", self.name(), self.shards));
        self.world.trace(|| format!("files of {}: {:?}", self.name(), self.node().files()));
        let ready = Arc::new(AtomicBool::new(false));
        let removals = self.world.files_removed.borrow().len();
        let setup = Setup { shards: self.shards, is_alone: self.is_alone, has_other_disks, removals };
        let before = self.last_start.replace((setup, ready.clone()));
        self.is_plain_restart = !has_other_disks
            && before.is_some_and(|(was, has_served)| was == setup && has_served.load(Ordering::Relaxed));
        let is_ready = ready.clone();
        let (journal, flush_bytes) = (scenario.journal_file_bytes as usize, scenario.flush_bytes);
        let direct_bytes_min = scenario.direct_bytes_min;
        let markers_again = scenario.transactions.markers_again_us.map(Duration::from_micros);
        let config = Arc::new(config(&scenario, self));
        let mut node = Node::new(
            config.clone(),
            Arc::new(|reason: ExitReason, message: &str| exit_node(i32::from(reason.code()), message)),
            Arc::new(move |_| is_ready.store(true, Ordering::Relaxed)),
        );
        node.tune_store = Some(Arc::new(move |options| {
            // A frame can be twice as large as the limit of a group, because the last partition may exceed it.
            options.group_bytes_max = journal / 4 - 8192;
            // Fill each file in several steps, so that frames are written in between.
            options.journal_fill_bytes = journal as u64 / 16;
            options.direct_bytes_min = direct_bytes_min.min(journal / 4 - 4096);
            // Direct writes often wait for their turn, and take only some of the waiting batches.
            options.window_bytes_max = flush_bytes;
            options.flush_bytes = flush_bytes;
            // Flushes often wait for a group commit.
            options.flush_pace_bytes = flush_bytes / 4;
            options.reserve_bytes = 16 << 10;
            options.pack_above_partitions = 0;
            options.markers_again = markers_again;
        }));
        // Move connections quickly, because runs are short.
        let (stay_min, stay_max) = (Duration::from_millis(1), Duration::from_millis(50));
        let load_period = Duration::from_millis(100);
        let quick =
            SteeringRules { requests_min: 4, window: 16, stay_min, stay_max, load_period, ..SteeringRules::default() };
        node.steering = scenario.steering.then_some(quick);
        // Move partitions even if they are hardly busy.
        let interval = Duration::from_millis(if self.world.is_cluster() { 100 } else { 10 });
        let (stay, busy) = (Duration::from_millis(50), Duration::ZERO);
        node.balance = scenario.balances().then_some(BalanceRules { interval, stay, busy });
        let has_store = scenario.features.has_object_store() && !self.omissions.store_url;
        node.object_store = has_store.then(|| bucket::of_server(&self.world, self.server, self.omissions.store_mount));
        // Only the checks of random runs, which have topics of their own, and of the trash need it.
        let is_watched = !scenario.topics.is_empty() || scenario.features.trash;
        node.on_metadata = is_watched.then(|| self.world.metadata.hook());
        let disks = node.disks.clone();
        let shards = start::<BrokerMesh, _, _, _>(self.node(), self.shards, move |ctx| run_shard(ctx, node.clone()));
        let shutdown = shards.shutdown.clone();
        let ended: Ended = Rc::default();
        let end = ended.clone();
        drop(self.world.handle.spawn("process-watch", async move {
            let result = shards.join().await;
            end.replace(Some(result));
        }));
        self.process = Some(Process { config, shutdown, ready, disks, may_lack_a_disk: false, ended });
    }

    /// Adds a setting to the server's file. A process that runs reads the file again, as SIGHUP has it do.
    pub(crate) fn set(&mut self, key: &'static str, value: &str) {
        self.added.push((key, value.to_owned()));
        if let Some(process) = &self.process {
            let reloaded = process.config.reload(&config(&self.world.scenario, self));
            self.world.trace(|| format!("{} reads its file again: {reloaded:?}", self.name()));
        }
    }

    /// Ends the process with a power loss or with `kill -9`. The machine is up again after `down`.
    pub(crate) async fn crash(&mut self, power: bool, down: Duration) {
        self.end_by(power);
        self.world.handle.sleep(down).await;
        self.node().restart();
    }

    /// Ends the process with a power loss or with `kill -9`. The next one starts after `down`, while others go on.
    pub(crate) fn crash_for(&mut self, power: bool, down: Duration) {
        self.end_by(power);
        self.node().restart();
        self.start_after(down);
    }

    /// Keeps the server down once its process has ended, until [`Self::start_after`].
    pub(crate) fn stay_down(&mut self) {
        self.starts_at = NEVER;
    }

    /// Has [`Hosts::pass`] start a process after this time.
    pub(crate) fn start_after(&mut self, time: Duration) {
        self.starts_at = self.world.handle.now().plus(time);
    }

    fn end_by(&mut self, power: bool) {
        self.world.trace(|| format!("{}: {}", self.name(), if power { "power loss" } else { "kill -9" }));
        self.end(if power { CrashKind::PowerLoss } else { CrashKind::Kill });
    }

    fn end(&mut self, how: CrashKind) {
        self.process = None;
        self.node().crash_by(how);
    }

    pub(crate) fn is_running(&self) -> bool {
        self.process.is_some()
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.process.as_ref().is_some_and(|p| p.ready.load(Ordering::Relaxed))
    }

    /// Asks the process to stop, without waiting.
    pub(crate) fn ask_to_stop(&self) {
        self.world.trace(|| format!("{} is asked to stop", self.name()));
        if let Some(process) = &self.process {
            process.shutdown.request();
        }
    }

    /// Stops the process cleanly. The machine stays up.
    pub(crate) async fn stop(&mut self) {
        self.ask_to_stop();
        let begun = self.world.handle.now();
        while self.process.is_some() {
            self.world.handle.sleep(Duration::from_millis(1)).await;
            self.check_exit();
            if self.world.handle.now().since(begun) > STOP_MAX {
                fail(format!("{} has not stopped after {STOP_MAX:?}", self.name()));
            }
        }
    }

    /// Checks whether the process has ended by itself, and fails the run if it must not. Afterwards the machine is up again.
    pub(crate) fn check_exit(&mut self) {
        if let Some(NodeExit { code, message }) = self.node().exited() {
            self.exited(code, &message);
            self.process = None;
            self.node().restart();
            return;
        }
        self.check_disks();
        let ended = self.process.as_ref().and_then(|p| p.ended.take());
        let Some(result) = ended else { return };
        if let Err(error) = &result {
            self.exited(i32::from(error.error.reason.code()), &error.to_string());
        } else {
            self.world.trace(|| format!("{} has stopped", self.name()));
        }
        self.end(CrashKind::Kill);
        self.node().restart();
    }

    /// Returns what is wrong with the first configured disk that is offline.
    pub(crate) fn offline_disk(&self) -> Option<String> {
        let dirs = &self.process.as_ref()?.disks.get()?.dirs;
        dirs.iter().find(|dir| dir.is_configured() && !dir.is_online()).map(|dir| dir.describe(Trouble::Offline))
    }

    /// Fails the run if a disk is offline although no fault may end the process.
    fn check_disks(&mut self) {
        let has_fault = !self.may_exit_with.is_empty() || !self.may_not_start.is_empty() || self.is_being_filled;
        let has_all = self.is_ready() && self.offline_disk().is_none();
        if let Some(process) = &mut self.process {
            process.may_lack_a_disk =
                !has_all && (process.may_lack_a_disk || has_fault && process.disks.get().is_none());
        }
        let Some(process) = self.process.as_ref().filter(|_| !self.keeps_offline_disks) else { return };
        if let Some(why) = self.offline_disk().filter(|_| !process.shutdown.is_requested()) {
            if !has_fault && !process.may_lack_a_disk {
                fail(format!("{}: {why}", self.name()));
            }
            self.ask_to_stop();
        }
    }

    fn exited(&self, code: i32, message: &str) {
        self.world.trace(|| format!("{} exits with {code}: {message}", self.name()));
        let more = if self.is_ready() { &[][..] } else { &self.may_not_start };
        let lacks_space =
            self.is_being_filled && !self.is_ready() && may_lack_space(code, message, self.is_plain_restart);
        if !self.may_exit_with.iter().chain(more).any(|r| i32::from(r.code()) == code)
            && !lacks_space
            && !self.removes_second_copy(message)
        {
            fail(format!("{} exited with code {code}: {message}", self.name()));
        }
    }

    /// Returns a copy of the files below a directory, with their whole paths.
    pub(crate) fn copy_files(&self, dir: &str) -> Vec<(PathBuf, Vec<u8>)> {
        let paths = self.node().files().into_iter().map(|(path, _)| path).filter(|path| path.starts_with(dir));
        paths
            .filter_map(|path| Some((self.node().file_contents(&path)?, path)))
            .map(|(bytes, path)| (path, bytes))
            .collect()
    }

    /// Returns true if a partition has a directory on two disks.
    pub(crate) fn has_two_copies(&self) -> bool {
        let (files, mut names) = (self.node().files(), BTreeSet::new());
        let markers = files.iter().filter(|(path, _)| path.ends_with("partition.metadata"));
        let mut in_log_dirs = markers.flat_map(|(path, _)| self.log_dirs.iter().flat_map(|dir| path.strip_prefix(dir)));
        in_log_dirs.any(|name| !names.insert(name))
    }

    /// At the end of a move, a partition has a directory on two disks. A node that loses its metadata directory then refuses to start,
    /// and the operator moves one of them away. Returns true for such a message.
    fn removes_second_copy(&self, message: &str) -> bool {
        let has_lost_files = self.world.files_removed.borrow().contains(&self.server);
        let Some((before, after)) = message.split_once(" is in both ").filter(|_| has_lost_files) else { return false };
        let found = after.split(' ').next().zip(before.rsplit(' ').next());
        found.is_some_and(|(dir, name)| self.node().remove_path(Path::new(dir).join(name)))
    }

    /// Returns the bytes on the fullest disk. All disks have the same capacity.
    pub(crate) fn used_bytes(&self) -> u64 {
        let files = self.node().files();
        let on = |dir: &str| files.iter().filter(|(path, _)| path.starts_with(dir)).map(|(_, len)| *len).sum();
        self.other_dirs().map(on).fold(on(DATA_DIR), u64::max)
    }

    /// Takes a directory away, with all its files.
    pub(crate) fn remove_directory(&self, dir: &str) {
        self.world.files_removed.borrow_mut().push(self.server);
        self.node().remove_path(dir);
    }

    /// Puts these files in the place of one directory.
    pub(crate) fn replace_mount(&self, dir: &str, files: &[(PathBuf, Vec<u8>)]) {
        self.remove_directory(dir);
        files.iter().for_each(|(path, contents)| self.node().put_file(path, contents));
    }

    /// Removes all files of the server, and puts these in their place. No process may run.
    pub(crate) fn replace_files(&self, files: &[(PathBuf, Vec<u8>)]) {
        assert!(self.process.is_none(), "a running server has its directories locked");
        self.other_dirs().chain([DATA_DIR]).for_each(|dir| self.remove_directory(dir));
        files.iter().for_each(|(path, contents)| self.node().put_file(path, contents));
    }

    /// Returns a copy of the data directory.
    pub(crate) fn copy_directory(&self) -> Vec<NewFile> {
        let copy = |(path, _): (PathBuf, u64)| {
            let name = path.strip_prefix(DATA_DIR).ok()?.to_str()?.to_owned();
            Some((name, self.node().file_contents(&path)?.into()))
        };
        self.node().files().into_iter().filter_map(copy).collect()
    }

    /// Replaces the data directory by a newly formatted one, or by a copy, and all other disks by new ones. No process may run.
    pub(crate) fn replace_directory(&self, files: Vec<NewFile>) {
        // Without it, no disk can be formatted for this server, and the server does not start.
        let has_owner =
            files.iter().any(|(name, file)| name == "meta.properties" && MetaProperties::parse(file).is_ok());
        self.replace_metadata(files);
        self.other_dirs().filter(|_| has_owner).for_each(|dir| self.replace_disk(dir));
    }

    /// Returns the log directories apart from that of the metadata.
    pub(crate) fn other_dirs(&self) -> impl Iterator<Item = &'static str> {
        self.log_dirs.iter().copied().filter(|dir| *dir != DATA_DIR)
    }

    /// Mounts an empty disk, and does what `coreline storage add-disk` does.
    pub(crate) fn replace_disk(&self, dir: &str) {
        let (owner, rng) = (self.properties(), self.world.rng());
        let id = new_id(|| std::array::from_fn(|_| rng.below(256) as u8));
        let file = MetaProperties::of_log_dir(owner.node_id, &owner.cluster_id, id).encode();
        self.remove_directory(dir);
        self.node().put_file(Path::new(dir).join("meta.properties"), file.as_bytes());
    }

    /// Replaces only the directory with the metadata.
    pub(crate) fn replace_metadata(&self, files: Vec<NewFile>) {
        assert!(self.process.is_none(), "a running server has its directory locked");
        self.remove_directory(DATA_DIR);
        for (path, contents) in files {
            self.node().put_file(Path::new(DATA_DIR).join(path), &contents);
        }
    }

    /// Returns the id of the cluster to which the data directory belongs.
    pub(crate) fn cluster_id(&self) -> String {
        self.properties().cluster_id
    }

    pub(crate) fn properties(&self) -> MetaProperties {
        let file = self.node().file_contents(Path::new(DATA_DIR).join("meta.properties"));
        let properties = file.map(|file| MetaProperties::parse(&file));
        match properties {
            Some(Ok(properties)) => properties,
            other => fail(format!("{}: meta.properties: {other:?}", self.name())),
        }
    }

    /// Removes the directory of a partition, as a damaged file system may do. No process may run.
    pub(crate) fn lose_partition(&self, directory: &str) {
        assert!(self.process.is_none(), "a running server has its directory locked");
        let is_removed = self.log_dirs.iter().any(|dir| self.node().remove_path(Path::new(dir).join(directory)));
        assert!(is_removed, "{} has no {directory}", self.name());
    }

    /// Removes what the server has noted of its partitions' files, so that the next start looks at them. No process may
    /// run.
    pub(crate) fn forget_states(&self) {
        assert!(self.process.is_none(), "a running server writes them");
        for (path, _) in self.node().files().into_iter().filter(|(path, _)| path.ends_with("states")) {
            self.node().remove_path(path);
        }
    }

    /// Comes back with an empty disk, formatted for the same cluster. Of several disks, it loses all or any one.
    pub(crate) fn lose_disk(&mut self, rng: &SimRng, down: Duration) {
        let cluster_id = self.cluster_id();
        self.crash_for(false, down);
        let others: Vec<&str> = self.other_dirs().collect();
        let lost = if others.is_empty() { 0 } else { rng.index(others.len() + 2) };
        self.world.trace(|| format!("{} loses number {lost} of: all disks, the metadata, {others:?}", self.name()));
        match lost {
            0 => self.replace_directory(later_directory(self.server, &cluster_id, rng)),
            1 => self.replace_metadata(later_directory(self.server, &cluster_id, rng)),
            other => self.replace_disk(others[other - 2]),
        }
    }
}

/// The machines of all servers.
pub(crate) struct Hosts {
    world: Rc<World>,
    pub(crate) all: Vec<Host>,
}

impl Hosts {
    /// Creates the machines. In a cluster their directories are formatted.
    pub(crate) fn new(world: &Rc<World>) -> Self {
        let mut all: Vec<Host> = (0..world.servers.len()).map(|server| Host::new(world, server)).collect();
        if let Some(cluster) = &world.scenario.cluster {
            for host in &mut all {
                if cluster.beginning == Beginning::Grown {
                    host.is_alone = host.server == 0;
                    host.starts_at = if host.is_alone { host.starts_at } else { NEVER };
                } else {
                    host.replace_directory(cluster.first_directory(host.server));
                }
            }
        }
        Self { world: world.clone(), all }
    }

    /// Starts the only server, or those of a cluster one after another in any order.
    pub(crate) fn start(&mut self, rng: &SimRng) {
        if !self.world.is_cluster() {
            return self.all[0].start();
        }
        for host in self.all.iter_mut().filter(|host| host.starts_at != NEVER) {
            host.start_after(Duration::from_micros(rng.below(500_000)));
        }
    }

    /// Gives a server that is a cluster of its own the settings of a larger cluster, and starts the others.
    pub(crate) async fn grow(&mut self, rng: &SimRng) {
        self.wait_for(|host| host.is_alone).await;
        let (first, others) = self.all.split_first_mut().expect("there is a server");
        first.stop().await;
        let cluster_id = first.cluster_id();
        first.is_alone = false;
        first.start_after(Duration::from_micros(rng.below(500_000)));
        for host in others {
            host.replace_directory(later_directory(host.server, &cluster_id, rng));
            host.start_after(Duration::from_micros(rng.below(2_000_000)));
        }
    }

    /// Lets `time` pass. Restarts every server that has ended by itself.
    pub(crate) async fn pass(&mut self, time: Duration) {
        let until = self.world.handle.now().plus(time);
        while self.world.handle.now() < until {
            self.world.note_removed_replicas();
            self.world.end_lags();
            for host in &mut self.all {
                host.check_exit();
                if host.process.is_none() && self.world.handle.now() >= host.starts_at {
                    host.start();
                }
            }
            let left = until.since(self.world.handle.now());
            self.world.handle.sleep(left.min(Duration::from_millis(3))).await;
        }
    }

    /// Repeats an attempt until it succeeds, and fails the run if it never does. Servers that have ended start again
    /// meanwhile.
    pub(crate) async fn until<T>(&mut self, what: &str, mut attempt: impl AsyncFnMut() -> Result<T, String>) -> T {
        let begun = self.world.handle.now();
        loop {
            let why = match attempt().await {
                Ok(done) => return done,
                Err(why) => why,
            };
            if self.world.handle.now().since(begun) > PATIENCE {
                fail(format!("{what}: not within {PATIENCE:?}: {why}"));
            }
            self.pass(Duration::from_millis(20)).await;
        }
    }

    /// Waits until all servers serve requests.
    pub(crate) async fn wait_until_ready(&mut self) {
        self.wait_for(|_| true).await;
    }

    /// Waits until the servers that are `wanted` serve requests.
    pub(crate) async fn wait_for(&mut self, wanted: impl Fn(&Host) -> bool) {
        let begun = self.world.handle.now();
        let start_max = if self.world.is_cluster() { CLUSTER_START_MAX } else { START_MAX };
        loop {
            let late: Vec<String> =
                self.all.iter().filter(|host| wanted(host) && !host.is_ready()).map(Host::name).collect();
            if late.is_empty() {
                return self.world.trace(|| "all servers serve".to_owned());
            }
            self.pass(Duration::from_millis(1)).await;
            if self.world.handle.now().since(begun) > start_max {
                fail(format!("not serving after {start_max:?}: {}", late.join(", ")));
            }
        }
    }

    /// Stops all servers, one after another, or has them all crash at the same moment. Then starts them again.
    pub(crate) async fn restart_all(&mut self, crash: Option<bool>) {
        match crash {
            Some(power) => {
                self.all.iter_mut().for_each(|host| host.end_by(power));
                self.world.handle.sleep(Duration::from_millis(1)).await;
                self.all.iter().for_each(|host| host.node().restart());
            }
            None => {
                for host in &mut self.all {
                    host.stop().await;
                }
            }
        }
        self.all.iter_mut().for_each(Host::start);
    }
}
