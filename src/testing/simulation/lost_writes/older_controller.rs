//! A voter is restored from an older copy, and forms a majority with one that was down. The third voter has the only copy of
//! the newest metadata, and of the newest records.

use super::leave;
use crate::broker::DATA_DIR;
use crate::cluster::later_directory;
use crate::nemesis::ms;
use crate::small_cluster::{Cluster, with_cluster};
use crate::topics::ServerNumber;
use coreline::controller::format::{METADATA_DIRECTORY, NewFile};
use coreline::controller::meta_properties::{MetaProperties, new_id};
use coreline::controller::quorum_recovery::Remains;
use coreline::controller::raft_log::{decode_snapshot, encode_group, encode_snapshot, log_name};
use coreline::controller::voters::{parse_directory_id, voter_id};
use coreline::ids::BrokerId;
use std::path::Path;

/// Starts a server, and returns the message with which it exits.
async fn refusal(cluster: &mut Cluster, server: ServerNumber) -> String {
    cluster.hosts.all[server].start();
    for _ in 0..500 {
        cluster.world.handle.sleep(ms(20)).await;
        if let Some(exit) = cluster.machine(server).exited() {
            let host = &mut cluster.hosts.all[server];
            host.may_exit_with = vec![coreline::broker::fatal::ExitReason::Damaged];
            host.check_exit();
            host.may_exit_with.clear();
            return exit.message;
        }
    }
    panic!("the node continues with metadata that the others lack");
}

fn replace_metadata(cluster: &Cluster, server: ServerNumber, files: Vec<NewFile>) {
    let (machine, data) = (cluster.machine(server), Path::new(DATA_DIR));
    machine.remove_path(data.join(METADATA_DIRECTORY));
    files.into_iter().for_each(|(name, contents)| machine.put_file(data.join(name), &contents));
}

/// Does what `coreline quorum recover` does, and returns the metadata that it has found.
fn recover(cluster: &Cluster, server: ServerNumber) -> Remains {
    let in_metadata = |name: &str| format!("{METADATA_DIRECTORY}/{name}");
    let read = |name: &str| cluster.machine(server).file_contents(Path::new(DATA_DIR).join(in_metadata(name)));
    let snapshot = read("snapshot").map(|file| decode_snapshot(file.into()).expect("a snapshot"));
    let log = read(&log_name(snapshot.as_ref().map_or(0, |snapshot| snapshot.index))).map(Into::into);
    let remains = Remains::read(snapshot.as_ref(), log.as_ref()).expect("the metadata is whole");
    let (old, id) = (cluster.hosts.all[server].properties(), new_id(|| [7; 16]));
    let directory = parse_directory_id(&id).expect("a new id");
    let (snapshot, vote) = remains.with_one_voter(BrokerId(old.node_id), directory);
    let properties = MetaProperties { directory_id: Some(id), voter_id: Some(voter_id(directory)), ..old };
    let files = vec![
        (in_metadata(&log_name(snapshot.index)), encode_group(1, &[], Some(&vote))),
        (in_metadata("snapshot"), encode_snapshot(&snapshot)),
        ("meta.properties".to_owned(), properties.encode().into()),
    ];
    replace_metadata(cluster, server, files);
    remains
}

/// If the voter that is down was the active controller, the new majority elects in a term that has been used before.
#[test]
fn the_intact_node_names_a_recovery_that_loses_nothing() {
    for [intact, restored, down] in [[0, 1, 2], [1, 2, 0]] {
        with_cluster(async |cluster| {
            cluster.write(3).await;
            let copy = cluster.hosts.all[restored].copy_directory();
            leave(cluster, down).await;
            cluster.create("later", 1, &[]).await;
            cluster.write(3).await;
            cluster.kill(&[intact, restored]);
            cluster.hosts.all[restored].replace_directory(copy);
            cluster.start(&[restored, down]);
            cluster.next_leader(intact).await;

            let message = refusal(cluster, intact).await;
            assert!(message.contains(&format!("`coreline quorum recover {DATA_DIR} --yes`")), "{message}");
            cluster.kill(&[restored, down]);
            assert!(recover(cluster, intact).image.topic("later").is_some());
            for other in [restored, down] {
                let files = later_directory(other, &cluster.hosts.all[other].cluster_id(), &cluster.rng);
                replace_metadata(cluster, other, files);
            }
            cluster.start(&[intact, restored, down]);
            cluster.write(1).await;
            cluster.check_all().await;
        });
    }
}
