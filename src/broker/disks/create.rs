//! Creates the directories of a new node.

use super::probe::PROPERTIES;
use coreline_io::{IoErrorKind, IoResult, Runtime};
use std::path::Path;

/// Creates a directory and makes its name durable in the parent directory. Otherwise a power loss could remove the whole
/// directory.
pub(crate) async fn create_durably<R: Runtime>(rt: &R, dir: &Path) -> IoResult<()> {
    // An earlier process may have ended between creating directories and syncing them. It has not formatted this one then.
    let is_in_use = rt.read_file(&dir.join(PROPERTIES)).await.is_ok();
    rt.create_dir_all(dir).await?;
    for (level, parent) in dir.ancestors().skip(1).enumerate().take(if is_in_use { 1 } else { usize::MAX }) {
        match rt.sync_dir(if parent.as_os_str().is_empty() { Path::new(".") } else { parent }).await {
            // This user may not read the parent directory, so another user has created and synced the directory.
            Err(error) if error.kind == IoErrorKind::PermissionDenied => {}
            // Further up there may be a file system that cannot sync, such as a read-only root.
            Err(error) if level > 0 && error.kind != IoErrorKind::Device => {}
            result => result?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::Disk;
    use coreline_io::sim::{CrashKind, SimOptions, SimWorld};

    #[test]
    fn directories_that_an_interrupted_process_has_created_become_durable() {
        for seed in 0..20 {
            let world = SimWorld::new(seed, SimOptions::default());
            let (node, dir) = (world.node("a"), Path::new("/mnt/b/log"));
            world.block_on(async {
                node.runtime().create_dir_all(dir).await.expect("created");
                create_durably(&node.runtime(), dir).await.expect("synced");
            });
            node.crash_by(CrashKind::PowerLoss);
            node.restart();
            assert!(world.block_on(node.runtime().list_dir(dir)).is_ok(), "seed {seed}");
        }
    }
}
