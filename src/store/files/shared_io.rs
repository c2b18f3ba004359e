//! Combines I/O that many loads need at the same time: several directories or lengths of files are read in one call,
//! and one sync of the file system covers what all loads have written.
//!
//! No request waits for others to join it: the first one is served at once, and those that arrive meanwhile form the
//! next group.

use crate::files::{PartitionFiles, PartitionPath};
use crate::request_queue::RequestQueue;
use crate::types::StoreError;
use coreline_io::sync::{OneshotSender, oneshot};
use coreline_io::{DirContents, File, IoError, IoResult, PickFiles, TaskGroup};
use futures_util::{StreamExt, stream};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// Directories, or lengths of files, that are read in one call. The limit keeps waits short for others who need the disk's helper threads.
const DIRS_AT_A_TIME: usize = 32;
/// Limit on concurrent calls that read either. With two, one call reads while the results of the other are
/// processed.
const DIR_READERS: usize = 2;
/// Limit on concurrent syncs, if each partition is synced separately.
const SYNCS_IN_FLIGHT: usize = 16;

/// Files that a load has written and that no sync covers yet.
#[derive(Debug)]
pub(crate) struct Unsynced {
    pub(crate) files: Vec<Rc<File>>,
    /// The directory of the files. It must be synced, too, because their names must be durable.
    pub(crate) dir: PartitionPath,
    /// A file that exists: a sync of the whole file system needs a file, and does not work with a directory.
    pub(crate) there: PartitionPath,
}

/// The request queues of a store.
#[derive(Debug, Default)]
pub(super) struct SharedIo {
    dirs: RequestQueue<PathBuf, IoResult<DirContents>>,
    lens: RequestQueue<PathBuf, IoResult<u64>>,
    syncs: RequestQueue<Unsynced, Result<(), StoreError>>,
    /// Syncs of the data directory, for names that have changed in it.
    names: RequestQueue<(), IoResult<()>>,
}

impl PartitionFiles {
    /// Returns a directory's entries and the files in it that `pick` chooses. All callers must pass the same `pick`.
    pub(crate) async fn read_dir_together(
        self: &Rc<Self>,
        dir: PartitionPath,
        pick: PickFiles,
    ) -> Result<IoResult<DirContents>, StoreError> {
        let read = async move |this: &Self, dirs: Vec<PathBuf>| this.common.rt.read_dirs(dirs, pick).await;
        self.read_together("read directories", |this| &this.shared_io.dirs, dir, read).await
    }

    /// Returns the length of a file, without opening it.
    pub(crate) async fn len_together(self: &Rc<Self>, file: PartitionPath) -> Result<IoResult<u64>, StoreError> {
        let read = async |this: &Self, files: Vec<PathBuf>| this.common.rt.file_lens(files).await;
        self.read_together("read lengths of files", |this| &this.shared_io.lens, file, read).await
    }

    /// Adds `path` to a queue, and returns its result. `read` returns the results of a group of paths, in their order.
    async fn read_together<T: 'static>(
        self: &Rc<Self>,
        task_name: &'static str,
        queue: fn(&Self) -> &RequestQueue<PathBuf, T>,
        path: PartitionPath,
        read: impl AsyncFn(&Self, Vec<PathBuf>) -> Vec<T> + 'static,
    ) -> Result<T, StoreError> {
        let (sender, receiver) = oneshot();
        queue(self).push(path.0, sender);
        if queue(self).may_serve(DIR_READERS) {
            let this = self.clone();
            drop(self.common.rt.spawn(TaskGroup::Requests, task_name, async move {
                while let Some((paths, senders)) = queue(&this).next_group(DIRS_AT_A_TIME) {
                    let found = read(&this, paths).await;
                    senders.into_iter().zip(found).for_each(|(sender, found)| sender.send(found));
                }
            }));
        }
        receiver.await.ok_or(StoreError::Stopped)
    }

    /// Makes files durable that were written before the call. If that fails, the store has stopped.
    pub(crate) async fn sync_settled(self: &Rc<Self>, unsynced: Unsynced) -> Result<(), StoreError> {
        let (sender, receiver) = oneshot();
        self.shared_io.syncs.push(unsynced, sender);
        if self.shared_io.syncs.may_serve(1) {
            let this = self.clone();
            drop(self.common.rt.spawn(TaskGroup::Requests, "sync what was settled", async move {
                while let Some((group, senders)) = this.shared_io.syncs.next_group(usize::MAX) {
                    this.sync_group(group, senders).await;
                }
            }));
        }
        receiver.await.unwrap_or(Err(StoreError::Stopped))
    }

    /// Makes names in the data directory durable that changed before the call. One sync serves many calls, because the
    /// deletion of a topic may rename thousands of directories. If it fails, the store has stopped.
    pub(crate) async fn sync_names(self: &Rc<Self>) -> Result<(), StoreError> {
        let (sender, receiver) = oneshot();
        self.shared_io.names.push((), sender);
        if self.shared_io.names.may_serve(1) {
            let this = self.clone();
            drop(self.common.rt.spawn(TaskGroup::Requests, "sync names", async move {
                while let Some((_, senders)) = this.shared_io.names.next_group(usize::MAX) {
                    let synced = this.common.rt.sync_dir(&this.common.options.data_dir).await;
                    let synced = synced.map_err(|error| this.common.lifecycle.sync_failed(error));
                    let told =
                        |error: &IoError| IoError::new("sync the data directory", io::Error::other(error.to_string()));
                    for sender in senders {
                        sender.send(synced.as_ref().copied().map_err(told));
                    }
                }
            }));
        }
        let synced = receiver.await.ok_or(StoreError::Stopped)?;
        synced.map_err(StoreError::io("make names in the data directory durable"))
    }

    async fn sync_group(&self, group: Vec<Unsynced>, senders: Vec<OneshotSender<Result<(), StoreError>>>) {
        if group.len() < self.common.options.shared_sync_partitions {
            let syncs = stream::iter(group).map(|unsynced| self.sync_alone(unsynced));
            let results: Vec<_> = syncs.buffered(SYNCS_IN_FLIGHT).collect().await;
            senders.into_iter().zip(results).for_each(|(sender, result)| sender.send(result));
            return;
        }
        let synced = self.sync_file_system(&group[0].there).await;
        let mut result =
            synced.map_err(|e| StoreError::io("sync what was settled")(self.common.lifecycle.sync_failed(e)));
        for sender in senders {
            let ok = result.is_ok();
            sender.send(std::mem::replace(&mut result, if ok { Ok(()) } else { Err(StoreError::Stopped) }));
        }
    }

    async fn sync_alone(&self, unsynced: Unsynced) -> Result<(), StoreError> {
        let failed = |e| StoreError::io("sync what was settled")(self.common.lifecycle.sync_failed(e));
        for file in unsynced.files {
            file.sync_data().await.map_err(failed)?;
        }
        self.sync_dir(&unsynced.dir).await.map_err(failed)
    }
}
