//! A voter is restored from an older copy, and forms a majority with one that was down. The third voter has the only copy of
//! the newest metadata, and of the newest records.

use crate::broker::{DATA_DIR, Host, Hosts};
use crate::cluster::later_directory;
use crate::nemesis::ms;
use crate::scenario::pick;
use crate::side_topic::{self, Writer};
use crate::small_cluster::with_cluster;
use crate::topics::ServerNumber;
use crate::world::{World, fail};
use coreline_cluster::controller::format::{METADATA_DIRECTORY, NewFile};
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_cluster::controller::quorum_recovery::Remains;
use coreline_cluster::controller::raft_log::{decode_snapshot, encode_group, encode_snapshot, log_name};
use coreline_cluster::controller::voters::{parse_directory_id, voter_id};
use coreline_formats::ids::BrokerId;
use coreline_node::exit_codes::ExitReason;
use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// The topic that only the intact voter knows.
pub(crate) const TOPIC: &str = "later";

/// Starts a server, and returns the message with which it exits.
async fn refusal(world: &World, host: &mut Host, reason: ExitReason) -> String {
    host.start();
    for _ in 0..1000 {
        world.handle.sleep(ms(20)).await;
        if let Some(exit) = host.node().exited() {
            host.may_exit_with = vec![reason];
            host.check_exit();
            host.may_exit_with.clear();
            return exit.message;
        }
    }
    fail(format!("{} continues with metadata that the others lack", host.name()))
}

fn replace_metadata(host: &Host, files: Vec<NewFile>) {
    let (machine, data) = (host.node(), Path::new(DATA_DIR));
    machine.remove_path(data.join(METADATA_DIRECTORY));
    files.into_iter().for_each(|(name, contents)| machine.put_file(data.join(name), &contents));
}

/// Does what `coreline quorum recover` does, and returns the metadata that it has found.
fn recover(host: &Host) -> Remains {
    let in_metadata = |name: &str| format!("{METADATA_DIRECTORY}/{name}");
    let read = |name: &str| host.node().file_contents(Path::new(DATA_DIR).join(in_metadata(name)));
    let snapshot = read("snapshot").map(|file| decode_snapshot(file.into()).expect("a snapshot"));
    let log = read(&log_name(snapshot.as_ref().map_or(0, |snapshot| snapshot.index))).map(Into::into);
    let remains = Remains::read(snapshot.as_ref(), log.as_ref()).expect("the metadata is whole");
    let (old, id) = (host.properties(), new_id(|| [7; 16]));
    let directory = parse_directory_id(&id).expect("a new id");
    let (snapshot, vote) = remains.with_one_voter(BrokerId(old.node_id), directory);
    let properties = MetaProperties { directory_id: Some(id), voter_id: Some(voter_id(directory)), ..old };
    let files = vec![
        (in_metadata(&log_name(snapshot.index)), encode_group(1, &[], Some(&vote))),
        (in_metadata("snapshot"), encode_snapshot(&snapshot)),
        ("meta.properties".to_owned(), properties.encode().into()),
    ];
    replace_metadata(host, files);
    remains
}

fn kill(hosts: &mut Hosts, servers: [ServerNumber; 2]) {
    for server in servers {
        hosts.all[server].crash_for(false, Duration::ZERO);
        hosts.all[server].stay_down();
    }
}

/// The finale, for a cluster of 3 voters.
pub(crate) async fn run(world: &Rc<World>, hosts: &mut Hosts) {
    // A cluster that has begun as one server adds the others one by one.
    let has_all = async || if world.metadata.image().voters.len() == 3 { Ok(()) } else { Err("too few".to_owned()) };
    hosts.until("all servers become voters", has_all).await;
    hosts.pass(ms(1000)).await;
    let rng = world.rng();
    let intact = pick(&rng, &world.brokers());
    let step = 1 + rng.index(2);
    play(world, hosts, [intact, (intact + step) % 3, (intact + 2 * step) % 3]).await;
}

async fn play(world: &Rc<World>, hosts: &mut Hosts, [intact, restored, down]: [ServerNumber; 3]) {
    let copy = hosts.all[restored].copy_files("/");
    world.fault(&format!(
        "{} goes down, and {} is restored from a copy",
        hosts.all[down].name(),
        hosts.all[restored].name()
    ));
    hosts.all[down].stop().await;
    hosts.all[down].stay_down();
    hosts.until("create a topic", async || side_topic::create_on(world, TOPIC, intact).await).await;
    let (mut writer, mut acknowledged) = (Writer::new(world, TOPIC), BTreeMap::new());
    hosts.until("write a record", async || writer.write().await.map(|written| acknowledged.extend([written]))).await;
    // The time in which a node stores that its last change is committed, as `metadata.md` states it.
    hosts.pass(ms(300)).await;
    kill(hosts, [intact, restored]);
    hosts.all[restored].replace_files(&copy);
    [restored, down].into_iter().for_each(|server| hosts.all[server].start_after(Duration::ZERO));
    hosts.wait_for(|host| host.server != intact).await;

    let message = refusal(world, &mut hosts.all[intact], ExitReason::Damaged).await;
    if !message.contains(&format!("`coreline quorum recover {DATA_DIR} --yes`")) {
        fail(format!("the intact node does not name the recovery: {message}"));
    }
    kill(hosts, [restored, down]);
    assert!(recover(&hosts.all[intact]).image.topic(TOPIC).is_some());
    hosts.all[intact].start_after(Duration::ZERO);
    hosts.wait_for(|host| host.server == intact).await;
    for other in [restored, down] {
        // Together, these two would be a second cluster.
        refusal(world, &mut hosts.all[other], ExitReason::Fenced).await;
        replace_metadata(&hosts.all[other], later_directory(other, &hosts.all[other].cluster_id(), &world.rng()));
    }
    hosts.all.iter_mut().for_each(|host| host.start_after(Duration::ZERO));
    hosts.wait_until_ready().await;
    let has_record = async || {
        let log = side_topic::read(world, &side_topic::find(world, TOPIC).await?, None).await?;
        if acknowledged.keys().all(|offset| log.records.contains_key(offset)) {
            Ok(())
        } else {
            fail(format!("{TOPIC} has {log:?}"))
        }
    };
    hosts.until("read the record", has_record).await;
}

/// If the voter that is down was the active controller, the new majority elects in a term that has been used before.
#[test]
fn the_intact_node_names_a_recovery_that_loses_nothing() {
    for order in [[0, 1, 2], [1, 2, 0]] {
        with_cluster(async |cluster| {
            cluster.write(3).await;
            play(&Rc::clone(&cluster.world), &mut cluster.hosts, order).await;
            cluster.write(1).await;
            cluster.check_all().await;
        });
    }
}
