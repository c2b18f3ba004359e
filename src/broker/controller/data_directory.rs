//! What `meta.properties` says of the metadata directory: its ids, and the last registration of its broker.

use super::meta_properties;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_cluster::controller::{ClusterImage, Member};
use coreline_formats::ids::BrokerId;
use coreline_io::{IoResult, Runtime};
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use uuid::Uuid;

/// The metadata directory of this node.
pub(crate) struct DataDirectory<R: Runtime> {
    runtime: R,
    path: PathBuf,
    /// Nil if it has none, as only the directories of single nodes may.
    id: Cell<Uuid>,
    /// `None` until the directory is formatted.
    properties: RefCell<Option<MetaProperties>>,
}

fn id_in(properties: &MetaProperties) -> Uuid {
    properties.directory_id.as_deref().and_then(parse_directory_id).unwrap_or_default()
}

impl<R: Runtime> DataDirectory<R> {
    pub(super) fn new(runtime: R, path: PathBuf, properties: Option<MetaProperties>) -> Self {
        let id = Cell::new(properties.as_ref().map(id_in).unwrap_or_default());
        Self { runtime, path, id, properties: RefCell::new(properties) }
    }

    pub(super) fn id(&self) -> Uuid {
        self.id.get()
    }

    /// Returns the id of the cluster that this node belongs to; empty for one that is not formatted yet.
    pub(crate) fn cluster_id(&self) -> String {
        let properties = self.properties.borrow();
        properties.as_ref().map_or_else(String::new, |properties| properties.cluster_id.clone())
    }

    /// Returns the contents of `meta.properties`. The controller must have started.
    pub(crate) fn properties(&self) -> MetaProperties {
        self.properties.borrow().clone().expect("a start formats the directory")
    }

    /// Reads the contents of `meta.properties`. Returns `None` if the directory is not formatted.
    pub(super) fn look<T>(&self, read: impl FnOnce(&MetaProperties) -> T) -> Option<T> {
        self.properties.borrow().as_ref().map(read)
    }

    pub(super) fn is_formatted(&self) -> bool {
        self.properties.borrow().is_some()
    }

    /// Returns true if the directory has a number in Raft of its own, which one that began as a single node lacks.
    pub(super) fn has_joined(&self) -> bool {
        self.look(|properties| properties.voter_id.is_some()) == Some(true)
    }

    /// Durably gives a new directory its ids.
    pub(super) async fn format(&self, properties: MetaProperties) -> IoResult<()> {
        meta_properties::write(&self.runtime, &self.path, &properties).await?;
        self.id.set(id_in(&properties));
        self.properties.replace(Some(properties));
        Ok(())
    }

    /// Records durably whether the node has replicas in other directories.
    pub(crate) async fn note_several_dirs(&self, is_one_of_several: bool) -> IoResult<()> {
        let changed = MetaProperties { is_one_of_several, ..self.properties() };
        if changed != self.properties() {
            meta_properties::write(&self.runtime, &self.path, &changed).await?;
            self.properties.replace(Some(changed));
        }
        Ok(())
    }

    /// Takes the epoch of the last registration from this node's metadata if `meta.properties` lacks it, although a broker
    /// has served from the directory: the disk was full, or somebody has removed the line. A broker that registers without
    /// an epoch counts as one with an empty disk.
    pub(super) async fn recall_broker_epoch(&self, image: &ClusterImage, node: BrokerId) -> IoResult<()> {
        let is_here = |member: &Member| member.directory == self.id();
        let last = image.brokers.get(&node).filter(|last| last.member.as_ref().is_some_and(is_here));
        let lacks_epoch = self.properties.borrow().as_ref().is_some_and(|found| found.broker_epoch.is_none());
        let Some(last) = last.filter(|_| lacks_epoch) else { return Ok(()) };
        // The metadata prove nothing by themselves: a node with an empty disk has got them from the others.
        let is_one_of_several = self.properties.borrow().as_ref().is_some_and(|found| found.is_one_of_several);
        let has_served = is_one_of_several || meta_properties::has_journals(&self.runtime, &self.path).await?;
        if let Some(properties) = self.properties.borrow_mut().as_mut().filter(|_| has_served) {
            properties.broker_epoch = Some(last.epoch);
        }
        Ok(())
    }

    /// Durably notes the epoch of a registration, unless a later one is known.
    pub(super) async fn save_broker_epoch(&self, epoch: Option<i64>) -> IoResult<()> {
        let changed = {
            let mut properties = self.properties.borrow_mut();
            let Some(properties) = properties.as_mut() else { return Ok(()) };
            properties.broker_epoch = epoch.max(properties.broker_epoch);
            properties.clone()
        };
        meta_properties::write(&self.runtime, &self.path, &changed).await
    }
}
