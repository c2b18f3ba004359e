//! The error type of all I/O: operation, object, position, cause.

use std::fmt;
use std::path::{Path, PathBuf};

/// Result of an I/O operation.
pub type IoResult<T> = Result<T, IoError>;

/// The class of an error. Two errors have different classes only if callers treat them differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IoErrorKind {
    /// The file or directory does not exist.
    NotFound,
    /// The file exists, and the operation requires that it does not.
    AlreadyExists,
    /// The process lacks the permission.
    PermissionDenied,
    /// The disk or the quota is full: any part of the write may be missing.
    StorageFull,
    /// The device or the file system reported an I/O error (EIO), or transferred too few bytes.
    Device,
    /// The peer closed or reset the connection, or refused it.
    Disconnected,
    /// The address is in use.
    AddrInUse,
    /// Another process or runtime holds the lock.
    Locked,
    /// The host does not support the operation (no io_uring, no O_DIRECT on this file system, memlock too low).
    Unsupported,
    /// Any other error; see the cause.
    Other,
}

/// A failed I/O operation: operation, object, position and the system's error.
#[derive(Debug, thiserror::Error)]
pub struct IoError {
    /// The class of the error.
    pub kind: IoErrorKind,
    /// The operation, as a verb: `write`, `fdatasync`, `accept`.
    pub operation: &'static str,
    /// The file, if the operation has one.
    pub path: Option<PathBuf>,
    /// The byte offset, if the operation has one.
    pub offset: Option<u64>,
    /// The error of the operating system.
    #[source]
    pub cause: std::io::Error,
}

/// The failed step of [`File::write_and_sync`](crate::File::write_and_sync).
#[derive(Debug, thiserror::Error)]
pub enum WriteSyncError {
    /// The write failed.
    #[error(transparent)]
    Write(IoError),
    /// The flush failed: this write, and earlier writes that no flush covered, may be lost.
    #[error(transparent)]
    Sync(IoError),
}

impl fmt::Display for IoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.operation)?;
        if let Some(path) = &self.path {
            write!(f, " {}", path.display())?;
        }
        if let Some(offset) = self.offset {
            write!(f, " at byte {offset}")?;
        }
        write!(f, ": {}", self.cause)
    }
}

impl IoError {
    /// Creates an error of `operation`. Its kind follows from `cause`.
    pub fn new(operation: &'static str, cause: std::io::Error) -> Self {
        let kind = IoErrorKind::of(&cause);
        Self { kind, operation, path: None, offset: None, cause }
    }

    /// Adds the file.
    #[must_use]
    pub fn on(mut self, path: &Path) -> Self {
        self.path = Some(path.to_path_buf());
        self
    }

    /// Adds the byte offset.
    #[must_use]
    pub fn at(mut self, offset: u64) -> Self {
        self.offset = Some(offset);
        self
    }
}

impl IoErrorKind {
    /// Returns the class of an error of the operating system.
    pub fn of(cause: &std::io::Error) -> Self {
        use std::io::ErrorKind as K;
        match cause.raw_os_error() {
            Some(libc::EIO) => return Self::Device,
            Some(libc::ENOSPC | libc::EDQUOT) => return Self::StorageFull,
            _ => {}
        }
        match cause.kind() {
            K::NotFound => Self::NotFound,
            K::AlreadyExists => Self::AlreadyExists,
            K::PermissionDenied | K::ReadOnlyFilesystem => Self::PermissionDenied,
            K::StorageFull | K::QuotaExceeded => Self::StorageFull,
            K::WriteZero | K::UnexpectedEof => Self::Device,
            K::ConnectionReset | K::ConnectionAborted | K::BrokenPipe | K::NotConnected | K::ConnectionRefused => {
                Self::Disconnected
            }
            K::AddrInUse => Self::AddrInUse,
            K::Unsupported => Self::Unsupported,
            _ => Self::Other,
        }
    }
}
