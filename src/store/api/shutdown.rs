//! Closes a store, and drains the journals when the number of cores changes.

use crate::LogStore;
use crate::journal::{Journal, last_lap};
use crate::types::{PartitionSpec, StoreError, StoreOptions};
use coreline_formats::cold::Gather;
use coreline_formats::ids::PartitionId;
use coreline_io::{IoError, IoErrorKind, IoResult, Runtime, TaskGroup};
use futures_util::future::{Either, LocalBoxFuture, select};
use std::collections::BTreeSet;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// The name of an emptied journal while it is being removed.
const DRAINED: &str = "drained";

impl LogStore {
    /// Closes the store: refuses new appends, flushes everything, writes producer snapshots, cuts padding, and marks
    /// the journal as clean.
    ///
    /// # Errors
    /// The store is closed already, or an I/O error.
    pub fn shutdown(self: &Rc<Self>) -> LocalBoxFuture<'_, Result<(), StoreError>> {
        Box::pin(self.closer.close(None))
    }

    /// As [`Self::shutdown`], but returns after `time` at the latest. Records that are not flushed by then stay in the
    /// journal, durable, and the next startup reads them there. No flush begins in the last quarter of `time`. The
    /// process must end afterwards: writes in progress on a slow disk may be cut off, as by a crash.
    ///
    /// # Errors
    /// As [`Self::shutdown`].
    pub fn shutdown_within(self: &Rc<Self>, time: Duration) -> LocalBoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            let store = self.clone();
            // This needs a task of its own: a timeout must not drop it halfway, because others may be waiting for
            // partitions that it has locked.
            let closing = self.common.rt.spawn(TaskGroup::Requests, "close the store", async move {
                store.closer.close(Some(time / 4 * 3)).await
            });
            match select(pin!(closing), pin!(self.common.rt.sleep(time))).await {
                Either::Left((closed, _)) => closed,
                Either::Right(_) => self.closer.stop_now(),
            }
        })
    }

    /// Moves the records of all journals to segments and removes the journals. This is needed when the number of cores
    /// changes, because other shards then own the partitions.
    ///
    /// The node calls this once, before any [`LogStore::open`]. It can be repeated after an interruption. `names`
    /// returns the spec of a partition if it still exists.
    ///
    /// # Errors
    /// As [`LogStore::open`], and if a journal could not be emptied, for example because the disk is full.
    pub fn drain_journals<'a>(
        runtime: &'a Runtime,
        options: &'a StoreOptions,
        names: &'a dyn Fn(PartitionId) -> Option<PartitionSpec>,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let root = options.data_dir.join("journal");
            let entries = match runtime.list_dir(&root).await {
                Ok(entries) => entries,
                Err(error) if error.kind == IoErrorKind::NotFound => return Ok(()),
                Err(error) => return Err(StoreError::io("list the journals")(error)),
            };
            let found: BTreeSet<u16> = entries
                .iter()
                .filter_map(|e| e.name.strip_prefix("shard-").and_then(|n| n.parse::<u16>().ok()))
                .gather();
            if entries.iter().any(|entry| entry.name == DRAINED) {
                // An earlier call was interrupted.
                let removed = runtime.remove_dir_all(&root.join(DRAINED)).await;
                removed.map_err(StoreError::io("remove a drained journal"))?;
            }
            if found.is_empty() {
                return Ok(());
            }
            tracing::info!(journals = found.len(), directory = %options.data_dir.display(), "flushing the old journals");
            for shard in found {
                let options = StoreOptions { shard, tidies_directory: shard == 0, ..options.clone() };
                let store = LogStore::open(runtime.clone(), options).await?;
                store.common.lifecycle.set_draining();
                store.keep_unknown(|id| names(id).is_some());
                let ids = store.contents.ids();
                for spec in ids.into_iter().filter_map(names) {
                    store.assign(spec);
                }
                store.assignments_complete();
                store.shutdown().await?;
                if store.storage.journal.all_live().next().is_some() {
                    if store.common.lifecycle.disk_was_full_recently() {
                        let cause = std::io::Error::from(std::io::ErrorKind::StorageFull);
                        let error = IoError::new("move the journal to segments", cause).on(store.storage.journal.dir());
                        return Err(StoreError::io("change the number of cores")(error));
                    }
                    return Err(StoreError::Corrupt(format!(
                        "the journal of shard {shard} could not be moved to segments"
                    )));
                }
                remove_drained(runtime, &root, &store.storage.journal)
                    .await
                    .map_err(StoreError::io("remove a drained journal"))?;
            }
            runtime.sync_dir(&root).await.map_err(StoreError::io("remove drained journals"))
        })
    }
}

/// Removes the emptied journal of a shard, below `root`. Its files go one by one, so it gets another name first: of a
/// part that an interruption leaves, old records could count again, without the truncation that removed them.
async fn remove_drained(runtime: &Runtime, root: &Path, journal: &Journal) -> IoResult<()> {
    // The store does not write this if it had no space to complete a partition's files. Then every later startup would
    // miss the journal.
    last_lap::end(runtime, journal.dir(), journal.last_lap()).await?;
    let drained = root.join(DRAINED);
    runtime.rename(journal.dir(), &drained).await?;
    runtime.sync_dir(root).await?;
    runtime.remove_dir_all(&drained).await
}
