//! The formats, the plan, and the files of a partition.

use super::model::{first_image, id};
use crate::format::{INDEX, seal, unseal};
use crate::{Chain, Chunk, Head, Latest, Limits, Name, Nodes, Plan, Rebuild, fuzz, fuzz_seeds};
use coreline_cluster::controller::MetadataRecord;
use coreline_cluster::controller::voters::{Voter, parse_directory_id};
use coreline_coordinators::groups::records::{Key, OffsetCommitValue};
use coreline_coordinators::groups::share::records::ShareKey;
use coreline_coordinators::share_state::progress::Stored;
use coreline_coordinators::share_state::snapshot::{Snapshot, Unfinished};
use coreline_formats::ids::{BrokerId, LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::{self, BatchBuilder, TRANSACTIONAL};
use coreline_formats::protocol::topic_name::OFFSETS_TOPIC;
use proptest::prelude::*;
use uuid::Uuid;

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
        head.additions.partial = (random % 2 == 0).then(Latest::default);
        let mut bytes = head.encode().to_vec();
        prop_assert_eq!(Head::decode(&bytes), Ok(head));
        let at = at % bytes.len();
        bytes[at] ^= flip;
        prop_assert!(Head::decode(&bytes).is_err());
    }

    #[test]
    fn chunks_are_read_again_and_only_those_in_packs_have_a_position(fields: Vec<(u32, u64, i64, u64, u64)>) {
        let chunk = |(attempt, random, base, bytes, position): (u32, _, _, _, _)| {
            let name = Name { attempt: attempt.into(), random };
            Chunk { name, base, end: base, bytes, checksum: attempt, position: if name.is_pack() { position } else { 0 } }
        };
        let chunks = Vec::from_iter(fields.into_iter().map(chunk));
        prop_assert_eq!(unseal(INDEX, &seal(INDEX, &chunks)), Ok(chunks.clone()));
        for chunk in chunks.iter().filter(|chunk| !chunk.name.is_pack()) {
            let released = (chunk.name, chunk.base, chunk.end, chunk.bytes, chunk.checksum);
            prop_assert_eq!(seal(INDEX, chunk), seal(INDEX, &released));
        }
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
    assert_eq!((keys, end), (Vec::from(kept), Offset(5)));
}

#[test]
fn a_voter_keeps_the_id_of_its_directory_and_gets_a_new_number() {
    let (mut old, mut head, directory) = (first_image(), Head::default(), Uuid::from_u128(77));
    let voter = Voter { id: 5, node: BrokerId(1), directory, host: "old".into(), port: 1 };
    old.apply(&MetadataRecord::VotersChanged { voters: vec![voter] });
    let plan = head.begin_restore(&old, nodes(1..3), 0, 9).clone();
    let new = plan.image(&old).expect("brokers");
    for (node, expected) in [(BrokerId(1), directory), (BrokerId(2), plan.directory(BrokerId(2)))] {
        let (_, properties) = plan.node_files(&new, node);
        let voter = &new.voters[&properties.voter_id.expect("a voter")];
        assert_eq!((voter.node, voter.directory), (node, expected));
        assert_eq!(properties.directory_id.as_deref().and_then(parse_directory_id), Some(expected));
        assert!(voter.id != 5 && plan.has_written(node, &properties));
        assert!(!head.begin_restore(&old, nodes(1..3), 0, 9).has_written(node, &properties));
    }
}

#[test]
fn a_node_that_is_late_for_a_restore_does_not_begin_another_while_the_cluster_runs() {
    let mut head = Head { written_ms: 1000, interval_ms: 1000, ..Head::default() };
    let mut image = head.begin_restore(&first_image(), nodes(0..3), 0, 0).image(&first_image()).expect("brokers");
    let id = BrokerId(0);
    image.apply(&MetadataRecord::BrokerRegistered {
        id,
        host: "h".into(),
        port: 1,
        rack: None,
        epoch: 0,
        member: None,
    });
    assert!(!head.awaits(&image, BrokerId(2), 2000), "it can still join the plan");
    head.restore = None;
    let awaited = |now_ms| Vec::from_iter((0..4).filter(|node| head.awaits(&image, BrokerId(*node), now_ms)));
    assert_eq!((awaited(2000), awaited(4000)), (vec![1, 2], vec![]));
}

#[test]
fn no_restored_offset_is_ahead_of_its_records_or_about_to_expire() {
    let mut plan = Plan::default();
    plan.time_ms = 77;
    let commit_as = |topic: &str, topic_id, offset, commit_timestamp_ms| {
        let metadata = "".into();
        let value = OffsetCommitValue {
            offset,
            leader_epoch: -1,
            metadata,
            commit_timestamp_ms,
            expire_timestamp_ms: -1,
            topic_id,
            is_copy: false,
        };
        (Key::OffsetCommit { group: "g".into(), topic: topic.into(), partition: 0 }.encode(), value.encode().to_vec())
    };
    let share = |end, ranges: &[(i64, i64)]| {
        let range = |(first, last): &(i64, i64)| Unfinished { first: *first, last: *last, deliveries: 1, dead: None };
        let snapshot = Snapshot { unfinished: ranges.iter().map(range).collect(), ..Snapshot::at(end) };
        let value = [&[0; 22][..], &snapshot.encode()].concat();
        assert!(Stored::decode(&value).is_ok());
        (Key::Share { group: "s".into(), key: ShareKey::Progress(id("plain", 0)) }.encode(), value)
    };
    let records = |offset, shared, time_ms| {
        let commit = |topic, offset| commit_as(topic, id(topic, 0).topic, offset, time_ms);
        // A topic has another name if it went into the trash after the backup.
        let (renamed, without_id) = (
            commit_as("former", id("plain", 0).topic, offset, time_ms),
            commit_as("plain", Default::default(), offset, time_ms),
        );
        [commit("plain", offset), renamed, without_id, commit("plain", 90), commit("table", 130), shared]
    };
    let (before, after) =
        (records(130, share(130, &[(95, 105), (120, 121)]), 0), records(100, share(100, &[(95, 99)]), 77));
    let transactional =
        || BatchBuilder::default().attributes(TRANSACTIONAL).producer(ProducerId(3), ProducerEpoch(1), 0);
    for builder in [BatchBuilder::default, transactional] {
        let [before, after] = [&before, &after].map(|records| {
            let mut batch: BatchBuilder = builder();
            for (key, value) in records {
                batch.push(0, Some(key), Some(value));
            }
            batch.build(Offset(0), LeaderEpoch(0))
        });
        let (image, chain) = (first_image(), Chain { end: 6, ..Chain::default() });
        let rebuild = Rebuild::new(&plan, &image, id(OFFSETS_TOPIC, 0), &chain);
        let files = rebuild.with_limits(Limits::new(&image, [(id("plain", 0), 100)])).add(&before).expect("valid");
        assert_eq!(files[0].1, after);
        // A complete backup needs no limits.
        let files = Rebuild::new(&plan, &image, id(OFFSETS_TOPIC, 0), &chain).add(&before).expect("valid");
        let first = batch::records(&batch::parse_header(&files[0].1).expect("valid"), &files[0].1).next();
        assert_eq!(
            first.and_then(|record| record.ok()?.value),
            Some(&commit_as("plain", id("plain", 0).topic, 130, 77).1[..])
        );
    }
}

#[test]
fn a_restored_topic_keeps_its_limit_on_cores() {
    use coreline_cluster::controller::topic_cores::MAX_CORES;
    use coreline_cluster::controller::{ConfigResource, MetadataRecord};
    let mut old = first_image();
    let topic = old.topics().next().expect("a topic").clone();
    let first = coreline_formats::ids::PartitionIndex(topic.partitions.len() as i32);
    let partitions = vec![topic.partitions[0].clone(); 30];
    old.apply(&MetadataRecord::PartitionsCreated { topic: topic.id, first, partitions });
    let (resource, value) = (ConfigResource::Topic(topic.id), Some("2".to_owned()));
    old.apply(&MetadataRecord::ConfigChanged { resource, name: MAX_CORES.to_owned(), value });
    let new = Head::default().begin_restore(&old, nodes(0..3), 0, 0).image(&old).expect("brokers");
    let restored = &new.topic_by_id(topic.id).expect("restored").partitions;
    assert_eq!(std::collections::BTreeSet::from_iter(restored.iter().map(|partition| partition.shard)).len(), 2);
}

#[test]
fn the_retention_time_of_an_old_client_begins_anew() {
    let mut plan = Plan::default();
    plan.time_ms = 77;
    let key = Key::OffsetCommit { group: "g".into(), topic: "plain".into(), partition: 0 }.encode();
    let stored = |commit_timestamp_ms, expire_timestamp_ms| {
        let value = OffsetCommitValue { commit_timestamp_ms, expire_timestamp_ms, ..Default::default() }.encode();
        BatchBuilder::default().push(0, Some(&key[..]), Some(&value[..])).build(Offset(0), LeaderEpoch(0))
    };
    for (before, after) in [(30, 97), (i64::MAX, i64::MAX), (-1, -1)] {
        let chain = Chain { end: 1, ..Chain::default() };
        let mut rebuild = Rebuild::new(&plan, &first_image(), id(OFFSETS_TOPIC, 0), &chain);
        assert_eq!(rebuild.add(&stored(10, before)).expect("valid")[0].1, stored(77, after));
    }
}
