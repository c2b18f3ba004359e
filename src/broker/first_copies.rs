//! The replicas that this node has begun to copy from nothing, as on a replaced disk, and that have not been in sync since.
//! Such a log may have any part of the records, so it must not win an automatic unclean election.
//!
//! All shards share the list, and it is kept in a file, so that neither a move to another core nor a restart makes a copy look
//! complete. The file has the format of a salvage's log ends, which are all 0 here.

use coreline_cluster::controller::ClusterImage;
use coreline_config::BrokerConfig;
use coreline_formats::ids::{BrokerId, Offset, PartitionId};
use coreline_formats::log::journal::salvage::{LogEnd, decode_log_ends, encode_log_ends};
use coreline_io::{IoErrorKind, Runtime, TaskGroup};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const FILE: &str = ".first-copies";

/// A handle to the list of a node.
#[derive(Clone, Debug)]
pub(crate) struct FirstCopies {
    config: Arc<BrokerConfig>,
    list: Arc<Mutex<List>>,
    /// Locked while the file is read or written. True once it has been read.
    file: Arc<futures_util::lock::Mutex<bool>>,
}

#[derive(Debug, Default)]
struct List {
    ids: BTreeSet<PartitionId>,
    is_unsaved: bool,
}

impl FirstCopies {
    pub(crate) fn new(config: Arc<BrokerConfig>) -> Self {
        Self { config, list: Arc::default(), file: Arc::default() }
    }

    fn list(&self) -> MutexGuard<'_, List> {
        self.list.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Notes where a log ends before it begins to follow a leader.
    pub(crate) async fn follows_from(&self, rt: &impl Runtime, image: &ClusterImage, id: PartitionId, end: Offset) {
        if end == Offset(0) && self.is_behind(image, id) {
            {
                let mut list = self.list();
                list.is_unsaved |= list.ids.insert(id);
            }
            self.reconcile(rt, image).await;
        }
    }

    /// Forgets a replica that is in sync, or has left the node.
    pub(crate) fn forget(&self, rt: &impl Runtime, image: Arc<ClusterImage>, id: PartitionId) {
        let mut list = self.list();
        if list.ids.remove(&id) && !std::mem::replace(&mut list.is_unsaved, true) {
            let this = self.clone();
            let runtime = rt.clone();
            let save = async move { this.reconcile(&runtime, &image).await };
            drop(rt.spawn(TaskGroup::Background, "save first copies", save));
        }
    }

    /// Call [`Self::reconcile`] before.
    pub(crate) fn has(&self, id: PartitionId) -> bool {
        self.list().ids.contains(&id)
    }

    /// Reads the file at the first call, and writes it if the list has changed. One write serves all callers that wait for it.
    pub(crate) async fn reconcile(&self, rt: &impl Runtime, image: &ClusterImage) {
        let path = self.config.data_dir.join(FILE);
        let mut is_read = self.file.lock().await;
        if !*is_read {
            let saved = match rt.read_file(&path).await {
                Err(error) if error.kind == IoErrorKind::NotFound => Some(Vec::new()),
                file => file.ok().and_then(|file| decode_log_ends(&file)),
            };
            let mut ids: Vec<PartitionId> = saved.iter().flatten().map(|(id, _)| *id).collect();
            if saved.is_none() {
                tracing::warn!("failed to read {}; no replica counts as complete before it is in sync", path.display());
                ids.extend(
                    image.topics().flat_map(|topic| (0..topic.partitions.len()).map(|at| topic.partition_id(at))),
                );
            }
            let count = ids.len();
            ids.retain(|id| self.is_behind(image, *id));
            let mut list = self.list();
            list.is_unsaved |= saved.is_none() || ids.len() < count;
            list.ids.extend(ids);
            *is_read = true;
        }
        if !std::mem::take(&mut self.list().is_unsaved) {
            return;
        }
        let file = encode_log_ends(&self.list().ids.iter().map(|id| (*id, LogEnd::default())).collect());
        if let Err(error) = rt.write_large_file_atomic(&path, file.into()).await {
            // A full disk must not stop the replication to others.
            self.list().is_unsaved = true;
            tracing::debug!("failed to save the list of first copies; will retry at its next use: {error}");
        }
    }

    /// Returns true if the node has a replica of the partition that may not lead.
    fn is_behind(&self, image: &ClusterImage, id: PartitionId) -> bool {
        let me = BrokerId(self.config.node_id);
        image.partition(id).is_some_and(|partition| partition.is_on(me) && !partition.is_candidate(me))
    }
}
