//! Causes the faults of a scenario, one after another. In a cluster, each happens to a random server, and what affects the
//! network, a process or a clock may last until the next fault is over.
//!
//! Any run can have power loss and `kill -9`, also during recovery; full, slow and failing disks; network partitions;
//! and clock jumps. A power loss keeps an arbitrary subset of the 512-byte sectors that no fsync has covered. A write
//! to a full disk leaves an arbitrary part of its data behind. The object store, for one node or for all, is down, is
//! slow, loses responses, or applies writes late.
//!
//! Clusters also have these faults:
//!
//! - All nodes crash at once.
//! - Links between nodes or to clients are cut, work in one direction only, or are slow. Idle connections die silently.
//! - A process is paused, or one core stops.
//! - A disk hangs, is very slow, or runs out of inodes.
//! - Clocks run fast or slow.
//! - A node restarts with an empty disk: a controller, or a broker whose records are replicated elsewhere.

use crate::broker::{Host, Hosts};
use crate::cluster::node_id;
use crate::disks::Sickness;
use crate::operator::Task;
use crate::replicas;
use crate::returned_disks;
use crate::scenario::{Fault, pick};
use crate::topics::ServerNumber;
use crate::world::{World, server_name};
use coreline_formats::ids::BrokerId;
use coreline_io::sim::{DiskFaults, DiskOp, SimNode, SimRng};
use coreline_node::exit_codes::ExitReason;
use std::rc::Rc;
use std::time::Duration;

/// The documented reasons for which a failed disk may end the process.
pub(crate) const DISK_EXITS: [ExitReason; 6] = [
    ExitReason::JournalFailed,
    ExitReason::SegmentFailed,
    ExitReason::DirectoryFailed,
    ExitReason::MetadataFailed,
    ExitReason::DataDirectory,
    ExitReason::Damaged,
];

/// The speeds of wrong clocks, in milliseconds that they advance in a second.
const CLOCK_SPEEDS: [u64; 4] = [CLOCK_SPEED_MIN, 990, 1010, CLOCK_SPEED_MAX];
/// The speed of the slowest clock.
pub(crate) const CLOCK_SPEED_MIN: u64 = 800;
/// The speed of the fastest clock.
pub(crate) const CLOCK_SPEED_MAX: u64 = 1200;

/// Ends a fault.
type End = Box<dyn FnOnce()>;

pub(crate) struct Nemesis {
    world: Rc<World>,
    pub(crate) hosts: Hosts,
    client: SimNode,
    rng: SimRng,
    /// Ends the fault that lasts until the next one is over.
    lasting: Vec<End>,
    /// The server that has lost a disk.
    emptied: Option<ServerNumber>,
    /// True if a fault has [endangered the last copy](Self::endangers_last_copy) of a partition.
    needs_election: bool,
}

pub(crate) const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Makes everything hang that changes a disk, as a frozen file system does.
pub(crate) fn hang(faults: &mut DiskFaults) {
    [DiskOp::Write, DiskOp::Sync, DiskOp::Meta].into_iter().for_each(|op| faults.stuck(op, ""));
}

/// Waits for a while until other servers have all records of one. With fewer than two in-sync replicas nothing is
/// acknowledged, so from then on they always have.
pub(crate) async fn others_have_all(world: &World, hosts: &mut Hosts, at: ServerNumber) -> bool {
    if !world.servers[at].is_broker {
        return true;
    }
    // By the time, not by attempts: one may take seconds, and an earlier fault lasts meanwhile.
    let until = world.handle.now().plus(ms(10_000));
    while world.handle.now() < until {
        if replicas::others_will_have_all(world, at).await {
            return true;
        }
        hosts.pass(ms(100)).await;
    }
    world.fault(&format!("{} keeps its disk: it has the only copy of something", server_name(at)));
    false
}

/// Waits until a broker that has lost records serves, and is an eligible leader replica of no partition.
pub(crate) async fn wait_until_recovered(world: &World, hosts: &mut Hosts, at: ServerNumber) {
    hosts.wait_until_ready().await;
    let broker = BrokerId(node_id(at));
    let has_caught_up = async || {
        let image = world.metadata.image();
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        partitions
            .find(|partition| partition.eligible.contains(&broker))
            .map_or(Ok(()), |found| Err(format!("{found:?}")))
    };
    hosts.until("the restored broker is in sync, or cannot be elected", has_caught_up).await;
}

impl Nemesis {
    pub(crate) fn new(world: &Rc<World>, hosts: Hosts, client: SimNode, rng: SimRng) -> Self {
        Self { world: world.clone(), hosts, client, rng, lasting: Vec::new(), emptied: None, needs_election: false }
    }

    /// Starts the servers.
    pub(crate) fn start(&mut self) {
        self.hosts.start(&self.rng);
    }

    /// Causes all faults of the scenario. Afterwards all servers serve requests and there are no faults.
    pub(crate) async fn run(&mut self) {
        let mut before = None;
        for (after, fault) in self.world.scenario.faults.clone() {
            self.hosts.pass(after).await;
            let at = self.target(fault);
            let whom = match fault {
                Fault::CrashOfAll { .. } => "all nodes".to_owned(),
                Fault::RackCrash | Fault::RackCutOff => format!("the rack of {}", server_name(at)),
                Fault::UnreadablePartition => "the leader of a partition".to_owned(),
                _ => server_name(at),
            };
            self.world.fault(&format!("{whom}: {fault:?}"));
            let mut earlier = std::mem::take(&mut self.lasting);
            if let Fault::Operator(task) = fault
                && task != Task::Absence
            {
                // A server that is cut off or paused may neither start nor stop, and some tasks wait for others.
                let lets_servers_work = matches!(before, Some(Fault::ClockSpeed | Fault::ForgottenConnections));
                let is_local = task.is_local() && self.hosts.all.iter().all(Host::is_ready);
                if !(lets_servers_work || is_local) {
                    earlier.drain(..).for_each(|end| end());
                }
                self.hosts.wait_until_ready().await;
            }
            self.needs_election |= self.emptied.is_some_and(|emptied| self.endangers_last_copy(fault, emptied));
            // When a paused process goes on, one of its cores may answer before it has got the news from another.
            let lag = (fault.is_of_whole_disk() || fault.is_stall()).then(|| self.world.cores_lag(at));
            if matches!(fault, Fault::FailingDisk { .. } | Fault::FailingReads { .. }) {
                self.world.excuses.borrow_mut().io_fails(at, "");
            }
            if matches!(fault, Fault::OneDisk(_)) {
                self.world.excuses.borrow_mut().disk_is_sick(at);
            }
            self.one(at, fault).await;
            self.world.excuses.borrow_mut().disks_work();
            match lag {
                Some(end) if self.lasting.is_empty() => end(),
                Some(end) => self.lasting.push(Box::new(end)),
                None => {}
            }
            before = Some(fault);
            earlier.into_iter().for_each(|end| end());
        }
        std::mem::take(&mut self.lasting).into_iter().for_each(|end| end());
        self.hosts.pass(self.world.scenario.quiet_after).await;
        self.hosts.wait_until_ready().await;
        self.elect_if_needed().await;
    }

    /// Holds unclean elections if the faults may have left no other way. They leave out the topics in the trash.
    pub(crate) async fn elect_if_needed(&mut self) {
        if self.needs_election {
            // The offline disk is back, so the election must not lose a record.
            self.hosts.pass(self.world.lease() * 2).await;
            self.hosts.until("all partitions get leaders", async || returned_disks::elect(&self.world).await).await;
        }
    }

    /// Returns true if a fault may take a disk offline while a partition has only 1 replica in its ISR and ELR beside that
    /// of the `emptied` server. If the disks of both fail, only an unclean election brings the partition back.
    fn endangers_last_copy(&self, fault: Fault, emptied: ServerNumber) -> bool {
        if self.world.scenario.log_dirs.len() == 1 || !matches!(fault, Fault::OneDisk(_) | Fault::FailingDisk { .. }) {
            return false;
        }
        let (image, broker) = (self.world.metadata.image(), BrokerId(node_id(emptied)));
        let mut partitions = image.topics().flat_map(|topic| &topic.partitions);
        partitions
            .any(|partition| partition.is_candidate(broker) && partition.isr.len() + partition.eligible.len() <= 2)
    }

    /// Chooses the server to which a fault happens. If it is paused, it goes on.
    fn target(&self, fault: Fault) -> ServerNumber {
        let Some(cluster) = &self.world.scenario.cluster else { return 0 };
        let is_fit = |server: &ServerNumber| match fault {
            Fault::EmptyDisk => cluster.frail == Some(*server),
            Fault::Operator(task) if task.loses_records() => cluster.frail == Some(*server),
            Fault::Operator(_) => self.world.servers[*server].is_broker,
            Fault::Grow | Fault::CrashOfAll { .. } => *server == 0,
            _ => true,
        };
        let fit: Vec<ServerNumber> = (0..cluster.servers.len()).filter(is_fit).collect();
        let at = pick(&self.rng, &fit);
        self.host(at).node().resume();
        at
    }

    fn host(&self, at: ServerNumber) -> &Host {
        &self.hosts.all[at]
    }

    async fn one(&mut self, at: ServerNumber, fault: Fault) {
        match fault {
            Fault::Crash { power, again, slow } => self.crashes(at, power, again, slow).await,
            Fault::Restart => {
                self.hosts.all[at].stop().await;
                self.come_back(at).await;
            }
            Fault::CrashWhileStopping { power } => {
                self.host(at).ask_to_stop();
                let micros = self.rng.below(3000);
                self.world.handle.sleep(Duration::from_micros(micros)).await;
                self.hosts.all[at].check_exit();
                self.crash(at, power).await;
                self.come_back(at).await;
            }
            Fault::Partition { one_way } => self.partition(at, one_way).await,
            Fault::SlowDisk { files } => {
                let extra = Duration::from_micros(200 + self.rng.below(20_000));
                let slow = [DiskOp::Read, DiskOp::Write, DiskOp::Sync];
                self.host(at).node().disk_faults(|f| slow.map(|op| f.slow(op, files, extra)));
                self.hosts.pass(ms(20 + self.rng.below(300))).await;
                self.host(at).node().disk_faults(|f| f.clear());
            }
            Fault::FullDisk => self.full_disk(at).await,
            Fault::AlmostFullDisk => self.almost_full_disk(at).await,
            Fault::FailingDisk { write, files } => self.failing_disk(at, write, files).await,
            Fault::UnreadablePartition => self.unreadable_partition().await,
            Fault::FailingReads { all } => self.failing_reads(at, all).await,
            Fault::ClockJump => {
                let by = self.rng.below(120_000) as i64 - 60_000;
                self.host(at).node().jump_clock_ms(by);
                self.world.note_clocks();
            }
            Fault::CrashOfAll { power } => {
                for host in &mut self.hosts.all {
                    host.crash_for(power, ms(self.rng.below(1000)));
                }
            }
            Fault::RackCrash => self.rack_crash(at),
            Fault::RackCutOff => self.rack_cut_off(at).await,
            Fault::SlowNetwork => self.slow_network(at).await,
            Fault::ForgottenConnections => {
                self.others(at)
                    .iter()
                    .for_each(|other| self.world.handle.forget_idle_connections(self.host(at).node(), other));
                self.lasts(Box::new(|| ())).await;
            }
            Fault::Pause => {
                let node = self.host(at).node().clone();
                node.pause();
                self.lasts(Box::new(move || node.resume())).await;
            }
            Fault::HungDisk => {
                self.host(at).node().disk_faults(hang);
                self.disk_stalls(at).await;
            }
            Fault::VerySlowDisk => {
                let extra = ms(pick(&self.rng, &[100, 400, 2000]));
                self.host(at).node().disk_faults(|f| f.slow(DiskOp::Sync, "", extra));
                self.disk_stalls(at).await;
            }
            Fault::StoppedCore => self.stopped_core(at).await,
            Fault::NoInodes => {
                self.hosts.all[at].may_exit_with = DISK_EXITS.to_vec();
                self.host(at).node().disk_faults(DiskFaults::no_inodes);
                self.pass_a_while().await;
                self.disk_works(at).await;
            }
            Fault::ClockSpeed => {
                self.world.note_clocks();
                let (world, node) = (self.world.clone(), self.host(at).node().clone());
                node.set_clock_speed(pick(&self.rng, &CLOCK_SPEEDS));
                let end = move || {
                    world.note_clocks();
                    node.set_clock_speed(1000);
                };
                self.lasts(Box::new(end)).await;
            }
            Fault::EmptyDisk => {
                let down = ms(self.rng.below(2000));
                if others_have_all(&self.world, &mut self.hosts, at).await {
                    self.hosts.all[at].lose_disk(&self.rng, down);
                    self.emptied = Some(at);
                    // If the leader changes during the new copy, its successor may have removed more tombstones.
                    self.world.replicas_may_be_outdated(at);
                }
            }
            Fault::Grow => self.hosts.grow(&self.rng).await,
            Fault::OneDisk(sickness) => self.one_disk(at, sickness).await,
            Fault::Operator(task) => {
                Box::pin(task.run(&self.world, &mut self.hosts, at, &self.rng)).await;
                self.emptied = (task == Task::Rejoin).then_some(at).or(self.emptied);
            }
        }
    }

    /// Lets a fault last for some time, which may be longer than a session or an election, or until the next one is over.
    async fn lasts(&mut self, end: End) {
        self.world.cut_off();
        let world = self.world.clone();
        let end: End = Box::new(move || {
            end();
            world.reached_again();
        });
        self.pass_a_while().await;
        if self.rng.one_in(2) {
            end();
        } else {
            self.lasting.push(end);
        }
    }

    async fn pass_a_while(&mut self) {
        let most = pick(&self.rng, &[100, 1000, 5000]);
        self.hosts.pass(ms(self.rng.below(most))).await;
    }

    /// Lets the rules that delay a disk last for a while. They end before the next fault, which may wait for this server.
    async fn disk_stalls(&mut self, at: ServerNumber) {
        self.world.cut_off();
        self.pass_a_while().await;
        self.host(at).node().disk_faults(DiskFaults::clear);
        // Slow operations that have begun still take their time.
        self.hosts.pass(ms(2000)).await;
        self.world.reached_again();
    }

    /// Only the last online log directory may end the process. It may also crash, and start without the disk.
    async fn one_disk(&mut self, at: ServerNumber, sickness: Sickness) {
        // The restart after an earlier fault may be under way, and then this disk would be the last one.
        while self.host(at).offline_disk().is_some() {
            self.hosts.pass(ms(1)).await;
        }
        let dir = pick(&self.rng, &self.host(at).other_dirs().collect::<Vec<_>>());
        self.world.cut_off();
        self.hosts.all[at].keeps_offline_disks = true;
        // The first startup needs all disks.
        self.hosts.all[at].may_not_start = vec![ExitReason::DataDirectory];
        self.host(at).node().disk_faults(|faults| sickness.cause(faults, dir));
        self.pass_a_while().await;
        if self.rng.one_in(3) {
            self.crash(at, !self.world.scenario.written && self.rng.one_in(2)).await;
            self.change_shards(at);
            self.pass_a_while().await;
        }
        self.host(at).node().disk_faults(DiskFaults::clear);
        self.hosts.pass(ms(2000)).await;
        self.hosts.all[at].keeps_offline_disks = false;
        self.hosts.pass(ms(1)).await;
        self.hosts.all[at].may_not_start.clear();
        self.world.reached_again();
    }

    /// Stops a core for a while. The process exits if that takes too long.
    async fn stopped_core(&mut self, at: ServerNumber) {
        self.world.cut_off();
        self.hosts.all[at].may_exit_with = vec![ExitReason::Shard];
        self.host(at).node().stop_processor(self.rng.index(self.host(at).shards));
        self.pass_a_while().await;
        self.host(at).node().resume();
        self.hosts.pass(ms(20)).await;
        self.hosts.all[at].may_exit_with.clear();
        self.world.reached_again();
    }

    async fn crashes(&mut self, at: ServerNumber, power: bool, again: u32, slow: bool) {
        if slow {
            let extra = Duration::from_micros(self.rng.below(20_000));
            self.host(at).node().disk_faults(|f| [DiskOp::Write, DiskOp::Sync].map(|op| f.slow(op, "", extra)));
        }
        for _ in 0..again {
            let other = !self.world.scenario.written && self.rng.one_in(2);
            self.crash(at, power != other).await;
            // Change the number of cores again, even if the last such change is not finished.
            if self.rng.one_in(4) {
                self.change_shards(at);
            }
            // The next crash comes during the recovery or soon afterwards, when some clients are connected again.
            self.hosts.all[at].start();
            let most = [2000, 10_000, 50_000, 150_000][self.rng.index(4)];
            let micros = self.rng.below(most);
            self.hosts.pass(Duration::from_micros(micros)).await;
        }
        self.crash(at, power).await;
        self.host(at).node().disk_faults(|f| f.clear());
        self.come_back(at).await;
    }

    async fn crash(&mut self, at: ServerNumber, power: bool) {
        let down = ms(self.rng.below(60));
        self.hosts.all[at].crash(power, down).await;
    }

    fn change_shards(&mut self, at: ServerNumber) {
        let shards = 1 + self.rng.below(4) as usize;
        if self.world.servers[at].is_broker {
            self.hosts.all[at].shards = shards;
        }
    }

    /// Starts a server, sometimes with another number of cores. In a cluster, the others need not wait for it.
    async fn come_back(&mut self, at: ServerNumber) {
        if self.rng.one_in(3) {
            self.change_shards(at);
        }
        if self.world.is_cluster() {
            let most = pick(&self.rng, &[10, 1000, 5000]);
            return self.hosts.all[at].start_after(ms(self.rng.below(most)));
        }
        self.hosts.all[at].start();
        self.hosts.wait_until_ready().await;
    }

    async fn partition(&mut self, at: ServerNumber, one_way: bool) {
        let (server, others) = (self.host(at).node().clone(), self.others(at));
        let from_server = self.rng.one_in(2);
        for other in &others {
            match (one_way, from_server) {
                (false, _) => self.world.handle.partition(&server, other),
                (true, true) => self.world.handle.partition_one_way(&server, other),
                (true, false) => self.world.handle.partition_one_way(other, &server),
            }
        }
        let handle = self.world.handle.clone();
        let end = move || others.iter().for_each(|other| handle.heal(&server, other));
        if self.world.is_cluster() {
            return self.lasts(Box::new(end)).await;
        }
        let lasts = if self.rng.one_in(4) { 6000 } else { 200 };
        self.hosts.pass(ms(1 + self.rng.below(lasts))).await;
        end();
    }

    /// Returns the servers in the rack of one, and all others.
    fn rack_and_others(&self, at: ServerNumber) -> (Vec<ServerNumber>, Vec<ServerNumber>) {
        let features = self.world.scenario.features;
        (0..self.hosts.all.len()).partition(|server| features.rack(*server) == features.rack(at))
    }

    /// The rack may still be down during the next fault.
    fn rack_crash(&mut self, at: ServerNumber) {
        let (power, down) = (!self.world.scenario.written, pick(&self.rng, &[100, 1000, 5000]));
        for server in self.rack_and_others(at).0 {
            self.hosts.all[server].crash_for(power, ms(down + self.rng.below(500)));
        }
    }

    async fn rack_cut_off(&mut self, at: ServerNumber) {
        let (rack, others) = self.rack_and_others(at);
        let machine = |server: &ServerNumber| self.host(*server).node().clone();
        let clients = self.rng.one_in(2).then(|| self.client.clone());
        let outside: Vec<SimNode> = others.iter().map(machine).chain(clients).collect();
        let links_of = |inside: SimNode| outside.iter().map(move |other| (inside.clone(), other.clone()));
        let links: Vec<(SimNode, SimNode)> = rack.iter().map(machine).flat_map(links_of).collect();
        let handle = self.world.handle.clone();
        links.iter().for_each(|(inside, other)| handle.partition(inside, other));
        self.lasts(Box::new(move || links.iter().for_each(|(inside, other)| handle.heal(inside, other)))).await;
    }

    /// Returns the machines at the other end of a network fault: the clients, one server, or all others.
    fn others(&self, at: ServerNumber) -> Vec<SimNode> {
        let servers = self.world.servers.iter().enumerate().filter(|(server, _)| *server != at);
        let servers: Vec<SimNode> = servers.map(|(_, server)| server.machine.clone()).collect();
        if servers.is_empty() {
            return vec![self.client.clone()];
        }
        let others = match self.rng.below(4) {
            0 => vec![self.client.clone()],
            1 => vec![servers[self.rng.index(servers.len())].clone()],
            2 => servers.iter().chain([&self.client]).cloned().collect(),
            _ => servers,
        };
        self.world.trace(|| format!("{} and {others:?}", server_name(at)));
        others
    }

    async fn slow_network(&mut self, at: ServerNumber) {
        let (server, others, handle) = (self.host(at).node().clone(), self.others(at), self.world.handle.clone());
        let extra = ms(pick(&self.rng, &[20, 100, 500]));
        others.iter().for_each(|other| handle.slow_down(&server, other, extra));
        let end = move || others.iter().for_each(|other| handle.slow_down(&server, other, Duration::ZERO));
        self.lasts(Box::new(end)).await;
    }

    /// Another program takes the space for a moment, and also the first blocks that the server frees: the capacity leaves out the
    /// padding of its files. In [`crate::full_disks`], the space stays taken, but the server keeps what it frees.
    async fn full_disk(&mut self, at: ServerNumber) {
        let used = self.host(at).used_bytes();
        self.host(at).node().set_disk_capacity(Some(used + self.rng.below(100_000)));
        self.hosts.all[at].is_being_filled = true;
        self.hosts.pass(ms(20 + self.rng.below(300))).await;
        if self.rng.one_in(3) {
            let power = !self.world.scenario.written && self.rng.one_in(2);
            self.crash(at, power).await;
            self.hosts.pass(ms(50)).await;
        }
        self.has_room(at).await;
    }

    async fn almost_full_disk(&mut self, at: ServerNumber) {
        self.hosts.all[at].is_being_filled = true;
        for _ in 0..1 + self.rng.below(8) {
            let left = self.rng.below(5000);
            self.host(at).node().set_disk_capacity(Some(self.host(at).used_bytes() + left));
            let millis = self.rng.below(30);
            self.hosts.pass(ms(millis)).await;
        }
        self.has_room(at).await;
    }

    async fn has_room(&mut self, at: ServerNumber) {
        self.host(at).node().set_disk_capacity(None);
        // A start that has just failed takes a moment to end.
        self.hosts.pass(ms(if self.host(at).is_ready() { 1 } else { 20 })).await;
        self.hosts.all[at].check_exit();
        self.hosts.all[at].is_being_filled = false;
    }

    /// Makes all reads of one partition fail. This may end the process only if it must read the last block of a segment to
    /// append to it.
    async fn unreadable_partition(&mut self) {
        let partitions = self.world.oracle.borrow().partitions();
        if partitions == 0 {
            return;
        }
        let partition = self.rng.below(u64::from(partitions)) as u32;
        let name = self.world.oracle.borrow().name(partition).to_owned();
        let directory = format!("/{name}/");
        let has_it =
            |host: &Host| host.node().files().iter().any(|(path, _)| path.to_string_lossy().contains(&directory));
        let at = self.hosts.all.iter().position(has_it).unwrap_or(0);
        self.world.excuses.borrow_mut().io_fails(at, &name);
        self.world.trace(|| format!("{name} cannot be read on {}", server_name(at)));
        self.hosts.all[at].may_exit_with = vec![ExitReason::SegmentFailed];
        self.host(at).node().disk_faults(|f| f.fail_every(DiskOp::Read, &directory));
        // After other disk faults, other partitions may return storage errors too.
        let first = !self.world.scenario.faults.iter().any(|(_, fault)| fault.is_of_whole_disk());
        let alone = first && self.host(at).is_ready();
        self.world.only_unreadable.set(alone.then_some((partition, self.world.oracle.borrow().checks())));
        let until = self.world.handle.now().plus(ms(10 + self.rng.below(200)));
        while self.world.handle.now() < until {
            self.hosts.all[at].check_exit();
            if !self.host(at).is_ready() || self.host(at).offline_disk().is_some() {
                // A broker that starts again reads more, and other partitions may be affected.
                self.world.only_unreadable.set(None);
            }
            self.hosts.pass(ms(1)).await;
        }
        self.world.only_unreadable.set(None);
        self.disk_works(at).await;
    }

    /// Makes all reads fail, or a single one. This may end a process that is starting, or one that must read the last block
    /// of a segment to append to it.
    async fn failing_reads(&mut self, at: ServerNumber, all: bool) {
        let skip = self.rng.below(20);
        // Several disks are probed by reads, and the last one that goes offline ends the process.
        let exits = if self.host(at).log_dirs.len() > 1 { &DISK_EXITS[..] } else { &[ExitReason::SegmentFailed] };
        self.hosts.all[at].may_exit_with = exits.to_vec();
        self.hosts.all[at].may_not_start = DISK_EXITS.to_vec();
        self.host(at)
            .node()
            .disk_faults(|f| if all { f.fail_every(DiskOp::Read, "") } else { f.fail_after(DiskOp::Read, "", skip) });
        let millis = self.rng.below(100);
        self.hosts.pass(ms(millis)).await;
        self.disk_works(at).await;
        self.hosts.all[at].may_not_start.clear();
    }

    async fn disk_works(&mut self, at: ServerNumber) {
        self.host(at).node().disk_faults(|f| f.clear());
        self.hosts.pass(ms(20)).await;
        self.hosts.all[at].may_exit_with.clear();
    }

    async fn failing_disk(&mut self, at: ServerNumber, write: bool, files: &str) {
        let op = if write { DiskOp::Write } else { DiskOp::Sync };
        let skip = self.rng.below(20);
        self.hosts.all[at].may_exit_with = DISK_EXITS.to_vec();
        self.host(at).node().disk_faults(|f| f.fail_after(op, files, skip));
        self.hosts.pass(ms(100)).await;
        self.host(at).node().disk_faults(|f| f.clear());
        // Writes that a failed sync covered may be lost in a power loss: sometimes cause one.
        if !self.world.scenario.written && self.rng.one_in(2) {
            self.crash(at, true).await;
        }
        self.hosts.pass(ms(20)).await;
        self.hosts.all[at].may_exit_with.clear();
    }
}
