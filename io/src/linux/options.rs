//! Which backend a shard uses, and its options.

use super::host::HostProblem;
use super::idle_polling::Polling;
use super::zero_copy::ZeroCopy;
use crate::error::{IoError, IoResult};
use std::io;
use std::path::{Path, PathBuf};

/// How a shard does its I/O.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Backend {
    /// Files through io_uring.
    #[default]
    Uring,
    /// Files through helper threads; needs no io_uring.
    Epoll,
}

impl Backend {
    /// Returns the backend's name, for logs and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Uring => "io_uring",
            Self::Epoll => "epoll",
        }
    }
}

/// Options of a shard's runtime.
#[derive(Clone, Debug, Default)]
pub struct LinuxOptions {
    /// If the file system refuses O_DIRECT (tmpfs of older kernels, some overlays), use the page cache instead of
    /// failing. The semantics are the same, the performance differs.
    pub allow_buffered: bool,
    /// The data directory. The first open of a file below it decides for the whole directory whether files are opened
    /// with O_DIRECT.
    pub data_dir: Option<PathBuf>,
    /// Directories on further disks. The same holds for each of them, and a call on one never waits for a call on another.
    pub other_dirs: Vec<PathBuf>,
    /// Whether the core polls or sleeps while no task is ready.
    pub polling: Polling,
    /// Sends without a copy; off by default.
    pub zero_copy: ZeroCopy,
}

impl LinuxOptions {
    /// Returns the directory whose check decides how files in `directory` are opened: the data directory, for
    /// everything below it.
    pub(crate) fn root_of(&self, directory: &Path) -> PathBuf {
        let mut roots = self.data_dir.iter().chain(&self.other_dirs);
        roots.find(|root| directory.starts_with(root)).map_or(directory, PathBuf::as_path).to_path_buf()
    }

    /// Returns whether files below `root` are opened with O_DIRECT. `checked` is the result of
    /// [`check_directory`](super::check_directory).
    pub(crate) fn is_direct(&self, root: &Path, checked: Result<(), HostProblem>) -> IoResult<bool> {
        let failed = |cause| IoError::new("open", cause).on(root);
        match checked {
            Ok(()) => Ok(true),
            Err(HostProblem::NoDirectIo { .. }) if self.allow_buffered => Ok(false),
            Err(HostProblem::Directory { cause, .. }) => Err(failed(cause)),
            Err(problem) => Err(failed(io::Error::new(io::ErrorKind::Unsupported, problem.to_string()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::IoErrorKind;

    #[test]
    fn the_data_directory_decides_for_everything_below_it() {
        let options = LinuxOptions { data_dir: Some("/data".into()), ..LinuxOptions::default() };
        for (directory, root) in [("/data", "/data"), ("/data/t-0", "/data"), ("/database", "/database"), (".", ".")] {
            assert_eq!(options.root_of(Path::new(directory)), Path::new(root));
        }
    }

    #[test]
    fn files_are_buffered_only_if_that_is_allowed() {
        let root = Path::new("/data");
        let refused = || {
            let cause = io::Error::from_raw_os_error(libc::EINVAL);
            Err(HostProblem::NoDirectIo { directory: root.to_path_buf(), cause })
        };
        let mut options = LinuxOptions::default();
        let error = options.is_direct(root, refused()).expect_err("not allowed");
        assert!(error.kind == IoErrorKind::Unsupported && error.to_string().contains("O_DIRECT"), "{error}");
        options.allow_buffered = true;
        assert!(!options.is_direct(root, refused()).expect("allowed"));
        assert!(options.is_direct(root, Ok(())).expect("direct"));
        let cause = io::Error::from_raw_os_error(libc::EACCES);
        let denied = Err(HostProblem::Directory { directory: root.to_path_buf(), cause });
        assert_eq!(options.is_direct(root, denied).expect_err("denied").kind, IoErrorKind::PermissionDenied);
    }
}
