//! The file `meta.properties` of the data directory, and whether this version may use the directory at all.

use super::error::ControllerError;
use super::log::metadata_files;
use coreline_cluster::controller::meta_properties::{MetaProperties, check_owner, cluster_of_unfinished_import};
use coreline_cluster::controller::raft_log::has_log;
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_config::BrokerConfig;
use coreline_formats::log::checked_lines::checksum_in_comment;
use coreline_io::{IoErrorKind, IoResult, Runtime};
use std::path::Path;
use uuid::Uuid;

const NAME: &str = "meta.properties";

/// Checks whether this version may use the data directory, and changes nothing in it. Returns the contents of the file,
/// or `None` if there is none.
///
/// # Errors
/// The directory is one of Apache Kafka, of another node or of a newer version, or an import into it has not finished;
/// or the file is damaged.
pub(super) async fn check_directory(
    runtime: &Runtime,
    config: &BrokerConfig,
) -> Result<Option<MetaProperties>, ControllerError> {
    let path = config.data_dir.join(NAME);
    let file = match runtime.read_file(&path).await {
        Ok(file) => file,
        Err(e) if e.kind == IoErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(e.into()),
    };
    if !has_log(&metadata_files(runtime, &config.data_dir).await?) {
        // Only here: a data directory in use may have 100,000 partitions, and to list them takes long.
        let files: Vec<_> = runtime.list_dir(&config.data_dir).await?.into_iter().map(|entry| entry.name).collect();
        if let Some(problem) = check_owner(&config.data_dir, &files) {
            return Err(ControllerError::NotOurs(problem));
        }
    }
    let properties = MetaProperties::parse(&file).map_err(|e| {
        let what = format!("{}: {e}", path.display());
        match cluster_of_unfinished_import(&file) {
            Some(_) => ControllerError::NotOurs(what),
            None => ControllerError::Damaged(what),
        }
    })?;
    let (theirs, ours) = (properties.node_id, config.node_id);
    if theirs != ours {
        let what = format!("node.id is {theirs}, but this node was started with node.id={ours}");
        return Err(ControllerError::Foreign(format!("{}: {what}", path.display())));
    }
    Ok(Some(properties))
}

/// Compares the cluster's id in the file with the one in the metadata log, which is empty if the log has none.
pub(super) fn check_cluster(
    config: &BrokerConfig,
    properties: &MetaProperties,
    cluster_id: &str,
) -> Result<(), ControllerError> {
    let (path, theirs) = (config.data_dir.join(NAME), &properties.cluster_id);
    let refuse = |what: String| Err(ControllerError::Damaged(format!("{}: {what}", path.display())));
    if cluster_id.is_empty() && properties.is_one_of_several {
        return refuse(
            "this is one of several log directories of its node, and it has no metadata log: list all of them in log.dirs, \
             and name the one with the metadata in metadata.log.dir"
                .to_owned(),
        );
    }
    if cluster_id.is_empty() {
        return refuse(format!(
            "cluster.id is {theirs}, but the metadata log is empty: restore the directory __cluster_metadata-0 from a \
             backup, or remove the whole data directory to start a new node"
        ));
    }
    if theirs != cluster_id {
        return refuse(format!(
            "cluster.id is {theirs}, but the metadata log has {cluster_id}: if both belong to this node, correct cluster.id in this file"
        ));
    }
    Ok(())
}

pub(super) async fn write(runtime: &Runtime, data_dir: &Path, properties: &MetaProperties) -> IoResult<()> {
    runtime.write_file_atomic(&data_dir.join(NAME), properties.encode().as_bytes()).await
}

/// Gives the file of an earlier release its checksum, unless the disk is full.
pub(super) async fn add_checksum(runtime: &Runtime, data_dir: &Path, found: &MetaProperties) -> IoResult<()> {
    if checksum_in_comment(&runtime.read_file(&data_dir.join(NAME)).await?).is_some() {
        return Ok(());
    }
    match write(runtime, data_dir, found).await {
        Err(error) if error.kind == IoErrorKind::StorageFull => Ok(()),
        written => written,
    }
}

/// Returns the id of the data directory, or `None` if the file does not tell it.
pub async fn directory_id(runtime: &Runtime, config: &BrokerConfig) -> Option<Uuid> {
    let file = runtime.read_file(&config.data_dir.join(NAME)).await.ok()?;
    let id = MetaProperties::parse(&file).ok()?.directory_id?;
    parse_directory_id(&id)
}

/// Returns true if the data directory has journals. A broker creates them after its first registration.
pub(super) async fn has_journals(runtime: &Runtime, data_dir: &Path) -> IoResult<bool> {
    match runtime.list_dir(&data_dir.join("journal")).await {
        Ok(entries) => Ok(entries.iter().any(|entry| entry.name.starts_with("shard-"))),
        Err(e) if e.kind == IoErrorKind::NotFound => Ok(false),
        Err(e) => Err(e),
    }
}
