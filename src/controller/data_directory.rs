//! The ids of the metadata directory, as `meta.properties` has them.

mod saved_broker_epoch;

use super::meta_properties;
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_io::{IoResult, Runtime};
use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use uuid::Uuid;

/// The metadata directory of this node.
pub struct DataDirectory {
    runtime: Runtime,
    path: PathBuf,
    /// Nil if it has none, as only the directories of single nodes may.
    id: Cell<Uuid>,
    /// `None` until the directory is formatted.
    properties: RefCell<Option<MetaProperties>>,
}

fn id_in(properties: &MetaProperties) -> Uuid {
    properties.directory_id.as_deref().and_then(parse_directory_id).unwrap_or_default()
}

impl DataDirectory {
    pub(super) fn new(runtime: Runtime, path: PathBuf, properties: Option<MetaProperties>) -> Self {
        let id = Cell::new(properties.as_ref().map(id_in).unwrap_or_default());
        Self { runtime, path, id, properties: RefCell::new(properties) }
    }

    pub(super) fn id(&self) -> Uuid {
        self.id.get()
    }

    /// Returns the id of the cluster that this node belongs to; empty for one that is not formatted yet.
    pub fn cluster_id(&self) -> String {
        let properties = self.properties.borrow();
        properties.as_ref().map_or_else(String::new, |properties| properties.cluster_id.clone())
    }

    /// Returns the contents of `meta.properties`. The controller must have started.
    pub fn properties(&self) -> MetaProperties {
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
    pub async fn note_several_dirs(&self, is_one_of_several: bool) -> IoResult<()> {
        let changed = MetaProperties { is_one_of_several, ..self.properties() };
        if changed != self.properties() {
            meta_properties::write(&self.runtime, &self.path, &changed).await?;
            self.properties.replace(Some(changed));
        }
        Ok(())
    }
}
