//! `coreline quorum recover`: makes the data directory of a stopped node the only voter, when most voters are gone for
//! good. `coreline_cluster::controller::quorum_recovery` says what becomes of the metadata. The old files stay below `set-aside` in the
//! data directory.
//!
//! An interruption leaves the old voter or a directory that has no vote, never both. The command can then be repeated.

use crate::dry_run::DryRun;
use crate::log::data_dir::{
    META_PROPERTIES, METADATA, lock, names, properties, random_bytes, read_if_there, sync_dir, write_file,
};
use crate::log::salvage::{copy_journals, set_aside};
use crate::table::joined;
use bytes::Bytes;
use coreline_client::in_words::counted;
use coreline_cluster::controller::meta_properties::{MetaProperties, new_id};
use coreline_cluster::controller::quorum_recovery::Remains;
use coreline_cluster::controller::raft_log::{decode_snapshot, encode_group, encode_snapshot, has_log, log_name};
use coreline_cluster::controller::salvage::followers;
use coreline_cluster::controller::voters::{first_voter_id, parse_directory_id, voter_id};
use coreline_formats::cold::Gather;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// Make the data directory of a stopped node the only voter.
#[derive(Debug, clap::Args)]
pub(super) struct RecoverArgs {
    /// The data directory.
    directory: PathBuf,
    /// Perform the recovery. Metadata that only other nodes have is lost.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
}

pub(super) fn run(args: &RecoverArgs, as_json: bool) -> Result<String, Error> {
    let data_dir = std::path::absolute(&args.directory).map_err(|e| failure!("{}: {e}", args.directory.display()))?;
    let shown = data_dir.display();
    let failed = |e: io::Error| failure!("{shown}: {e}");
    let found = properties(&data_dir)?;
    let metadata = data_dir.join(METADATA);
    let found = found.filter(|_| names(&metadata).is_ok_and(|names| has_log(&names)));
    let found = found.ok_or_else(|| failure!("{shown}: expected the data directory of a node"))?;
    let _lock = lock(&data_dir)?;
    let remains = read(&metadata)?;
    if remains.image.cluster_id.is_empty() {
        return Err(failure!("{shown} has no metadata yet: the node has not joined its cluster"));
    }
    let own = found.voter_id.unwrap_or_else(|| first_voter_id(BrokerId(found.node_id)));
    let voters = &remains.image.voters;
    let is_only_voter = voters.keys().all(|id| *id == own) && (found.voter_id.is_none() || !voters.is_empty());
    // Where other brokers may know what is lost, `coreline log salvage` leaves it to this command.
    let has_followers = !followers(&remains.image, Some(BrokerId(found.node_id))).is_empty();
    if is_only_voter && !(has_followers && remains.damage.is_some()) {
        return Err(failure!("node {} is already the only voter: start it", found.node_id));
    }
    if args.dry_run.is_on {
        let (text, topics) = (plan(&data_dir, &found, &remains), remains.image.topic_count());
        let all = json!({ "node": found.node_id, "topics": topics, "old_files": null, "plan": text });
        return Ok(crate::json_or_text(as_json, all, text));
    }
    if !args.yes {
        return Err(failure!("{}To proceed, add --yes", plan(&data_dir, &found, &remains)));
    }
    let aside = write(&data_dir, &found, &remains).map_err(failed)?;
    let (node, topics) = (found.node_id, remains.image.topic_count());
    let all = json!({ "node": node, "topics": topics, "old_files": aside.display().to_string() });
    let text = format!(
        "node {node} is the only voter of cluster {}, with {}\n\
         old files: {}\n\
         Start this node first, then the brokers, then new controllers.\n",
        found.cluster_id,
        counted(topics, "topic"),
        aside.display()
    );
    Ok(crate::json_or_text(as_json, all, text))
}

/// Reads the metadata of a stopped node.
fn read(metadata: &Path) -> Result<Remains, Error> {
    let failed = |path: &Path, e: &dyn std::fmt::Display| failure!("{}: {e}", path.display());
    let path = metadata.join("snapshot");
    let snapshot = read_if_there(&path).map_err(|e| failed(&path, &e))?;
    let snapshot = snapshot.map(|bytes| decode_snapshot(bytes.into())).transpose().map_err(|e| {
        let advice = if e.newer { "" } else { ". Start the node once: it restores the file from its backup copy" };
        failure!("{}: {e}{advice}", path.display())
    })?;
    let path = metadata.join(log_name(snapshot.as_ref().map_or(0, |snapshot| snapshot.index)));
    let log = match fs::read(&path) {
        Ok(bytes) => Some(Bytes::from(bytes)),
        Err(e) if e.kind() == io::ErrorKind::NotFound && snapshot.is_some() => None,
        Err(e) => return Err(failed(&path, &e)),
    };
    Remains::read(snapshot.as_ref(), log.as_ref()).map_err(|e| failed(&path, &e))
}

/// Says what the command would do, and what would be lost.
fn plan(data_dir: &Path, found: &MetaProperties, remains: &Remains) -> String {
    let Remains { image, last, damage, .. } = remains;
    let node = found.node_id;
    let others: BTreeSet<i32> = image.voters.values().map(|voter| voter.node.0).filter(|id| *id != node).gather();

    let has_others = !others.is_empty() || image.voters.is_empty();
    let others =
        if others.is_empty() { "the other nodes".to_owned() } else { format!("node {}", joined(others, " and node ")) };
    let shown = data_dir.display();
    let mut text = format!(
        "nothing was changed yet.\n\
         {shown} belongs to node {node} and has the metadata up to change {last}: {}, {}.\n\
         - Any later changes to topics and settings will be lost. Run this command on all surviving nodes, and \
         continue with the one that has the highest number. But if a controller was restored from an older copy, the \
         numbers belong to two histories: continue with the node that was down meanwhile, whatever its number.\n",
        counted(image.topic_count(), "topic"),
        counted(image.brokers.len(), "broker"),
    );
    if has_others {
        text += &format!(
            "- The quorum will no longer include {others}. Never restart a former voter with its old metadata, or \
             there will be two clusters (split brain): move meta.properties and {METADATA} out of its data \
             directory, and run `coreline storage format`. The records of its partitions are kept.\n"
        );
    }
    text += &format!(
        "- Stop all brokers before you start node {node}. Topics that are missing from its metadata remain on their \
         disks as stray directories.\n"
    );
    if !image.voters.values().any(|voter| voter.node.0 == node) {
        text += &format!(
            "- Node {node} was not a voter: before you start it, set process.roles=broker,controller, add a \
             controller listener, and list it as a controller in the configuration of all nodes.\n"
        );
    }
    if let Some(lost) = damage {
        text += &format!(
            "- The metadata is corrupt. Lost as a result: {lost}. If another node has the same number and no \
             corruption, continue with that one.\n"
        );
    }
    text
}

/// Writes the metadata with its only voter. Returns the directory with the old files.
fn write(data_dir: &Path, found: &MetaProperties, remains: &Remains) -> io::Result<PathBuf> {
    let metadata = data_dir.join(METADATA);
    let aside = set_aside(data_dir, &metadata)?;
    // Links are enough: the files are replaced, not changed.
    for entry in fs::read_dir(&metadata)? {
        let entry = entry?;
        fs::hard_link(entry.path(), aside.join(entry.file_name()))?;
    }
    fs::hard_link(data_dir.join(META_PROPERTIES), aside.with_file_name(META_PROPERTIES))?;
    for directory in aside.ancestors().take(2) {
        sync_dir(directory)?;
    }
    if remains.damage.is_some() {
        // The next start drops their records of topics that are lost.
        copy_journals(data_dir, &aside)?;
    }
    let id = new_id(random_bytes);
    let directory = parse_directory_id(&id).expect("a new id");
    let (snapshot, vote) = remains.with_one_voter(BrokerId(found.node_id), directory);
    // A snapshot counts only if its log is there.
    write_file(&metadata.join(log_name(snapshot.index)), &encode_group(1, &[], Some(&vote)))?;
    let bytes = encode_snapshot(&snapshot);
    write_file(&metadata.join("snapshot"), &bytes)?;
    write_file(&metadata.join("snapshot-copy"), &bytes)?;
    let properties = MetaProperties { directory_id: Some(id), voter_id: Some(voter_id(directory)), ..found.clone() };
    write_file(&data_dir.join(META_PROPERTIES), properties.encode().as_bytes())?;
    Ok(aside)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::log::data_dir::topics;
    use coreline_cluster::controller::features::FeatureLevels;
    use coreline_cluster::controller::format::NewDirectory;
    use coreline_cluster::controller::records::encode_records;
    use coreline_cluster::controller::voters::{Voter, Voters};
    use coreline_cluster::controller::{Member, MetadataRecord};
    use raft::eraftpb::Entry;
    use uuid::Uuid;

    fn voter(node: i32) -> Voter {
        let directory = Uuid::from_u128(node as u128);
        Voter { id: voter_id(directory), node: BrokerId(node), directory, host: format!("c{node}"), port: 9093 }
    }

    fn recover(directory: &Path, yes: bool) -> Result<String, Error> {
        run(&RecoverArgs { directory: directory.to_owned(), yes, dry_run: DryRun::default() }, false)
    }

    #[test]
    fn a_directory_becomes_the_only_voter() {
        let root = tempfile::tempdir().expect("a directory");
        let data = root.path();
        assert!(recover(data, true).is_err_and(|why| why.message().ends_with("expected the data directory of a node")));
        let voters: Voters = (1..=3).map(|node| (voter(node).id, voter(node))).collect();
        let new = NewDirectory { node: BrokerId(2), cluster_id: "c".into(), directory: voter(2).directory };
        fs::create_dir(data.join(METADATA)).expect("a directory");
        for (name, contents) in new.first_voter(&voters, &FeatureLevels::default()) {
            fs::write(data.join(name), contents).expect("written");
        }
        let before = properties(data).expect("whole").expect("there");

        let plan = recover(data, false).expect_err("it asks first").into_message();
        for words in
            ["node 2 and has the metadata up to change 1: 0 topics", "no longer include node 1 and node 3", "--yes"]
        {
            assert!(plan.contains(words), "{words}: {plan}");
        }
        assert_eq!(properties(data), Ok(Some(before.clone())), "nothing was changed");

        let done = recover(data, true).expect("recovers");
        assert!(done.starts_with("node 2 is the only voter of cluster c, with 0 topics\n"), "{done}");
        let after = properties(data).expect("whole").expect("there");
        assert_ne!((after.voter_id, &after.directory_id), (before.voter_id, &before.directory_id));
        let image = topics(data);
        assert_eq!(image.voters.keys().copied().collect::<Vec<_>>(), [after.voter_id.expect("a number")]);
        assert!(recover(data, true).is_err_and(|why| why.message().contains("already the only voter")));

        // The old files come back as they were.
        let old = data.join("set-aside/1");
        assert_eq!(fs::read(old.join(META_PROPERTIES)).expect("kept"), before.encode().into_bytes());
        assert_eq!(names(&old.join(METADATA)).expect("kept").len(), 2);
    }

    /// Brokers may have what is lost, so `coreline log salvage` leaves it alone.
    #[test]
    fn the_only_voter_recovers_if_its_metadata_are_damaged() {
        let root = tempfile::tempdir().expect("a directory");
        let voters = Voters::from([(voter(2).id, voter(2))]);
        let new = NewDirectory { node: BrokerId(2), cluster_id: "c".into(), directory: voter(2).directory };
        fs::create_dir(root.path().join(METADATA)).expect("a directory");
        for (name, contents) in new.first_voter(&voters, &FeatureLevels::default()) {
            fs::write(root.path().join(name), contents).expect("written");
        }
        let member = Some(Member::default());
        let (id, host, rack) = (BrokerId(3), "b3".to_owned(), None);
        let joined = MetadataRecord::BrokerRegistered { id, host, port: 9092, rack, epoch: 0, member };
        let mut entry = Entry::default();
        (entry.index, entry.term, entry.data) = (2, 1, encode_records(&[joined]));
        let log = root.path().join(METADATA).join(log_name(1));
        let whole = [fs::read(&log).expect("there"), encode_group(2, &[entry], None).to_vec()].concat();
        fs::write(&log, &whole).expect("written");
        assert!(recover(root.path(), true).is_err_and(|why| why.message().contains("already the only voter")));
        fs::write(&log, [whole, vec![7; 4096], encode_group(4, &[], None).to_vec()].concat()).expect("written");
        let plan = recover(root.path(), false).expect_err("it asks first").into_message();
        assert!(plan.contains("The metadata is corrupt") && !plan.contains("no longer include"), "{plan}");
        // The node notes there in which start of the machine it runs.
        let (boot, journal) = ("journal/boot-id", "journal/shard-0000/000000.journal");
        fs::create_dir_all(root.path().join("journal/shard-0000")).expect("a directory");
        for file in [boot, journal] {
            fs::write(root.path().join(file), "x").expect("written");
        }
        recover(root.path(), true).expect("recovers");
        let old = root.path().join("set-aside/1").join(METADATA);
        assert_eq!([boot, journal].map(|file| old.join(file).exists()), [false, true]);
        assert!(recover(root.path(), true).is_err_and(|why| why.message().contains("already the only voter")));
    }

    /// After an interruption before the last file, the directory has no vote: the command goes on.
    #[test]
    fn an_interrupted_recovery_can_be_repeated() {
        let root = tempfile::tempdir().expect("a directory");
        let voters: Voters = (1..=3).map(|node| (voter(node).id, voter(node))).collect();
        let new = NewDirectory { node: BrokerId(2), cluster_id: "c".into(), directory: voter(2).directory };
        fs::create_dir(root.path().join(METADATA)).expect("a directory");
        for (name, contents) in new.first_voter(&voters, &FeatureLevels::default()) {
            fs::write(root.path().join(name), contents).expect("written");
        }
        let properties = root.path().join(META_PROPERTIES);
        let before = fs::read(&properties).expect("there");
        recover(root.path(), true).expect("recovers");
        fs::write(&properties, before).expect("written");
        recover(root.path(), true).expect("recovers again");
        assert!(recover(root.path(), true).is_err_and(|why| why.message().contains("already the only voter")));
    }
}
