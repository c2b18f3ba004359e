//! Shrinks a file step by step before its removal: while a file system frees, and perhaps discards, all blocks of a large file
//! at once, all syncs wait.

use crate::types::StoreOptions;
use coreline_io::{OpenOptions, Runtime};
use std::path::Path;
use std::time::Duration;

/// The step while there are no light clients. Less in tests, because simulated files are small.
const STEP_BYTES_MAX: u64 = if cfg!(test) { 16 << 10 } else { 64 << 20 };
/// The pause after such a step. It limits the rate to 1.3 GB/s.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// Returns how many bytes may be freed at once. Beside light clients that is half a window, because a discard can take longer
/// than a write of the same size.
pub(super) fn step_bytes(rt: &Runtime, options: &StoreOptions) -> u64 {
    let window = options.disk.window(rt.now()).map(|bytes| bytes.min(options.window_bytes_max));
    window.map_or(STEP_BYTES_MAX, |bytes| (bytes as u64).div_ceil(2).min(STEP_BYTES_MAX))
}

/// Shrinks a file to one step. Ignores errors: they occur again at the removal, which reports them.
///
/// Syncs the directory first, so that the file's new name is durable. If a power loss restored the old name, the shortened file
/// would look like a corrupt segment.
pub(super) async fn shrink(rt: &Runtime, options: &StoreOptions, path: &Path) {
    let Ok(file) = rt.open(path, OpenOptions::default()).await else { return };
    // A hard link, such as one in an operator's copy, must keep its bytes. The removal frees no blocks then.
    let Ok(false) = file.has_other_names().await else { return };
    let Ok(mut len) = file.size().await else { return };
    let Some(dir) = path.parent().filter(|_| len > step_bytes(rt, options)) else { return };
    if rt.sync_dir(dir).await.is_err() {
        return;
    }
    while let step = step_bytes(rt, options)
        && len > step
    {
        len -= step;
        if file.truncate(len).await.is_err() {
            return;
        }
        rt.sleep(PAUSE_MAX.mul_f64(step as f64 / STEP_BYTES_MAX as f64)).await;
    }
}
