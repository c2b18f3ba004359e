//! The formats, the plan, and the files of a partition.

use super::model::{first_image, id};
use crate::format::{HEAD, seal, unseal};
use crate::{Chain, Head, Nodes, Plan, Rebuild, fuzz, fuzz_seeds};
use coreline_pure::groups::records::Key;
use coreline_pure::ids::{BrokerId, LeaderEpoch, Offset};
use coreline_pure::log::batch::{self, BatchBuilder};
use coreline_pure::protocol::topic_name::OFFSETS_TOPIC;
use proptest::prelude::*;

fn nodes(ids: impl IntoIterator<Item = i32> + Clone) -> Nodes {
    let ids = || ids.clone().into_iter().map(BrokerId);
    Nodes {
        brokers: ids().map(|id| (id, None)).collect(),
        controllers: ids().map(|id| (id, ("h".into(), 1))).collect(),
    }
}

proptest! {
    #[test]
    fn a_head_is_read_again_and_any_changed_byte_is_noticed(attempt: u64, random: u64, at: usize, flip in 1..=255_u8) {
        let mut head = Head { attempt, ..Head::default() };
        head.begin_restore(&first_image(), nodes(1..4), 5, random);
        let mut bytes = seal(HEAD, &head).to_vec();
        prop_assert_eq!(unseal(HEAD, &bytes), Ok(head));
        let at = at % bytes.len();
        bytes[at] ^= flip;
        prop_assert!(unseal::<Head>(HEAD, &bytes).is_err());
    }

    #[test]
    fn changed_inputs_do_not_panic(which: usize, changes: Vec<(usize, u8)>) {
        let mut seeds = fuzz_seeds();
        let mut bytes = seeds.swap_remove(which % seeds.len());
        for (at, byte) in changes.into_iter().take(4) {
            let at = at % bytes.len();
            bytes[at] = byte;
        }
        fuzz(&bytes);
    }

    #[test]
    fn any_number_of_brokers_gets_all_partitions(count in 1..7_i32) {
        let (old, mut head) = (first_image(), Head::default());
        let new = head.begin_restore(&old, nodes(0..count), 0, 0).image(&old).expect("brokers");
        prop_assert!(new.brokers.is_empty() && new.index > old.index && new.next_producer_id > old.next_producer_id);
        for (before, after) in old.topics().zip(new.topics()) {
            prop_assert_eq!((before.id, before.partitions.len()), (after.id, after.partitions.len()));
            for (before, after) in before.partitions.iter().zip(&after.partitions) {
                prop_assert_eq!(after.replicas.len(), count.min(3) as usize);
                prop_assert!(after.replicas.iter().all(|id| id.0 < count) && after.leader_epoch > before.leader_epoch);
                prop_assert!(count != 3 || after.replicas == before.replicas);
            }
        }
    }
}

#[test]
fn a_restore_needs_a_dead_cluster_and_is_joined_only_by_its_own_nodes() {
    let (three, one) = (nodes(1..4), BrokerId(1));
    let mut head = Head { written_ms: 1000, interval_ms: 1000, ..Head::default() };
    assert!(head.obstacle(3999).is_some() && head.obstacle(4000).is_none());
    let first = head.begin_restore(&first_image(), three.clone(), 4000, 0).clone();
    assert!(head.plan_to_join(&three, one).is_some() && head.plan_to_join(&nodes(1..3), one).is_none());
    assert!(head.obstacle(i64::MAX).is_some());
    head.restore.iter_mut().for_each(|plan| (plan.has_started, plan.finished) = (true, [one].into()));
    assert!(head.plan_to_join(&three, one).is_none() && head.plan_to_join(&three, BrokerId(2)).is_some());
    let second = head.begin_restore(&first_image(), three, 9000, 0);
    assert!(second.epoch > first.epoch && second.metadata_index > first.metadata_index);
    assert_ne!(second.directory(one), first.directory(one));
}

#[test]
fn groups_keep_their_offsets_and_lose_their_members() {
    let (group, member) = (|| "g".into(), || "m".into());
    let kept = [
        Key::ConsumerGroupMetadata { group: group() },
        Key::OffsetCommit { group: group(), topic: "t".into(), partition: 0 },
    ];
    let dropped = [
        Key::ConsumerGroupMemberMetadata { group: group(), member: member() },
        Key::ConsumerGroupTargetAssignmentMember { group: group(), member: member() },
        Key::ConsumerGroupCurrentMemberAssignment { group: group(), member: member() },
    ];
    let build = |base, keys: &[&Key]| {
        let mut batch = BatchBuilder::default();
        for key in keys {
            batch.push(0, Some(&key.encode()), Some(b"value"));
        }
        batch.build(Offset(base), LeaderEpoch(0))
    };
    let chunk = [build(0, &[&dropped[0], &kept[0], &dropped[1], &kept[1]]), build(4, &[&dropped[2]])].concat();
    let chain = Chain { end: 5, ..Chain::default() };
    let mut rebuild = Rebuild::new(&Plan::default(), &first_image(), id(OFFSETS_TOPIC, 0), &chain);
    let files = [rebuild.add(&chunk).expect("valid"), rebuild.finish()].concat();
    let log: Vec<u8> =
        files.into_iter().filter(|(name, _)| name.ends_with(".log")).flat_map(|(_, bytes)| bytes).collect();
    let (mut keys, mut end) = (Vec::new(), Offset(0));
    for (header, range) in batch::batches(&log).map(|found| found.expect("valid")) {
        let records = batch::records(&header, &log[range]).map(|record| record.expect("valid"));
        keys.extend(records.filter_map(|record| Key::decode(record.key?).expect("valid")));
        end = header.next_offset();
    }
    assert_eq!((&keys[..], end), (&kept[..], Offset(5)));
}
