//! Creates the directories of a new node.

use coreline_io::{IoErrorKind, IoResult, Runtime};
use std::path::{Path, PathBuf};

/// Creates a directory and makes its name durable in the parent directory. Otherwise a power loss could remove the whole
/// directory.
pub(crate) async fn create_durably<R: Runtime>(rt: &R, dir: &Path) -> IoResult<()> {
    let parent_of = |dir: &Path| match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Some(PathBuf::from(".")),
        parent => parent.map(Path::to_path_buf),
    };
    // Always sync the parent: an earlier process may have ended between creating the directory and the sync.
    let mut parents: Vec<PathBuf> = parent_of(dir).into_iter().collect();
    while let Some(parent) = parents.last() {
        if rt.list_dir(parent).await.map_err(|e| e.kind) != Err(IoErrorKind::NotFound) {
            break;
        }
        let Some(next) = parent_of(parent) else { break };
        parents.push(next);
    }
    rt.create_dir_all(dir).await?;
    for parent in parents.iter().rev() {
        match rt.sync_dir(parent).await {
            // This user may not read the parent directory, so another user has created and synced the directory.
            Err(e) if e.kind == IoErrorKind::PermissionDenied => {}
            result => result?,
        }
    }
    Ok(())
}
