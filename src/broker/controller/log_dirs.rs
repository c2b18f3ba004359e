//! What the metadata directory has to know of the node's other directories.

use super::{Controller, meta_properties};
use coreline_cluster::controller::meta_properties::MetaProperties;
use coreline_io::{IoResult, Runtime};
use std::path::PathBuf;

impl<R: Runtime> Controller<R> {
    /// Returns the contents of `meta.properties`. The controller must have started.
    pub(crate) fn properties(&self) -> MetaProperties {
        self.properties.borrow().clone().expect("a start formats the directory")
    }

    /// Names the log directories that are online. The registration looks in them for signs of lost records.
    pub(crate) fn use_log_dirs(&self, dirs: Vec<PathBuf>) {
        self.log_dirs.replace(dirs);
    }

    /// Records durably whether the node has replicas in other directories.
    pub(crate) async fn note_several_dirs(&self, is_one_of_several: bool) -> IoResult<()> {
        let changed = MetaProperties { is_one_of_several, ..self.properties() };
        if changed != self.properties() {
            meta_properties::write(&self.runtime, &self.config.data_dir, &changed).await?;
            self.properties.replace(Some(changed));
        }
        Ok(())
    }
}
