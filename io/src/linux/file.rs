//! A file of either backend.

use super::other_disks::unless_fenced;
use crate::epoll::EpollFile;
use crate::error::{IoResult, WriteSyncError};
use crate::uring::UringFile;
use bytes::Bytes;

/// A file on a real disk.
#[derive(Debug)]
pub(crate) enum LinuxFile {
    /// Accessed through io_uring.
    Uring(UringFile),
    /// Accessed by helper threads.
    Epoll(EpollFile),
}

/// Calls the same method of the backend's file.
macro_rules! with_file {
    ($self:expr, $file:ident => $result:expr) => {
        match $self {
            LinuxFile::Uring($file) => $result,
            LinuxFile::Epoll($file) => $result,
        }
    };
}

impl LinuxFile {
    /// Never returns if the file's disk is [fenced](crate::Runtime::fence).
    async fn unless_fenced(&self) {
        unless_fenced(with_file!(self, file => file.disk.as_ref())).await;
    }

    pub(crate) async fn read_at(&self, offset: u64, len: usize) -> IoResult<Bytes> {
        self.unless_fenced().await;
        with_file!(self, file => file.read_at(offset, len).await)
    }

    pub(crate) async fn read_large_at(&self, offset: u64, len: usize, step: usize) -> IoResult<Bytes> {
        self.unless_fenced().await;
        with_file!(self, file => file.read_large_at(offset, len, step).await)
    }

    pub(crate) async fn write_at(&self, offset: u64, parts: &[Bytes]) -> IoResult<()> {
        self.unless_fenced().await;
        with_file!(self, file => file.write_at(offset, parts).await)
    }

    pub(crate) async fn write_and_sync(&self, offset: u64, parts: &[Bytes]) -> Result<(), WriteSyncError> {
        self.unless_fenced().await;
        with_file!(self, file => file.write_and_sync(offset, parts).await)
    }

    pub(crate) async fn sync_data(&self) -> IoResult<()> {
        self.unless_fenced().await;
        with_file!(self, file => file.sync_data().await)
    }

    pub(crate) async fn truncate(&self, len: u64) -> IoResult<()> {
        self.unless_fenced().await;
        with_file!(self, file => file.truncate(len).await)
    }

    pub(crate) async fn reserve(&self, len: u64) -> IoResult<()> {
        self.unless_fenced().await;
        with_file!(self, file => file.reserve(len).await)
    }

    pub(crate) async fn size(&self) -> IoResult<u64> {
        with_file!(self, file => file.size().await)
    }

    pub(crate) async fn has_other_names(&self) -> IoResult<bool> {
        with_file!(self, file => file.has_other_names().await)
    }

    pub(crate) async fn close(self) -> IoResult<()> {
        with_file!(self, file => file.close().await)
    }
}
