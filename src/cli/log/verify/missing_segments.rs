//! Finds missing segments: compares the broker's segment lists with the files in the partitions' directories, by the
//! same rules as a start of the broker.

use super::files::Finding;
use crate::log::data_dir::{bases_of, names, properties_of_any, topics};
use crate::log::dump::journal::frames;
use crate::log::node_directories::NodeDirectories;
use bytes::Bytes;
use coreline_formats::cold::Gather;
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::log::journal::Entry;
use coreline_formats::log::log_start;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::partition_state::segment_list::{Found, SegmentList, decode};
use coreline_formats::log::rewrite_number;
use coreline_formats::log::segment::FileKind;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Reads the topic id of a partition's directory.
pub(in crate::log) fn topic_of(directory: &Path) -> Option<coreline_formats::ids::TopicId> {
    partition_metadata::decode(&fs::read_to_string(directory.join("partition.metadata")).ok()?)
}

/// Reports missing segments. `ends` has the end offset of each directory, according to its batches.
pub(super) fn missing(directory: &Path, ends: &BTreeMap<PathBuf, i64>) -> Vec<Finding> {
    if !directory.join("segment-lists").is_dir() {
        return Vec::new();
    }
    let directories = NodeDirectories::of(directory);
    let (image, properties) = (topics(&directories.metadata), properties_of_any(&directories.metadata).ok().flatten());
    if properties.as_ref().is_some_and(|properties| properties.may_follow_older_version(&image)) {
        // The next start removes the lists.
        return Vec::new();
    }
    let node = properties.map(|properties| BrokerId(properties.node_id));
    let core_of = |id: PartitionId| Some(image.partition(id)?.core_on(node?, image.shards_of(node?)));
    let lists = lists(directory, core_of);
    let (mut findings, mut journaled) = (Vec::new(), None);
    let may_hold = directories.may_hold(directory);
    for (id, list) in lists.into_iter().filter(|(id, _)| may_hold(*id)) {
        let Some(topic) = image.topic_by_id(id.topic) else { continue };
        let replicas = image.partition(id).zip(node);
        // A list outlives its replica: until the file of its core is written again, and for good if that core is gone.
        if replicas.is_some_and(|(replicas, node)| !replicas.is_on(node)) {
            continue;
        }
        let name = format!("{}-{}", topic.directory, id.index);
        let mut partition = directory.join(&name);
        if !partition.exists() {
            // An operator may have moved it to another log directory, or a new replica has not written anything yet.
            match directories.all().map(|other| other.join(&name)).find(|moved| topic_of(moved) == Some(id.topic)) {
                Some(moved) => partition = moved,
                None if replicas.is_some_and(|(all, node)| all.adding.contains(&node) && !all.is_candidate(node)) => {
                    continue;
                }
                None => {}
            }
        }
        let interpret = |journaled: i64| interpret(&partition, id, &list, journaled, ends.get(&partition).copied());
        // The log start offset of the checkpoint may be too low: a change shortly before a crash is only in the journal.
        let problem = interpret(0).and_then(|_| {
            let starts = journaled.get_or_insert_with(|| journaled_starts(directory));
            interpret(starts.get(&id).copied().unwrap_or(0))
        });
        findings.extend(problem.map(|what| Finding { file: partition.clone(), byte: 0, damage: true, what }));
    }
    findings
}

/// Reads the newest segment list of each partition. Of two lists with the same rank, that of the partition's core is newer.
fn lists(directory: &Path, core_of: impl Fn(PartitionId) -> Option<u16>) -> BTreeMap<PartitionId, SegmentList> {
    let mut lists: BTreeMap<PartitionId, (_, SegmentList)> = BTreeMap::new();
    for file in fs::read_dir(directory.join("segment-lists")).into_iter().flatten().flatten() {
        let name = file.file_name();
        let core: Option<u16> = name.to_str().and_then(|name| name.strip_prefix("shard-")?.parse().ok());
        let bytes = fs::read(file.path()).unwrap_or_default();
        for (generation, id, list) in decode(&bytes).into_iter().flatten() {
            let rank = (list.rank_in(generation), core.is_some() && core == core_of(id));
            if lists.get(&id).is_none_or(|(known, _)| *known <= rank) {
                lists.insert(id, (rank, list));
            }
        }
    }
    lists.into_iter().map(|(id, (_, list))| (id, list)).gather()
}

fn interpret(
    partition: &Path,
    id: PartitionId,
    list: &SegmentList,
    journaled: i64,
    end: Option<i64>,
) -> Option<String> {
    let is_there = partition.is_dir() && topic_of(partition).is_none_or(|topic| topic == id.topic);
    if !is_there {
        let what = || format!("the directory is missing; it had records up to offset {}", list.end - 1);
        return (list.end > 0).then(what);
    }
    let bases = bases_of(&names(partition).unwrap_or_default(), FileKind::Log);
    let small = |name: &str| fs::read_to_string(partition.join(name)).ok();
    let start = small("log-start-offset-checkpoint");
    let start = start.and_then(|text| log_start::decode(&text)).unwrap_or(0);
    let start = journaled.max(start);
    let rewrite = fs::read(partition.join("segments-rewritten")).map_or(Some(0), |file| rewrite_number::decode(&file));
    let Some(rewrite) = rewrite else { return Some("segments-rewritten is corrupt".to_owned()) };
    if let Some(base) = list.missing(Found { start, rewrite, bases: &bases }) {
        return Some(format!("the segment that starts at offset {base} is missing"));
    }
    let expected = list.end_at_least(start, rewrite).filter(|expected| end.is_some_and(|end| end < *expected))?;
    Some(format!("the last segment ends at offset {}, expected at least {expected}", end.unwrap_or(0)))
}

/// Returns the highest log start offset of each partition in the journals. Outdated frames do no harm, because log
/// start offsets never decrease.
fn journaled_starts(directory: &Path) -> BTreeMap<PartitionId, i64> {
    let mut starts = BTreeMap::new();
    let shards = fs::read_dir(directory.join("journal")).into_iter().flatten().flatten();
    for file in shards.flat_map(|shard| fs::read_dir(shard.path()).into_iter().flatten().flatten()) {
        if file.path().extension().is_none_or(|extension| extension != "journal") {
            continue;
        }
        let (frames, _) = frames(&Bytes::from(fs::read(file.path()).unwrap_or_default()));
        for entry in frames.into_iter().flat_map(|(_, _, entries)| entries) {
            if let Entry::LogStart { partition, start } = entry {
                let known = starts.entry(partition).or_insert(0);
                *known = start.0.max(*known);
            }
        }
    }
    starts
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::raft_log::{SnapshotFile, encode_snapshot};
    use coreline_cluster::controller::records::encode_records;
    use coreline_cluster::controller::{MetadataRecord, PartitionImage};
    use coreline_formats::ids::{LeaderEpoch, PartitionIndex, TopicId};
    use coreline_formats::log::partition_state::segment_list::{Encoder, encode};
    use uuid::Uuid;

    #[test]
    fn the_last_list_of_the_highest_leader_epoch_counts() {
        let directory = tempfile::tempdir().expect("a directory");
        fs::create_dir(directory.path().join("segment-lists")).expect("made");
        let id = PartitionId::default();
        let in_files = [(Some(5), 7, 9), (Some(6), 4, 2), (None, 0, 70), (Some(6), 3, 80)];
        for (core, (epoch, generation, end)) in in_files.into_iter().enumerate() {
            let epoch = epoch.map(LeaderEpoch);
            let list = SegmentList { epoch, end, bases: vec![0], ..SegmentList::default() };
            let file = directory.path().join(format!("segment-lists/shard-{core:04}"));
            let mut encoder = Encoder::with_capacity(1);
            encoder.push(generation, id, &list);
            fs::write(file, encoder.finish()).expect("written");
        }
        for core in 0..4 {
            assert_eq!(lists(directory.path(), |_| Some(core))[&id].end, 2, "core {core}");
        }
    }

    /// Returns the directory of node 1, whose list of `t-0` has segments at 0 and 10. `files` are in it, too.
    fn node_with(partition: PartitionImage, epoch: i64, files: &[&str]) -> tempfile::TempDir {
        let directory = tempfile::tempdir().expect("a directory");
        let put = |name: &str, contents: &[u8]| {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().expect("a directory")).expect("made");
            fs::write(path, contents).expect("written");
        };
        let (topic, first, partitions) = (TopicId(Uuid::from_u128(7)), PartitionIndex(0), vec![partition]);
        let (id, host) = (BrokerId(1), "h".to_owned());
        let records = encode_records(&[
            MetadataRecord::BrokerRegistered { id, host, port: 1, rack: None, epoch: 7, member: None },
            MetadataRecord::TopicCreated { id: topic, name: "t".to_owned() },
            MetadataRecord::PartitionsCreated { topic, first, partitions },
        ]);
        put(
            "__cluster_metadata-0/snapshot",
            &encode_snapshot(&SnapshotFile { index: 3, term: 1, voters: vec![1], records }),
        );
        let list = SegmentList { end: 20, bases: vec![0, 10], ..SegmentList::default() };
        put("segment-lists/shard-0000", &encode([(PartitionId { topic, index: first }, &list)].into_iter()));
        files.iter().for_each(|name| put(name, b""));
        let properties = format!("version=1\nnode.id=1\ncluster.id=c\ncoreline.broker.epoch={epoch}\n");
        put("meta.properties", properties.as_bytes());
        directory
    }

    fn partition(replicas: &[i32], isr: &[i32], adding: &[i32]) -> PartitionImage {
        let ids = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect::<Vec<_>>().into();
        PartitionImage { replicas: ids(replicas), isr: ids(isr), adding: ids(adding), ..PartitionImage::default() }
    }

    /// It may have joined the two segments.
    #[test]
    fn a_list_from_before_an_older_version_does_not_count() {
        let found = |epoch: i64| {
            let node = node_with(partition(&[1], &[1], &[]), epoch, &["t-0/00000000000000000000.log"]);
            missing(node.path(), &BTreeMap::new()).len()
        };
        assert_eq!([found(7), found(6)], [1, 0]);
    }

    #[test]
    fn a_directory_is_missing_only_if_the_node_should_have_it() {
        for (replicas, expected) in [
            (partition(&[1, 2], &[1, 2], &[]), 1),
            (partition(&[1, 2], &[2], &[]), 1),
            (partition(&[3, 2], &[3, 2], &[]), 0),
            (partition(&[1, 2, 3], &[2], &[1, 3]), 0),
            (partition(&[1, 2, 3], &[1, 2], &[1, 3]), 1),
        ] {
            let node = node_with(replicas.clone(), 7, &[]);
            assert_eq!(missing(node.path(), &BTreeMap::new()).len(), expected, "{replicas:?}");
        }
    }
}
