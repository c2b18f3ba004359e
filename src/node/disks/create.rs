//! Creates the directories of a new node.

use coreline_io::{DirEntry, IoError, IoErrorKind, IoResult, Runtime};
use std::path::Path;

/// Creates a directory and makes its name durable in the parent directory. Otherwise a power loss could remove the whole
/// directory.
pub async fn create_durably(rt: &Runtime, dir: &Path) -> IoResult<()> {
    let mut above = dir.ancestors().skip(1).map(|path| if path.as_os_str().is_empty() { Path::new(".") } else { path });
    let Some(parent) = above.next() else { return Ok(()) };
    let is_it = |entry: &DirEntry| dir.file_name().is_some_and(|name| name == entry.name.as_str());
    // The levels above come first, because a later process does not sync them again once it finds the directory. An earlier
    // one may have created some of them.
    if !rt.list_dir(parent).await.is_ok_and(|entries| entries.iter().any(is_it)) {
        rt.create_dir_all(parent).await?;
        for level in above {
            rt.sync_dir(level).await.or_else(|error| if needs_no_sync(&error) { Ok(()) } else { Err(error) })?;
        }
    }
    rt.create_dir_all(dir).await?;
    // Always sync the parent: an earlier process may have ended between creating the directory and the sync.
    match rt.sync_dir(parent).await {
        // This user may not read the parent directory, so another user has created and synced the directory.
        Err(error) if error.kind == IoErrorKind::PermissionDenied => Ok(()),
        result => result,
    }
}

/// Returns true if a failed sync shows that this node has created nothing in the directory: it may not read it, or the file
/// system has no sync, as some read-only ones.
fn needs_no_sync(error: &IoError) -> bool {
    matches!(error.kind, IoErrorKind::PermissionDenied | IoErrorKind::Unsupported)
        || error.cause.kind() == std::io::ErrorKind::InvalidInput
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::TaskGroup;
    use coreline_io::sim::{CrashKind, SimOptions, SimWorld};
    use std::time::Duration;

    #[test]
    fn a_full_or_failing_disk_above_the_directory_is_an_error() {
        use std::io::ErrorKind as K;
        let is_ignored = |kind: K| needs_no_sync(&IoError::new("fsync", kind.into()));
        assert_eq!([K::PermissionDenied, K::ReadOnlyFilesystem, K::InvalidInput].map(is_ignored), [true; 3]);
        assert_eq!([K::StorageFull, K::UnexpectedEof, K::NotFound, K::Other].map(is_ignored), [false; 4]);
    }

    #[test]
    fn a_directory_is_durable_wherever_an_earlier_process_was_killed() {
        for step in 0..200 {
            let world = SimWorld::new(step, SimOptions::default());
            let (node, dir) = (world.node("a"), Path::new("/mnt/b/log"));
            let rt = node.runtime();
            drop(node.runtime().spawn(TaskGroup::Background, "first", async move { create_durably(&rt, dir).await }));
            world.run_for(Duration::from_micros(5 * step));
            node.crash_by(CrashKind::Kill);
            node.restart();
            world.block_on(create_durably(&node.runtime(), dir)).expect("created");
            node.crash_by(CrashKind::PowerLoss);
            node.restart();
            assert!(world.block_on(node.runtime().list_dir(dir)).is_ok(), "step {step}");
        }
    }
}
