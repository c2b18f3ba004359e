//! Finds what is wrong with this node. Health checks, metrics and DescribeHealth all report these findings, so they agree.

use super::node_report::DiskSpace;
use crate::Shard;
use crate::cores::messages::{Reply, Request};
use crate::security::ServerSecurity;
use coreline_io::{File, IoErrorKind, OpenOptions, Runtime};
use coreline_pure::protocol::describe_health::SLOW_DISK;
use coreline_pure::stalls::self_check::Symptom;
use coreline_pure::stalls::{THRESHOLD_KEY, Thresholds};
use coreline_shards::ShardId;
use futures_util::future::{Either, join_all, select};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// How long a core may take to respond. One that takes longer does not serve its clients either.
pub(super) const RESPONSE_MAX: Duration = Duration::from_secs(1);
/// The file with which a node tests whether its disk accepts new data.
const PROBE_FILE: &str = ".space-probe";
/// The space that the test reserves: about that of a large group commit.
const PROBE_BYTES: u64 = 4 << 20;

/// Something that is wrong with a node, from the most severe to the least.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// This core does not respond.
    StoppedCore(ShardId),
    /// A write has not finished for seconds.
    HungDisk,
    /// The metadata say that this broker is fenced.
    Fenced,
    /// The leadership of a partition is [in doubt](crate::lease).
    CutOff,
    /// Writes are refused for lack of blocks, inodes or quota.
    FullDisk,
    /// An OAUTHBEARER listener has no keys. The text has the cause and the next step.
    NoProviderKeys(String),
    /// Writes are slow. Those of the other nodes may be, too.
    SlowDisk,
}

impl Problem {
    /// All values of [`Self::cause`].
    pub(super) const CAUSES: [&str; 6] =
        ["stopped_core", "hung_disk", "fenced", "full_disk", "no_provider_keys", SLOW_DISK];

    /// Returns the label of the problem in metrics.
    #[must_use]
    pub const fn cause(&self) -> &'static str {
        let [stopped_core, hung_disk, fenced, full_disk, no_provider_keys, slow_disk] = Self::CAUSES;
        match self {
            Self::StoppedCore(_) => stopped_core,
            Self::HungDisk => hung_disk,
            Self::Fenced | Self::CutOff => fenced,
            Self::FullDisk => full_disk,
            Self::NoProviderKeys(_) => no_provider_keys,
            Self::SlowDisk => slow_disk,
        }
    }

    /// Returns what is wrong, and the next step.
    #[must_use]
    pub fn message(&self, data_dir: &Path) -> String {
        const CONTROLLERS: &str = "check that a majority of the controllers is running and reachable from this node";
        let directory = data_dir.display();
        match self {
            Self::StoppedCore(core) => {
                format!("core {core} is not responding; check what else runs on its CPU, or restart the node")
            }
            Self::HungDisk => format!("a write to {directory} hangs; check the disk and the kernel log"),
            Self::Fenced => format!("this broker is fenced, so it is not advertised to clients; {CONTROLLERS}"),
            Self::CutOff => {
                format!(
                    "this broker may be fenced: it has lost contact with the controller and a follower; {CONTROLLERS}"
                )
            }
            Self::FullDisk => {
                format!(
                    "writes are rejected because the disk of {directory} is full; free space or inodes, or raise the \
                     quota"
                )
            }
            Self::NoProviderKeys(message) => message.clone(),
            Self::SlowDisk => format!("writes to {directory} are slow; check the disk, and what else uses it"),
        }
    }

    /// Returns true if requests to cores or to the disk may never complete.
    pub(super) const fn is_stall(&self) -> bool {
        matches!(self, Self::StoppedCore(_) | Self::HungDisk)
    }
}

/// Returns the problems that need no cores to be found. `symptom` is from the node's last check for stalls, which includes
/// the writes of the metadata log.
pub(super) fn problems_of_node(symptom: Option<Symptom>, security: &[Arc<ServerSecurity>]) -> Vec<Problem> {
    let keys = security.iter().find_map(|security| security.missing_provider_keys()).map(Problem::NoProviderKeys);
    let disk = match symptom {
        Some(Symptom::HungDisk) => Some(Problem::HungDisk),
        Some(Symptom::SlowDisk) => Some(Problem::SlowDisk),
        Some(Symptom::StoppedCore(_)) | None => None,
    };
    let mut problems: Vec<Problem> = keys.into_iter().chain(disk).collect();
    problems.sort();
    problems
}

/// Returns all problems of a broker, the most severe first. Any of its shards can ask.
pub async fn problems_of_broker<R: Runtime>(shard: &Shard<R>) -> Vec<Problem> {
    let mut problems = problems_of_cores(shard).await;
    problems.extend(problems_of_node(shard.symptom.get(), &shard.security));
    if !shard.image().is_active(shard.node_id()) {
        problems.push(Problem::Fenced);
    }
    // A core that has refused a write learns of free space only from its next one.
    if problems.contains(&Problem::FullDisk) {
        let has_room = within(&shard.runtime, RESPONSE_MAX, accepts_data(&shard.runtime, &shard.config.data_dir)).await;
        problems.retain(|problem| *problem != Problem::FullDisk || has_room != Some(true));
    }
    problems.sort();
    problems.dedup();
    problems
}

/// Returns true if the node refuses writes because its disk is full.
///
/// # Errors
/// A core does not respond.
pub async fn has_full_disk<R: Runtime>(shard: &Shard<R>) -> Result<bool, String> {
    let problems = problems_of_broker(shard).await;
    match problems.first() {
        Some(stopped @ Problem::StoppedCore(_)) => Err(stopped.message(&shard.config.data_dir)),
        _ => Ok(problems.contains(&Problem::FullDisk)),
    }
}

/// Returns what the cores of a broker say about themselves, without any access to the disk.
pub(super) async fn problems_of_cores<R: Runtime>(shard: &Shard<R>) -> Vec<Problem> {
    let hung = Thresholds::from_millis(shard.config.integer(THRESHOLD_KEY)).hung();
    let ask = async |core| match within(&shard.runtime, RESPONSE_MAX, shard.mesh.probe(core, Request::Health)).await {
        Some(Ok(Reply::Health { disk_is_full, unfinished_write, may_be_replaced })) => [
            (unfinished_write >= hung).then_some(Problem::HungDisk),
            may_be_replaced.then_some(Problem::CutOff),
            disk_is_full.then_some(Problem::FullDisk),
        ],
        Some(Ok(other)) => unreachable!("expected the shard's health, got {other:?}"),
        // The node is shutting down.
        Some(Err(_)) => [None, None, None],
        None => [Some(Problem::StoppedCore(core)), None, None],
    };
    join_all(ShardId::all(shard.shards).map(ask)).await.into_iter().flatten().flatten().collect()
}

/// Returns true if a disk that has refused writes accepts new data again. Free blocks alone do not prove that: the file
/// system may lack inodes, or this user may have reached a quota. So a file is created and given space.
pub(super) async fn accepts_data<R: Runtime>(runtime: &R, directory: &Path) -> bool {
    if !disk_space(runtime, directory).await.is_some_and(DiskSpace::has_room) {
        return false;
    }
    let path = directory.join(PROBE_FILE);
    let reserved = async {
        let file = runtime.open(&path, OpenOptions { create: true, ..OpenOptions::default() }).await?;
        // Removed first, so that no error or cancellation leaves the space in use.
        drop(runtime.remove_file(&path).await);
        file.reserve(PROBE_BYTES).await?;
        file.close().await
    };
    !reserved.await.is_err_and(|error| error.kind == IoErrorKind::StorageFull)
}

/// Returns the space on the disk of a directory; `None` if the system does not report it.
pub(super) async fn disk_space<R: Runtime>(runtime: &R, directory: &Path) -> Option<DiskSpace> {
    let free_bytes = runtime.free_bytes(directory).await.ok()?;
    let size_bytes = runtime.total_bytes(directory).await.ok()?;
    Some(DiskSpace { free_bytes, size_bytes })
}

/// Returns the output of a future, or `None` if it takes longer than `limit`.
pub(crate) async fn within<R: Runtime, T>(runtime: &R, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    match select(pin!(future), pin!(runtime.sleep(limit))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}
