//! The first step of startup with several disks: finds out what is in each directory of `log.dirs`, and locks it. It changes
//! no replica. The first startup of a single node formats its directories.

use super::create::create_durably;
use super::log_dir::{LogDir, Trouble, absolute};
use super::node_disks::{Disks, RecordAtStartup};
use super::placement_records::Placements;
use super::space::disk_space;
use crate::exit_codes::{ExitReason, FatalHandler};
use coreline_cluster::controller::format::METADATA_DIRECTORY;
use coreline_cluster::controller::meta_properties::{MetaProperties, check_owner, new_id};
use coreline_cluster::controller::voters::parse_directory_id;
use coreline_cluster::disks::METADATA_LINK;
use coreline_cluster::disks::directory_id_matching::{Found, Presence, recognize, same_directory};
use coreline_cluster::disks::placement_file::KnownDisk;
use coreline_config::BrokerConfig;
use coreline_formats::protocol::topic_name::parse_directory;
use coreline_io::{IoError, IoErrorKind, Runtime, within};
use futures_util::future::join_all;
use std::any::Any;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use uuid::Uuid;

pub(super) const PROPERTIES: &str = "meta.properties";
/// A disk that does not complete a write within this time is offline.
const RESPONSE_MAX: Duration = Duration::from_secs(10);

/// Why a node does not start.
pub(super) type Refusal = (ExitReason, String);

fn refuse<T>(message: String) -> Result<T, Refusal> {
    Err((ExitReason::DataDirectory, message))
}

pub(super) async fn has_journals(rt: &Runtime, dir: &Path) -> bool {
    rt.list_dir(&dir.join("journal")).await.is_ok_and(|all| all.iter().any(|entry| entry.name.starts_with("shard-")))
}

/// Refuses a metadata directory without metadata beside log directories that are in use. Otherwise a single node would take a
/// mount point whose disk is missing for a new node.
pub async fn check_metadata_dir(rt: &Runtime, config: &BrokerConfig) -> Result<(), Refusal> {
    let has_metadata = async |dir: &Path| rt.list_dir(&dir.join(METADATA_DIRECTORY)).await.is_ok();
    if config.other_dirs().next().is_none() || has_metadata(&config.data_dir).await {
        return Ok(());
    }
    let here = config.data_dir.display();
    for dir in config.other_dirs() {
        let look = async { (has_metadata(dir).await, rt.read_file(&dir.join(PROPERTIES)).await.is_ok()) };
        let there = dir.display();
        match within(rt, RESPONSE_MAX, look).await {
            Some((true, _)) => {
                return refuse(format!(
                    "the metadata of this node is in {there}, not in {here}: list {there} first in log.dirs, or set \
                     metadata.log.dir={there}"
                ));
            }
            Some((false, true)) => {
                return refuse(format!(
                    "{here} has no metadata, although the log directory {there} is formatted. If the disk of {here} is \
                     not mounted, mount it. If it was lost, see disks.md#replace-the-disk-with-the-metadata in the manual"
                ));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns what a directory has of replicas, in words: the directory of a partition, or a journal that may have records.
async fn trace_of_replicas(rt: &Runtime, dir: &Path) -> Result<Option<String>, IoError> {
    let is_partition = |name: &str| name != METADATA_DIRECTORY && parse_directory(name).is_some();
    for entry in rt.list_dir(dir).await?.iter().filter(|entry| entry.is_dir && is_partition(&entry.name)) {
        // Any file counts. Retention may have left no segment, but the offsets must go on where they were.
        if !rt.list_dir(&dir.join(&entry.name)).await?.is_empty() {
            return Ok(Some(format!("the partition directory {}", entry.name)));
        }
    }
    if has_journals(rt, dir).await {
        let journals = dir.join("journal");
        for entry in rt.list_dir(&journals).await?.iter().filter(|entry| entry.name.starts_with("shard-")) {
            if rt.list_dir(&journals.join(&entry.name)).await?.iter().all(|file| file.name != "clean") {
                return Ok(Some("a journal whose records may not be in segments yet".to_owned()));
            }
        }
    }
    Ok(None)
}

/// Refuses to leave replicas behind in a metadata directory that is not in `log.dirs`. Without a record of placements, as on
/// a node that had only this directory until now, nothing else would tell them from new, empty ones.
async fn check_left_behind(rt: &Runtime, config: &BrokerConfig, known: &[KnownDisk]) -> Result<(), Refusal> {
    if config.log_dirs().contains(&config.data_dir) || known.iter().any(|disk| disk.id.is_nil()) {
        return Ok(());
    }
    let shown = config.data_dir.display();
    let trace = trace_of_replicas(rt, &config.data_dir).await;
    let Some(trace) = trace.or_else(|error| refuse(format!("failed to look for replicas in {shown}: {error}")))? else {
        return Ok(());
    };
    let problem = format!("the metadata directory {shown} has {trace}, but it is not in log.dirs");
    if known.is_empty() {
        return refuse(format!(
            "{problem}, so its partitions would begin empty. Add {shown} to log.dirs. To use it only for metadata, move its \
             replicas to other directories afterwards: see disks.md#remove-a-disk in the manual"
        ));
    }
    tracing::warn!("{problem}; no partition uses these files. If records are missing, add {shown} to log.dirs");
    Ok(())
}

/// Returns the disks of a node; `None` if it has only its metadata directory, and never had another.
pub async fn probe(
    rt: &Runtime,
    config: &BrokerConfig,
    identity: &MetaProperties,
    fatal: FatalHandler,
) -> Result<Option<Arc<Disks>>, Refusal> {
    if config.other_dirs().next().is_none() && !identity.is_one_of_several {
        return Ok(None);
    }
    let placements = Placements::read(rt, &config.data_dir, identity.is_one_of_several).await;
    let placements = placements.map_err(|why| (ExitReason::Damaged, why.into_message()))?;
    let known = placements.with(|known, _| known.clone());
    check_left_behind(rt, config, &known).await?;
    if config.quorum.is_alone() && identity.broker_epoch.is_none() && !has_journals(rt, &config.data_dir).await {
        for dir in config.other_dirs() {
            format_if_new(rt, dir, identity).await?;
        }
    }
    let found = join_all(config.log_dirs().iter().map(|dir| look_at(rt, dir, config, identity))).await;
    let found = config.log_dirs().iter().zip(found).map(|(dir, found)| Ok((absolute(dir), found?)));
    let found: Vec<(String, Found)> = found.collect::<Result<_, Refusal>>()?;
    let recognized = recognize(&found, &known).or_else(|why| refuse(why.into_message()))?;
    let mut dirs = Vec::new();
    let mut locks = Vec::<Box<dyn Any + Send + Sync>>::new();
    for (at, (disk, presence)) in recognized.iter().enumerate() {
        let path = config.log_dirs().get(at).cloned().unwrap_or_else(|| PathBuf::from(&disk.path));
        let holds_metadata = *presence == Presence::Online && path == config.data_dir;
        let dir = LogDir::new(path, presence.clone(), holds_metadata, config.latency_objective);
        if dir.is_online() {
            dir.set_space(disk_space(rt, &dir.path).await.unwrap_or_default());
        }
        if dir.is_online() && !holds_metadata {
            locks.push(Box::new(rt.try_lock(&dir.path.join(".lock")).map_err(|error| not_locked(&dir, &error))?));
        }
        dirs.push(dir);
    }
    if !dirs.iter().any(LogDir::is_online) {
        return refuse(format!("all log directories are offline: {}", dirs[0].describe(Trouble::Offline)));
    }
    placements.with(|disks, entries| {
        let index_of = |id| (0..).zip(&recognized).find(|(_, (disk, _))| disk.id == id).map(|(at, _)| at);
        let indexes: Vec<u16> = disks.iter().map(|disk| index_of(disk.id).expect("none is left out")).collect();
        entries.retain(|_, placement| {
            placement.disk = indexes[usize::from(placement.disk)];
            true
        });
        *disks = recognized.iter().map(|(disk, _)| disk.clone()).collect();
    });
    let record =
        RecordAtStartup { exists: !known.is_empty(), is_current: known == placements.with(|disks, _| disks.clone()) };
    Ok(Some(Disks::new(dirs, placements, locks, record, fatal)))
}

fn not_locked(dir: &LogDir, error: &IoError) -> Refusal {
    match error.kind {
        IoErrorKind::Locked => {
            (ExitReason::Locked, format!("the log directory {} is in use by another process; stop it", dir.name))
        }
        _ => (ExitReason::DataDirectory, format!("the log directory {} cannot be locked: {error}", dir.name)),
    }
}

async fn format_if_new(rt: &Runtime, dir: &Path, identity: &MetaProperties) -> Result<(), Refusal> {
    let path = dir.join(PROPERTIES);
    if !rt.read_file(&path).await.is_err_and(|error| error.kind == IoErrorKind::NotFound) {
        return Ok(());
    }
    let id = new_id(|| Uuid::from_u64_pair(rt.next_u64(), rt.next_u64()).into_bytes());
    let properties = MetaProperties::of_log_dir(identity.node_id, &identity.cluster_id, id).encode();
    let formatted = async {
        create_durably(rt, dir).await?;
        rt.write_file_atomic(&path, properties.as_bytes()).await
    };
    formatted.await.or_else(|error| refuse(format!("failed to format the log directory {}: {error}", dir.display())))
}

async fn look_at(rt: &Runtime, dir: &Path, config: &BrokerConfig, identity: &MetaProperties) -> Result<Found, Refusal> {
    if dir == config.data_dir {
        return Ok(Found::Formatted { id: Uuid::nil(), has_served: true });
    }
    let hangs = || Ok(Found::Unusable(format!("it has not responded within {} s", RESPONSE_MAX.as_secs())));
    within(rt, RESPONSE_MAX, look_inside(rt, dir, config, identity)).await.unwrap_or_else(hangs)
}

async fn look_inside(rt: &Runtime, dir: &Path, config: &BrokerConfig, own: &MetaProperties) -> Result<Found, Refusal> {
    let path = dir.join(PROPERTIES);
    let file = match rt.read_file(&path).await {
        Ok(file) => file,
        Err(error) if error.kind == IoErrorKind::NotFound => {
            return Ok(Found::Unusable(format!("it has no {PROPERTIES}")));
        }
        Err(error) => return Ok(Found::Unusable(error.to_string())),
    };
    let found = match MetaProperties::parse(&file) {
        Ok(found) => found,
        Err(error) => return Ok(Found::Unusable(format!("{}: {error}", path.display()))),
    };
    let shown = dir.display();
    let has_served = has_journals(rt, dir).await;
    if found.directory_id.is_some() && found.directory_id == own.directory_id {
        return refuse(same_directory(&absolute(&config.data_dir), &absolute(dir)));
    }
    if !found.is_one_of_several && !has_served {
        let names: Vec<String> = rt.list_dir(dir).await.unwrap_or_default().into_iter().map(|e| e.name).collect();
        check_owner(dir, &names).map_or(Ok(()), refuse)?;
    }
    if (&found.cluster_id, found.node_id) != (&own.cluster_id, own.node_id) {
        return refuse(format!(
            "the log directory {shown} belongs to node {} of the cluster {}, but this is node {} of the cluster {}: \
             remove it from log.dirs, or mount the right disk",
            found.node_id, found.cluster_id, own.node_id, own.cluster_id
        ));
    }
    let Some(id) = found.directory_id.as_deref().and_then(parse_directory_id).filter(|id| !id.is_nil()) else {
        return Ok(Found::Unusable(format!("{} has no valid directory.id", path.display())));
    };
    // A file system that has gone read-only, or is frozen, still serves reads.
    match rt.write_file_atomic(&dir.join(METADATA_LINK), absolute(&config.data_dir).as_bytes()).await {
        Ok(()) => {}
        // The temporary file vanishes if the directory is listed under two names, which is refused later.
        Err(error) if matches!(error.kind, IoErrorKind::StorageFull | IoErrorKind::NotFound) => {}
        Err(error) => return Ok(Found::Unusable(error.to_string())),
    }
    Ok(Found::Formatted { id, has_served })
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_io::sim::{SimOptions, SimWorld};

    #[test]
    fn a_partition_whose_records_have_all_expired_is_still_a_replica() {
        let world = SimWorld::new(1, SimOptions::default());
        let (node, dir) = (world.node("a"), Path::new("/old"));
        let trace = || world.block_on(trace_of_replicas(&node.runtime(), dir)).expect("listed");
        world.block_on(node.runtime().create_dir_all(&dir.join("orders-3"))).expect("created");
        assert_eq!(trace(), None);
        node.put_file(dir.join("orders-3/log-start-offset-checkpoint"), b"0\n1\norders 3 14\n");
        assert_eq!(trace().as_deref(), Some("the partition directory orders-3"));
    }
}
