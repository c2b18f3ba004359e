//! The free space of a disk.

use coreline_io::{IoErrorKind, OpenOptions, Runtime};
use std::path::Path;

/// Free bytes with which a disk that was full has room again, although no write has succeeded since.
const ROOM_BYTES: u64 = 16 << 20;
/// The file with which a node tests whether its disk accepts new data.
const PROBE_FILE: &str = ".space-probe";
/// The space that the test reserves: about that of a large group commit.
const PROBE_BYTES: u64 = 4 << 20;

/// The disk of a directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpace {
    /// Bytes that can still be written.
    pub free_bytes: u64,
    /// Size of the disk.
    pub size_bytes: u64,
}

/// Returns true if a disk that has refused writes accepts new data again. Free blocks alone do not prove that: the file
/// system may lack inodes, or this user may have reached a quota. So a file is created and given space.
pub async fn accepts_data(runtime: &Runtime, directory: &Path) -> bool {
    if disk_space(runtime, directory).await.is_none_or(|space| space.free_bytes < ROOM_BYTES) {
        return false;
    }
    let path = directory.join(PROBE_FILE);
    let reserved = async {
        let file = runtime.open(&path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
        // Removed first, so that no error or cancellation leaves the space in use.
        drop(runtime.remove_file(&path).await);
        file.reserve(PROBE_BYTES).await?;
        file.close().await
    };
    !reserved.await.is_err_and(|error| error.kind == IoErrorKind::StorageFull)
}

/// Returns the space on the disk of a directory; `None` if the system does not report it.
pub async fn disk_space(runtime: &Runtime, directory: &Path) -> Option<DiskSpace> {
    let free_bytes = runtime.free_bytes(directory).await.ok()?;
    let size_bytes = runtime.total_bytes(directory).await.ok()?;
    Some(DiskSpace { free_bytes, size_bytes })
}
