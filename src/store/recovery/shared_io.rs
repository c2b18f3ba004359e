//! Combines I/O that many loads need at the same time: several directories are read in one call, and one sync of the
//! file system covers what all loads have written.
//!
//! No request waits for others to join it: the first one is served at once, and those that arrive meanwhile form the
//! next group.

use super::request_line::Unsynced;
use crate::LogStore;
use crate::types::StoreError;
use coreline_io::sync::{OneshotSender, oneshot};
use coreline_io::{DirContents, File, IoError, IoResult, PickFiles, Runtime, TaskGroup};
use futures_util::StreamExt;
use futures_util::stream;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// Directories that are read in one call. The limit keeps waits short for others who need the disk's helper threads.
const DIRS_AT_A_TIME: usize = 32;
/// Limit on concurrent calls that read directories. With two, one call reads while the results of the other are
/// processed.
const DIR_READERS: usize = 2;
/// Limit on concurrent syncs, if each partition is synced separately.
const SYNCS_IN_FLIGHT: usize = 16;

impl<R: Runtime> LogStore<R> {
    /// Returns a directory's entries and the files in it that `pick` chooses. All callers must pass the same `pick`.
    pub(crate) async fn read_dir_together(
        self: &Rc<Self>,
        dir: PathBuf,
        pick: PickFiles,
    ) -> Result<IoResult<DirContents>, StoreError> {
        let (sender, receiver) = oneshot();
        self.gather.dirs.waiting.borrow_mut().push_back((dir, sender));
        if self.gather.dirs.may_serve(DIR_READERS) {
            let store = self.clone();
            drop(self.rt.spawn(TaskGroup::Requests, "read directories", async move {
                while let Some((dirs, senders)) = store.gather.dirs.next_group(DIRS_AT_A_TIME) {
                    let found = store.rt.read_dirs(dirs, pick).await;
                    senders.into_iter().zip(found).for_each(|(sender, found)| sender.send(found));
                }
            }));
        }
        receiver.await.ok_or(StoreError::Stopped)
    }

    /// Makes files durable that were written before the call. If that fails, the store has stopped.
    pub(crate) async fn sync_settled(self: &Rc<Self>, unsynced: Unsynced<R::File>) -> Result<(), StoreError> {
        let (sender, receiver) = oneshot();
        self.gather.syncs.waiting.borrow_mut().push_back((unsynced, sender));
        if self.gather.syncs.may_serve(1) {
            let store = self.clone();
            drop(self.rt.spawn(TaskGroup::Requests, "sync what was settled", async move {
                while let Some((group, senders)) = store.gather.syncs.next_group(usize::MAX) {
                    store.sync_group(group, senders).await;
                }
            }));
        }
        receiver.await.unwrap_or(Err(StoreError::Stopped))
    }

    /// Makes names in the data directory durable that changed before the call. One sync serves many calls, because the
    /// deletion of a topic may rename thousands of directories.
    pub(crate) async fn sync_names(self: &Rc<Self>) -> Result<(), StoreError> {
        let (sender, receiver) = oneshot();
        self.gather.names.waiting.borrow_mut().push_back(((), sender));
        if self.gather.names.may_serve(1) {
            let store = self.clone();
            drop(self.rt.spawn(TaskGroup::Requests, "sync names", async move {
                while let Some((_, senders)) = store.gather.names.next_group(usize::MAX) {
                    let synced = store.rt.sync_dir(&store.options.data_dir).await;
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

    async fn sync_group(&self, group: Vec<Unsynced<R::File>>, senders: Vec<OneshotSender<Result<(), StoreError>>>) {
        if group.len() < self.options.shared_sync_partitions {
            let syncs = stream::iter(group).map(|unsynced| self.sync_alone(unsynced));
            let results: Vec<_> = syncs.buffered(SYNCS_IN_FLIGHT).collect().await;
            senders.into_iter().zip(results).for_each(|(sender, result)| sender.send(result));
            return;
        }
        let synced = self.rt.sync_file_system(&group[0].there).await;
        let mut result = synced.map_err(|e| StoreError::io("sync what was settled")(self.sync_failed(e)));
        for sender in senders {
            let ok = result.is_ok();
            sender.send(std::mem::replace(&mut result, if ok { Ok(()) } else { Err(StoreError::Stopped) }));
        }
    }

    async fn sync_alone(&self, unsynced: Unsynced<R::File>) -> Result<(), StoreError> {
        let failed = |e| StoreError::io("sync what was settled")(self.sync_failed(e));
        for file in unsynced.files {
            file.sync_data().await.map_err(failed)?;
        }
        self.rt.sync_dir(&unsynced.dir).await.map_err(failed)
    }
}
