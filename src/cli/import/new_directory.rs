//! The new data directory: marked while its topics are being copied, and formatted at the end. `coreline restore`
//! uses it, too.

use crate::log::data_dir::{
    META_PROPERTIES, METADATA, first_content, lock, names, properties_of_any, random_bytes, read_if_there, write_file,
};
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::format::NewFile;
use coreline_cluster::controller::meta_properties::{
    MetaProperties, cluster_of_unfinished_import, new_id, unfinished_import,
};
use coreline_cluster::controller::raft_log::{first_log, log_name};
use coreline_cluster::controller::records::encode_records;
use coreline_cluster::controller::voters::first_voter_id;
use coreline_cluster::disks::METADATA_LINK;
use coreline_formats::ids::BrokerId;
use coreline_formats::protocol::topic_name::parse_directory;
use coreline_formats::{Error, failure};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

/// The directory, which no node can use until it is finished.
#[derive(Debug)]
pub(crate) struct NewDirectory {
    pub(super) cluster_id: String,
    path: PathBuf,
    _lock: File,
}

impl NewDirectory {
    /// Checks that a directory is new or empty.
    pub(crate) fn check_empty(path: &Path) -> Result<(), Error> {
        match first_content(path)? {
            Some(name) => Err(failure!("{}: expected a new or an empty directory, found {name} in it", path.display())),
            None => Ok(()),
        }
    }

    /// Checks that a directory is new or empty, or that this cluster was being imported into it. Returns the id of the
    /// cluster; one whose id nobody knows gets a new one.
    pub(crate) fn check(path: &Path, cluster_id: Option<String>) -> Result<String, Error> {
        let shown = path.display();
        let failed = |e: io::Error| failure!("{shown}: {e}");
        let properties = read_if_there(&path.join(META_PROPERTIES)).map_err(failed)?;
        let begun = match properties.map(|file| cluster_of_unfinished_import(&file)) {
            Some(Some(begun)) => Some(begun),
            Some(None) => return Err(failure!("{shown} is already the data directory of a node: choose a new one")),
            None => Self::check_empty(path).map(|()| None)?,
        };
        if let (Some(begun), Some(cluster_id)) = (&begun, &cluster_id)
            && begun != cluster_id
        {
            return Err(failure!(
                "{shown}: contains an unfinished import of another cluster, {begun}: finish that import, or remove \
                 the directory"
            ));
        }
        Ok(cluster_id.or(begun).unwrap_or_else(|| new_id(random_bytes)))
    }

    /// Begins an import, or goes on with one.
    ///
    /// # Errors
    /// The directory fails [`Self::check`], or cannot be written.
    pub(crate) fn begin(path: &Path, cluster_id: Option<String>) -> Result<Self, Error> {
        let (cluster_id, failed) = (Self::check(path, cluster_id)?, |e: io::Error| failure!("{}: {e}", path.display()));
        fs::create_dir_all(path).map_err(failed)?;
        let lock = lock(path)?;
        write_file(&path.join(META_PROPERTIES), unfinished_import(&cluster_id).as_bytes()).map_err(failed)?;
        Ok(Self { cluster_id, path: path.to_owned(), _lock: lock })
    }

    /// As [`Self::begin`], for a directory without the metadata. These are finished first, so an interrupted import may
    /// have finished it already. `marker` names the import, as the cluster id of [`Self::begin`] does.
    pub(crate) fn begin_other(path: &Path, marker: &str, cluster_id: &str) -> Result<Self, Error> {
        if Self::is_finished_other(path, cluster_id) {
            let written = write_file(&path.join(META_PROPERTIES), unfinished_import(marker).as_bytes());
            written.map_err(|e| failure!("{}: {e}", path.display()))?;
        }
        Self::begin(path, Some(marker.to_owned()))
    }

    /// Returns true if [`Self::finish_other`] has formatted a directory for this cluster, and no node has used it.
    pub(crate) fn is_finished_other(path: &Path, cluster_id: &str) -> bool {
        let found = properties_of_any(path).ok().flatten();
        let is_unused = !path.join(METADATA_LINK).exists() && !path.join(METADATA).exists();
        is_unused && found.is_some_and(|found| found.is_one_of_several && found.cluster_id == cluster_id)
    }

    /// Formats a directory without the metadata.
    pub(crate) fn finish_other(&self, node_id: i32, cluster_id: &str) -> io::Result<()> {
        let properties = MetaProperties::of_log_dir(node_id, cluster_id, new_id(random_bytes));
        write_file(&self.path.join(META_PROPERTIES), properties.encode().as_bytes())
    }

    /// Removes the partitions that an earlier call has copied, and that Kafka has deleted or moved since.
    pub(super) fn keep_only(&self, partitions: &BTreeSet<&Path>) -> io::Result<()> {
        for name in names(&self.path)? {
            if name != METADATA && parse_directory(&name).is_some() && !partitions.contains(&*self.path.join(&name)) {
                fs::remove_dir_all(self.path.join(name))?;
            }
        }
        Ok(())
    }

    /// Writes the metadata, and perhaps an `other` file. From then on, the node can start.
    pub(super) fn finish(
        &self,
        records: &[MetadataRecord],
        other: Option<NewFile>,
        properties: &MetaProperties,
    ) -> io::Result<()> {
        let log = first_log(first_voter_id(BrokerId(properties.node_id)), encode_records(records));
        let files: Vec<NewFile> = other.into_iter().chain([(format!("{METADATA}/{}", log_name(0)), log)]).collect();
        self.finish_with(&files, properties)
    }

    /// As [`Self::finish`], with these files of the metadata log.
    pub(crate) fn finish_with(&self, files: &[NewFile], properties: &MetaProperties) -> io::Result<()> {
        fs::create_dir_all(self.path.join(METADATA))?;
        files.iter().try_for_each(|(name, bytes)| write_file(&self.path.join(name), bytes))?;
        write_file(&self.path.join(META_PROPERTIES), properties.encode().as_bytes())
    }
}
