//! The temporary directory of one `coreline dev`.
//!
//! A command that is killed with SIGKILL cannot remove its directory, so the next one does. It recognizes an abandoned
//! directory by its lock, which the kernel releases when the owner ends.

use crate::log::data_dir::random_bytes;
use coreline_formats::{Error, failure};
use rustix::process::geteuid;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

const PREFIX: &str = "coreline-dev-";
/// An empty file that is created once the directory is locked. Nothing without it is taken for abandoned.
const MARKER: &str = "removed-when-unlocked";

/// A locked directory. Dropping it removes it.
#[derive(Debug)]
pub(super) struct Home {
    path: PathBuf,
    _lock: File,
}

impl Home {
    /// Creates a directory in `TMPDIR`, and removes the abandoned ones there.
    pub(super) fn create() -> Result<Self, Error> {
        let parent = std::env::temp_dir();
        // `log.dirs` is a list, so the nodes would write to other directories.
        if std::path::absolute(&parent).is_ok_and(|path| path.to_string_lossy().contains(',')) {
            return Err(failure!(
                "expected a directory without a comma, got {}; set TMPDIR to another one",
                parent.display()
            ));
        }
        remove_abandoned(&parent);
        Self::create_in(&parent).map_err(|cause| {
            failure!("cannot create a directory in {}: {cause}; set TMPDIR to a writable directory", parent.display())
        })
    }

    fn create_in(parent: &Path) -> io::Result<Self> {
        let name = format!("{PREFIX}{:08x}", u128::from_le_bytes(random_bytes()) as u32);
        let path = std::path::absolute(parent.join(name))?;
        DirBuilder::new().mode(0o700).create(&path)?;
        let lock = File::open(&path)?;
        // On a file system without such locks, the directory is never taken for abandoned.
        if lock.try_lock().is_ok() {
            File::create(path.join(MARKER))?;
        }
        Ok(Self { path, _lock: lock })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        if let Err(cause) = fs::remove_dir_all(&self.path) {
            crate::print_error(&format!("failed to remove {}: {cause}", self.path.display()));
        }
    }
}

/// Ignores failures: they concern an earlier command, not this one.
fn remove_abandoned(parent: &Path) {
    let Ok(entries) = fs::read_dir(parent) else { return };
    for entry in entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let path = entry.path();
        // The metadata of an entry is that of a symbolic link itself.
        let is_own = entry.metadata().is_ok_and(|found| found.is_dir() && found.uid() == geteuid().as_raw());
        if is_own && path.join(MARKER).exists() && File::open(&path).is_ok_and(|lock| lock.try_lock().is_ok()) {
            let _ = fs::remove_dir_all(&path);
        }
    }
}
