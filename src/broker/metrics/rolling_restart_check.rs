//! Whether a rolling restart may go on to the next node. What is wrong with this node itself is in `problems`.
//!
//! A restart must wait for what will pass, and must stop at what a restart has caused, such as a broker that has returned in
//! another rack. It must not wait for brokers that are gone, even if writes are refused without them: no node could be
//! restarted until their site is back. That loses nothing, because replicas that leave too small an ISR stay eligible.

use super::isr_change_counts::History;
use coreline_cluster::controller::elections::ElectionSettings;
use coreline_cluster::controller::{ClusterImage, PartitionImage, Shortfall};
use coreline_controller::QuorumStatus;
use coreline_formats::ids::BrokerId;
use coreline_formats::{Error, failure};
use coreline_io::Runtime;

/// A node whose metadata have been behind for longer does not know which replicas are in sync.
const METADATA_LAG_MAX_MS: u64 = 5000;

/// Checks that this node knows the newest metadata, and that its vote on them counts, if it has one. Otherwise the next
/// restart could leave too few controllers: for ever, if that one loses its disk, too.
///
/// # Errors
/// What is missing.
pub(super) fn takes_part(quorum: &QuorumStatus) -> Result<(), Error> {
    if !quorum.has_caught_up || quorum.lag_ms > METADATA_LAG_MAX_MS {
        let seconds = quorum.lag_ms as f64 / 1000.0;
        return Err(failure!("this node has been behind the cluster metadata for {seconds:.1} s"));
    }
    if quorum.has_old_vote {
        let message = "this node is still registered as a voter with its previous data directory; if this persists, \
                       run coreline quorum remove, and then coreline quorum add";
        return Err(message.into());
    }
    if quorum.is_unreached {
        let message = "the active controller cannot reach this node, so it does not count toward the quorum: check \
                       its controller listener, or run coreline quorum remove if it is no longer a controller";
        return Err(message.into());
    }
    Ok(())
}

/// Checks that each partition with a replica on the broker `here` has all its replicas in sync, and that these are
/// enough. Then the broker may be restarted. `of_node` are the settings in its file.
///
/// # Errors
/// The number of partitions with a replica that is not in sync, and the broker of the first one. It names no topic: nobody
/// logs in for a health check.
pub(super) async fn is_replicated(
    runtime: &Runtime,
    image: &ClusterImage,
    (here, of_node): (BrokerId, ElectionSettings),
    history: &History,
) -> Result<(), Error> {
    let now = runtime.now();
    let is_gone = |id| history.is_gone(id, image, now);
    let (mut first, mut count, mut shortfall) = (None, 0, None);
    for topic in image.topics() {
        for late in topic.partitions.iter().filter_map(|partition| awaited_replica(partition, here, &is_gone)) {
            first.get_or_insert(late);
            count += 1;
        }
        let settings = of_node.of_topic(image, topic);
        // Nobody writes to a topic in the trash, and nothing makes it meet a rule that came later.
        let own = || topic.partitions.iter().filter(|partition| partition.is_on(here) && !topic.is_trashed());
        shortfall = shortfall.or_else(|| own().find_map(|partition| lasting_shortfall(image, settings, partition)));
        runtime.yield_if_due().await;
    }
    let help = "coreline status lists the affected topics";
    match (first, count) {
        (None, _) => shortfall.map_or(Ok(()), |shortfall| {
            Err(failure!(
                "a partition refuses writes although all its replicas are in sync ({shortfall}); check broker.rack, \
                 reassign the partition, or run coreline rack lower; {help}"
            ))
        }),
        (Some(late), 1) => Err(failure!("a replica on broker {late} is not in sync yet; {help}")),
        (Some(late), _) => {
            Err(failure!("replicas of {count} partitions are not in sync yet, such as one on broker {late}; {help}"))
        }
    }
}

/// Returns why the in-sync replicas are not enough, if no replica is missing whose return could change that.
fn lasting_shortfall(
    image: &ClusterImage,
    settings: ElectionSettings,
    partition: &PartitionImage,
) -> Option<Shortfall> {
    let is_missing = |id: &BrokerId| !partition.isr.contains(id) && !partition.adding.contains(id);
    let shortfall = settings.rule_for_writes(image, partition).shortfall(&partition.isr)?;
    let is_served = partition.isr.iter().all(|id| image.is_active(*id));
    (is_served && !partition.replicas.iter().any(is_missing)).then_some(shortfall)
}

/// Returns a replica that is not in sync yet; `None` if this broker does not have the partition, or if there is no such
/// replica on a broker that is expected back.
fn awaited_replica(
    partition: &PartitionImage,
    here: BrokerId,
    is_gone: &impl Fn(BrokerId) -> bool,
) -> Option<BrokerId> {
    // Unless a broker with all records is expected back, no replica can get in sync.
    if !partition.is_on(here) || partition.isr.iter().all(|id| is_gone(*id)) {
        return None;
    }
    // As in Kafka, a partition does not lack the replicas that a reassignment is adding.
    let is_awaited = |id: &&BrokerId| !partition.isr.contains(id) && !partition.adding.contains(id) && !is_gone(**id);
    partition.replicas.iter().find(is_awaited).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use coreline_cluster::controller::{MetadataRecord, RackSettings};
    use coreline_formats::ids::{PartitionIndex, TopicId};
    use coreline_io::sim::{SimOptions, SimWorld};
    use uuid::Uuid;

    /// Leader, replicas, in-sync replicas, those being added, and the replica that broker 1 waits for.
    type Case = (i32, &'static [i32], &'static [i32], &'static [i32], Option<i32>);

    #[test]
    fn replicas_are_awaited_unless_their_broker_is_gone() {
        // Broker 9 is gone.
        let table: [Case; 13] = [
            (1, &[1], &[1], &[], None),
            (1, &[1, 2, 3], &[1, 3, 2], &[], None),
            (1, &[1, 2, 3], &[1, 3], &[], Some(2)),
            (2, &[2, 1], &[2], &[], Some(1)),
            (2, &[2, 3], &[2], &[], None),
            (1, &[1, 9], &[1], &[], None),
            (1, &[1, 9, 2], &[1], &[], Some(2)),
            (9, &[9, 1], &[9], &[], None),
            (-1, &[2, 1], &[], &[], None),
            (-1, &[3, 1, 2], &[3], &[], Some(1)),
            (-1, &[9, 1, 2], &[9], &[], None),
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
    fn too_few_racks_stop_a_rolling_restart_unless_a_site_is_lost() {
        let (here, topic) = (BrokerId(1), TopicId(Uuid::from_u128(7)));
        // Brokers beyond `racks` are gone.
        let check = |racks: &[&str], isr: &[i32], min| {
            let registered = |(id, rack): (i32, &&str)| {
                let (id, host, rack) = (BrokerId(id), "h".to_owned(), Some((*rack).to_owned()));
                let registered = MetadataRecord::BrokerRegistered { id, host, port: 1, rack, epoch: 1, member: None };
                [registered, MetadataRecord::BrokerFenced { id, fenced: false }]
            };
            let (replicas, isr) = ([1, 2, 3].map(BrokerId).into(), isr.iter().copied().map(BrokerId).collect());
            let partitions = vec![PartitionImage { leader: here, replicas, isr, ..PartitionImage::default() }];
            let mut records: Vec<MetadataRecord> = (1..).zip(racks).flat_map(registered).collect();
            records.push(MetadataRecord::TopicCreated { id: topic, name: "t".to_owned() });
            records.push(MetadataRecord::PartitionsCreated { topic, first: PartitionIndex(0), partitions });
            let image = ClusterImage::from_records(1, &records);
            let settings =
                ElectionSettings { racks: RackSettings { min, ..RackSettings::default() }, ..Default::default() };
            let world = SimWorld::new(1, SimOptions::default());
            let runtime = world.node("broker").runtime();
            world.block_on(is_replicated(&runtime, &image, (here, settings), &History::default()))
        };
        assert_eq!(check(&["a", "a", "b"], &[1, 2, 3], 2), Ok(()));
        assert_eq!(check(&["a", "a", "a"], &[1, 2, 3], 1), Ok(()));
        assert_eq!(check(&["a", "a"], &[1, 2], 2), Ok(()), "rack b is gone");
        for third in ["a", ""] {
            let why = check(&["a", "a", third], &[1, 2, 3], 2).expect_err("broker 3 has left rack b");
            assert!(why.message().contains("min.insync.racks=2, racks in sync: 1"), "{why}");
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
            world.block_on(is_replicated(&runtime, &image, (here, ElectionSettings::default()), &History::default()))
        };
        assert_eq!(check(vec![partition(&[1, 2])]), Ok(()));
        for late in 1..3 {
            let why = check(vec![partition(&[1]); late]).expect_err("broker 2 is late");
            assert!(why.message().contains("on broker 2") && !why.message().contains("secrets"), "{why}");
        }
    }
}
