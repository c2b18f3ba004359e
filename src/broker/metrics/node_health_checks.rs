//! Finds what is wrong with this node. Health checks, metrics and DescribeHealth all report these findings, so they agree.

use coreline_cluster::controller::credential_encryption::forgotten_key;
use coreline_cluster::stalls::Thresholds;
use coreline_cluster::stalls::self_check::Symptom;
use coreline_config::keys;
use coreline_formats::Error;
use coreline_formats::cold::Order;
use coreline_formats::protocol::describe_health::SLOW_DISK;
use coreline_io::{Monotonic, within};
use coreline_node::Shard;
use coreline_node::cores::messages::{Reply, Request};
use coreline_node::disks::space::accepts_data;
use coreline_node::disks::{Disks, Trouble};
use coreline_node::security::ServerSecurity;
use coreline_security::keyring;
use coreline_shards::ShardId;
use futures_util::future::join_all;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// How long a core may take to respond. One that takes longer does not serve its clients either.
pub(super) const RESPONSE_MAX: Duration = Duration::from_secs(1);

/// Something that is wrong with a node, from the most severe to the least.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// This core does not respond.
    StoppedCore(ShardId),
    /// A write has not finished for seconds.
    HungDisk,
    /// The metadata say that this broker is fenced.
    Fenced,
    /// The leadership of a partition is [in doubt](coreline_node::leader_lease).
    CutOff,
    /// Writes are refused for lack of blocks, inodes or quota.
    FullDisk,
    /// An OAUTHBEARER listener has no keys. The text has the cause and the next step.
    NoProviderKeys(String),
    /// This node lacks the key with which the others encrypt credentials. The text has the cause and the next step.
    NoEncryptionKey(String),
    /// Writes are slow. Those of the other nodes may be, too.
    SlowDisk,
    /// One of several log directories has this trouble.
    LogDir {
        /// What is wrong with it.
        trouble: Trouble,
        /// The same in words, with the next step.
        message: String,
        /// No other directory accepts writes either.
        is_last: bool,
    },
}

impl Problem {
    /// All values of [`Self::cause`].
    pub(super) const CAUSES: [&str; 8] = [
        "stopped_core",
        "hung_disk",
        "fenced",
        "full_disk",
        "no_provider_keys",
        SLOW_DISK,
        "offline_disk",
        "no_encryption_key",
    ];

    /// Returns the label of the problem in metrics.
    pub const fn cause(&self) -> &'static str {
        let [stopped_core, hung_disk, fenced, full_disk, no_provider_keys, slow_disk, offline_disk, no_key] =
            Self::CAUSES;
        match self {
            Self::StoppedCore(_) => stopped_core,
            Self::HungDisk | Self::LogDir { trouble: Trouble::Hung, .. } => hung_disk,
            Self::Fenced | Self::CutOff => fenced,
            Self::FullDisk | Self::LogDir { trouble: Trouble::Full, .. } => full_disk,
            Self::NoProviderKeys(_) => no_provider_keys,
            Self::NoEncryptionKey(_) => no_key,
            Self::SlowDisk | Self::LogDir { trouble: Trouble::Slow, .. } => slow_disk,
            Self::LogDir { trouble: Trouble::Offline, .. } => offline_disk,
        }
    }

    /// Returns what is wrong, and the next step.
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
            Self::NoProviderKeys(message) | Self::NoEncryptionKey(message) | Self::LogDir { message, .. } => {
                message.clone()
            }
            Self::SlowDisk => format!("writes to {directory} are slow; check the disk, and what else uses it"),
        }
    }

    /// Returns true if requests to cores or to the disk may never complete.
    pub(super) const fn is_stall(&self) -> bool {
        matches!(self, Self::StoppedCore(_) | Self::HungDisk | Self::LogDir { trouble: Trouble::Hung, .. })
    }

    /// Returns true if clients should not be sent to the node. When all disks are slow alike, a load balancer must not drop
    /// all nodes.
    pub(super) const fn stops_serving(&self) -> bool {
        !matches!(self, Self::SlowDisk | Self::LogDir { is_last: false, .. })
    }
}

/// Returns the problems of a node's log directories.
fn problems_of_disks(disks: &Disks, now: Monotonic) -> impl Iterator<Item = Problem> {
    let is_last = disks.online().all(|(_, dir)| matches!(dir.trouble(now), Some(Trouble::Hung | Trouble::Full)));
    disks.dirs.iter().filter(|dir| dir.is_configured() || dir.replicas() > 0).filter_map(move |dir| {
        let trouble = dir.trouble(now)?;
        Some(Problem::LogDir { trouble, message: dir.describe(trouble), is_last })
    })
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
    problems.order();
    problems
}

/// Returns all problems of a broker, the most severe first. Any of its shards can ask.
pub(crate) async fn problems_of_broker(shard: &Shard) -> Vec<Problem> {
    let mut problems = problems_of_cores(shard).await;
    problems.extend(problems_of_node(shard.symptom.get(), &shard.security));
    problems
        .extend(shard.store.several().into_iter().flat_map(|own| problems_of_disks(&own.disks, shard.runtime.now())));
    if !shard.image().is_active(shard.node_id()) {
        problems.push(Problem::Fenced);
    }
    if let Some((key, other)) = forgotten_key(&shard.image(), shard.node_id(), shard.config.credential_keys.ids()) {
        let (new, old) = (keyring::KEY, keyring::OLD_KEYS);
        problems.push(Problem::NoEncryptionKey(format!(
            "credentials are encrypted with key {key}, which node {other} has and this node lacks; add it to {new} or {old}, \
             and restart the node"
        )));
    }
    // A core that has refused a write learns of free space only from its next one.
    if problems.contains(&Problem::FullDisk) && !shard.store.is_below_reserve() {
        let has_room = within(&shard.runtime, RESPONSE_MAX, accepts_data(&shard.runtime, &shard.config.data_dir)).await;
        problems.retain(|problem| *problem != Problem::FullDisk || has_room != Some(true));
    }
    problems.order();
    problems.dedup();
    problems
}

/// Returns true if the node refuses writes because its disk is full, or all of them.
///
/// # Errors
/// A core does not respond.
pub(crate) async fn has_full_disk(shard: &Shard) -> Result<bool, Error> {
    let problems = problems_of_broker(shard).await;
    match problems.first() {
        Some(stopped @ Problem::StoppedCore(_)) => Err(stopped.message(&shard.config.data_dir).into()),
        _ => {
            let is_full = |found: &Problem| {
                matches!(found, Problem::FullDisk | Problem::LogDir { trouble: Trouble::Full, is_last: true, .. })
            };
            Ok(problems.iter().any(is_full))
        }
    }
}

/// Returns what the cores of a broker say about themselves, without any access to the disk.
pub(super) async fn problems_of_cores(shard: &Shard) -> Vec<Problem> {
    let hung = Thresholds::from_millis(shard.config.get(keys::STALL_THRESHOLD_MS)).hung();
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
