//! Measures durable writes to a directory. The file is unlinked before its first write, so the kernel, or the recovery
//! of the file system, frees its space however the test ends.

use super::timing::Workload;
use coreline_formats::protocol::self_test::{Measurement, Step};
use coreline_formats::{Error, failure};
use coreline_io::{BLOCK, File, IoErrorKind, IoResult, OpenOptions, Runtime};
use std::path::Path;
use std::slice::from_ref;
use std::time::Duration;

pub(super) const FILE_NAME: &str = ".self-test";
/// The smallest group commit.
const FSYNC: Workload = Workload { bytes: BLOCK, concurrency: 1 };
/// Large flushes of several partitions.
const WRITE: Workload = Workload { bytes: 1 << 20, concurrency: 4 };
/// Small writes go round in this many bytes. They are written once before, like a preallocated journal.
const FSYNC_FILE_BYTES: u64 = WRITE.bytes as u64;
/// Large writes go round in this many bytes, or in an eighth of the free space if that is less.
const WRITE_FILE_BYTES_MAX: u64 = 256 << 20;
const FREE_BYTES_MIN: u64 = 64 << 20;

pub(super) async fn measure(
    runtime: &Runtime,
    step: Step,
    directory: &Path,
    duration: Duration,
) -> Result<Measurement, Error> {
    let free_bytes = runtime.free_bytes(directory).await.map_err(|error| error.to_string())?;
    if free_bytes < FREE_BYTES_MIN {
        return Err(failure!("{} MiB are free, and the test needs {} MiB", free_bytes >> 20, FREE_BYTES_MIN >> 20));
    }
    let file = open_unlinked(runtime, &directory.join(FILE_NAME)).await.map_err(|error| error.to_string())?;
    let measured = match step {
        Step::Fsync => fsync_latency(runtime, &file, duration).await,
        _ => throughput(runtime, &file, WRITE_FILE_BYTES_MAX.min(free_bytes / 8), duration).await,
    };
    let closed = file.close().await.map_err(|error| failure!("{error}"));
    measured.and_then(|measurement| closed.map(|()| measurement))
}

async fn open_unlinked(runtime: &Runtime, path: &Path) -> IoResult<File> {
    let file = runtime.open(path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
    match runtime.remove_file(path).await {
        Err(error) if error.kind != IoErrorKind::NotFound => Err(error),
        _ => Ok(file),
    }
}

async fn fsync_latency(runtime: &Runtime, file: &File, duration: Duration) -> Result<Measurement, Error> {
    let write = async |offset, data| file.write_and_sync(offset, from_ref(&data)).await.map_err(|e| failure!("{e}"));
    write(0, WRITE.data(runtime.next_u64())).await?;
    let block = FSYNC.data(runtime.next_u64());
    let offset = |number: u64| number * FSYNC.bytes as u64 % FSYNC_FILE_BYTES;
    FSYNC.repeat(runtime, duration, async |number| write(offset(number), block.clone()).await).await
}

async fn throughput(runtime: &Runtime, file: &File, file_bytes: u64, duration: Duration) -> Result<Measurement, Error> {
    let (data, size) = (WRITE.data(runtime.next_u64()), WRITE.bytes as u64);
    // Some file systems serialize the writes that extend a file.
    file.truncate(file_bytes).await.map_err(|error| error.to_string())?;
    let write = async |number: u64| {
        file.write_at(number % (file_bytes / size) * size, from_ref(&data)).await?;
        file.sync_data().await
    };
    WRITE.repeat(runtime, duration, async |number| write(number).await.map_err(|error| failure!("{error}"))).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimNode, SimOptions, SimWorld};

    #[test]
    fn a_nearly_full_disk_is_not_filled() {
        let world = SimWorld::new(1, SimOptions::default());
        let (machine, directory) = (world.node("broker"), Path::new(SimNode::DATA_DIR));
        let runtime = machine.runtime();
        world.block_on(runtime.create_dir_all(directory)).expect("created");
        machine.set_disk_capacity(Some(FREE_BYTES_MIN / 2));
        let refused = world.block_on(measure(&runtime, Step::Write, directory, Duration::from_secs(1)));
        assert!(refused.as_ref().is_err_and(|why| why.message().ends_with("the test needs 64 MiB")), "{refused:?}");
        assert_eq!(machine.files(), []);
    }
}
