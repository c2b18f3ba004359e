//! What a replica has left behind that moved to other brokers while it was out of sync: its directory, and the
//! records that were [kept aside](LogStore::keep_unknown) in a second one. The caller decides whether they may go.

use crate::file_names::EPOCHS_FILE;
use crate::files::scan::scan_file;
use crate::partition::Partition;
use crate::types::{PartitionSpec, Role, StoreError};
use crate::{LateDeletions, LogStore};
use coreline_formats::cold::Gather;
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::index::OffsetEntry;
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::partition_metadata;
use coreline_formats::log::segment::{FileKind, file_name, parse_file_name};
use coreline_io::{IoErrorKind, IoResult, OpenOptions};
use futures_util::future::LocalBoxFuture;
use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

/// See [`LogStore::leftovers`].
type Leftovers = (Vec<LeaderEpoch>, Option<LogEnd>);

impl LogStore {
    /// Returns how the names of a partition's directories begin. Only one store of a disk deals with them.
    fn leftover_names(&self, id: PartitionId, topic: &str) -> impl Iterator<Item = Arc<str>> {
        [topic.into(), partition_metadata::encode_id(id.topic).into()]
            .into_iter()
            .filter(|_| self.common.options.tidies_directory)
    }

    /// Returns the leader epoch of the newest record in each directory of a partition, which is 0 where that is unknown, and the
    /// end of the records in them. `topic` is the name in the topic's directories.
    ///
    /// # Errors
    /// An I/O error.
    pub fn leftovers<'a>(
        &'a self,
        id: PartitionId,
        topic: &'a str,
    ) -> LocalBoxFuture<'a, Result<Leftovers, StoreError>> {
        Box::pin(async move {
            let (mut found, mut end) = (Vec::new(), None);
            for name in self.leftover_names(id, topic) {
                let dir = self.common.options.data_dir.join(format!("{name}-{}", id.index));
                match self.storage.directories.topic_of(&dir).await {
                    Ok(owner) if owner == Some(id.topic) => {}
                    Err(error) if error.kind != IoErrorKind::NotFound => {
                        return Err(StoreError::io("read the topic's id")(error));
                    }
                    _ => continue,
                }
                let file = match self.common.rt.read_file(&dir.join(EPOCHS_FILE)).await {
                    Err(error) if error.kind == IoErrorKind::NotFound => Default::default(),
                    read => read.map_err(StoreError::io("read the leader epochs"))?,
                };
                let epochs = LeaderEpochs::decode(&String::from_utf8_lossy(&file));
                found.push(epochs.and_then(|epochs| epochs.latest()).unwrap_or(LeaderEpoch(0)));
                end = end.max(self.end_in(&dir).await.map_err(StoreError::io("read a segment"))?);
            }
            Ok((found, end))
        })
    }

    /// Returns the end of the last intact batch in a directory that no log has loaded; `None` if it has none.
    async fn end_in(&self, dir: &Path) -> IoResult<Option<LogEnd>> {
        let files = self.common.rt.list_dir(dir).await?;
        let segments =
            files.iter().filter_map(|file| parse_file_name(&file.name)).filter(|(_, kind)| *kind == FileKind::Log);
        for base in segments.map(|(base, _)| base).gather::<BTreeSet<_>>().into_iter().rev() {
            let index =
                self.common.rt.read_file(&dir.join(file_name(base, FileKind::OffsetIndex))).await.unwrap_or_default();
            let options = OpenOptions { read_only: true, ..OpenOptions::default() };
            let file = self.common.rt.open(&dir.join(file_name(base, FileKind::Log)), options).await?;
            // After a crash, the last entry of the index may be beyond the end of the segment.
            for start in [u64::from(OffsetEntry::lookup(&index, base, i64::MAX)), 0] {
                let mut end = None;
                scan_file(
                    &self.common.rt,
                    |at, len| file.read_at(at, len),
                    (base, start),
                    None,
                    |header, _, _| end = Some(LogEnd::after(header)),
                )
                .await?;
                if end.is_some() {
                    return Ok(end);
                }
            }
        }
        Ok(None)
    }

    /// Returns true if this store has records of a partition that it keeps aside.
    pub fn keeps_aside(&self, id: PartitionId) -> bool {
        self.common.partitions.get(id).is_some_and(|partition| partition.is_kept_aside())
    }

    /// Deletes those records from the journal, and closes their files.
    ///
    /// # Errors
    /// As [`Self::delete`].
    pub fn drop_kept_aside(&self, id: PartitionId) -> LocalBoxFuture<'_, Result<(), StoreError>> {
        Box::pin(async move {
            if !self.keeps_aside(id) {
                return Ok(());
            }
            self.storage.directories.forget_kept_aside(id);
            self.deletion.delete(id).await
        })
    }

    /// Removes the directories of a partition. The caller has a [`LoadHold`](crate::LoadHold) on it, and no store of the
    /// disk may have it loaded or kept aside.
    ///
    /// # Errors
    /// An I/O error.
    pub fn remove_leftovers<'a>(
        self: &'a Rc<Self>,
        id: PartitionId,
        topic: &'a str,
    ) -> LocalBoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            assert!(self.common.options.late_deletions.contains(id), "{id}: a new replica could load these files");
            assert!(self.common.partitions.get(id).is_none_or(|known| known.with(|_| ()).is_none()), "{id} is in use");
            for topic in self.leftover_names(id, topic) {
                // A rename would also take a directory whose topic is unknown.
                let owner = self
                    .storage
                    .directories
                    .topic_of(&self.common.options.data_dir.join(format!("{topic}-{}", id.index)))
                    .await;
                if owner.is_ok_and(|owner| owner == Some(id.topic)) {
                    let (leader_epoch, config, role) = (LeaderEpoch(0), Arc::default(), Role::Follower);
                    let partition =
                        Partition::new(PartitionSpec { id, topic, leader_epoch, config, role, all_in_sync: true });
                    let invalidated = self.commits.journal_deletion(id).await.map_err(StoreError::Refused);
                    self.storage.journal.release_all(id);
                    self.storage.directories.remove_dir_of(&partition, &invalidated?).await?;
                }
            }
            self.refused.remove(id).await;
            Ok(())
        })
    }

    /// Returns the deletions that are under way on the disk of this store.
    pub fn late_deletions(&self) -> &LateDeletions {
        &self.common.options.late_deletions
    }
}
