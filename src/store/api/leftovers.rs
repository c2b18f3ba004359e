//! What a replica has left behind that moved to other brokers while this node or its disk was down: its directory, and the
//! records that were [kept aside](LogStore::keep_unknown) in a second one. The caller decides whether they may go.

use crate::file_names::EPOCHS_FILE;
use crate::partition::Partition;
use crate::types::{PartitionSpec, Role, StoreError};
use crate::{LateDeletions, LogStore};
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::leader_epochs::LeaderEpochs;
use coreline_formats::log::partition_metadata;
use coreline_io::{IoErrorKind, Runtime};
use std::rc::Rc;
use std::sync::Arc;

impl<R: Runtime> LogStore<R> {
    /// Returns how the names of a partition's directories begin. Only one store of a disk deals with them.
    fn leftover_names(&self, id: PartitionId, topic: &str) -> impl Iterator<Item = Arc<str>> {
        [topic.into(), partition_metadata::encode_id(id.topic).into()]
            .into_iter()
            .filter(|_| self.options.tidies_directory)
    }

    /// Returns the leader epoch of the newest record in each directory of a partition; 0 where that is unknown. `topic` is
    /// the name in the topic's directories.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn leftover_epochs(&self, id: PartitionId, topic: &str) -> Result<Vec<LeaderEpoch>, StoreError> {
        let mut found = Vec::new();
        for name in self.leftover_names(id, topic) {
            let dir = self.options.data_dir.join(format!("{name}-{}", id.index));
            match self.directories.topic_of(&dir).await {
                Ok(owner) if owner == Some(id.topic) => {}
                Err(error) if error.kind != IoErrorKind::NotFound => {
                    return Err(StoreError::io("read the topic's id")(error));
                }
                _ => continue,
            }
            let file = match self.rt.read_file(&dir.join(EPOCHS_FILE)).await {
                Err(error) if error.kind == IoErrorKind::NotFound => Default::default(),
                read => read.map_err(StoreError::io("read the leader epochs"))?,
            };
            let epochs = LeaderEpochs::decode(&String::from_utf8_lossy(&file));
            found.push(epochs.and_then(|epochs| epochs.latest()).unwrap_or(LeaderEpoch(0)));
        }
        Ok(found)
    }

    /// Returns true if this store has records of a partition that it keeps aside.
    #[must_use]
    pub fn keeps_aside(&self, id: PartitionId) -> bool {
        self.partitions.get(id).is_some_and(|partition| partition.is_kept_aside())
    }

    /// Deletes those records from the journal, and closes their files.
    ///
    /// # Errors
    /// As [`Self::delete`].
    pub async fn drop_kept_aside(&self, id: PartitionId) -> Result<(), StoreError> {
        if !self.keeps_aside(id) {
            return Ok(());
        }
        self.directories.forget_kept_aside(id);
        self.deletion.delete(id).await
    }

    /// Removes the directories of a partition. The caller has a [`LoadHold`](crate::LoadHold) on it, and no store of the
    /// disk may have it loaded or kept aside.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn remove_leftovers(self: &Rc<Self>, id: PartitionId, topic: &str) -> Result<(), StoreError> {
        assert!(self.options.late_deletions.contains(id), "{id}: a new replica could load these files");
        assert!(self.partitions.get(id).is_none_or(|known| known.with(|_| ()).is_none()), "{id} is in use");
        for topic in self.leftover_names(id, topic) {
            // A rename would also take a directory whose topic is unknown.
            let owner = self.directories.topic_of(&self.options.data_dir.join(format!("{topic}-{}", id.index))).await;
            if owner.is_ok_and(|owner| owner == Some(id.topic)) {
                let (leader_epoch, config, role) = (LeaderEpoch(0), Arc::default(), Role::Follower);
                let partition =
                    Partition::new(PartitionSpec { id, topic, leader_epoch, config, role, all_in_sync: true });
                let invalidated = self.commits.journal_deletion(id).await.map_err(StoreError::Refused);
                self.journal.release_all(id);
                self.directories.remove_dir_of(&partition, &invalidated?).await?;
            }
        }
        self.refused.remove(id).await;
        Ok(())
    }

    /// Returns the deletions that are under way on the disk of this store.
    #[must_use]
    pub fn late_deletions(&self) -> &LateDeletions {
        &self.options.late_deletions
    }
}
