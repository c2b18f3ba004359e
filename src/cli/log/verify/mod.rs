//! `coreline log verify`: checks all files of a data directory in parallel, and prints what is damaged.
//!
//! `files` checks one file, `segment` a segment with its indexes, and `missing_segments` finds lost files.

mod files;
pub(super) mod missing_segments;
pub(super) mod segment;

use super::data_dir::{META_PROPERTIES, properties_of_any, topics};
use super::node_directories::NodeDirectories;
use super::{Kind, VerifyArgs, kind_of};
use crate::parallel::in_parallel;
use crate::terminal;
use coreline_client::in_words::counted;
use coreline_cluster::disks::FUTURE_DIRECTORY;
use coreline_formats::cold::{Gather, Order};
use coreline_formats::ids::{BrokerId, PartitionId};
use coreline_formats::log::compaction::Swap;
use coreline_formats::log::segment::FileKind;
use coreline_formats::protocol::topic_name::{
    DAMAGED_SUFFIX, DELETED_SUFFIX, OUTDATED_SUFFIX, STRAY_SUFFIX, TRUNCATED_SUFFIX, parse_directory,
};
use coreline_formats::{Error, failure};
use files::{Checked, Finding};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// A file to check. Indexes are checked together with their segment.
pub(super) struct Unit {
    pub(super) path: PathBuf,
    pub(super) kind: Kind,
    /// True for the last segment of a partition, which may end with padding.
    pub(super) is_last_segment: bool,
    /// True if the last segment may not be torn, because the node stopped cleanly, and had loaded the partition since its
    /// last crash.
    pub(super) clean_shutdown: bool,
    /// True if the node stopped while this compacted segment was replacing older ones: the indexes may still be those
    /// of an older segment.
    pub(super) in_swap: bool,
    bytes: u64,
}

/// The result of all checks.
#[derive(Default)]
pub(super) struct Report {
    pub(super) files: usize,
    pub(super) bytes: u64,
    pub(super) batches: u64,
    pub(super) records: u64,
    /// Ordered by file. Findings about missing segments come last.
    pub(super) findings: Vec<Finding>,
}

impl Report {
    fn add(&mut self, other: Self) {
        self.files += other.files;
        self.bytes += other.bytes;
        self.batches += other.batches;
        self.records += other.records;
        self.findings.extend(other.findings);
    }

    pub(super) fn is_whole(&self) -> bool {
        !self.findings.iter().any(|f| f.damage)
    }
}

pub(super) fn run(args: &VerifyArgs) -> Result<bool, Error> {
    let node = NodeDirectories::of(&args.directory);
    let is_whole_node = node.metadata == args.directory;
    let directories: Vec<&Path> = if is_whole_node { node.all().collect() } else { vec![&args.directory] };
    let _locks: Vec<_> = directories.iter().map(|directory| lock_shared(directory)).collect::<Result<_, _>>()?;
    let threads = args.threads.or_else(|| std::thread::available_parallelism().ok().map(usize::from)).unwrap_or(1);
    let mut report = Report::default();
    for directory in &directories {
        report.add(verify(directory, threads.max(1))?);
    }
    for (path, _) in node.others().filter(|(_, is_there)| is_whole_node && !is_there) {
        let what =
            "this log directory of the node was not checked: it is missing, or belongs to another copy".to_owned();
        report.findings.push(Finding { file: path.to_owned(), byte: 0, damage: false, what });
    }
    let text = if args.json { to_json(&directories, &report) } else { to_text(&directories, &report) };
    terminal::print(&text)?;
    Ok(report.is_whole())
}

/// Takes a shared lock on the directory, so that no node can start on it. `None` if the directory has no lock file.
fn lock_shared(directory: &Path) -> Result<Option<fs::File>, Error> {
    let Ok(lock) = fs::File::open(directory.join(".lock")) else { return Ok(None) };
    match lock.try_lock_shared() {
        Ok(()) => Ok(Some(lock)),
        Err(_) => {
            Err(failure!("{}: a node is running on this directory; stop it, or verify a copy", directory.display()))
        }
    }
}

/// Checks everything below `directory`. Shows the progress on a terminal.
pub(super) fn verify(directory: &Path, threads: usize) -> Result<Report, Error> {
    let units = units(directory).map_err(|e| failure!("{}: {e}", directory.display()))?;
    if units.is_empty() && !directory.join(META_PROPERTIES).exists() {
        return Err(failure!("{}: expected a data directory or the directory of a partition", directory.display()));
    }
    let total: u64 = units.iter().map(|u| u.bytes).sum();
    let done = AtomicU64::new(0);
    let progress = || {
        let read = done.load(Ordering::Relaxed).min(total);
        let percent = read * 100 / total.max(1);
        format!("{percent:3} %  {} of {} MiB", read >> 20, total >> 20)
    };
    let check = |unit: usize| Ok::<_, Infallible>(files::check(&units[unit], &done));
    let Ok(results) = in_parallel(threads, units.len(), progress, check);
    let (mut report, ends) = merge_results(&units, results);
    report.findings.extend(missing_segments::missing(directory, &ends));
    Ok(report)
}

/// Merges the results of all files, and checks that segments do not overlap. Also returns the end offset of each directory with
/// segments.
fn merge_results(units: &[Unit], results: Vec<Checked>) -> (Report, BTreeMap<PathBuf, i64>) {
    let mut ends = BTreeMap::new();
    let mut report = Report { files: units.len(), ..Report::default() };
    let mut before: Option<(&Path, i64)> = None;
    for (unit, checked) in units.iter().zip(results) {
        report.bytes += unit.bytes;
        report.batches += checked.batches;
        report.records += checked.records;
        report.findings.extend(checked.findings);
        let Kind::Partition(base, FileKind::Log) = unit.kind else { continue };
        let directory = unit.path.parent().unwrap_or(Path::new(""));
        if let Some((_, end)) = before.filter(|(other, end)| *other == directory && *end > base) {
            let what =
                format!("the segment starts at offset {base}, but the previous segment extends to offset {}", end - 1);
            report.findings.push(Finding { file: unit.path.clone(), byte: 0, damage: true, what });
        }
        before = Some((directory, checked.next_offset.unwrap_or(base)));
        ends.insert(directory.to_path_buf(), checked.next_offset.unwrap_or(base));
    }
    (report, ends)
}

/// Returns the files to check below `directory`, ordered by directory and name.
fn units(directory: &Path) -> std::io::Result<Vec<Unit>> {
    let (clean_shutdown, may_be_torn) = (ended_cleanly(directory), may_be_torn(directory));
    let mut found = Vec::new();
    let mut directories = vec![(directory.to_path_buf(), 0)];
    while let Some((dir, depth)) = directories.pop() {
        let mut files: Vec<Unit> = Vec::new();
        let clean_shutdown = clean_shutdown && !may_be_torn(&dir.file_name().unwrap_or_default().to_string_lossy());
        for entry in fs::read_dir(&dir)? {
            let (entry, name) = entry.map(|e| (e.path(), e.file_name()))?;
            // Nothing reads these directories any more. A move between disks begins again after a restart.
            let is_unused = [DELETED_SUFFIX, DAMAGED_SUFFIX, OUTDATED_SUFFIX, TRUNCATED_SUFFIX, FUTURE_DIRECTORY]
                .iter()
                .any(|end| name.to_string_lossy().ends_with(end));
            let metadata = fs::symlink_metadata(&entry)?;
            if metadata.is_dir() && depth < 2 && !is_unused {
                directories.push((entry, depth + 1));
            } else if let Some(kind) = kind_of(&entry).filter(|_| metadata.is_file()) {
                files.push(Unit {
                    path: entry,
                    kind,
                    is_last_segment: false,
                    clean_shutdown,
                    in_swap: false,
                    bytes: metadata.len(),
                });
            }
        }
        // Indexes are checked together with their segment. An index without a segment remains from a deletion, and is
        // never read.
        files.retain(|u| !matches!(u.kind, Kind::Partition(_, FileKind::OffsetIndex | FileKind::TimeIndex)));
        files.order_by(|a, b| a.path.cmp(&b.path));
        if let Some(swap) = fs::read_to_string(dir.join(Swap::FILE)).ok().and_then(|text| Swap::decode(&text)) {
            apply_swap(&swap, &mut files);
        }
        if let Some(last) = files.iter_mut().rfind(|u| matches!(u.kind, Kind::Partition(_, FileKind::Log))) {
            last.is_last_segment = true;
        }
        found.extend(files);
        directories.order_by(|a, b| b.cmp(a));
    }
    Ok(found)
}

/// Finishes an interrupted swap of compacted segments on the list of files, as the next start of the node will do on the disk.
fn apply_swap(swap: &Swap, files: &mut Vec<Unit>) {
    files.retain(|u| !matches!(u.kind, Kind::Partition(base, kind) if kind != FileKind::Snapshot && swap.replaced[1..].contains(&base)));
    for unit in files.iter_mut().filter(|u| u.kind == Kind::Partition(swap.target(), FileKind::Log)) {
        unit.in_swap = true;
        let mut cleaned = unit.path.clone().into_os_string();
        cleaned.push(Swap::SUFFIX);
        if let Ok(metadata) = fs::metadata(&cleaned) {
            (unit.path, unit.bytes) = (cleaned.into(), metadata.len());
        }
    }
}

/// Returns a test of whether a partition's directory can have a torn end even after a clean shutdown, because the node has
/// not loaded it since a crash: nothing has used the partition, or the directory belongs to no replica of the node.
fn may_be_torn(directory: &Path) -> impl Fn(&str) -> bool {
    let shards = fs::read_dir(directory.join("journal")).into_iter().flatten().flatten();
    let marks = shards.filter_map(|shard| fs::read_to_string(shard.path().join("clean")).ok());
    // Each mark names such partitions of its shard, one on each line.
    let unloaded: BTreeSet<String> = marks.flat_map(|mark| Vec::from_iter(mark.lines().map(str::to_owned))).gather();
    let directories = NodeDirectories::of(directory);
    let node = properties_of_any(&directories.metadata).ok().flatten().map(|properties| BrokerId(properties.node_id));
    let (image, directory) = (topics(&directories.metadata), directory.to_owned());
    move |name| {
        let replica = parse_directory(name).and_then(|(topic, index)| {
            let topic = image.topic_in_directory(topic)?;
            Some((topic.partition(index)?, topic.partition_id(usize::try_from(index).ok()?)))
        });
        let is_here = |id: PartitionId| directories.may_hold(&directory)(id);
        let is_elsewhere =
            replica.zip(node).is_some_and(|((replicas, id), node)| !(replicas.is_on(node) && is_here(id)));
        name.ends_with(STRAY_SUFFIX) || unloaded.contains(name) || is_elsewhere
    }
}

/// True if the journal of every shard has the mark of a clean shutdown.
pub(super) fn ended_cleanly(directory: &Path) -> bool {
    let Ok(shards) = fs::read_dir(directory.join("journal")) else { return false };
    let shards = shards.flatten().filter(|shard| shard.file_name().to_string_lossy().starts_with("shard-"));
    let marks: Vec<bool> = shards.map(|shard| shard.path().join("clean").exists()).collect();
    !marks.is_empty() && marks.iter().all(|mark| *mark)
}

fn to_text(directories: &[&Path], report: &Report) -> String {
    let mut text = String::new();
    for directory in directories.iter().filter(|_| directories.len() > 1) {
        text += &format!("checked: {}\n", directory.display());
    }
    for finding in &report.findings {
        let grade = if finding.damage { "corrupt" } else { "note" };
        text += &format!("{grade}: {}: byte {}: {}\n", finding.file.display(), finding.byte, finding.what);
    }
    let damaged = report.findings.iter().filter(|f| f.damage).count();
    let verdict = if damaged == 0 {
        "no corruption found".to_owned()
    } else {
        format!("corruption found in {}", counted(damaged, "place"))
    };
    let Report { files, bytes, batches, records, .. } = report;
    let (files, records) = (counted(files, "file"), counted(records, "record"));
    let batches = if *batches == 1 { "1 batch".to_owned() } else { format!("{batches} batches") };
    text + &format!("{files}, {} MiB, {batches} and {records} in segments: {verdict}\n", bytes >> 20)
}

fn to_json(directories: &[&Path], report: &Report) -> String {
    let findings: Vec<_> = report
        .findings
        .iter()
        .map(|f| json!({ "file": f.file, "byte": f.byte, "damage": f.damage, "what": f.what }))
        .collect();
    let all = json!({
        "directory": directories[0],
        "directories": directories,
        "files": report.files,
        "bytes": report.bytes,
        "batches": report.batches,
        "records": report.records,
        "whole": report.is_whole(),
        "findings": findings,
    });
    format!("{all}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_formats::ids::{LeaderEpoch, Offset};
    use coreline_formats::log::batch::BatchBuilder;

    fn batches(offsets: &[i64]) -> Vec<u8> {
        let batch = |offset: &i64| {
            let mut builder = BatchBuilder::default();
            builder.push(7, Some(b"key"), Some(b"value"));
            builder.build(Offset(*offset), LeaderEpoch(0)).to_vec()
        };
        offsets.iter().flat_map(batch).collect()
    }

    #[test]
    fn a_torn_end_is_damage_only_if_the_node_has_loaded_the_partition_since_its_crash() {
        let dir = tempfile::tempdir().expect("a directory");
        for made in ["t-0", "journal/shard-0000"] {
            fs::create_dir_all(dir.path().join(made)).expect("a directory");
        }
        let log = batches(&[0, 1]);
        fs::write(dir.path().join("t-0/00000000000000000000.log"), &log[..log.len() - 3]).expect("a file");
        for (mark, is_whole) in [("7\n", false), ("7\nt-1\n", false), ("7\nt-0\nt-1\n", true)] {
            fs::write(dir.path().join("journal/shard-0000/clean"), mark).expect("a file");
            assert_eq!(verify(dir.path(), 1).expect("a log").is_whole(), is_whole, "{mark}");
        }
    }

    /// ```text
    /// 00.log [ 0 ][ 1 ]   10.log [ 10 ][ 11 ]   00.log.cleaned [ 1 ][ 11 ]
    /// ```
    /// `kill -9` may come before or after any of the renames.
    #[test]
    fn an_interrupted_swap_is_not_damage() {
        let dir = tempfile::tempdir().expect("a directory");
        let partition = dir.path().join("t-0");
        fs::create_dir(&partition).expect("a directory");
        let write = |name: &str, bytes: &[u8]| fs::write(partition.join(name), bytes).expect("a file");
        write("00000000000000000000.log", &batches(&[0, 1]));
        write("00000000000000000010.log", &batches(&[10, 11]));
        write("00000000000000000020.log", &batches(&[20]));
        write("00000000000000000000.log.cleaned", &batches(&[1, 11]));
        // The index of the older segment, with an entry that points past the end of the compacted one.
        write("00000000000000000000.index", &[0, 0, 0, 1, 0, 0, 255, 255]);
        write(Swap::FILE, Swap { replaced: vec![0, 10] }.encode().as_bytes());
        let report = verify(dir.path(), 1).expect("a log");
        assert!(report.is_whole() && report.records == 3, "{:?}", report.findings);
        fs::rename(partition.join("00000000000000000000.log.cleaned"), partition.join("00000000000000000000.log"))
            .expect("renamed");
        let report = verify(dir.path(), 1).expect("a log");
        assert!(report.is_whole() && report.records == 3, "{:?}", report.findings);
        // Without an interrupted swap, the same files are damaged.
        fs::remove_file(partition.join(Swap::FILE)).expect("removed");
        assert!(!verify(dir.path(), 1).expect("a log").is_whole());
        // Nothing reads them after they were set aside.
        fs::rename(&partition, dir.path().join("t-0.1f-outdated")).expect("renamed");
        fs::create_dir(&partition).expect("a directory");
        write("00000000000000000000.log", &batches(&[0]));
        assert!(verify(dir.path(), 1).expect("a log").is_whole());
    }
}
