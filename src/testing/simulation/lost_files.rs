//! One file of a partition's leader is shortened, corrupted, removed or replaced by an older copy, while that server or all
//! servers are down. Afterwards the partition must take writes again, and the other replicas must have all records.
//!
//! Some losses leave no proof on the disk: those of records that no checkpoint covers yet, of leader epochs, and of everything
//! but the metadata at once. The replica cannot notice these, so the controller and the followers must.
//!
//! A server may refuse to start with a corrupt journal, segment list or metadata. An operator then discards that part of its disk.

use crate::auditor::LATEST;
use crate::broker::Hosts;
use crate::client::Connection;
use crate::cluster::{Beginning, ClusterPlan, later_directory};
use crate::nemesis::ms;
use crate::probe::{self, Probe};
use crate::replicas::{self, Batches, Partition};
use crate::scenario::{Scenario, pick};
use crate::short_replicas::NEITHER;
use crate::small_cluster::{ALL, Cluster, lost, scenario, with_cluster_of};
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use bytes::Bytes;
use coreline_cluster::controller::format::NewFile;
use coreline_io::sim::SimRng;
use coreline_node::exit_codes::ExitReason;
use std::rc::Rc;
use std::time::Duration;

const WHO: &str = "replicas";
/// After this time, the high watermarks are in their checkpoints.
const CHECKPOINTED: Duration = Duration::from_secs(7);

/// What happens to the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Harm {
    Shortened,
    Corrupted,
    Removed,
    OlderCopy,
}

/// Which files it happens to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    LastSegment,
    /// Any file of the partition, or of the notes about it outside its directory.
    AnyFile,
    Directory,
    /// All logs and journals.
    Everything,
    /// Any file of a journal, or the note about its laps.
    JournalFile,
    /// Any file of the metadata log, or `meta.properties`.
    MetadataFile,
}

impl Target {
    fn choose(rng: &SimRng, scenario: &Scenario) -> Self {
        let mut targets = vec![Self::LastSegment, Self::AnyFile, Self::Directory, Self::Everything, Self::JournalFile];
        // The other controllers must have a majority, and one with a new disk may not be a voter yet.
        if !scenario.loses_metadata() && scenario.cluster.as_ref().is_some_and(|plan| plan.voters().count() >= 3) {
            targets.push(Self::MetadataFile);
        }
        pick(rng, &targets)
    }
}

/// Returns true for the files that make a server a member of its cluster.
pub(crate) fn is_metadata(name: &str) -> bool {
    name == "meta.properties" || name.starts_with("__cluster_metadata-0/")
}

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut probe) = (world.rng(), Probe::new(world));
    hosts.until("create the topic of the probe", async || probe.create().await).await;
    write(hosts, &mut probe, 1 + rng.below(30)).await;
    let at = in_sync(world, hosts).await.leader.expect("it was looked for");
    let older = hosts.all[at].copy_directory();
    write(hosts, &mut probe, 1 + rng.below(30)).await;
    let partition = in_sync(world, hosts).await;
    let acknowledged = read(world, hosts, &partition, at, None).await;
    if rng.one_in(2) {
        hosts.pass(CHECKPOINTED).await;
    }

    let down: Vec<ServerNumber> = if rng.one_in(3) { vec![at] } else { (0..hosts.all.len()).collect() };
    let power = !world.scenario.written && rng.one_in(2);
    for server in &down {
        // The short replica is the first that can lead.
        hosts.all[*server].crash_for(power, ms(if *server == at { 1 } else { rng.below(5_000) }));
    }
    let mut files = hosts.all[at].copy_directory();
    let (target, cluster_id) = (Target::choose(&rng, &world.scenario), hosts.all[at].cluster_id());
    let what = harm(&mut files, target, &rng, &partition.name(), &older);
    hosts.all[at].replace_directory(files);
    let forgets = rng.one_in(2);
    if forgets {
        hosts.all[at].forget_states();
    }
    world.fault(&format!("servers {down:?} are killed. On {}, {what}; states lost: {forgets}", server_name(at)));
    // A load from a state notices a missing or short segment. It finds other harm only when it writes.
    let is_gone = [".log: Removed", ".log: Shortened"].iter().any(|harm| what.ends_with(harm))
        || target == Target::Directory && what.ends_with("Removed");
    hosts.all[at].may_exit_with = if is_gone { Vec::new() } else { vec![ExitReason::SegmentFailed] };
    if matches!(target, Target::JournalFile | Target::MetadataFile)
        && refuses_to_start(hosts, at, vec![ExitReason::Damaged, ExitReason::DataDirectory]).await
    {
        let mut files = hosts.all[at].copy_directory();
        if target == Target::JournalFile {
            files.retain(|(name, _)| is_metadata(name));
        } else {
            files.retain(|(name, _)| !is_metadata(name));
            files.extend(later_directory(at, &cluster_id, &rng));
        }
        world.fault(&format!("{} refuses to start, and an operator discards the corrupt part", server_name(at)));
        hosts.all[at].replace_directory(files);
        hosts.all[at].start_after(Duration::ZERO);
    }
    let list = what.split(':').next().filter(|name| name.starts_with("segment-lists/"));
    if let Some(list) = list
        && refuses_to_start(hosts, at, vec![ExitReason::Damaged]).await
    {
        let mut files = hosts.all[at].copy_directory();
        files.retain(|(name, _)| name != list);
        world.fault(&format!("{} refuses to start, and an operator removes {list}", server_name(at)));
        hosts.all[at].replace_directory(files);
        hosts.all[at].start_after(Duration::ZERO);
    }
    let process = world.servers[at].processes.get() + u32::from(!hosts.all[at].is_running());
    hosts.wait_until_ready().await;

    write(hosts, &mut probe, 30).await;
    let partition = in_sync(world, hosts).await;
    let end = acknowledged.keys().last().map(|last| last + 1);
    for other in partition.replicas.iter().copied().filter(|other| *other != at) {
        let mut found = read(world, hosts, &partition, other, end).await;
        found.retain(|offset, _| Some(*offset) < end);
        if let Some(what) = replicas::difference(&acknowledged, &found, false) {
            fail(format!("{} has lost records of {}: {what}", server_name(other), partition.name()));
        }
    }
    let ended = world.servers[at].processes.get() - process;
    if ended > 1 {
        fail(format!("{} has ended {ended} times because of {}", server_name(at), partition.name()));
    }
}

/// Starts one process of a server. Returns true if it exits instead of serving; the server then stays down.
pub(crate) async fn refuses_to_start(hosts: &mut Hosts, at: ServerNumber, allowed: Vec<ExitReason>) -> bool {
    let before = std::mem::replace(&mut hosts.all[at].may_not_start, allowed);
    hosts.all[at].start();
    hosts.all[at].stay_down();
    hosts.wait_for(|host| host.server == at && host.is_running()).await;
    let host = &mut hosts.all[at];
    host.may_not_start = before;
    if host.is_running() {
        host.start_after(Duration::ZERO);
    }
    !host.is_running()
}

/// Harms some `files` of a data directory, and returns what it has done. `older` is an older copy of the directory.
fn harm(files: &mut Vec<NewFile>, target: Target, rng: &SimRng, partition: &str, older: &[NewFile]) -> String {
    let is_of_partition = |name: &str| name.starts_with(&format!("{partition}/"));
    let is_note = |name: &str| ["/states", "high-watermarks-", "segment-lists/"].iter().any(|note| name.contains(note));
    let is_hit = |name: &str| match target {
        Target::LastSegment => is_of_partition(name) && name.ends_with(".log"),
        Target::AnyFile => is_of_partition(name) || is_note(name),
        Target::Directory => is_of_partition(name),
        Target::Everything => name.contains('/') && !is_metadata(name),
        Target::JournalFile => name.starts_with("journal"),
        Target::MetadataFile => is_metadata(name),
    };
    if matches!(target, Target::Directory | Target::Everything) {
        let harm = if target == Target::Directory && rng.one_in(2) { Harm::Removed } else { Harm::OlderCopy };
        files.retain(|(name, _)| !is_hit(name));
        files.extend(older.iter().filter(|(name, _)| harm == Harm::OlderCopy && is_hit(name)).cloned());
        return format!("{target:?} of {partition}: {harm:?}");
    }
    files.sort();
    let places: Vec<usize> = (0..files.len()).filter(|at| is_hit(&files[*at].0)).collect();
    let Some(last) = places.last() else { return format!("{partition} has no segment yet") };
    let (name, contents) = files.remove(if target == Target::LastSegment { *last } else { pick(rng, &places) });
    let harm = pick(rng, &[Harm::Shortened, Harm::Corrupted, Harm::Removed, Harm::OlderCopy]);
    let harmed = match harm {
        Harm::Shortened | Harm::Corrupted if contents.is_empty() => Some(contents),
        Harm::Shortened => Some(contents.slice(..rng.index(contents.len()))),
        Harm::Corrupted => Some(flipped(&contents, rng.index(contents.len()))),
        Harm::Removed => None,
        Harm::OlderCopy => older.iter().find(|(old, _)| *old == name).map(|(_, old)| old.clone()),
    };
    files.extend(harmed.map(|contents| (name.clone(), contents)));
    format!("{name}: {harm:?}")
}

fn flipped(contents: &[u8], at: usize) -> Bytes {
    let mut changed = contents.to_vec();
    changed[at] ^= 1;
    changed.into()
}

async fn write(hosts: &mut Hosts, probe: &mut Probe, batches: u64) {
    for _ in 0..batches {
        hosts.until("write with acks=all", async || probe.write(0, ALL).await).await;
    }
}

/// Returns the first partition of the probe, once all its replicas are in sync.
async fn in_sync(world: &World, hosts: &mut Hosts) -> Partition {
    let mut found = None;
    let look = async || {
        let connection = Connection::open(world, WHO).await.map_err(lost)?;
        let all = replicas::partitions(world, &connection).await.map_err(lost)?;
        found = all.into_iter().find(|it| it.topic.0.as_str() == probe::TOPIC && it.index == 0);
        let is_in_sync = |it: &Partition| it.leader.is_some() && it.in_sync.len() == it.replicas.len();
        if found.as_ref().is_some_and(is_in_sync) { Ok(()) } else { Err(format!("{found:?}")) }
    };
    hosts.until("all replicas are in sync", look).await;
    found.expect("it was looked for")
}

/// Reads a replica up to offset `end`, or to its own end.
async fn read(world: &World, hosts: &mut Hosts, partition: &Partition, at: ServerNumber, end: Option<i64>) -> Batches {
    let mut found = Batches::new();
    let attempt = async || {
        let connection = Connection::open_to(world, WHO, at).await.map_err(lost)?;
        let own_end = replicas::offset(&connection, partition, LATEST).await.map_err(lost)?;
        found = replicas::read(world, &connection, partition, (0, end.unwrap_or(own_end))).await.map_err(lost)?;
        Ok(())
    };
    hosts.until(&format!("read {} on {}", partition.name(), server_name(at)), attempt).await;
    world.done(WHO);
    found
}

/// Kills all three nodes after records were acknowledged, lets `harm` change the disk of the leader, and starts the last node
/// much later than the other two. The defences of the other nodes are off: the replica must notice the loss itself.
fn survives(scenario: Scenario, harm: impl FnOnce(&mut Cluster, ServerNumber)) {
    with_cluster_of(scenario, &[], async |cluster| {
        cluster.write(20).await;
        cluster.hosts.pass(CHECKPOINTED).await;
        let order = cluster.all_in_sync().await.replicas;
        cluster.kill(&order);
        cluster.hosts.all.iter_mut().for_each(|host| host.tune = NEITHER);
        harm(cluster, order[0]);
        cluster.start(&order[..2]);
        cluster.hosts.pass(ms(8_000)).await;
        cluster.start(&order[2..]);
        cluster.write(5).await;
        cluster.check_all().await;
    });
}

#[test]
fn one_flipped_bit_after_a_crash_of_all_nodes_loses_nothing() {
    // All batches are written directly to the segment, so the journal has no copy.
    survives(Scenario { direct_bytes_min: 1, ..scenario() }, |cluster, leader| {
        let mut files = cluster.hosts.all[leader].copy_directory();
        let found = files.iter_mut().find(|(name, _)| name == "t-0/00000000000000000000.log");
        let (_, segment) = found.expect("a segment");
        *segment = flipped(segment, 1_000);
        cluster.hosts.all[leader].replace_directory(files);
    });
}

#[test]
fn an_empty_disk_with_the_old_directory_id_loses_nothing() {
    let plan = ClusterPlan { beginning: Beginning::Formatted, ..ClusterPlan::of_three(&SimRng::new(1)) };
    survives(Scenario { cluster: Some(plan.clone()), ..scenario() }, |cluster, leader| {
        cluster.hosts.all[leader].replace_directory(plan.first_directory(leader));
    });
}
