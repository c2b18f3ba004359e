//! The measurements of `coreline self-test`. They use the same I/O backend and the same kind of connection as records
//! do. Nothing here runs, or takes memory, between two tests.
//!
//! | file | job |
//! | --- | --- |
//! | `disk` | fsync latency and write throughput of a directory |
//! | `network` | latency and bandwidth to another broker |
//! | `timing` | repeats an operation for a while |

mod disk;
mod network;
mod timing;

use coreline_config::BrokerConfig;
use coreline_formats::error_code::{CommandError, ErrorCode};
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::self_test::{GRACE_MS, Measurement, Step};
use coreline_io::{Runtime, within};
use coreline_node::Shard;
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Returns the directories in which a node stores data, as absolute paths: one for each disk.
pub fn directories(config: &BrokerConfig) -> Vec<PathBuf> {
    let absolute = |path: &PathBuf| std::path::absolute(path).unwrap_or_else(|_| path.clone());
    std::iter::once(&config.data_dir).chain(config.other_dirs()).map(absolute).collect()
}

/// Removes the empty file that a crash at the very beginning of a test leaves.
pub(crate) async fn remove_leftovers(runtime: Runtime, directories: Vec<PathBuf>) {
    for directory in directories {
        // There is almost never such a file.
        let _ = runtime.remove_file(&directory.join(disk::FILE_NAME)).await;
    }
}

/// Runs the measurements of a node, one at a time: two would measure each other.
#[derive(Debug, Default)]
pub(crate) struct SelfTests {
    is_running: Cell<bool>,
}

/// Ends a measurement when dropped, also if its request is abandoned.
struct Running<'a>(&'a Cell<bool>);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.set(false);
    }
}

impl SelfTests {
    /// Measures for `duration`, and gives up [`GRACE_MS`] later.
    pub(crate) async fn measure(
        &self,
        shard: &Shard,
        step: Step,
        target: i32,
        duration: Duration,
    ) -> Result<Measurement, CommandError> {
        if self.is_running.replace(true) {
            let why = "another self-test is running on this broker: wait until it has finished";
            return Err(CommandError::new(ErrorCode::PolicyViolation, why));
        }
        let _running = Running(&self.is_running);
        tracing::info!(?step, target, duration_ms = duration.as_millis(), "running a self-test");
        let limit = duration + Duration::from_millis(GRACE_MS.unsigned_abs().into());
        let measured = within(&shard.runtime, limit, Box::pin(measure(shard, step, target, duration))).await;
        let hung = || CommandError::new(ErrorCode::RequestTimedOut, format!("not finished after {limit:.1?}"));
        measured.ok_or_else(hung)?
    }
}

async fn measure(shard: &Shard, step: Step, target: i32, duration: Duration) -> Result<Measurement, CommandError> {
    if matches!(step, Step::RoundTrip | Step::Send) {
        return network::measure(shard, step, BrokerId(target), duration).await;
    }
    let all = directories(&shard.config);
    let directory = usize::try_from(target).ok().and_then(|index| all.get(index)).ok_or_else(|| {
        CommandError::new(ErrorCode::InvalidRequest, format!("directory {target}: expected 0 to {}", all.len() - 1))
    })?;
    // It may be a mount point without its disk.
    let mut known = shard.store.several().into_iter().flat_map(|several| &several.disks.dirs);
    if known.any(|dir| dir.is_configured() && !dir.is_online() && directory == Path::new(&dir.name)) {
        return Err(CommandError::new(ErrorCode::KafkaStorageError, "the log directory is offline".to_owned()));
    }
    let measured = disk::measure(&shard.runtime, step, directory, duration).await;
    measured.map_err(|why| CommandError::new(ErrorCode::KafkaStorageError, why.into_message()))
}
