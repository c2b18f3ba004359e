//! `coreline log salvage`: drops the damaged parts of a journal or of the metadata log. It writes everything that can
//! be read to a new file, and keeps the old files unchanged in the data directory, below `set-aside`.
//!
//! ```text
//! journal/shard-0000/  000000.journal (damaged)  000001.journal  states
//!  1. intact frames ─▶ salvaged.tmp, synced            an interruption changes nothing
//!  2. states ─▶ set-aside/1/…                          the node will read each partition's directory instead
//!  3. salvaged.tmp ─▶ 000002.journal                   its lap replaces all others atomically
//!  4. 000000.journal, 000001.journal ─▶ set-aside/1/…
//! ```

use super::batch_reader::{BatchReader, Next};
use super::data_dir::{
    META_PROPERTIES, METADATA, bases_of, lock, names, partitions, read_if_there, read_topics, sync_dir, write_file,
    write_synced,
};
use super::node_directories::{NodeDirectories, is_same};
use crate::dry_run::DryRun;
use crate::table::joined;
use crate::terminal::{self, with_clock};
use bytes::Bytes;
use coreline_client::in_words::counted;
use coreline_cluster::controller::DecodeError;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::raft_log::{decode_snapshot, group_after, log_name, replay};
use coreline_cluster::controller::salvage::{Salvage as Metadata, followers};
use coreline_formats::cold::Order;
use coreline_formats::ids::{BrokerId, Offset, PartitionId};
use coreline_formats::log::batch;
use coreline_formats::log::index::{OFFSET_ENTRY_LEN, OffsetEntry};
use coreline_formats::log::journal::salvage::{LEFT_FILE, LapPart, LogEnd, LogEnds, Salvage, encode_log_ends};
use coreline_formats::log::journal::{FrameHeader, Lap, decode_frame};
use coreline_formats::log::log_start;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_formats::protocol::topic_name::SET_ASIDE;
use coreline_formats::{Error, failure};
use serde_json::json;
use std::collections::hash_map::RandomState;
use std::collections::{BTreeMap, HashMap};
use std::fs::{self, File};
use std::hash::BuildHasher;
use std::io::{self, BufReader, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Drop the corrupt parts of a journal or of the metadata log.
#[derive(Debug, clap::Args)]
pub(super) struct SalvageArgs {
    /// The corrupt directory, as reported by the node when it fails to start: DIR/journal/shard-NNNN or
    /// DIR/__cluster_metadata-0, where DIR is the data directory.
    pub(super) path: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub(super) json: bool,
    #[command(flatten)]
    pub(super) dry_run: DryRun,
}

/// What became of a directory.
struct Report {
    /// The directory, or the file in it that was damaged.
    path: PathBuf,
    /// The result, in words.
    result: String,
    /// What is lost, in words, and the directory with the old files; `None` if there was nothing to do.
    salvaged: Option<(String, PathBuf)>,
}

impl Report {
    fn nothing_to_do(path: &Path, why: &str) -> Self {
        Self { path: path.to_owned(), result: format!("nothing to do: {why}"), salvaged: None }
    }

    fn text(&self) -> String {
        let more = self.salvaged.as_ref().map(|(lost, old)| format!("lost: {lost}\nold files: {}\n", old.display()));
        format!("{}: {}\n{}", self.path.display(), self.result, more.unwrap_or_default())
    }

    fn json(&self) -> String {
        let (lost, old) = self.salvaged.as_ref().map(|(lost, old)| (lost, old.display().to_string())).unzip();
        let path = self.path.display().to_string();
        format!("{}\n", json!({ "path": path, "result": self.result, "lost": lost, "old_files": old }))
    }
}

pub(super) fn run(args: &SalvageArgs) -> Result<bool, Error> {
    let path = std::path::absolute(&args.path).map_err(|e| failure!("{}: {e}", args.path.display()))?;
    let name = |path: &Path| path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let parent = path.parent().unwrap_or(&path);
    let is_journal = name(parent) == "journal" && name(&path).starts_with("shard-");
    let data_dir = if is_journal { parent.parent() } else { (name(&path) == METADATA).then_some(parent) };
    let Some(data_dir) = data_dir.filter(|dir| NodeDirectories::of(dir).metadata.join(METADATA).is_dir()) else {
        return Err(failure!(
            "{}: expected DIR/journal/shard-NNNN or DIR/{METADATA}, where DIR is the data directory of a node",
            path.display()
        ));
    };
    let _lock = lock(data_dir)?;
    let done = with_clock(None, || {
        if is_journal { journal(data_dir, &path, args.dry_run) } else { metadata(data_dir, &path, args.dry_run) }
    });
    let report = done.map_err(|e| failure!("{}: {e}", path.display()))?;
    terminal::print(&if args.json { report.json() } else { report.text() })?;
    Ok(true)
}

/// Creates the directory for the old files of `path`, below a new numbered directory in `set-aside`.
pub(crate) fn set_aside(data_dir: &Path, path: &Path) -> io::Result<PathBuf> {
    let root = data_dir.join(SET_ASIDE);
    fs::create_dir_all(&root)?;
    let mut number = 1;
    while let Err(error) = fs::create_dir(root.join(number.to_string())) {
        if error.kind() != io::ErrorKind::AlreadyExists {
            return Err(error);
        }
        number += 1;
    }
    let aside = root.join(number.to_string()).join(path.strip_prefix(data_dir).unwrap_or(path));
    fs::create_dir_all(&aside)?;
    for made in aside.ancestors().take_while(|dir| dir.starts_with(data_dir)) {
        sync_dir(made)?;
    }
    Ok(aside)
}

/// Returns the journals that have records which may not be in segments.
fn needed_journals(data_dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(data_dir.join("journal")).into_iter().flatten().flatten();
    // Beside the journals, there are notes of the node.
    let shards = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with("shard-"));
    shards.map(|shard| shard.path()).filter(|shard| !shard.join("clean").exists()).collect()
}

/// Returns the files of a journal with their numbers, in order.
fn journal_files(dir: &Path) -> io::Result<Vec<(PathBuf, u32)>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        if let Some(number) = name.strip_suffix(".journal").and_then(|number| number.parse().ok()) {
            files.push((path, number));
        }
    }
    files.order();
    Ok(files)
}

/// Reads the files of a journal. Returns their laps, as far as they can be read, and the newest that was begun.
fn read_laps(files: &[(PathBuf, u32)]) -> io::Result<(Vec<LapPart>, Lap)> {
    let (mut laps, mut newest) = (Vec::new(), Lap::default());
    for (path, _) in files {
        let bytes = Bytes::from(fs::read(path)?);
        newest = newest.max(FrameHeader::parse(&bytes).map_or(Lap::default(), |header| header.lap));
        laps.extend(LapPart::read(&bytes));
    }
    Ok((laps, newest))
}

/// Reads `meta.properties`. A node without it counts as alone, so an error must not pass for its absence.
fn owner(data_dir: &Path) -> io::Result<Option<MetaProperties>> {
    let path = data_dir.join(META_PROPERTIES);
    let file = read_if_there(&path).map_err(|error| io::Error::other(format!("{}: {error}", path.display())))?;
    Ok(file.and_then(|file| MetaProperties::parse(&file).ok()))
}

fn journal(data_dir: &Path, dir: &Path, dry_run: DryRun) -> io::Result<Report> {
    if dir.join("clean").exists() {
        return Ok(Report::nothing_to_do(dir, "the node was shut down cleanly, so its journal is not needed"));
    }
    dry_run.or_else(|| fs::create_dir_all(dir))?;
    let files = if dry_run.is_on && !dir.exists() { Vec::new() } else { journal_files(dir)? };
    let (laps, begun) = read_laps(&files)?;
    let node = NodeDirectories::of(data_dir);
    let (mut directories, names) = (HashMap::new(), read_topics(&node.metadata)?);
    for log_dir in node.all() {
        let may_hold = node.may_hold(log_dir);
        directories.extend(partitions(log_dir)?.into_iter().filter(|(id, _)| may_hold(*id)));
    }
    let owner = owner(data_dir)?;
    // Where another broker may lead that has everything.
    let is_elsewhere = |id: PartitionId| {
        let mut may_lead =
            names.partition(id).into_iter().flat_map(|partition| partition.isr.iter().chain(&partition.eligible));
        owner.as_ref().is_some_and(|owner| may_lead.any(|other| other.0 != owner.node_id))
    };
    let is_replicated = |id| names.partition(id).is_some_and(|partition| partition.replicas.len() > 1);
    let start =
        |id| log_start::decode(&fs::read_to_string(directories.get(&id)?.join("log-start-offset-checkpoint")).ok()?);
    // Without segments, the journal of a replica must begin at its log start offset.
    let begins = |id| (is_elsewhere(id) || is_replicated(id)).then(|| start(id).unwrap_or(0));
    let in_segments = |id: PartitionId| directories.get(&id).and_then(|dir| segments_end(dir));
    let end_offset = |id| in_segments(id).map(|end| end.offset.0).or_else(|| begins(id));
    let mut left = Salvage::of(laps, end_offset).map_err(io::Error::other)?;
    let left_to_others = left.leave_to_others(is_elsewhere);
    let mut in_journals = left.log_ends();
    for other in node.all().flat_map(needed_journals).filter(|other| !is_same(other, dir)) {
        for (id, end) in log_ends(&other, end_offset, is_elsewhere)? {
            let known = in_journals.entry(id).or_default();
            *known = end.max(*known);
        }
    }
    let all = names.topics().flat_map(|topic| (0..topic.partitions.len()).map(move |index| topic.partition_id(index)));
    let log_end = |id: PartitionId| in_journals.get(&id).copied().max(in_segments(id)).unwrap_or_default();
    let ends: LogEnds = all.filter(|id| is_elsewhere(*id)).map(|id| (id, log_end(id))).collect();
    let missing = left.missing_in_words(|id| names.partition_name(id)).unwrap_or_else(|| match left_to_others {
        0 => "unknown: the content of these frames cannot be read".to_owned(),
        _ => "as far as is known, only records that other replicas have: this broker will fetch them again".to_owned(),
    });
    let result = format!(
        "{} {}, at least {} could not be read",
        dry_run.words("kept", "would keep"),
        counted(left.whole, "frame"),
        left.lost
    );
    let report = |aside| Report { path: dir.to_owned(), result, salvaged: Some((missing, aside)) };
    if dry_run.is_on {
        return Ok(report(data_dir.join(SET_ASIDE)));
    }
    if !ends.is_empty() {
        write_file(&dir.with_file_name(LEFT_FILE), encode_log_ends(&ends).as_bytes())?;
    }
    sync_dir(dir.parent().unwrap_or(data_dir))?;
    // The random half keeps clients from writing records that look like frames of this lap.
    let newest = begun.max(newest_noted_lap(data_dir, dir));
    let lap = newest.max(left.newest).next(RandomState::new().hash_one(newest.0) as u32);
    let written = dir.join("salvaged.tmp");
    write_synced(&written, left.encode(lap))?;
    let aside = set_aside(data_dir, dir)?;
    let states = dir.join("states");
    if states.exists() {
        fs::rename(&states, aside.join("states"))?;
        sync_dir(dir)?;
    }
    // The logs may end before their high watermarks now, and the node would refuse them for that.
    let shard = dir.file_name().unwrap_or_default().to_string_lossy().replace("shard", "high-watermarks");
    let checkpoints = dir.with_file_name("high-watermarks");
    if checkpoints.join(&shard).exists() {
        fs::rename(checkpoints.join(&shard), aside.join(&shard))?;
        sync_dir(&checkpoints)?;
    }
    let number = files.last().map_or(0, |(_, number)| number + 1);
    fs::rename(&written, dir.join(format!("{number:06}.journal")))?;
    sync_dir(dir)?;
    for (path, _) in &files {
        fs::rename(path, aside.join(path.file_name().unwrap_or_default()))?;
    }
    sync_dir(&aside)?;
    sync_dir(dir)?;
    Ok(report(aside))
}

/// Returns how far the logs reach in the journal of another core. It may be damaged, too, and the next start finds that out
/// only after other brokers have relied on these ends.
fn log_ends(
    dir: &Path,
    end_offset: impl Fn(PartitionId) -> Option<i64>,
    is_elsewhere: impl Fn(PartitionId) -> bool,
) -> io::Result<BTreeMap<PartitionId, LogEnd>> {
    let failed = |e: &dyn std::fmt::Display| io::Error::other(format!("{}: {e}", dir.display()));
    let (laps, _) = journal_files(dir).and_then(|files| read_laps(&files)).map_err(|e| failed(&e))?;
    let mut left = Salvage::of(laps, end_offset).map_err(|e| failed(&e))?;
    // If nothing else is missing, a log that seems to lack its first records has begun after them.
    if left.lost > 0 || left.missing.iter().any(|missing| missing.from > 0) {
        left.leave_to_others(is_elsewhere);
    }
    Ok(left.log_ends())
}

/// Returns the newest lap according to `journal-laps`, which lies outside of the journal's directory.
fn newest_noted_lap(data_dir: &Path, dir: &Path) -> Lap {
    let note = fs::read(data_dir.join("journal-laps").join(dir.file_name().unwrap_or_default())).unwrap_or_default();
    decode_frame(&note.into()).map_or(Lap::default(), |(header, _)| header.lap)
}

/// Returns the end of the log in a partition's directory, as the node would find it at its start.
fn segments_end(dir: &Path) -> Option<LogEnd> {
    let bases = bases_of(&names(dir).ok()?, FileKind::Log);
    let (base, earlier) = bases.split_last()?;
    // The last segment may have no batch yet.
    let before = || earlier.iter().rev().find_map(|base| last_batch(dir, *base).ok()?);
    let end = last_batch(dir, *base).ok()?.or_else(before).unwrap_or_default();
    Some(LogEnd { offset: end.offset.max(Offset(*base)), ..end })
}

/// Returns the end of the last batch of a segment; `None` if it has none.
fn last_batch(dir: &Path, base: i64) -> io::Result<Option<LogEnd>> {
    let mut file = File::open(dir.join(file_name(base, FileKind::Log)))?;
    let length = file.metadata()?.len();
    let index = fs::read(dir.join(file_name(base, FileKind::OffsetIndex))).unwrap_or_default();
    // Everything before the last index entry is flushed, so the search begins there. Padding and damage end the index early.
    let entries = (0..index.len() / OFFSET_ENTRY_LEN).map_while(|at| OffsetEntry::get(&index, base, at));
    let start = entries.map(|entry| u64::from(entry.position)).take_while(|at| *at < length).max().unwrap_or(0);
    let mut scan = |start| {
        file.seek(SeekFrom::Start(start)).ok()?;
        let mut batches = BatchReader::new(BufReader::new(&file), length - start);
        let mut end: Option<LogEnd> = None;
        while let Ok(Next::Batch { header, bytes, .. }) = batches.next() {
            if batch::check_crc(&header, &bytes).is_err() || end.is_some_and(|end| header.base_offset < end.offset) {
                break;
            }
            end = Some(LogEnd::after(&header));
        }
        end
    };
    Ok(scan(start).or_else(|| scan(0)))
}

fn metadata(data_dir: &Path, dir: &Path, dry_run: DryRun) -> io::Result<Report> {
    let refused = |e: DecodeError| {
        let advice = match e.newer {
            true => "use that version, or a later one. Nothing was changed",
            false => "restore the directory from a backup",
        };
        io::Error::other(format!("{e}; {advice}"))
    };
    let snapshot = read_if_there(&dir.join("snapshot"))?;
    let snapshot = snapshot.map(|bytes| decode_snapshot(bytes.into()).map_err(refused)).transpose()?;
    let path = dir.join(log_name(snapshot.as_ref().map_or(0, |s| s.index)));
    let log = match fs::read(&path) {
        Ok(bytes) => Some(Bytes::from(bytes)),
        Err(error) if error.kind() == io::ErrorKind::NotFound && snapshot.is_some() => None,
        Err(error) => return Err(error),
    };
    if let Some(log) = &log {
        let found = replay(log).map_err(refused)?;
        // The first group of a log is written before the snapshot.
        let is_lost = snapshot.is_some() && found.end == 0;
        if !is_lost && group_after(log, &found).is_none() {
            return Ok(Report::nothing_to_do(&path, "the log is not corrupt"));
        }
    }
    let left = Metadata::read(snapshot.as_ref(), log.as_ref()).map_err(refused)?;
    if let Some(newer) = left.undecodable() {
        return Err(refused(newer));
    }
    let owner = owner(data_dir)?;
    let salvaged = left.encode(snapshot.as_ref(), owner.as_ref()).map_err(io::Error::other)?;
    let image = left.image(snapshot.as_ref());
    let followers = followers(&image, owner.map(|owner| BrokerId(owner.node_id)));
    // Where only a vote is lost, others know nothing more, and `coreline quorum recover` finds no damage.
    if left.has_lost_changes() && !followers.is_empty() {
        return Err(io::Error::other(format!(
            "other brokers have replicated the metadata (node.id {}) and may still have the lost part, so nothing \
             was changed here. Run `coreline quorum recover DIR` on the data directories of all nodes: it prints the \
             next steps",
            joined(followers, ", ")
        )));
    }
    let result = format!("{} {}", dry_run.words("kept", "would keep"), counted(image.topic_count(), "topic"));
    let report = |aside| Report { path: path.clone(), result, salvaged: Some((left.lost_in_words(), aside)) };
    if dry_run.is_on {
        return Ok(report(data_dir.join(SET_ASIDE)));
    }
    let written = dir.join("salvaged.tmp");
    write_synced(&written, [salvaged])?;
    let aside = set_aside(data_dir, dir)?;
    if log.is_some() {
        // A link and not a rename, so that the log exists under its name until the new file replaces it.
        fs::hard_link(&path, aside.join(path.file_name().unwrap_or_default()))?;
        sync_dir(&aside)?;
    }
    copy_journals(data_dir, &aside)?;
    fs::rename(&written, &path)?;
    sync_dir(dir)?;
    Ok(report(aside))
}

/// Copies the journals, because the next start drops their records of topics that are lost.
pub(crate) fn copy_journals(data_dir: &Path, aside: &Path) -> io::Result<()> {
    let node = NodeDirectories::of(data_dir);
    let journals = node.all().map(needed_journals).enumerate();
    for (disk, shard) in journals.flat_map(|(disk, shards)| shards.into_iter().map(move |shard| (disk, shard))) {
        let name = if disk == 0 { "journal".to_owned() } else { format!("journal-of-disk-{disk}") };
        let copy = aside.join(name).join(shard.file_name().unwrap_or_default());
        fs::create_dir_all(&copy)?;
        for (path, _) in journal_files(&shard)? {
            let to = copy.join(path.file_name().unwrap_or_default());
            fs::copy(&path, &to)?;
            File::open(&to)?.sync_all()?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::raft_log::{SnapshotFile, encode_group, encode_snapshot};
    use coreline_cluster::controller::records::encode_records;
    use coreline_cluster::controller::{Member, MetadataRecord, PartitionImage};
    use coreline_formats::ids::{LeaderEpoch, PartitionIndex, TopicId};
    use coreline_formats::log::batch::BatchBuilder;
    use coreline_formats::log::journal::{Entry as Journaled, FrameBuilder};
    use raft::eraftpb::Entry;
    use uuid::Uuid;

    /// Creates the data directory of the only controller, with these files of its metadata.
    fn controller(files: &[(&str, &[u8])]) -> tempfile::TempDir {
        let node = tempfile::tempdir().expect("a directory");
        fs::create_dir(node.path().join(METADATA)).expect("a directory");
        fs::write(node.path().join("meta.properties"), "version=1\nnode.id=1\ncluster.id=c\n").expect("written");
        for (name, contents) in files {
            fs::write(node.path().join(METADATA).join(name), contents).expect("written");
        }
        node
    }

    fn partition(index: i32) -> PartitionId {
        PartitionId { topic: TopicId(Uuid::from_u128(1)), index: PartitionIndex(index) }
    }

    /// Creates the data directory of a broker that has two partitions, and as many of their replicas in sync. The journal of
    /// each core has three records of one of them; where it is damaged, the second one is lost. On the second core, each
    /// has a file of its own.
    fn broker(in_sync: usize, damaged: [bool; 2]) -> tempfile::TempDir {
        let replicas = vec![BrokerId(1), BrokerId(2)];
        let isr = replicas[..in_sync].to_vec();
        let image = PartitionImage {
            leader: BrokerId(1),
            replicas: replicas.into(),
            isr: isr.into(),
            ..PartitionImage::default()
        };
        let PartitionId { topic: id, index: first } = partition(0);
        let records = [
            MetadataRecord::TopicCreated { id, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic: id, first, partitions: vec![image; 2] },
        ];
        let mut entry = Entry::default();
        (entry.index, entry.term, entry.data) = (1, 1, encode_records(&records));
        let node = controller(&[(&log_name(0), &encode_group(1, &[entry], None))]);
        for (core, is_damaged) in (0..).zip(damaged) {
            let frame = |n: i64| {
                let mut batch = BatchBuilder::default();
                batch.push(5, None, Some(b"v"));
                let (base_offset, bytes) = (Offset(n), batch.build(Offset(n), LeaderEpoch(3)).into());
                let mut frame = FrameBuilder::default();
                frame.push(&Journaled::Batches { partition: partition(core), base_offset, bytes });
                let (lap, sequence) = if core == 0 { (1, n as u64) } else { (n as u64 + 1, 0) };
                frame.finish(Lap(lap << 32), sequence).bytes.to_vec()
            };
            let mut frames: Vec<Vec<u8>> = (0..3).map(frame).collect();
            frames[1][40] ^= u8::from(is_damaged);
            let directory = journal_of(&node, core);
            fs::create_dir_all(&directory).expect("a directory");
            let files = if core == 0 { vec![frames.concat()] } else { frames };
            for (number, file) in files.iter().enumerate() {
                fs::write(directory.join(format!("{number:06}.journal")), file).expect("written");
            }
        }
        node
    }

    fn journal_of(node: &tempfile::TempDir, core: i32) -> PathBuf {
        node.path().join(format!("journal/shard-{core:04}"))
    }

    /// Returns the offsets at which the logs of both partitions end, as the broker tells others at its next start.
    fn noted_ends(node: &tempfile::TempDir) -> Option<Vec<i64>> {
        let file = fs::read(node.path().join("journal").join(LEFT_FILE)).ok()?;
        let ends = coreline_formats::log::journal::salvage::decode_log_ends(&file).expect("ends of logs");
        assert!(ends.iter().map(|(id, end)| (*id, end.epoch)).eq([0, 1].map(|n| (partition(n), LeaderEpoch(3)))));
        Some(ends.iter().map(|(_, end)| end.offset.0).collect())
    }

    /// What stands for a lost record must not take its place once this broker leads.
    #[test]
    fn records_that_other_brokers_have_are_left_to_them() {
        for (in_sync, expected, ends) in
            [(1, "t-0 offsets 1 to 1", None), (2, "only records that other replicas have", Some(vec![1, 3]))]
        {
            let node = broker(in_sync, [true, false]);
            let report = journal(node.path(), &journal_of(&node, 0), DryRun::default()).expect("the rest is whole");
            let (lost, _) = report.salvaged.expect("a frame was damaged");
            assert!(lost.contains(expected), "{in_sync} in sync: {lost}");
            assert_eq!(noted_ends(&node), ends);
        }
    }

    /// The gaps would be filled, and this replica would never fetch them.
    #[test]
    fn unreadable_metadata_does_not_pass_for_a_node_without_other_replicas() {
        for file in [META_PROPERTIES.to_owned(), format!("{METADATA}/snapshot")] {
            let node = broker(2, [true, false]);
            let path = node.path().join(&file);
            drop(fs::remove_file(&path));
            fs::create_dir(path).expect("a temporary directory");
            assert!(journal(node.path(), &journal_of(&node, 0), DryRun::default()).is_err(), "{file}");
            assert!(!node.path().join(SET_ASIDE).exists());
        }
    }

    /// If it counted as whole, others would leave its partitions to this broker at its next start, which fails after that.
    #[test]
    fn the_journal_of_another_core_may_be_damaged_too() {
        let node = broker(2, [true, true]);
        for core in [0, 1] {
            journal(node.path(), &journal_of(&node, core), DryRun::default()).expect("the rest is whole");
            assert_eq!(noted_ends(&node), Some(vec![1, 1]));
        }
    }

    /// What is refused here is left to `coreline quorum recover`, which refuses what is done here.
    #[test]
    fn only_lost_changes_are_left_to_the_brokers_that_may_know_them() {
        let entry = |index: u64, records: &[MetadataRecord]| {
            let mut entry = Entry::default();
            (entry.index, entry.term, entry.data) = (index, 1, encode_records(records));
            entry
        };
        let (id, host, member) = (BrokerId(3), "b3".to_owned(), Some(Member::default()));
        let joined = [MetadataRecord::BrokerRegistered { id, host, port: 9092, rack: None, epoch: 0, member }];
        // The mark of an orderly stop, and a change.
        for lost in [Vec::new(), vec![entry(2, &[])]] {
            let next = entry(2 + lost.len() as u64, &[]);
            let mut groups = [(1, vec![entry(1, &joined)]), (2, lost.clone()), (3, vec![next])]
                .map(|(sequence, entries)| encode_group(sequence, &entries, None).to_vec());
            // Its checksum.
            groups[1][16] ^= 1;
            let node = controller(&[(&log_name(0), &groups.concat())]);
            let salvaged =
                metadata(node.path(), &node.path().join(METADATA), DryRun::default()).map_err(|e| e.to_string());
            match (lost.is_empty(), salvaged) {
                (true, Ok(report)) => {
                    let (lost, _) = report.salvaged.expect("the log was damaged");
                    assert_eq!(lost, "only a vote, which is not needed");
                }
                (false, Err(why)) => assert!(why.contains("(node.id 3)") && why.contains("quorum recover"), "{why}"),
                (_, salvaged) => panic!("lost {lost:?}: {:?}", salvaged.map(|report| report.text())),
            }
        }
    }

    #[test]
    fn a_missing_or_empty_log_is_more_than_a_lost_vote() {
        let snapshot = SnapshotFile { index: 4, term: 1, voters: vec![1], records: Bytes::new() };
        let (snapshot, log) = (encode_snapshot(&snapshot), log_name(4));
        for log in [None, Some((log.as_str(), &[][..])), Some((log.as_str(), &[0; 8192][..]))] {
            let files: Vec<(&str, &[u8])> = log.into_iter().chain([("snapshot", &snapshot[..])]).collect();
            let node = controller(&files);
            let report = metadata(node.path(), &node.path().join(METADATA), DryRun::default())
                .expect("nobody else has followed");
            assert_eq!(report.salvaged.expect("the log is lost").0, "all changes since the snapshot");
            let again = metadata(node.path(), &node.path().join(METADATA), DryRun::default()).expect("whole");
            assert!(again.salvaged.is_none(), "{}", again.text());
        }
    }

    #[test]
    fn a_report_is_for_people_or_programs() {
        let nothing = Report::nothing_to_do(Path::new("/d/j"), "all is whole");
        assert_eq!(nothing.text(), "/d/j: nothing to do: all is whole\n");
        let salvaged = Some(("t-0 offset 5".to_owned(), PathBuf::from("/d/set-aside/1")));
        let report = Report { path: "/d/j".into(), result: "kept 3 frames".to_owned(), salvaged };
        assert_eq!(report.text(), "/d/j: kept 3 frames\nlost: t-0 offset 5\nold files: /d/set-aside/1\n");
        let read = |report: &Report| serde_json::from_str::<serde_json::Value>(&report.json()).expect("JSON");
        assert_eq!(
            (&read(&report)["lost"], &read(&report)["old_files"]),
            (&"t-0 offset 5".into(), &"/d/set-aside/1".into())
        );
        assert!(read(&nothing)["lost"].is_null());
    }
}
