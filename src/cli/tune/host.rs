//! The files of a machine, below a root directory. All paths in the other modules are absolute as the machine sees them,
//! and only this module opens them.

use super::kernel_text::selected;
use coreline_formats::cold::Order;
use coreline_formats::{Error, failure};
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Only files below these directories are ever written, whatever a link or the undo record says.
const TUNABLE: [&str; 3] = ["/sys", "/proc/sys", "/proc/irq"];

#[derive(Debug)]
pub(super) struct Host {
    /// Canonical.
    root: PathBuf,
}

impl Host {
    pub(super) fn at(root: &Path) -> Result<Self, Error> {
        let canonical = root.canonicalize().map_err(|cause| failure!("--root {}: {cause}", root.display()))?;
        if !["sys", "proc"].iter().all(|name| canonical.join(name).is_dir()) {
            return Err(failure!("--root {}: expected a directory that contains sys and proc", root.display()));
        }
        Ok(Self { root: canonical })
    }

    /// Returns true if the files are those that this process runs on.
    pub(super) fn is_own(&self) -> bool {
        self.root == Path::new("/")
    }

    /// Returns the path by which this process reaches a file of the machine.
    pub(super) fn real(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// Returns the text of a file without surrounding white space; `None` if it cannot be read.
    pub(super) fn read(&self, path: &str) -> Option<String> {
        Some(String::from_utf8_lossy(&fs::read(self.real(path)).ok()?).trim().to_owned())
    }

    /// Returns the value of a tunable, in the form in which it is written.
    pub(super) fn value(&self, path: &str) -> Option<String> {
        self.read(path).map(|text| selected(&text).to_owned())
    }

    /// Returns the sorted names in a directory; none if it cannot be read.
    pub(super) fn list(&self, directory: &str) -> Vec<String> {
        let entries = fs::read_dir(self.real(directory)).into_iter().flatten().flatten();
        let mut names: Vec<String> = entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
        names.order_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        names
    }

    /// Follows all links of a path. Returns `None` if it does not exist, or leads out of the root.
    pub(super) fn resolve(&self, path: &str) -> Option<String> {
        Some(format!("/{}", self.real(path).canonicalize().ok()?.strip_prefix(&self.root).ok()?.to_str()?))
    }

    pub(super) fn is_read_only(&self, path: &str) -> bool {
        fs::metadata(self.real(path)).is_ok_and(|file| file.permissions().readonly())
    }

    /// Sets a tunable.
    pub(super) fn write(&self, path: &str, value: &str) -> io::Result<()> {
        let is_tunable = |path: &String| TUNABLE.iter().any(|directory| Path::new(path).starts_with(directory));
        let refused = || io::Error::other(format!("it is not a file in {}", TUNABLE.join(", ")));
        let path = self.resolve(path).filter(is_tunable).ok_or_else(refused)?;
        // The kernel takes a value from a single write.
        OpenOptions::new().write(true).truncate(true).open(self.real(&path))?.write_all(format!("{value}\n").as_bytes())
    }
}
