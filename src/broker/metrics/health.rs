//! Whether the node serves clients, for load balancers, and whether a rolling restart may go on to the next node.

use super::history::History;
use super::node_report::DiskSpace;
use crate::broker::Shard;
use crate::broker::controller::QuorumStatus;
use crate::broker::cores::messages::{Reply, Request};
use crate::controller::{ClusterImage, PartitionImage};
use crate::ids::BrokerId;
use crate::stalls::{THRESHOLD_KEY, Thresholds};
use coreline_io::{File, IoErrorKind, OpenOptions, Runtime};
use coreline_shards::ShardId;
use futures_util::future::{Either, select};
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

/// How long a core may take to answer. One that takes longer does not serve its clients either.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// A node whose metadata have been behind for longer does not know which replicas are in sync.
const METADATA_LAG_MAX_MS: u64 = 5000;
/// The file with which a node tests whether its disk accepts new data.
const PROBE_FILE: &str = ".space-probe";
/// The space that the test reserves: about that of a large group commit.
const PROBE_BYTES: u64 = 4 << 20;

/// What the cores of a node say about their writes.
#[derive(Clone, Copy, Debug, Default)]
struct Writes {
    are_refused: bool,
    /// The age of the oldest unfinished one.
    unfinished: Duration,
    may_be_replaced: bool,
}

/// Checks that every core responds, that the disk neither hangs nor is full, and that the cluster sends clients here.
///
/// # Errors
/// The cause, and what to do.
pub(super) async fn serves<R: Runtime>(shard: &Shard<R>) -> Result<(), String> {
    if shard.shutdown.is_requested() {
        return Err("the node is stopping".to_owned());
    }
    let (writes, directory) = (ask_cores(shard).await?, shard.config.data_dir.display());
    if writes.unfinished >= Thresholds::from_millis(shard.config.integer(THRESHOLD_KEY)).hung() {
        let seconds = writes.unfinished.as_secs_f64();
        return Err(format!("a write to {directory} has hung for {seconds:.1} s; check the disk and the kernel log"));
    }
    let advice = "check that the controllers run, and that this node reaches them";
    if !shard.image().is_active(shard.node_id()) {
        return Err(format!("this broker is fenced: the active controller has missed its heartbeats; {advice}"));
    }
    if writes.may_be_replaced {
        return Err(format!(
            "this broker may be fenced: it has lost contact with the controller and a follower; {advice}"
        ));
    }
    if writes.are_refused && !accepts_data(&shard.runtime, &shard.config.data_dir).await {
        return Err(format!(
            "writes are refused because the disk of {directory} is full; free space or inodes, or raise the quota"
        ));
    }
    Ok(())
}

/// Returns true if the node refuses writes because its disk is full.
///
/// # Errors
/// A core does not respond.
pub async fn has_full_disk<R: Runtime>(shard: &Shard<R>) -> Result<bool, String> {
    Ok(ask_cores(shard).await?.are_refused && !accepts_data(&shard.runtime, &shard.config.data_dir).await)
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

/// Checks that this node knows the newest metadata, and that its vote on them counts, if it has one. Otherwise the next
/// restart could leave too few controllers: for ever, if that one loses its disk, too.
///
/// # Errors
/// What is missing.
pub(super) fn takes_part(quorum: &QuorumStatus) -> Result<(), String> {
    if !quorum.has_caught_up || quorum.lag_ms > METADATA_LAG_MAX_MS {
        let seconds = quorum.lag_ms as f64 / 1000.0;
        return Err(format!("this node has not had the newest metadata for {seconds:.1} s"));
    }
    if quorum.has_old_vote {
        let message = "the vote of this node on the metadata still belongs to its earlier data directory; if that lasts, run \
                       coreline quorum remove, and then coreline quorum add";
        return Err(message.to_owned());
    }
    if quorum.is_unreached {
        let message = "the active controller cannot reach this node, so its vote on the metadata does not count: \
                       look at its controller listener, or run coreline quorum remove if it is no controller any more";
        return Err(message.to_owned());
    }
    Ok(())
}

/// Checks that each partition with a replica on the broker `here` has all its replicas in sync. Then the broker may be
/// restarted.
///
/// # Errors
/// The number of partitions with a replica that is not in sync, and the broker of the first one. It names no topic: nobody
/// logs in for a health check.
pub(super) async fn is_replicated<R: Runtime>(
    runtime: &R,
    image: &ClusterImage,
    here: BrokerId,
    history: &History,
) -> Result<(), String> {
    let now = runtime.now();
    let is_gone = |id| history.is_gone(id, image, now);
    let (mut first, mut count) = (None, 0);
    for topic in image.topics() {
        for late in topic.partitions.iter().filter_map(|partition| awaited_replica(partition, here, &is_gone)) {
            first.get_or_insert(late);
            count += 1;
        }
        runtime.yield_if_due().await;
    }
    let help = "coreline status says of which topics";
    match (first, count) {
        (None, _) => Ok(()),
        (Some(late), 1) => Err(format!("a replica on broker {late} is not in sync yet; {help}")),
        (Some(late), _) => {
            Err(format!("replicas of {count} partitions are not in sync yet, such as one on broker {late}; {help}"))
        }
    }
}

/// Returns a replica that is not in sync yet; `None` if this broker does not have the partition, or if there is no such
/// replica on a broker that is expected back.
fn awaited_replica(
    partition: &PartitionImage,
    here: BrokerId,
    is_gone: &impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    // Without a leader, no replica can get in sync.
    if !partition.is_on(here) || is_gone(partition.leader) {
        return None;
    }
    // As in Kafka, a partition does not lack the replicas that a reassignment is adding.
    let is_awaited = |id: &&BrokerId| !partition.isr.contains(id) && !partition.adding.contains(id) && !is_gone(**id);
    partition.replicas.iter().find(is_awaited).copied()
}

/// Asks all cores about their writes.
async fn ask_cores<R: Runtime>(shard: &Shard<R>) -> Result<Writes, String> {
    let mut all = Writes::default();
    for id in ShardId::all(shard.shards) {
        let (asked, too_long) = (pin!(shard.mesh.probe(id, Request::Health)), pin!(shard.runtime.sleep(ANSWER_MAX)));
        match select(asked, too_long).await {
            Either::Left((Ok(Reply::Health { disk_is_full, unfinished_write, may_be_replaced }), _)) => {
                all.may_be_replaced |= may_be_replaced;
                all.are_refused |= disk_is_full;
                all.unfinished = all.unfinished.max(unfinished_write);
            }
            Either::Left((Ok(other), _)) => unreachable!("expected the shard's health, got {other:?}"),
            Either::Left((Err(_), _)) => return Err(format!("core {id} does not serve")),
            Either::Right(_) => {
                return Err(format!(
                    "core {id} does not respond; check what else runs on its processor, or restart the node"
                ));
            }
        }
    }
    Ok(all)
}

/// Returns the space on the disk of a directory; `None` if the system does not report it.
pub(super) async fn disk_space<R: Runtime>(runtime: &R, directory: &Path) -> Option<DiskSpace> {
    let free_bytes = runtime.free_bytes(directory).await.ok()?;
    let size_bytes = runtime.total_bytes(directory).await.ok()?;
    Some(DiskSpace { free_bytes, size_bytes })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::MetadataRecord;
    use crate::ids::{PartitionIndex, TopicId};
    use coreline_io::sim::{SimOptions, SimWorld};
    use uuid::Uuid;

    /// Leader, replicas, in-sync replicas, those being added, and the replica that broker 1 waits for.
    type Case = (i32, &'static [i32], &'static [i32], &'static [i32], Option<i32>);

    #[test]
    fn replicas_are_awaited_unless_their_broker_is_gone() {
        // Broker 9 is gone.
        let table: [Case; 11] = [
            (1, &[1], &[1], &[], None),
            (1, &[1, 2, 3], &[1, 3, 2], &[], None),
            (1, &[1, 2, 3], &[1, 3], &[], Some(2)),
            (2, &[2, 1], &[2], &[], Some(1)),
            (2, &[2, 3], &[2], &[], None),
            (1, &[1, 9], &[1], &[], None),
            (1, &[1, 9, 2], &[1], &[], Some(2)),
            (9, &[9, 1], &[9], &[], None),
            (-1, &[2, 1], &[], &[], None),
            (1, &[1, 2, 3], &[1, 2], &[3], None),
            (1, &[1, 2, 3], &[1], &[3], Some(2)),
        ];
        let is_gone = |id: BrokerId| [-1, 9].contains(&id.0);
        for (leader, replicas, isr, adding, expected) in table {
            let brokers = |ids: &[i32]| ids.iter().copied().map(BrokerId).collect();
            let partition = PartitionImage {
                leader: BrokerId(leader),
                replicas: brokers(replicas),
                isr: brokers(isr),
                adding: brokers(adding),
                ..PartitionImage::default()
            };
            let found = awaited_replica(&partition, BrokerId(1), &is_gone);
            assert_eq!(found, expected.map(BrokerId), "{partition:?}");
        }
    }

    #[test]
    fn whoever_asks_for_the_health_learns_no_names() {
        let (here, topic) = (BrokerId(1), TopicId(Uuid::from_u128(7)));
        let registered = |id| MetadataRecord::BrokerRegistered {
            id: BrokerId(id),
            host: "h".to_owned(),
            port: 1,
            rack: None,
            epoch: 1,
            member: None,
        };
        let partition = |isr: &[i32]| PartitionImage {
            leader: here,
            replicas: [here, BrokerId(2)].into(),
            isr: isr.iter().copied().map(BrokerId).collect(),
            ..PartitionImage::default()
        };
        let check = |partitions: Vec<PartitionImage>| {
            let image = ClusterImage::from_records(
                1,
                &[
                    registered(1),
                    registered(2),
                    MetadataRecord::TopicCreated { id: topic, name: "secrets".to_owned() },
                    MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions },
                ],
            );
            let world = SimWorld::new(1, SimOptions::default());
            let runtime = world.node("broker").runtime();
            world.block_on(is_replicated(&runtime, &image, here, &History::default()))
        };
        assert_eq!(check(vec![partition(&[1, 2])]), Ok(()));
        for late in 1..3 {
            let why = check(vec![partition(&[1]); late]).expect_err("broker 2 is late");
            assert!(why.contains("on broker 2") && !why.contains("secrets"), "{why}");
        }
    }
}
