//! Finds and removes what replicas have left on the disks of a shard. No call waits for a disk that hangs.

use super::assignment::patiently;
use super::{Layout, Stores};
use coreline_formats::ids::{LeaderEpoch, PartitionId};
use coreline_formats::log::journal::salvage::LogEnd;
use coreline_formats::{Error, failure};
use coreline_io::{Runtime, TaskGroup};
use coreline_store::{LateDeletions, LoadHold, LogStore, Patience, StoreError};
use std::rc::Rc;
use std::sync::Arc;

const HANGS: &str = "a log directory hangs or has failed";

/// What is left of one replica.
#[derive(Debug, Default)]
pub struct Leftovers {
    /// For each directory, the leader epoch of its newest record.
    pub epochs: Vec<LeaderEpoch>,
    /// The end of all its records; `None` if there are none.
    pub end: Option<LogEnd>,
    /// The disks that have a directory, or records in a journal.
    pub disks: std::collections::BTreeSet<u16>,
}

impl Stores {
    /// Returns the stores whose disks are online, each with the index of its disk.
    fn by_disk(&self) -> Vec<(u16, &Rc<LogStore>)> {
        match &self.0 {
            Layout::One(store) => vec![(0, store)],
            Layout::Several(shard) => shard.stores().collect(),
        }
    }

    async fn unless_hung<T>(&self, disk: u16, work: impl Future<Output = Result<T, StoreError>>) -> Result<T, Error> {
        let alarm = self.several().map(|shard| &shard.slot(disk).alarm);
        patiently(alarm, Patience::UntilHung, work).await.ok_or(HANGS)?.map_err(|error| failure!("{error}"))
    }

    /// Returns this shard's part of the leftovers of a partition. `topic` is the name in the topic's directories.
    pub async fn find_leftovers(&self, id: PartitionId, topic: &Arc<str>) -> Result<Leftovers, Error> {
        let mut found = Leftovers::default();
        for (disk, store) in self.by_disk() {
            if self.several().is_some_and(|shard| shard.disks.is_busy(&(Arc::clone(topic), id.index.0), disk)) {
                return Err("its directory is still in use".into());
            }
            let (epochs, end) = self.unless_hung(disk, store.leftovers(id, topic)).await?;
            found.end = found.end.max(end);
            if store.keeps_aside(id) {
                // These records may be only in the journal.
                let (end, _) = store.log(id).extent().await.map_err(|error| error.message)?;
                found.end = found.end.max(Some(end));
            }
            found.disks.extend((store.keeps_aside(id) || !epochs.is_empty()).then_some(disk));
            found.epochs.extend(epochs);
        }
        Ok(found)
    }

    /// See [`LateDeletions::hold`]. The shard need not have a store on that disk.
    pub fn hold_loads(&self, id: PartitionId, disk: u16) -> Option<LoadHold> {
        let deletions: &LateDeletions = match &self.0 {
            Layout::One(store) => store.late_deletions(),
            Layout::Several(shard) => &shard.disks.dir(disk).late_deletions,
        };
        deletions.hold(id)
    }

    /// Takes one step of a removal on one disk: with `topic`, [`LogStore::remove_leftovers`], and otherwise
    /// [`LogStore::drop_kept_aside`]. The step keeps the hold until it ends, also if the disk hangs meanwhile.
    pub async fn remove_leftovers(
        &self,
        rt: &Runtime,
        id: PartitionId,
        disk: u16,
        hold: Arc<LoadHold>,
        topic: Option<Arc<str>>,
    ) -> Result<(), Error> {
        let Some((_, store)) = self.by_disk().into_iter().find(|(own, _)| *own == disk) else { return Ok(()) };
        // No other replica may be placed or moved under this name meanwhile.
        let name = self.several().zip(topic.clone());
        let busy = name.map(|(shard, topic)| shard.disks.reserve_name(&(topic, id.index.0), disk));
        let store = Rc::clone(store);
        let step = rt.spawn(TaskGroup::Background, "remove a moved replica", async move {
            let _guards = (hold, busy);
            match topic {
                Some(topic) => store.remove_leftovers(id, &topic).await,
                None => store.drop_kept_aside(id).await,
            }
        });
        self.unless_hung(disk, step).await
    }
}
