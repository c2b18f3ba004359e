//! What an older version of the broker has outdated, because it does not know of it.
//!
//! Version 0.1.0 merges segments and deletes journals without updating `segment-lists` and `journal-laps`. If the
//! metadata contains a later registration than `meta.properties`, startup therefore deletes the segment lists, and
//! those files in `journal-laps` that refer to live laps.

use crate::checkpoints::segment_lists::remove_lists;
use crate::journal::last_lap;
use coreline_io::{IoResult, Runtime};
use std::path::Path;

/// Removes notes that an older version has outdated, if one has used the data directory. Call this before any store is
/// opened. Without it, the files would count as lost:
///
/// | note | what the older version removes |
/// | --- | --- |
/// | `segment-lists` | segments that a compaction joins with the one before them |
/// | `journal-laps` | journals, if the number of cores has changed; new ones count their laps from 1 |
///
/// # Errors
/// An I/O error. Then some of the notes may still count.
pub async fn remove_outdated_notes(rt: &Runtime, data_dir: &Path) -> IoResult<()> {
    remove_lists(rt, data_dir).await?;
    last_lap::forget_needed(rt, data_dir).await?;
    rt.sync_dir(data_dir).await
}
