//! In the end, retention deletes everything that is due, and nothing else, also after a disk had trouble. Comes after all
//! other checks, because nobody can read the records afterwards.
//!
//! ```text
//! logs in use       segments have no room, so the last records are not in them ─▶ a week passes ─▶ all logs are empty
//! logs that nobody  kill ─▶ no room, or nothing can be read, or retention looks for long while settings change
//! uses any more     ─▶ the trouble is over, nobody asks for the logs ─▶ the first who does finds them empty
//! ```

use crate::auditor::{EARLIEST, LATEST};
use crate::broker::{Host, Hosts};
use crate::client::Connection;
use crate::groups::text;
use crate::nemesis::{DISK_EXITS, ms};
use crate::probe::Probe;
use crate::producer::REQUEST_TIMEOUT;
use crate::records::{self, Codec, RecordId};
use crate::replicas::{self, Partition};
use crate::scenario::{TopicPlan, pick};
use crate::small_cluster::lost;
use crate::world::{World, fail};
use coreline_formats::log::partition_metadata;
use coreline_io::sim::{DiskOp, SimRng};
use coreline_node::exit_codes::ExitReason;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use std::rc::Rc;

const WHO: &str = "retention";
const HOUR_MS: i64 = 3_600_000;
/// More than `retention.ms` is by default.
const WEEK_MS: i64 = 8 * 24 * HOUR_MS;
/// Much longer than the pause between two looks of retention.
const SOME_LOOKS_MS: u64 = 10_000;
/// The numbers of topics, and of a new value, in IncrementalAlterConfigs.
const OF_TOPIC: i8 = 2;
const SET: i8 = 0;

/// What a disk has no room for, cannot do, or does slowly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Trouble {
    NoRoom,
    Unreadable,
    SlowDirectories,
}

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut all) = (world.rng(), Vec::new());
    hosts
        .until("list the partitions", async || {
            let connection = Connection::open(world, WHO).await.map_err(lost)?;
            all = replicas::partitions(world, &connection).await.map_err(lost)?;
            Ok(())
        })
        .await;
    all.retain(|partition| plan_of(world, partition).is_some());
    let (due, compacted): (Vec<_>, Vec<_>) = all.into_iter().partition(|partition| expires(world, partition));
    if world.is_replicated() || rng.one_in(2) {
        delete_without_room(world, hosts, &due).await;
    } else {
        delete_what_nobody_uses(world, hosts, &rng, &due).await;
    }
    for partition in &compacted {
        hosts.until("ask for a compacted log", async || begins_at_zero(world, partition).await).await;
    }
}

/// Returns the settings of a partition's topic, if it is one that the oracle knows.
fn plan_of<'a>(world: &'a World, partition: &Partition) -> Option<&'a TopicPlan> {
    world.scenario.topics.iter().find(|plan| plan.name == partition.topic.0.as_str())
}

/// Returns true if a partition loses its records with time, as all do that are not only compacted.
fn expires(world: &World, partition: &Partition) -> bool {
    let only_compacts = |(key, value): &(&str, String)| *key == "cleanup.policy" && value == "compact";
    plan_of(world, partition).is_some_and(|plan| plan.auto || !plan.configs.iter().any(only_compacts))
}

/// Returns the first offset of a partition's leader, and its end.
async fn ends(world: &World, partition: &Partition) -> Result<(i64, i64), String> {
    let leader = partition.leader.ok_or_else(|| "nobody leads it".to_owned())?;
    let connection = Connection::open_to(world, WHO, leader).await.map_err(lost)?;
    let start = replicas::offset(&connection, partition, EARLIEST).await.map_err(lost)?;
    Ok((start, replicas::offset(&connection, partition, LATEST).await.map_err(lost)?))
}

/// Checks that a log that is only compacted keeps its start.
async fn begins_at_zero(world: &World, partition: &Partition) -> Result<(), String> {
    match ends(world, partition).await? {
        (0, _) => Ok(()),
        (start, _) => fail(format!("{} is only compacted, but begins at {start}", partition.name())),
    }
}

/// Checks that the log of a partition is empty at the first answer, because that may load it.
async fn was_emptied(world: &World, partition: &Partition) -> Result<(), String> {
    let (start, end) = ends(world, partition).await?;
    if start < end {
        fail(format!("retention has left {start}..{end} in {}, of which nobody has asked", partition.name()));
    }
    Ok(())
}

/// Returns an error as long as a replica of a partition has records.
async fn is_empty(world: &World, partition: &Partition) -> Result<(), String> {
    let (_, end) = ends(world, partition).await?;
    for replica in &partition.replicas {
        let connection = Connection::open_to(world, WHO, *replica).await.map_err(lost)?;
        let start = replicas::offset(&connection, partition, EARLIEST).await.map_err(lost)?;
        if start < end {
            return Err(format!("{connection:?} has {start}..{end}"));
        }
    }
    Ok(())
}

/// Checks that retention makes room on disks whose segments cannot grow.
async fn delete_without_room(world: &Rc<World>, hosts: &mut Hosts, due: &[Partition]) {
    world.fault("no segment has room, and a week passes");
    for server in &world.servers {
        server.machine.disk_faults(|f| f.no_room(DiskOp::Write, ".log"));
    }
    let (mut probe, id) = (Probe::new(world), RecordId { producer: 0, number: 0 });
    for partition in due {
        let batch = records::encode(0, id, &[100], true, world.client.wall_ms(), Codec::None, None);
        // Larger ones go past the journal. Where this one is refused, the last records are in the segment.
        if batch.len() < world.scenario.direct_bytes_min {
            drop(probe.send((partition.topic.0.as_str(), partition.index), batch, 1).await);
        }
    }
    world.servers.iter().for_each(|server| server.machine.jump_clock_ms(WEEK_MS));
    for partition in due {
        hosts.until(&format!("empty {}", partition.name()), async || is_empty(world, partition).await).await;
    }
    world.servers.iter().for_each(|server| server.machine.disk_faults(|f| f.clear()));
}

/// Checks that retention looks again at logs that had trouble, although nobody else does. They have one replica:
/// followers would use them.
async fn delete_what_nobody_uses(world: &Rc<World>, hosts: &mut Hosts, rng: &SimRng, due: &[Partition]) {
    let trouble = pick(rng, &[Trouble::NoRoom, Trouble::Unreadable, Trouble::SlowDirectories]);
    world.fault(&format!("all nodes are killed, and time passes, with trouble of the disks: {trouble:?}"));
    let power = !world.scenario.written && rng.one_in(2);
    for host in &mut hosts.all {
        host.crash(power, ms(1)).await;
        // Each log must be loaded from its files.
        host.forget_states();
        host.may_exit_with = vec![ExitReason::SegmentFailed];
        host.node().jump_clock_ms(if trouble == Trouble::SlowDirectories { HOUR_MS } else { WEEK_MS });
        if trouble == Trouble::Unreadable && may_lose_a_disk(world, host) {
            (host.keeps_offline_disks, host.may_exit_with) = (true, DISK_EXITS.to_vec());
        }
        host.node().disk_faults(|f| match trouble {
            Trouble::NoRoom => f.no_room(DiskOp::Write, ".log"),
            Trouble::Unreadable => f.fail_every(DiskOp::Read, "/topic-"),
            Trouble::SlowDirectories => f.slow(DiskOp::Meta, "/topic-", ms(200)),
        });
    }
    hosts.all.iter_mut().for_each(Host::start);
    if hosts.all.iter().all(|host| !host.keeps_offline_disks) {
        hosts.wait_until_ready().await;
    }
    if trouble == Trouble::SlowDirectories {
        hosts.until("set retention.ms", async || keep_nothing(world, due).await).await;
    } else {
        for partition in due {
            // In vain: it cannot be loaded.
            drop(ends(world, partition).await);
        }
    }
    hosts.pass(ms(rng.below(1000))).await;
    for host in &mut hosts.all {
        host.node().disk_faults(|f| f.clear());
        if host.keeps_offline_disks {
            host.crash_for(false, ms(1));
            host.keeps_offline_disks = false;
        }
    }
    hosts.wait_until_ready().await;
    hosts.pass(ms(SOME_LOOKS_MS)).await;
    for partition in due {
        hosts.until("ask what retention has left", async || was_emptied(world, partition).await).await;
    }
}

/// Returns true if a server has several disks, and a directory that a deleted topic has left. If it cannot read whose that is, it takes
/// the whole disk offline.
fn may_lose_a_disk(world: &World, host: &Host) -> bool {
    let (image, node) = (world.metadata.image(), host.node());
    let ids: Vec<_> = image.topics().map(|topic| partition_metadata::encode(topic.id).into_bytes()).collect();
    let files = node.files().into_iter().map(|(path, _)| path.to_string_lossy().into_owned());
    let mut markers = files.filter(|path| path.contains("/topic-") && path.ends_with("/partition.metadata"));
    host.log_dirs.len() > 1 && markers.any(|path| node.file_contents(path).is_none_or(|file| !ids.contains(&file)))
}

/// Sets `retention.ms` of all these topics to 0.
async fn keep_nothing(world: &World, due: &[Partition]) -> Result<(), String> {
    // The local retention of a tiered topic must not be longer. With -2, it is the same.
    let set = |(key, value)| {
        AlterableConfig::default().with_name(text(key)).with_config_operation(SET).with_value(Some(text(value)))
    };
    let configs = Vec::from([("retention.ms", "0"), ("local.retention.ms", "-2")].map(set));
    for first in due.iter().filter(|partition| partition.index == 0) {
        let resource = AlterConfigsResource::default().with_resource_type(OF_TOPIC).with_configs(configs.clone());
        let resource = resource.with_resource_name(first.topic.0.clone());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let connection = Connection::open(world, WHO).await.map_err(lost)?;
        let answer = connection.call(1, &request, REQUEST_TIMEOUT).await.map_err(lost)?;
        if answer.responses[0].error_code != 0 {
            return Err(format!("{answer:?}"));
        }
    }
    Ok(())
}
