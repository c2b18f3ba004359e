//! Prints the records that a reader returns, until a limit, a signal, or the end of the output's reader.

use crate::terminal::when_stdout_closes;
use coreline_client::fetched_records::{Fetched, Record};
use coreline_client::group_reader::GroupReader;
use coreline_client::groups::share_reader::ShareReader;
use coreline_client::record_reader::Reader;
use coreline_formats::protocol::share::AcknowledgeType;
use coreline_formats::{Error, failure};
use std::io::{ErrorKind, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The longest wait for records. A signal or a closed output is noticed between two waits.
const WAIT: Duration = Duration::from_millis(250);
/// The capacity of a pipe.
const OUTPUT_BYTES: usize = 64 << 10;

/// Where records come from.
pub(super) enum Source {
    Partitions(Box<Reader>),
    Group(Box<GroupReader>),
    /// The function says how to acknowledge the printed record with this partition and offset.
    Share(Box<ShareReader>, Box<dyn Fn((i32, i64)) -> AcknowledgeType>),
}

impl Source {
    /// Fetches the next records. Waits up to `wait` for the first byte. A share group acquires only the `wanted` number: each
    /// record that it releases has used up one of its deliveries.
    fn poll(&mut self, wait: Duration, wanted: u64) -> Result<Vec<Fetched>, Error> {
        match self {
            Self::Partitions(reader) => reader.poll(wait),
            Self::Group(reader) => reader.poll(wait),
            Self::Share(reader, _) => reader.poll(wait, wanted),
        }
    }

    fn at_end(&mut self) -> bool {
        match self {
            Self::Partitions(reader) => reader.at_end(),
            Self::Group(reader) => reader.at_end(),
            Self::Share(reader, _) => reader.is_drained(),
        }
    }

    fn outage(&self) -> Duration {
        match self {
            Self::Partitions(reader) => reader.outage(),
            Self::Group(reader) => reader.outage(),
            Self::Share(reader, _) => reader.outage(),
        }
    }

    /// Notes that the first `count` records of a partition's part were processed. A group commits that.
    fn processed(&mut self, part: &Fetched, count: usize) {
        match self {
            Self::Partitions(_) => {}
            Self::Group(reader) => reader.processed(part, count),
            Self::Share(reader, verdict) => {
                part.records[..count].iter().for_each(|record| {
                    reader.acknowledge(part.partition, record.offset, verdict((part.partition, record.offset)))
                });
            }
        }
    }

    /// Commits what was processed, if this is a group.
    fn close(&mut self) -> Result<(), Error> {
        match self {
            Self::Partitions(_) => Ok(()),
            Self::Group(reader) => reader.close(),
            Self::Share(reader, _) => reader.close(),
        }
    }
}

/// When to stop.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Limits {
    /// The number of records.
    pub records: Option<u64>,
    /// The longest time without a record.
    pub idle: Option<Duration>,
    /// Stop when all records that existed at the start are printed.
    pub at_end: bool,
    /// The longest time that a broker may not answer.
    pub outage: Option<Duration>,
}

/// Becomes true when SIGTERM, SIGINT or the end of the output's reader asks to stop.
#[derive(Clone, Debug, Default)]
pub(super) struct Stop(Arc<AtomicBool>);

impl Stop {
    /// Waits for the end of the output's reader, on a thread of its own.
    pub(super) fn on_closed_output() -> Self {
        let stop = Self::default();
        let output = Arc::clone(&stop.0);
        when_stdout_closes(move || output.store(true, Ordering::Relaxed));
        stop
    }

    /// Waits for signals, too.
    pub(super) fn on_signals_and_closed_output() -> Result<Self, Error> {
        let stop = Self::on_closed_output();
        let signal = Arc::clone(&stop.0);
        coreline_shards::signals::on_terminate(move || signal.store(true, Ordering::Relaxed))
            .map_err(|e| failure!("failed to install signal handlers: {e}"))?;
        Ok(stop)
    }

    pub(super) fn is_asked(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Writes a record to the output. The error `InvalidData` means that the record has no text; its message says why.
pub(super) type WriteRecord<'a> = &'a mut dyn FnMut(&mut dyn Write, &Fetched, &Record) -> std::io::Result<()>;

/// Prints records until one of the limits is reached or `stop` asks for the end. Counts them in `count`. A closed
/// output is not an error: its reader, `head` for example, wants no more. A group commits only what the output has
/// taken.
pub(super) fn print_records(
    source: &mut Source,
    limits: Limits,
    stop: &Stop,
    write: WriteRecord<'_>,
    count: &mut u64,
) -> Result<(), Error> {
    let mut out = std::io::BufWriter::with_capacity(OUTPUT_BYTES, std::io::stdout().lock());
    let printed = print_until_stopped(source, limits, stop, &mut out, write, count);
    let closed = source.close();
    printed.and(closed)
}

fn print_until_stopped(
    source: &mut Source,
    limits: Limits,
    stop: &Stop,
    out: &mut dyn Write,
    write: WriteRecord<'_>,
    count: &mut u64,
) -> Result<(), Error> {
    let max = limits.records.unwrap_or(u64::MAX);
    let mut last = Instant::now();
    while *count < max && !stop.is_asked() && !(limits.at_end && source.at_end()) {
        let left = limits.idle.map(|idle| idle.saturating_sub(last.elapsed()));
        if left.is_some_and(|left| left.is_zero()) {
            return Ok(());
        }
        let parts = source.poll(WAIT.min(left.unwrap_or(WAIT)), max - *count)?;
        if limits.outage.is_some_and(|longest| source.outage() > longest) {
            return Err(failure!("a broker has not responded for {} seconds", source.outage().as_secs()));
        }
        let before = *count;
        let written = write_parts(&parts, max, out, write, count).and_then(|printed| out.flush().map(|()| printed));
        match written {
            Ok(printed) => parts.iter().zip(printed).for_each(|(part, count)| source.processed(part, count)),
            Err(e) if e.kind() == ErrorKind::BrokenPipe => return Ok(()),
            Err(e) if e.kind() == ErrorKind::InvalidData => return Err(failure!("{e}")),
            Err(e) => return Err(failure!("failed to write to standard output: {e}")),
        }
        if *count > before {
            last = Instant::now();
        }
    }
    Ok(())
}

/// Writes the records of all parts, up to the limit. Returns the number of records of each part.
fn write_parts(
    parts: &[Fetched],
    max: u64,
    out: &mut dyn Write,
    write: WriteRecord<'_>,
    count: &mut u64,
) -> std::io::Result<Vec<usize>> {
    let mut printed = Vec::with_capacity(parts.len());
    for part in parts {
        let wanted = usize::try_from(max - *count).unwrap_or(usize::MAX).min(part.records.len());
        for record in &part.records[..wanted] {
            write(out, part, record)?;
            *count += 1;
        }
        printed.push(wanted);
    }
    Ok(printed)
}
