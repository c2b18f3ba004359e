//! `coreline log dump`: prints the content of files of a data directory. For types of files that Kafka also has, the
//! output is the same as that of Kafka's dump-log.

pub(super) mod checkpoints;
mod indexes;
pub(super) mod journal;
pub(super) mod json;
mod metadata;
mod placements;
mod producer_snapshot;
mod segment;

use super::{Kind, kind_of};
use crate::internal_records::InternalTopic;
use crate::terminal::note;
use bytes::Bytes;
use clap::ValueEnum;
use coreline_formats::log::segment::FileKind;
use coreline_formats::{Error, failure};
use std::fs;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

/// What to print: flags that Kafka's dump-log has, too.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Also print the records of each batch.
    #[arg(long)]
    pub(crate) deep_iteration: bool,
    /// Also print the keys and values of the records.
    #[arg(long)]
    pub(crate) print_data_log: bool,
    /// Do not print offset, timestamp and sizes of the records.
    #[arg(long)]
    pub(crate) skip_record_metadata: bool,
    /// Decode keys and values as records of __consumer_offsets.
    #[arg(long, conflicts_with_all = ["transaction_log_decoder", "key_decoder_class", "value_decoder_class"])]
    pub(crate) offsets_decoder: bool,
    /// Decode keys and values as records of __transaction_state.
    #[arg(long, conflicts_with_all = ["key_decoder_class", "value_decoder_class"])]
    pub(crate) transaction_log_decoder: bool,
    /// How to print keys: StringDecoder, IntegerDecoder or LongDecoder, with or without Kafka's package.
    #[arg(long, value_name = "CLASS", value_parser = Decoder::parse)]
    pub(crate) key_decoder_class: Option<Decoder>,
    /// How to print values: StringDecoder, IntegerDecoder or LongDecoder, with or without Kafka's package.
    #[arg(long, value_name = "CLASS", value_parser = Decoder::parse)]
    pub(crate) value_decoder_class: Option<Decoder>,
    /// Check indexes, and print whether they are valid instead of their entries.
    #[arg(long)]
    pub(crate) index_sanity_check: bool,
    /// Check indexes without printing their entries.
    #[arg(long)]
    pub(crate) verify_index_only: bool,
    /// Print only the batches in the first bytes of each segment.
    #[arg(long, value_name = "SIZE", value_parser = crate::units::size::<u64>)]
    pub(crate) max_bytes: Option<u64>,
}

impl Options {
    /// True if keys and values are printed.
    fn with_data(&self) -> bool {
        let decodes = self.key_decoder_class.is_some() || self.value_decoder_class.is_some();
        self.print_data_log || decodes || self.internal_topic().is_some()
    }

    /// True if records are printed, not only batches.
    fn with_records(&self) -> bool {
        self.deep_iteration || self.with_data()
    }

    fn with_index_entries(&self) -> bool {
        !self.index_sanity_check && !self.verify_index_only
    }

    /// Returns the internal topic that the records come from, if the user says so.
    fn internal_topic(&self) -> Option<InternalTopic> {
        let transactions = self.transaction_log_decoder.then_some(InternalTopic::Transactions);
        if self.offsets_decoder { Some(InternalTopic::Offsets) } else { transactions }
    }
}

/// Kafka's decoders of keys and values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "PascalCase")]
#[allow(clippy::enum_variant_names, reason = "Kafka's own names")]
pub(crate) enum Decoder {
    StringDecoder,
    IntegerDecoder,
    LongDecoder,
}

impl Decoder {
    fn parse(class: &str) -> Result<Self, Error> {
        let name = class.rsplit('.').next().unwrap_or_default();
        Self::from_str(name, false).map_err(|_| "expected StringDecoder, IntegerDecoder or LongDecoder".into())
    }

    /// Returns the text of a key or value. Bytes that do not have the length of the number are text.
    fn text(self, bytes: &[u8]) -> String {
        let number = match self {
            Self::StringDecoder => None,
            Self::IntegerDecoder => bytes.try_into().ok().map(|b| i32::from_be_bytes(b).to_string()),
            Self::LongDecoder => bytes.try_into().ok().map(|b| i64::from_be_bytes(b).to_string()),
        };
        number.unwrap_or_else(|| String::from_utf8_lossy(bytes).into_owned())
    }
}

/// What is printed of a file and where to, and the defects that were found in it.
struct Dump<'a> {
    options: &'a Options,
    out: &'a mut dyn Write,
    problems: &'a mut Vec<String>,
}

/// Prints files, as Kafka's dump-log does or `as_json`. Returns false if one of them is damaged.
pub(crate) fn run(files: &[PathBuf], options: &Options, as_json: bool) -> Result<bool, Error> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    let mut whole = true;
    for path in files {
        let mut problems = Vec::new();
        let dumped = if as_json {
            json::file(path, options, &mut out, &mut problems)
        } else {
            file(path, options, &mut out, &mut problems)
        };
        let dumped = dumped.and_then(|()| out.flush());
        match dumped {
            // A closed pipe is not an error: its reader, `head` for example, wants no more.
            Err(e) if e.kind() == std::io::ErrorKind::BrokenPipe => return Ok(whole),
            Err(e) => return Err(failure!("{}: {e}", path.display())),
            Ok(()) => {}
        }
        for problem in &problems {
            note(format_args!("{}: {problem}", path.display()));
        }
        whole &= problems.is_empty();
    }
    Ok(whole)
}

/// Prints one file, and adds its defects to `problems`.
pub(super) fn file(path: &Path, options: &Options, out: &mut impl Write, problems: &mut Vec<String>) -> io::Result<()> {
    writeln!(out, "Dumping {}", path.display())?;
    let read = || fs::read(path).map(Bytes::from);
    let dump = &mut Dump { options, out, problems };
    match kind_of(path) {
        Some(Kind::Partition(base, FileKind::Log)) => segment::print(path, base, dump),
        Some(Kind::Partition(base, FileKind::OffsetIndex)) => indexes::print_offset_index(path, base, dump),
        Some(Kind::Partition(base, FileKind::TimeIndex)) => indexes::print_time_index(path, base, dump),
        Some(Kind::Partition(base, FileKind::TxnIndex)) => indexes::print_txn_index(path, base, dump),
        Some(Kind::Partition(_, FileKind::Snapshot)) => producer_snapshot::print(path, dump),
        Some(Kind::Journal) => journal::print(&read()?, dump),
        Some(Kind::MetadataLog) => metadata::print_log(&read()?, dump),
        Some(Kind::MetadataSnapshot) => metadata::print_snapshot(read()?, dump),
        Some(Kind::Placement) => placements::print(&read()?, dump),
        Some(kind @ (Kind::LeaderEpochs | Kind::TopicId | Kind::LogStart)) => checkpoints::print(&read()?, kind, dump),
        None => {
            dump.problems.push("unknown file type: the file name is not recognized".to_owned());
            Ok(())
        }
    }
}
