//! `coreline log stray`: lists the directories of partitions that the node does not have, and gives their records to a
//! partition of an existing topic. Works on the data directory of a stopped node, and deletes nothing.

use super::batch_reader::{BatchReader, Next};
use super::data_dir::{lock, properties, sync_dir, topics, write_file};
use super::node_directories::NodeDirectories;
use super::verify::{ended_cleanly, missing_segments};
use crate::dry_run::DryRun;
use crate::terminal;
use coreline_client::in_words::{counted, not_found};
use coreline_cluster::controller::departed_replicas::{Kept, judge};
use coreline_cluster::controller::{ClusterImage, PartitionImage};
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::{BrokerId, LeaderEpoch, PartitionId, PartitionIndex, TopicId};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use coreline_formats::protocol::topic_name::{
    BROKER_ENTRIES, STRAY_SUFFIX, directory_aside, parse_directory, parse_directory_aside,
};
use coreline_formats::{Error, failure};
use serde_json::json;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(super) struct StrayArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// List the directories of partitions that the node does not have.
    List {
        /// The data directory.
        directory: PathBuf,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Move the records of a stray directory into an empty partition. The topic must exist with 1 replica, and the broker
    /// must be stopped.
    Adopt {
        /// The data directory.
        directory: PathBuf,
        /// The name of the stray directory, as printed by `list`.
        stray: String,
        /// The target partition. By default the one that the directory belonged to.
        #[arg(long, value_name = "TOPIC-N")]
        partition: Option<String>,
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

/// A directory that no replica of the node uses.
struct Stray {
    name: String,
    /// Topic and partition that the directory belonged to. Long topic names are cut off.
    of: (String, i32),
    /// The partition still exists, so this is an earlier replica of it.
    is_old_replica: bool,
    /// What becomes of it, if only other brokers have replicas of that partition.
    moved_away: Option<Fate>,
    segments: usize,
    bytes: u64,
}

/// What becomes of the directory of a replica that has moved away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Freed,
    Kept(Kept),
    /// It has the suffix of a stray directory, and the broker never removes those.
    SetAside,
}

impl Fate {
    fn of(path: &Path, known: &Known, id: PartitionId) -> Option<Self> {
        let node = known.node.filter(|node| known.image.partition(id).is_some_and(|found| !found.is_on(*node)))?;
        if path.to_string_lossy().ends_with(STRAY_SUFFIX) {
            return Some(Self::SetAside);
        }
        let epochs = fs::read_to_string(path.join("leader-epoch-checkpoint")).unwrap_or_default();
        let newest = LeaderEpochs::decode(&epochs).and_then(|epochs| epochs.latest()).unwrap_or(LeaderEpoch(0));
        Some(judge(&known.image, node, id, newest).map_or_else(Self::Kept, |()| Self::Freed))
    }

    /// Returns the name in JSON of the reason for which the directory is kept.
    const fn kept_because(self) -> Option<&'static str> {
        match self {
            Self::Freed => None,
            Self::Kept(why) => Some(why.name()),
            Self::SetAside => Some("set_aside"),
        }
    }

    const fn is_kept_for_good(self) -> bool {
        !matches!(self, Self::Freed | Self::Kept(Kept::NotInSync))
    }

    fn in_words(self) -> String {
        match self {
            Self::Freed => "the running broker frees it if the leader has all its records".to_owned(),
            Self::Kept(why @ Kept::NotInSync) => format!("it is kept for now, because {why}"),
            Self::Kept(why) => format!("it is kept, because {why}"),
            Self::SetAside => "it is kept, because it was set aside before the move".to_owned(),
        }
    }
}

pub(super) fn run(args: &StrayArgs) -> Result<bool, Error> {
    let said = match &args.action {
        Action::List { directory, json } => list(directory, *json)?,
        Action::Adopt { directory, stray, partition, json, dry_run } => {
            let adopted = adopt(directory, stray, partition.as_deref(), *dry_run)?;
            if *json { adopted.to_json() } else { adopted.to_text(*dry_run) }
        }
    };
    terminal::print(&said)?;
    Ok(true)
}

/// Records that a partition got.
struct Adopted {
    /// The directory of the partition.
    partition: String,
    /// Offset of the first record.
    first: i64,
    /// Offset of the last one.
    last: i64,
}

impl Adopted {
    fn to_text(&self, dry_run: DryRun) -> String {
        let Self { partition, first, last } = self;
        let index = parse_directory(partition).map_or(0, |(_, index)| index);
        let will = dry_run.words("will", "would");
        format!(
            "partition {index} ({partition}) {will} have the records of offsets {first} to {last} when the broker \
             starts; the retention of its topic applies to them. If the topic was recreated, consumer groups have no \
             committed offsets for it: set them with `coreline group reset`\n"
        )
    }

    fn to_json(&self) -> String {
        let Self { partition, first, last } = self;
        let (topic, index) = parse_directory(partition).unwrap_or_default();
        format!("{}\n", json!({ "topic": topic, "partition": index, "first_offset": first, "last_offset": last }))
    }
}

/// What a data directory says of its node and of the cluster.
struct Known {
    image: ClusterImage,
    /// `None` if `meta.properties` is missing or damaged.
    node: Option<BrokerId>,
    directories: NodeDirectories,
}

impl Known {
    fn read(directory: &Path) -> Result<Self, Error> {
        let directories = NodeDirectories::of(directory);
        let image = topics(&directories.metadata);
        if image.cluster_id.is_empty() {
            return Err(failure!("{}: expected the data directory of a broker", directory.display()));
        }
        let node = properties(directory).ok().flatten().map(|properties| BrokerId(properties.node_id));
        Ok(Self { image, node, directories })
    }

    /// Returns true if the partition is on this node, not on another one of its cluster.
    fn is_here(&self, partition: &PartitionImage) -> bool {
        self.node.is_none_or(|node| partition.is_on(node))
    }
}

fn stray_directories(directory: &Path, known: &Known) -> io::Result<Vec<Stray>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if BROKER_ENTRIES.contains(&name.as_str()) || !entry.file_type()?.is_dir() {
            continue;
        }
        let of = match (parse_directory_aside(&name, STRAY_SUFFIX), parse_directory(&name)) {
            (Some(of), _) => of,
            (None, Some(of)) if !belongs(&entry.path(), known, of) => of,
            _ => continue,
        };
        // The records that a journal had of an unassigned partition are in a directory that is named after the topic id.
        let topic = missing_segments::topic_of(&entry.path()).and_then(|id| known.image.topic_by_id(id));
        let topic = topic.filter(|topic| topic.partition(of.1).is_some());
        let id = topic.map(|topic| PartitionId { topic: topic.id, index: PartitionIndex(of.1) });
        let moved_away = id.and_then(|id| Fate::of(&entry.path(), known, id));
        let (of, is_old_replica) = ((topic.map_or(of.0, |topic| &topic.directory).to_owned(), of.1), topic.is_some());
        let logs = logs(&entry.path())?;
        let (segments, bytes) = (logs.len(), logs.iter().map(|log| log.1).sum());
        found.push(Stray { name, of, is_old_replica, moved_away, segments, bytes });
    }
    // The broker frees all directories of a partition, or none.
    let is_named =
        |stray: &&Stray| matches!(stray.moved_away, Some(Fate::Kept(Kept::Rollback | Kept::UncleanElection)));
    let kept: BTreeMap<_, _> = found.iter().filter(is_named).map(|stray| (stray.of.clone(), stray.moved_away)).gather();
    for stray in found.iter_mut().filter(|stray| stray.moved_away.is_some_and(|fate| !fate.is_kept_for_good())) {
        stray.moved_away = kept.get(&stray.of).copied().unwrap_or(stray.moved_away);
    }
    found.order_by(|a, b| a.name.cmp(&b.name));
    Ok(found)
}

/// True if the topic exists, has this partition on this node, and has the topic id of the directory.
fn belongs(directory: &Path, known: &Known, (topic, index): (&str, i32)) -> bool {
    let found = known.image.topic_in_directory(topic);
    let topic = found.filter(|topic| topic.partition(index).is_some_and(|partition| known.is_here(partition)));
    topic.is_some_and(|topic| missing_segments::topic_of(directory).is_none_or(|id| id == topic.id))
}

/// Returns the segments in a directory with their sizes, the oldest first.
fn logs(directory: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if matches!(parse_file_name(&entry.file_name().to_string_lossy()), Some((_, FileKind::Log))) {
            logs.push((entry.path(), entry.metadata()?.len()));
        }
    }
    logs.order();
    Ok(logs)
}

fn list(directory: &Path, as_json: bool) -> Result<String, Error> {
    let stray_directories =
        stray_directories(directory, &Known::read(directory)?).map_err(|e| failure!("{}: {e}", directory.display()))?;
    if as_json {
        let one = |s: &Stray| {
            json!({ "directory": s.name, "topic": s.of.0, "partition": s.of.1, "old_replica": s.is_old_replica, "segments": s.segments, "bytes": s.bytes,
            "moved_away": s.moved_away.is_some(), "kept_because": s.moved_away.and_then(Fate::kept_because) })
        };
        return Ok(format!("{}\n", json!(stray_directories.iter().map(one).collect::<Vec<_>>())));
    }
    Ok(in_words(directory, &stray_directories))
}

fn in_words(directory: &Path, strays: &[Stray]) -> String {
    if strays.is_empty() {
        return "no stray partition directories found\n".to_owned();
    }
    let mut text = String::new();
    for Stray { name, of: (topic, index), is_old_replica, moved_away, segments, bytes } in strays {
        let (segments, what) = (counted(segments, "segment"), if *is_old_replica { "an old replica of " } else { "" });
        let fate = moved_away.map(|fate| format!(". The replica has moved to other brokers; {}", fate.in_words()));
        let (kib, fate) = (bytes.div_ceil(1024), fate.unwrap_or_default());
        text += &format!("{name}: {what}partition {index} of {topic}, {segments}, {kib} KiB{fate}\n");
    }
    if strays.iter().any(|stray| stray.moved_away.is_some_and(Fate::is_kept_for_good)) {
        text += "A replica that has moved away and is kept may have records that its partition has lost. Print them with \
                 `coreline log dump`, and delete the directory while the broker is stopped.\n";
    }
    let others = || strays.iter().filter(|stray| stray.moved_away.is_none());
    if others().any(|stray| stray.is_old_replica) {
        text += "An old replica may have records that its partition has lost since: by an unclean leader election, a restore \
                 or a replaced disk.\n";
    }
    if others().any(|stray| !stray.is_old_replica) {
        text += "A directory that is not marked as an old replica belongs to a topic that no longer exists.\n";
    }
    if others().next().is_some() {
        let which = if others().count() < strays.len() { " whose replica has not moved away" } else { "" };
        text += &format!(
            "To recover the records of a directory{which}, create a topic for them, stop the broker, run `coreline log \
             stray adopt {} NAME`, and start the broker. You can delete directories that you do not need while the \
             broker is stopped.\n",
            directory.display()
        );
    }
    text
}

fn adopt(directory: &Path, stray: &str, partition: Option<&str>, dry_run: DryRun) -> Result<Adopted, Error> {
    let known = Known::read(directory)?;
    let _lock = lock(directory)?;
    if !ended_cleanly(directory) {
        return Err(failure!(
            "{}: the node was not shut down cleanly, so its journal may contain records of that partition; start it, \
             shut it down with SIGTERM, and try again",
            directory.display()
        ));
    }
    let stray_directories =
        stray_directories(directory, &known).map_err(|e| failure!("{}: {e}", directory.display()))?;
    let source = stray_directories.iter().find(|s| s.name == stray).ok_or_else(|| {
        failure!(
            "{stray}: expected the name of a directory that `coreline log stray list {}` prints",
            directory.display()
        )
    })?;
    let target = partition.map_or_else(|| format!("{}-{}", source.of.0, source.of.1), str::to_owned);
    let id = find_partition(&known, &target)?;
    if let Some(other) = known.directories.directory_of(id).filter(|_| !known.directories.may_hold(directory)(id)) {
        return Err(failure!("{target} is in the log directory {other}: move {stray} there, and adopt it there"));
    }
    let done = adopt_records(directory, &source.name, &target, id.topic, dry_run);
    done.map_err(|e| failure!("{stray}: {e}"))
}

/// Returns the partition that gets the records; an error if the partition does not exist, or has a
/// replica on another node.
fn find_partition(known: &Known, target: &str) -> Result<PartitionId, Error> {
    let (topic, index) = parse_directory(target)
        .filter(|_| !BROKER_ENTRIES.contains(&target))
        .ok_or_else(|| failure!("--partition {target}: expected a topic and a partition, such as orders-0"))?;
    if let Some(named) = known.image.topic(topic).filter(|named| named.directory != named.name) {
        let directory = &named.directory;
        return Err(failure!(
            "the topic {topic} has directories with another name: use --partition {directory}-{index}"
        ));
    }
    let found = known.image.topic_in_directory(topic).and_then(|topic| Some((topic.id, topic.partition(index)?)));
    let (id, partition) = found.ok_or_else(|| {
        failure!(
            "{}; start the broker, run `coreline topic create {topic} \
             --partitions {}`, stop the broker, and try again, or specify another partition with --partition TOPIC-N",
            not_found("partition", target),
            index + 1
        )
    })?;
    if let Some(node) = known.node.filter(|_| partition.replicas.len() > 1) {
        return Err(failure!(
            "{target} has {} replicas: another one could become its leader, and the adopted records would be lost. Create \
             a topic with `kafka-topics --create --replica-assignment {node}`, specify it with --partition TOPIC-0, and \
             add replicas afterwards",
            partition.replicas.len()
        ));
    }
    if known.is_here(partition) {
        return Ok(PartitionId { topic: id, index: PartitionIndex(index) });
    }
    Err(failure!(
        "partition {index} of topic {topic} is on node {}, and these records are on another node: specify a \
         partition of this node with --partition TOPIC-N",
        partition.leader
    ))
}

/// Replaces the directory of the partition `target` with the stray directory. If the command is interrupted, it can be
/// repeated.
fn adopt_records(directory: &Path, stray: &str, target: &str, id: TopicId, dry_run: DryRun) -> io::Result<Adopted> {
    let (source, place) = (directory.join(stray), directory.join(target));
    let logs = logs(&source)?;
    let Some((last, _)) = logs.last() else { return Err(io::Error::other("the directory has no segments")) };
    let first =
        parse_file_name(&logs[0].0.file_name().unwrap_or_default().to_string_lossy()).map_or(0, |(base, _)| base);
    let adopted = Adopted { partition: target.to_owned(), first, last: cut_torn_end(last, dry_run)? - 1 };
    let is_taken = source != place && place.exists();
    if is_taken {
        check_has_no_records(&place)?;
    }
    if dry_run.is_on {
        return Ok(adopted);
    }
    if is_taken {
        let (topic, index) = parse_directory(target).expect("it was looked at");
        let random = || u128::from(RandomState::new().hash_one(target));
        let aside = directory_aside(topic, index, random() << 64 | random(), STRAY_SUFFIX);
        fs::rename(&place, directory.join(aside))?;
    }
    // Sync all files: if a crash made the directory stray, they may never have been synced.
    for entry in fs::read_dir(&source)? {
        File::open(entry?.path())?.sync_all()?;
    }
    write_file(&source.join("partition.metadata"), partition_metadata::encode(id).as_bytes())?;
    fs::rename(&source, &place)?;
    sync_dir(directory)?;
    Ok(adopted)
}

fn check_has_no_records(place: &Path) -> io::Result<()> {
    let started = fs::read_to_string(place.join("log-start-offset-checkpoint")).unwrap_or_default();
    let deleted = started.lines().nth(2).is_some_and(|line| !line.ends_with(" 0"));
    if logs(place)?.iter().any(|log| log.1 > 0) || deleted {
        let name = place.file_name().unwrap_or_default().to_string_lossy().into_owned();
        return Err(io::Error::other(format!(
            "{name} is not empty, or has had records before; create another topic, and specify its partition with \
             --partition TOPIC-N"
        )));
    }
    Ok(())
}

/// Truncates the segment after its last complete batch, in case a crash left a torn batch. Returns the offset after
/// that batch.
fn cut_torn_end(segment: &Path, dry_run: DryRun) -> io::Result<i64> {
    let mut reader = BatchReader::open(segment)?;
    let mut end =
        parse_file_name(&segment.file_name().unwrap_or_default().to_string_lossy()).map_or(0, |(base, _)| base);
    loop {
        let position = match reader.next()? {
            Next::Batch { header, position, bytes } => {
                if coreline_formats::log::batch::check_crc(&header, &bytes).is_ok() && header.base_offset.0 >= end {
                    end = header.next_offset().0;
                    continue;
                }
                position
            }
            Next::End => return Ok(end),
            Next::Padding { position, .. } | Next::Invalid { position, .. } => position,
        };
        if let Some(later) = super::verify::segment::batch_after(segment, position, end)? {
            let what =
                format!("{} is corrupt at byte {position}, but has an intact batch at byte {later}", segment.display());
            return Err(io::Error::other(what));
        }
        dry_run.or_else(|| File::options().write(true).open(segment)?.set_len(position))?;
        return Ok(end);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_has_moved_away_is_named_with_its_fate_and_not_offered_for_adoption() {
        for (moved_away, words, suggests_adoption) in [
            (Some(Fate::Freed), "the running broker frees it", false),
            (Some(Fate::Kept(Kept::NotInSync)), "kept for now", false),
            (Some(Fate::Kept(Kept::UncleanElection)), "unclean leader election since its newest record", false),
            (None, "an old replica of partition 0 of t", true),
        ] {
            let (name, of) = ("t-0".to_owned(), ("t".to_owned(), 0));
            let stray = Stray { name, of, is_old_replica: true, moved_away, segments: 1, bytes: 1 };
            let said = in_words(Path::new("/d"), &[stray]);
            assert!(said.contains(words) && said.contains("adopt") == suggests_adoption, "{said}");
        }
    }
}
