//! `coreline log`: prints, checks and repairs the files of a data directory, and makes brokers compact or verify their replicas.
//!
//! | module | job |
//! | --- | --- |
//! | `dump` | print the content of files |
//! | `verify` | check all files of a data directory |
//! | `salvage` | drop the damaged parts of a journal or of the metadata log |
//! | `stray` | list partition directories without a topic, and adopt their records |
//! | `compact` | make running brokers compact a topic |
//! | `scrub` | make running brokers verify their replicas |
//! | `data_dir` | read and lock the data directory of a stopped node, and write files there |
//! | `node_directories` | find all directories of a node with several disks |
//! | `batch_reader` | read a segment batch by batch |

pub(super) mod batch_reader;
mod compact;
pub(super) mod data_dir;
pub(super) mod dump;
pub(super) mod node_directories;
pub(super) mod salvage;
mod scrub;
mod stray;
#[cfg(test)]
mod tests;
mod verify;

use crate::CommonArgs;
use crate::dry_run::DryRun;
use coreline_cluster::controller::format::FIRST_USERS;
use coreline_cluster::disks::placement_file;
use coreline_formats::log::segment::{FileKind, parse_file_name};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Dump, verify and repair the files of a data directory, and compact topics.
#[derive(Debug, clap::Args)]
pub(crate) struct LogArgs {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, clap::Subcommand)]
enum Action {
    /// Print the content of files: segments, indexes and producer snapshots as kafka-dump-log does, and also journals,
    /// metadata and checkpoints.
    Dump(DumpArgs),
    /// Compact all replicas of a topic now, regardless of its dirty ratio, and wait for completion.
    ///
    /// The brokers overwrite their journals, and a new backup uploads the topic anew. The exit code is 1 if an older value may
    /// remain anywhere.
    Compact(CompactArgs),
    /// Verify the checksums of all replicas on the running brokers now, and wait for the result. Corrupt replicas are then repaired
    /// from whole ones. The exit code is 1 if a replica is corrupt, or a broker cannot be asked.
    Scrub(scrub::ScrubArgs),
    /// Check every file of a data directory, or of one partition's directory. The exit code is 1 if corruption is
    /// found.
    Verify(VerifyArgs),
    /// Drop the corrupt parts of a journal (write-ahead log) or of the metadata log. Keeps all readable data and a copy
    /// of the original files.
    Salvage(salvage::SalvageArgs),
    /// List stray partition directories, which no replica of the node uses, and recover their records.
    Stray(stray::StrayArgs),
}

#[derive(Debug, clap::Args)]
struct DumpArgs {
    /// The files.
    #[arg(required = true)]
    files: Vec<PathBuf>,
    #[command(flatten)]
    options: dump::Options,
    /// Print JSON: an object for each batch, index entry, journal frame or metadata entry, on a line of its own.
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct CompactArgs {
    /// The topic. Its cleanup.policy must include compact.
    topic: String,
    #[command(flatten)]
    common: CommonArgs,
    /// A partition; may be repeated. By default all partitions.
    #[arg(long = "partition", value_name = "N")]
    partitions: Vec<i32>,
    /// Start the compaction, but do not wait until it is done.
    #[arg(long)]
    no_wait: bool,
    /// Succeed although earlier backups keep the older values, until they expire or `coreline backup purge` removes them.
    #[arg(long)]
    except_backups: bool,
    /// How long to wait for the new backup.
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = crate::units::duration(1..=7 * 86_400))]
    timeout: std::time::Duration,
    #[command(flatten)]
    dry_run: DryRun,
}

#[derive(Debug, clap::Args)]
struct VerifyArgs {
    /// The directory. No node may be running on it. The metadata directory of a node with several disks stands for all
    /// of them.
    directory: PathBuf,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    /// Number of files to check at a time; by default the number of cores.
    #[arg(long)]
    threads: Option<usize>,
}

/// The kind of a file, by its name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A file of the segment with this base offset.
    Partition(i64, FileKind),
    LeaderEpochs,
    TopicId,
    LogStart,
    Journal,
    MetadataLog,
    MetadataSnapshot,
    Placement,
}

/// Returns the kind of a file; `None` if no node writes files with such a name.
pub(super) fn kind_of(path: &Path) -> Option<Kind> {
    let name = path.file_name()?.to_str()?;
    if let Some((base, kind)) = parse_file_name(name) {
        return Some(Kind::Partition(base, kind));
    }
    let all_digits = |text: &str, count| text.len() == count && text.bytes().all(|b| b.is_ascii_digit());
    match name {
        "leader-epoch-checkpoint" => Some(Kind::LeaderEpochs),
        "partition.metadata" => Some(Kind::TopicId),
        "log-start-offset-checkpoint" => Some(Kind::LogStart),
        "snapshot" | "snapshot-copy" | FIRST_USERS => Some(Kind::MetadataSnapshot),
        // These files consist of frames, as the journal files do.
        "states" | "journal-part" => Some(Kind::Journal),
        _ if path.parent().is_some_and(|directory| directory.ends_with("refused")) => Some(Kind::Journal),
        _ if name.strip_prefix("high-watermarks-").is_some_and(|n| all_digits(n, 4)) => Some(Kind::Journal),
        _ if name.strip_suffix(".journal").is_some_and(|n| all_digits(n, 6)) => Some(Kind::Journal),
        _ if name.strip_prefix("log-").is_some_and(|n| all_digits(n, 20)) => Some(Kind::MetadataLog),
        _ if all_digits(name, 20) && path.parent()?.ends_with(placement_file::DIRECTORY) => Some(Kind::Placement),
        _ => None,
    }
}

/// Runs the command. The exit code is 0, 1 if something is damaged, or 2 if the command failed.
pub(crate) fn run(args: &LogArgs) -> ExitCode {
    let done = match &args.action {
        Action::Compact(args) => compact::run(args),
        Action::Scrub(args) => scrub::run(args),
        Action::Dump(args) => dump::run(&args.files, &args.options, args.json),
        Action::Verify(args) => verify::run(args),
        Action::Salvage(args) => salvage::run(args),
        Action::Stray(args) => stray::run(args),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(problem) => {
            super::print_error(problem.message());
            ExitCode::from(2)
        }
    }
}
