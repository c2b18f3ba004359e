//! Mode `floor`: the latency of one durable record at a time, compared with the minimum that any broker needs for it:
//! one write with its flush, and one network round trip. The measurements take turns, so that the machine is in the
//! same state for all of them.
//!
//! If the broker's pid is given, the flush and the far side of the round trip run on the broker's first core: their
//! latency depends on the core's distance from the device's interrupt and on its sleep states, which are properties of
//! the machine and not of the broker. A second flush is measured on the core of the load generator.

use super::batch::StampedBatches;
use super::connection::Connection;
use super::latency_histograms::LatencyHistograms;
use super::partition_shares::Share;
use super::phases::Phases;
use super::producer::{PRODUCE_VERSION, receive_acknowledgement};
use super::results::{Floor, Measured, RunResult};
use super::{LoadError, Workload, broker_process};
use coreline_connection::produce_request;
use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Instant;

/// The number of operations that each measurement does before the next one has its turn.
const TURN: usize = 20;
const BLOCK: usize = 4096;
/// The length of the file in writes. It is overwritten from the beginning, as the broker's journal is.
const FILE_BLOCKS: usize = 1024;

/// Runs the mode on the topic's first partition.
pub(super) fn run(workload: &Workload, shares: &[Share]) -> Result<RunResult, LoadError> {
    let dir = workload.floor_dir.as_deref().ok_or_else(|| {
        LoadError::Workload(
            "mode floor needs --floor-dir DIR, a directory on the file system of the broker's data".to_owned(),
        )
    })?;
    let core = workload.broker_pid.and_then(broker_process::first_core);
    let open = |name| {
        Disk::open(dir, name, workload.record_size).map_err(|(path, cause)| {
            LoadError::Workload(format!("{}: {cause} (a file system with direct I/O is needed)", path.display()))
        })
    };
    let flusher = Flusher::start(open("broker-core")?, core);
    let mut disk = open("load-core")?;
    let write_failed = |cause: io::Error| LoadError::Workload(format!("{}: {cause}", dir.display()));
    let echo_failed = |cause| LoadError::Connection { address: "the local echo server".to_owned(), cause };
    let mut echo = Echo::start(workload.record_size, core).map_err(echo_failed)?;
    let connection = Connection::open(&shares[0].address, &workload.connection())?;
    let mut builder = StampedBatches::new(workload.record_size);
    let mut produce = || {
        let batches = [(shares[0].partitions[0], builder.build([0].into_iter()))];
        connection.send(&produce_request(workload.acks, [(&*workload.topic, batches)]), PRODUCE_VERSION)?;
        receive_acknowledgement(&connection)
    };
    let phases = Phases::new(workload);
    let [mut acked, mut flushed, mut flushed_on_load_core, mut echoed] = [(); 4].map(|()| LatencyHistograms::new());
    let (mut records, mut before) = (0_u64, None);
    let sample = || workload.broker_pid.and_then(broker_process::sample);
    while phases.now() < phases.end {
        let measured = phases.now() >= phases.measure_from;
        if measured && before.is_none() {
            before = Some(sample());
        }
        let timed = |into: &mut LatencyHistograms, once: &mut dyn FnMut() -> Result<(), LoadError>| {
            for _ in 0..TURN {
                let at = phases.now();
                once()?;
                if measured {
                    into.record(at, phases.now() - at);
                }
            }
            Ok::<_, LoadError>(())
        };
        timed(&mut acked, &mut produce)?;
        timed(&mut flushed_on_load_core, &mut || disk.flush().map_err(write_failed))?;
        timed(&mut echoed, &mut || echo.round_trip().map_err(echo_failed))?;
        let at = phases.now();
        for nanos in flusher.turn().map_err(write_failed)? {
            if measured {
                flushed.record(at, nanos);
            }
        }
        records += if measured { TURN as u64 } else { 0 };
    }
    let measured = Measured {
        seconds: (phases.now() - phases.measure_from) as f64 / 1e9,
        records,
        latency: Some(acked.report("from send to ack, one at a time")),
        broker: before.flatten().zip(sample()),
    };
    let floor = Floor {
        flush: flushed.report(if core.is_some() {
            "one write + fdatasync, on the broker's core"
        } else {
            "one write + fdatasync"
        }),
        echo: echoed.report("one echo"),
        flush_from_load: Some(flushed_on_load_core.report("one write + fdatasync, on the load generator's core")),
    };
    Ok(RunResult { floor: Some(floor), ..RunResult::new(workload, measured) })
}

/// A preallocated file, opened for direct I/O, and deleted on drop.
struct Disk {
    file: File,
    path: PathBuf,
    memory: Vec<u8>,
    start: usize,
    len: usize,
    next: usize,
}

impl Disk {
    fn open(dir: &Path, name: &str, bytes: usize) -> Result<Self, (PathBuf, io::Error)> {
        let path = dir.join(format!("coreline-bench-floor-{}-{name}", std::process::id()));
        let failed = |cause| (path.clone(), cause);
        let mut options = OpenOptions::new();
        options.write(true).create_new(true).custom_flags(libc::O_DIRECT);
        let file = options.open(&path).map_err(failed)?;
        // A record needs about as much room in a journal, where its frame fills whole blocks.
        let len = (bytes + 256).next_multiple_of(BLOCK);
        let memory = vec![0; len + BLOCK];
        let start = memory.as_ptr().align_offset(BLOCK);
        let mut disk = Self { file, path: path.clone(), memory, start, len, next: 0 };
        for _ in 0..FILE_BLOCKS {
            disk.write().map_err(failed)?;
        }
        disk.file.sync_all().map_err(failed)?;
        Ok(disk)
    }

    fn write(&mut self) -> io::Result<()> {
        let at = (self.next * self.len) as u64;
        self.next = (self.next + 1) % FILE_BLOCKS;
        self.file.write_all_at(&self.memory[self.start..self.start + self.len], at)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.write()?;
        self.file.sync_data()
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A failure leaves a file behind, and does no other harm.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A thread that writes and flushes on request, on the broker's core if that is known. It measures the time itself, so that its
/// own wake-up does not count.
struct Flusher {
    turns: Sender<()>,
    found: Receiver<io::Result<Vec<u64>>>,
}

impl Flusher {
    fn start(mut disk: Disk, core: Option<usize>) -> Self {
        let (turns, requested) = channel();
        let (give, found) = channel();
        std::thread::spawn(move || {
            pin_to_core(core);
            // Ends when the `Flusher` is dropped.
            while requested.recv().is_ok() {
                let flush = |_| {
                    let began = Instant::now();
                    disk.flush().map(|()| began.elapsed().as_nanos() as u64)
                };
                if give.send((0..TURN).map(flush).collect()).is_err() {
                    return;
                }
            }
        });
        Self { turns, found }
    }

    /// Flushes [`TURN`] times; returns the nanoseconds that each flush took.
    fn turn(&self) -> io::Result<Vec<u64>> {
        let gone = |_| io::Error::other("the fdatasync thread has exited");
        self.turns.send(()).map_err(|_| gone(()))?;
        self.found.recv().map_err(|_| gone(()))?
    }
}

fn pin_to_core(core: Option<usize>) {
    if let Some(id) = core {
        core_affinity::set_for_current(core_affinity::CoreId { id });
    }
}

/// A TCP connection to a thread that sends back what it receives, on the broker's core if that is known.
struct Echo {
    stream: TcpStream,
    message: Vec<u8>,
}

impl Echo {
    fn start(len: usize, core: Option<usize>) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let stream = TcpStream::connect(listener.local_addr()?)?;
        let (mut peer, _) = listener.accept()?;
        std::thread::spawn(move || {
            pin_to_core(core);
            let mut message = vec![0; len];
            // Ends when the `Echo` is dropped.
            while peer.read_exact(&mut message).and_then(|()| peer.write_all(&message)).is_ok() {}
        });
        stream.set_nodelay(true)?;
        Ok(Self { stream, message: vec![0; len] })
    }

    fn round_trip(&mut self) -> io::Result<()> {
        self.stream.write_all(&self.message)?;
        self.stream.read_exact(&mut self.message)
    }
}
