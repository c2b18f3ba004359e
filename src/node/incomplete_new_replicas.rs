//! The replicas that this node has begun to copy from nothing, as on a replaced disk, and that have not been in sync since.
//! Such a log may have any part of the records, so it must not win an automatic unclean election.
//!
//! All shards share the list, and it is kept in a file, so that neither a move to another core nor a restart makes a copy look
//! complete. The file has the format of a salvage's log ends, which are all 0 here.

use coreline_cluster::controller::ClusterImage;
use coreline_config::BrokerConfig;
use coreline_formats::ids::{BrokerId, Offset, PartitionId};
use coreline_formats::log::journal::salvage::{LogEnd, decode_log_ends, encode_log_ends};
use coreline_formats::{Error, failure};
use coreline_io::{IoErrorKind, Runtime, TaskGroup};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const FILE: &str = ".first-copies";
/// The pause after a failed write.
const RETRY: Duration = Duration::from_secs(1);

/// A handle to the list of a node.
#[derive(Clone, Debug)]
pub struct FirstCopies {
    config: Arc<BrokerConfig>,
    list: Arc<Mutex<List>>,
    /// Locked while the file is read or written. True once it has been read.
    file: Arc<futures_util::lock::Mutex<bool>>,
}

#[derive(Debug, Default)]
struct List {
    ids: BTreeSet<PartitionId>,
    is_unsaved: bool,
    /// True while a task writes the file until it is up to date.
    has_writer: bool,
    /// Why the last write has failed, if it has.
    failure: Option<Error>,
}

impl FirstCopies {
    /// Creates the empty list of a node. Its clones share it.
    pub fn new(config: Arc<BrokerConfig>) -> Self {
        Self { config, list: Arc::default(), file: Arc::default() }
    }

    fn list(&self) -> MutexGuard<'_, List> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes where a log ends before it begins to follow a leader.
    ///
    /// # Errors
    /// The note is not durable yet. The log must not fetch anything, or a restart would make it look complete.
    pub(crate) async fn follows_from(
        &self,
        rt: &Runtime,
        image: &ClusterImage,
        id: PartitionId,
        end: Offset,
    ) -> Result<(), Error> {
        if end != Offset(0) || !self.is_behind(image, id) {
            return Ok(());
        }
        self.load(rt, image).await;
        {
            let mut list = self.list();
            list.is_unsaved |= list.ids.insert(id);
        }
        let _file = self.file.lock().await;
        // Only the background task repeats a failed write: thousands of replicas may wait for it.
        let failure = self.list().failure.clone();
        if let Some(why) = failure {
            return Err(why);
        }
        self.save(rt).await.inspect_err(|_| self.save_later(rt))
    }

    /// Forgets a replica that is in sync, or has left the node.
    pub(crate) fn forget(&self, rt: &Runtime, id: PartitionId) {
        let was_there = self.list().ids.remove(&id);
        if was_there {
            self.save_later(rt);
        }
    }

    /// Call [`Self::load`] before.
    pub(crate) fn has(&self, id: PartitionId) -> bool {
        self.list().ids.contains(&id)
    }

    /// Reads the file at the first call.
    pub(crate) async fn load(&self, rt: &Runtime, image: &ClusterImage) {
        let mut is_read = self.file.lock().await;
        if *is_read {
            return;
        }
        let path = self.config.data_dir.join(FILE);
        let saved = match rt.read_file(&path).await {
            Err(error) if error.kind == IoErrorKind::NotFound => Some(Vec::new()),
            file => file.ok().and_then(|file| decode_log_ends(&file)),
        };
        let mut ids: Vec<PartitionId> = saved.iter().flatten().map(|(id, _)| *id).collect();
        if saved.is_none() {
            tracing::warn!("failed to read {}; no replica counts as complete before it is in sync", path.display());
            ids.extend(image.topics().flat_map(|topic| (0..topic.partitions.len()).map(|at| topic.partition_id(at))));
        }
        let count = ids.len();
        ids.retain(|id| self.is_behind(image, *id));
        let is_outdated = saved.is_none() || ids.len() < count;
        self.list().ids.extend(ids);
        *is_read = true;
        if is_outdated {
            self.save_later(rt);
        }
    }

    /// Writes the file if the list has changed. The caller holds its lock, so one write serves all callers that wait for that.
    async fn save(&self, rt: &Runtime) -> Result<(), Error> {
        if !std::mem::take(&mut self.list().is_unsaved) {
            return Ok(());
        }
        let file = encode_log_ends(&self.list().ids.iter().map(|id| (*id, LogEnd::default())).collect());
        let written = rt.write_large_file_atomic(&self.config.data_dir.join(FILE), file.into()).await;
        let written = written.map_err(|error| failure!("the list of first copies cannot be saved: {error}"));
        let mut list = self.list();
        list.is_unsaved |= written.is_err();
        list.failure = written.clone().err();
        written
    }

    /// Has the file written in the background, until that succeeds.
    fn save_later(&self, rt: &Runtime) {
        {
            let mut list = self.list();
            list.is_unsaved = true;
            if std::mem::replace(&mut list.has_writer, true) {
                return;
            }
        }
        let this = self.clone();
        let runtime = rt.clone();
        drop(rt.spawn(TaskGroup::Background, "save first copies", async move {
            loop {
                let saved = {
                    let _file = this.file.lock().await;
                    this.save(&runtime).await
                };
                if saved.is_err() {
                    runtime.sleep(RETRY).await;
                }
                let mut list = this.list();
                if !list.is_unsaved {
                    list.has_writer = false;
                    return;
                }
            }
        }));
    }

    /// Returns true if the node has a replica of the partition that may not lead.
    fn is_behind(&self, image: &ClusterImage, id: PartitionId) -> bool {
        let me = BrokerId(self.config.node_id);
        image.partition(id).is_some_and(|partition| partition.is_on(me) && !partition.is_candidate(me))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{MetadataRecord, PartitionImage};
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use coreline_io::sim::{SimNode, SimOptions, SimWorld};

    #[test]
    fn a_copy_waits_until_a_failed_write_was_repeated() {
        let config = Arc::new(BrokerConfig::of(&[("log.dirs", SimNode::DATA_DIR)]));
        let id = PartitionId { topic: TopicId(uuid::Uuid::from_u128(1)), index: PartitionIndex(0) };
        let behind = PartitionImage { replicas: vec![BrokerId(config.node_id)].into(), ..PartitionImage::default() };
        let records = [
            MetadataRecord::TopicCreated { id: id.topic, name: "t".into() },
            MetadataRecord::PartitionsCreated { topic: id.topic, first: id.index, partitions: vec![behind] },
        ];
        let image = ClusterImage::from_records(1, &records);
        let world = SimWorld::new(1, SimOptions::default());
        let node = world.node("broker");
        let (runtime, path) = (node.runtime(), config.data_dir.join(FILE));
        node.put_file(&path, encode_log_ends(&Vec::new()).as_bytes());
        let copies = FirstCopies::new(config);
        let saved = || node.file_contents(&path).and_then(|file| decode_log_ends(&file)).map(|all| all.len());
        let may_fetch = || world.block_on(copies.follows_from(&runtime, &image, id, Offset(0))).is_ok();
        let free_disk = || {
            node.set_disk_capacity(None);
            world.run_for(2 * RETRY);
        };
        node.set_disk_capacity(Some(0));
        assert_eq!((may_fetch(), may_fetch(), saved()), (false, false, Some(0)));
        free_disk();
        assert_eq!((saved(), may_fetch()), (Some(1), true));

        node.set_disk_capacity(Some(0));
        world.block_on(async { copies.forget(&runtime, id) });
        world.run_for(2 * RETRY);
        assert_eq!(saved(), Some(1));
        free_disk();
        assert_eq!(saved(), Some(0));
    }
}
