//! A server is killed, and from then on it cannot read the files of one partition. All others must go on for as long as
//! that lasts, also past what the journal holds of that one. The process may end once, when it finds out while it writes.
//! If other servers have the records, the server fetches them again, and its disk need not recover.

use crate::broker::Hosts;
use crate::cluster::{Beginning, node_id};
use crate::nemesis::ms;
use crate::probe::{self, BATCH_BYTES, PARTITIONS, Probe};
use crate::replicas;
use crate::topics::ServerNumber;
use crate::world::{World, fail, server_name};
use coreline_formats::ids::{BrokerId, TopicId};
use coreline_formats::log::partition_metadata;
use coreline_formats::protocol::topic_name::parse_directory;
use coreline_io::sim::{SimNode, SimRng};
use coreline_node::exit_codes::ExitReason;
use std::path::Path;
use std::rc::Rc;

pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    let (rng, mut probe) = (world.rng(), Probe::new(world));
    hosts.until("create the topic of the probe", async || probe.create().await).await;
    let Some((at, partition)) = choose(world, &rng) else { return };
    // With fewer in-sync replicas than two, nothing is acknowledged then: so others have all records from now on.
    let has_replicas = world.scenario.replication().is_some_and(|r| r.factor > 1 && r.min_in_sync > 1);
    let is_replaced = has_replicas && !may_have_one_replica(world, &partition);
    if is_replaced {
        // The server that is asked may not have heard of the partition yet.
        let others_have_all =
            async || match replicas::others_have_all(world, at).await && is_in_sync_beside(world, at, &partition) {
                true => Ok(()),
                false => Err("a partition has no other in-sync replica".to_owned()),
            };
        hosts.until(&format!("others have all that {} has", server_name(at)), others_have_all).await;
    }
    let (node, host) = (world.servers[at].machine.clone(), &mut hosts.all[at]);
    world.fault(&format!("{} is killed, and cannot read {partition} from now on", server_name(at)));
    let power = !world.scenario.written && rng.one_in(2);
    host.crash(power, ms(rng.below(60))).await;
    if is_replaced || rng.one_in(2) {
        // Otherwise the next process may use the partition without a look at its files.
        host.forget_states();
    }
    world.excuses.borrow_mut().io_fails(at, &partition);
    node.spoil_files(&format!("/{partition}/"));
    host.may_exit_with = vec![ExitReason::SegmentFailed];
    host.start();
    let process = world.servers[at].processes.get();
    hosts.wait_until_ready().await;
    fill_journals(world, hosts, &mut probe).await;
    if is_replaced {
        // The balancer may have taken the replica away, also before the server was chosen.
        let is_aside = async || match is_set_aside(&node, &partition) || !has_replica(world, at, &partition) {
            true => Ok(()),
            false => Err("its files are still in their place".to_owned()),
        };
        hosts.until(&format!("{} fetches {partition} again", server_name(at)), is_aside).await;
    }
    let ended = world.servers[at].processes.get() - process;
    if ended > 1 {
        fail(format!("{} has ended {ended} times because it cannot read {partition}", server_name(at)));
    }
    if rng.one_in(2) {
        // The next process can read them, and finds what this one has kept.
        hosts.all[at].crash(false, ms(rng.below(60))).await;
    }
    node.repair_files();
    hosts.pass(ms(20)).await;
    hosts.all[at].may_exit_with.clear();
    world.excuses.borrow_mut().disks_work();
}

/// Returns true for the partitions of a topic that a node may have created by itself before others joined it.
fn may_have_one_replica(world: &World, partition: &str) -> bool {
    let has_grown = world.scenario.cluster.as_ref().is_some_and(|plan| plan.beginning == Beginning::Grown);
    let topic = partition.rsplit_once('-').map(|(topic, _)| topic);
    has_grown && world.scenario.topics.iter().any(|plan| plan.auto && Some(plan.name.as_str()) == topic)
}

/// Returns a server, and the name of a partition that has a segment there and is not deleted later.
fn choose(world: &World, rng: &SimRng) -> Option<(ServerNumber, String)> {
    let oracle = world.oracle.borrow();
    let topics = oracle.topics.all().map(|(_, topic)| topic).filter(|topic| topic.is_there() && !topic.mortal);
    let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|number| (TopicId(topic.id), *number)));
    let names: Vec<_> = partitions.map(|(id, number)| (partition_metadata::encode(id), oracle.name(number))).collect();
    let mut places = Vec::new();
    for server in world.brokers() {
        let machine = &world.servers[server].machine;
        let files = machine.files();
        for (id, name) in &names {
            let is_segment = |path: &str| path.contains(&format!("/{name}/")) && path.ends_with(".log");
            // An earlier topic may have left a directory with this name. If the replica has none, and the server cannot
            // tell whose that one is, it takes the whole disk offline.
            let is_own = |path: &Path| {
                machine
                    .file_contents(path.with_file_name("partition.metadata"))
                    .is_some_and(|file| file == id.as_bytes())
            };
            if files.iter().any(|(path, _)| is_segment(&path.to_string_lossy()) && is_own(path)) {
                places.push((server, (*name).to_owned()));
            }
        }
    }
    (!places.is_empty()).then(|| places.swap_remove(rng.index(places.len())))
}

/// Writes twice as much to each core as its journal holds.
async fn fill_journals(world: &World, hosts: &mut Hosts, probe: &mut Probe) {
    let shards: u64 = hosts.all.iter().map(|host| host.shards as u64).sum();
    // Each replica of a batch fills a journal.
    let bytes_each = world.scenario.journal_file_bytes * shards / world.replicas() as u64;
    let batches_each = bytes_each / BATCH_BYTES as u64;
    for _ in 0..batches_each {
        for index in 0..PARTITIONS {
            let what = format!("write to {}-{index}", probe::TOPIC);
            hosts.until(&what, async || probe.write(index, 1).await).await;
        }
    }
}

fn has_replica(world: &World, at: ServerNumber, partition: &str) -> bool {
    let (topic, index) = parse_directory(partition).expect("the name of a partition");
    let image = world.metadata.image();
    image.topic(topic).and_then(|topic| topic.partition(index)).is_none_or(|found| found.is_on(BrokerId(node_id(at))))
}

/// Returns true if another server has an in-sync replica of a partition, by the newest metadata.
fn is_in_sync_beside(world: &World, at: ServerNumber, partition: &str) -> bool {
    let (topic, index) = parse_directory(partition).expect("the name of a partition");
    let image = world.metadata.image();
    let found = image.topic(topic).and_then(|topic| topic.partition(index));
    found.is_none_or(|found| found.replicas.len() == 1 || found.isr.iter().any(|id| id.0 != node_id(at)))
}

/// Returns true if a server has set the files of a partition aside as damaged.
fn is_set_aside(node: &SimNode, partition: &str) -> bool {
    let is_aside = |path: &str| path.contains(&format!("/{partition}.")) && path.contains("-damaged/");
    node.files().iter().any(|(path, _)| is_aside(&path.to_string_lossy()))
}
