//! Tests of logs in use whose old records cannot be read, while other replicas have them.

use super::compaction::{of_one_key, ten_batches_a_segment};
use super::harness::*;
use super::replicas::{bytes_of, catch_up, crash_all, replica, two_nodes};
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::protocol::topic_name::{DAMAGED_SUFFIX, directory_aside};
use coreline_io::TaskGroup;
use coreline_io::sim::{DiskOp, SimNode};
use futures_util::FutureExt;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

fn two_batches_a_segment() -> LogConfig {
    LogConfig { segment_bytes: 10_000, ..small_config() }
}

async fn open_in(node: &SimNode, fatals: &Fatals, role: Role, epoch: i32) -> Store {
    let store = LogStore::open(node.runtime(), dying_options(0, fatals)).await.expect("the store opens");
    store.assign(replica(role, epoch, two_batches_a_segment()));
    store.assignments_complete();
    store
}

/// Returns a store with ten batches in this role, none of them in memory. `follower` has them, too.
async fn cold(node: &SimNode, fatals: &Fatals, role: Role, follower: Option<&Store>) -> Store {
    let store = open_in(node, fatals, role, 1).await;
    for number in 0..10 {
        store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("committed here");
    }
    if let Some(follower) = follower {
        catch_up(&store, follower, 1).await;
    }
    store.shutdown().await.expect("closes");
    restart(node);
    let store = open_in(node, fatals, role, 1).await;
    store.log(id(0)).load_local_offsets().await.expect("the end of the log can be read");
    store
}

async fn can_read(store: &Store, offset: i64) -> bool {
    store.log(id(0)).read_local(ReadRequest { isolation: Isolation::Replica, ..request(offset, 1_000) }).await.is_ok()
}

/// The byte of a batch's header that names its format. Readers notice another one.
const MAGIC: Range<u64> = 16..17;
/// A part of the first batch that only the checksum covers.
const VALUE: Range<u64> = 200..300;

fn first_segment() -> String {
    format!("{}/topic0-0/00000000000000000000.log", SimNode::DATA_DIR)
}

/// Damages the first segment.
fn damage(node: &SimNode, bytes: Range<u64>) {
    assert!(node.flip_bit(first_segment(), bytes));
}

/// Looks into a failed read, a minute later. `can_spare`: the other replicas can do without this one. Returns true if there
/// are others.
async fn look(node: &SimNode, store: &Store, can_spare: bool) -> bool {
    node.runtime().sleep(Duration::from_secs(60)).await;
    store.look_into_failed_read(|_| can_spare, |_, _| false).await
}

/// Finds partition 0 damaged, and does what the controller decides: another broker leads.
async fn leads_no_more(node: &SimNode, store: &Store) {
    if store.damaged().is_empty() {
        look(node, store, true).await;
    }
    assert_eq!(store.damaged(), [id(0)]);
    store.log(id(0)).give_up_damaged(true);
    store.assign(replica(Role::Follower, 2, two_batches_a_segment()));
    store.log(id(0)).committed_end().await.expect_err("the new leader must not take it for in sync");
}

/// Half of the runs lose power while the files are set aside. The next process finds the damage again, or an empty log.
#[test]
fn a_log_in_use_begins_anew_if_old_records_cannot_be_read() {
    for seed in 0..20 {
        let (world, one, two) = two_nodes(seed);
        let (fatals, rng) = (Fatals::default(), world.rng());
        let (mut store, other) = world.block_on(async {
            let other = open_in(&two, &fatals, Role::Follower, 1).await;
            let store = cold(&one, &fatals, Role::Leader, Some(&other)).await;
            damage(&one, if seed % 2 == 0 { MAGIC } else { VALUE });
            assert!(!can_read(&store, 0).await, "a follower must not get it");
            other.assign(replica(Role::Leader, 2, two_batches_a_segment()));
            leads_no_more(&one, &store).await;
            (store, other)
        });
        if rng.one_in(2) {
            let store_aside = Rc::clone(&store);
            drop(one.runtime().spawn(TaskGroup::Background, "set aside", async move {
                let _ = store_aside.set_damaged_aside(id(0), |_, _| false).await;
            }));
            world.run_for(Duration::from_micros(rng.below(3_000)));
            crash_all(&[&one]);
            store = world.block_on(open_in(&one, &fatals, Role::Follower, 2));
        }
        world.block_on(async {
            while !can_read(&store, 0).await {
                leads_no_more(&one, &store).await;
                store.set_damaged_aside(id(0), |_, _| false).await.expect("set aside");
                assert!(store.damaged().is_empty());
            }
            catch_up(&other, &store, 2).await;
            assert_eq!(bytes_of(&other, 0).await, bytes_of(&store, 0).await, "seed {seed}");
        });
        assert!(paths(&one).iter().any(|path| path.contains("-damaged/")), "seed {seed}");
        assert!(fatals.borrow().is_empty());
    }
}

#[test]
fn an_error_that_passes_costs_nothing() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Leader, None).await;
        node.disk_faults(|f| f.fail_next(DiskOp::Read, ".log"));
        assert!(!can_read(&store, 0).await);
        assert!(store.look_into_failed_read(|_| true, |_, _| false).await, "it is too early");
        assert!(!look(&node, &store, true).await);
        assert!(store.damaged().is_empty());
    });
}

/// The disk is good, and has sent wrong bytes once.
#[test]
fn what_looked_damaged_is_read_from_the_device_again() {
    let (world, node) = world(7);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Leader, None).await;
        let good = node.file_contents(first_segment());
        damage(&node, 200..201);
        assert!(!can_read(&store, 0).await);
        // Each call flips one bit of this byte, whichever.
        while node.file_contents(first_segment()) != good {
            damage(&node, 200..201);
        }
        assert!(can_read(&store, 0).await);
    });
}

#[test]
fn a_log_that_the_other_replicas_need_stays_in_use() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Leader, None).await;
        damage(&node, MAGIC);
        assert!(!can_read(&store, 0).await);
        assert!(look(&node, &store, false).await, "they may come back");
        assert!(store.damaged().is_empty());
        assert!(!look(&node, &store, true).await);
        assert_eq!(store.damaged(), [id(0)]);
        // The controller knows better.
        store.log(id(0)).give_up_damaged(true);
        store.log(id(0)).give_up_damaged(false);
        assert!(store.damaged().is_empty());
        assert!(can_read(&store, 4).await);
    });
}

/// Otherwise leaders could take turns although that helps nobody, or very often if both have damaged the same records.
#[test]
fn another_replica_should_lead_only_if_a_reader_is_stuck_for_long() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Leader, None).await;
        damage(&node, VALUE);
        store.storage.damage.read_has_failed(&store.common.partitions.get_active(id(0)).expect("assigned"), 0, false);
        let ten_minutes = Duration::from_secs(600);
        node.runtime().sleep(ten_minutes).await;
        assert_eq!(store.find_stuck_reader(|_| true).await, None, "no reader has asked");
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(10));
        for isolation in [Isolation::Replica, Isolation::ReadUncommitted] {
            let read = store.log(id(0)).read_local(ReadRequest { isolation, ..request(0, 1_000) }).await;
            read.expect_err("it is corrupt");
            assert_eq!(store.find_stuck_reader(|_| true).await, None, "it may get the records soon");
            node.runtime().sleep(ten_minutes).await;
            assert_eq!(store.find_stuck_reader(|_| false).await, None);
            assert_eq!(store.find_stuck_reader(|_| true).await, Some(id(0)));
        }
        assert!(store.damaged().is_empty(), "it stays in use");
        assert!(!look(&node, &store, true).await);
        assert_eq!(store.damaged(), [id(0)], "the others can spare it now");
    });
}

/// Otherwise it would be looked for every few seconds, for ever.
#[test]
fn a_partition_that_is_deleted_during_a_look_is_forgotten() {
    for has_stuck_reader in [true, false] {
        let (world, node) = world(9);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = cold(&node, &fatals, Role::Leader, None).await;
            damage(&node, MAGIC);
            assert!(!can_read(&store, 0).await);
            node.runtime().sleep(Duration::from_secs(600)).await;
            // A task of its own reads the segment to its end, but its result is taken only after the deletion.
            let runtime = node.runtime();
            let read = || runtime.sleep(Duration::from_secs(1));
            if has_stuck_reader {
                let mut look = pin!(store.find_stuck_reader(|_| true));
                assert_eq!(look.as_mut().now_or_never(), None);
                read().await;
                store.delete(id(0)).await.expect("deleted");
                assert_eq!(look.await, None);
            } else {
                let mut look = pin!(store.look_into_failed_read(|_| true, |_, _| false));
                assert_eq!(look.as_mut().now_or_never(), None);
                read().await;
                assert_eq!(look.as_mut().now_or_never(), None, "it looks for room");
                store.delete(id(0)).await.expect("deleted");
                look.await;
            }
            assert!(store.damaged().is_empty());
            assert!(!store.look_into_failed_read(|_| false, |_, _| false).await, "nothing is left to look into");
        });
    }
}

#[test]
fn a_log_without_other_replicas_serves_what_can_be_read() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Alone, None).await;
        damage(&node, MAGIC);
        assert!(!can_read(&store, 0).await);
        assert!(!look(&node, &store, true).await);
        assert!(store.damaged().is_empty());
        assert!(can_read(&store, 4).await);
    });
}

/// But not the batch in which the damage begins, although its header is good.
#[test]
fn consumers_get_the_good_records_before_a_damaged_header() {
    for (is_first_good, expected) in [(true, &[(0, 0)][..]), (false, &[])] {
        let (world, node) = world(6);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = cold(&node, &fatals, Role::Alone, None).await;
            let second = batch_of(&[0], 4_000).len() as u64;
            damage(&node, second + MAGIC.start..second + MAGIC.end);
            if !is_first_good {
                damage(&node, VALUE);
            }
            let both = store.log(id(0)).read_local(request(0, 9_000)).await;
            assert_eq!(both.map(|read| decode(&read)).unwrap_or_default(), expected);
            store.log(id(0)).read_local(request(1, 9_000)).await.expect_err("it is corrupt");
        });
    }
}

#[test]
fn a_disk_that_damages_the_next_copy_too_gets_no_other_one() {
    let (world, node) = world(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Leader, None).await;
        damage(&node, MAGIC);
        assert!(!can_read(&store, 0).await);
        leads_no_more(&node, &store).await;
        store.set_damaged_aside(id(0), |_, _| false).await.expect("set aside");
        store.storage.damage.read_has_failed(&store.common.partitions.get_active(id(0)).expect("assigned"), 0, false);
        assert!(!store.look_into_failed_read(|_| true, |_, _| false).await, "nobody looks into it");
    });
}

/// Truncates the log of [`cold`] to its first batch, as after an unclean election. Returns false if that fails.
async fn set_aside(store: &Store) -> bool {
    store.assign(replica(Role::Follower, 2, two_batches_a_segment()));
    let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(1) };
    store.log(id(0)).set_aside_and_truncate(LeaderEpoch(2), diverged, Offset(1)).await.is_ok()
}

/// Returns the offsets of the batches that are set aside.
fn offsets_aside(node: &SimNode) -> BTreeSet<i64> {
    let is_copy =
        |path: &Path| path.to_string_lossy().contains("-truncated/") && path.extension() == Some("log".as_ref());
    let copies =
        node.files().into_iter().filter(|(path, _)| is_copy(path)).filter_map(|(path, _)| node.file_contents(path));
    let offsets =
        |file: Vec<u8>| Vec::from_iter(batch::batches(&file).map(|found| found.expect("whole").0.base_offset.0));
    copies.flat_map(offsets).collect()
}

#[test]
fn a_follower_that_cannot_set_its_records_aside_is_replaced_a_second_time() {
    let (world, node) = world(6);
    world.block_on(async {
        let store = cold(&node, &Fatals::default(), Role::Leader, None).await;
        store.storage.damage.was_replaced(id(0));
        let second = batch_of(&[0], 4_000).len() as u64;
        damage(&node, second + MAGIC.start..second + MAGIC.end);
        for _ in 0..3 {
            assert!(!set_aside(&store).await);
            node.runtime().sleep(Duration::from_secs(60)).await;
        }
        assert_eq!(store.damaged(), [id(0)]);
    });
}

#[test]
fn records_that_cannot_be_set_aside_are_not_truncated() {
    for is_corrupt in [false, true] {
        let (world, node) = world(6);
        world.block_on(async {
            let store = cold(&node, &Fatals::default(), Role::Leader, None).await;
            let second = batch_of(&[0], 4_000).len() as u64;
            match is_corrupt {
                true => damage(&node, second + MAGIC.start..second + MAGIC.end),
                false => node.disk_faults(|faults| faults.fail_every(DiskOp::Read, &first_segment())),
            }
            assert!(!set_aside(&store).await && store.damaged().is_empty(), "corrupt: {is_corrupt}");
            assert_eq!(store.log(id(0)).appended_end(), Some(10));
            node.disk_faults(|faults| faults.clear());
            node.runtime().sleep(Duration::from_secs(60)).await;
            assert_eq!(set_aside(&store).await, !is_corrupt);
            if is_corrupt {
                // The repair keeps all its files.
                assert_eq!(store.damaged(), [id(0)]);
            } else {
                assert!(store.damaged().is_empty());
                assert_eq!(offsets_aside(&node), (1..10).collect());
            }
        });
    }
}

/// The first attempt removes only the last segments, as if the process had died then. Its copy is one file, read from memory.
#[test]
fn a_truncation_that_is_repeated_keeps_the_first_copy() {
    let (world, node) = world(7);
    world.block_on(async {
        let store = open_in(&node, &Fatals::default(), Role::Leader, 1).await;
        for number in 0..10 {
            store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("committed here");
        }
        store.assign(replica(Role::Follower, 2, two_batches_a_segment()));
        let halfway = Diverged { epoch: LeaderEpoch(1), end: Offset(2) };
        store.log(id(0)).set_aside_and_truncate(LeaderEpoch(2), halfway, Offset(1)).await.expect("truncated");
        assert!(set_aside(&store).await);
    });
    assert_eq!(offsets_aside(&node), (1..10).collect());
}

/// The broker does not find a topic under its shortened name, and would take it for a deleted one.
#[test]
fn corrupt_files_of_a_topic_with_a_long_name_do_not_make_room() {
    for (length, makes_room) in [(10, true), (249, false)] {
        let (world, node) = world(8);
        world.block_on(async {
            let store = cold(&node, &Fatals::default(), Role::Leader, None).await;
            for index in 0..16 {
                let name = directory_aside(&"t".repeat(length), index, 0, DAMAGED_SUFFIX);
                node.put_file(Path::new(SimNode::DATA_DIR).join(name).join("0.log"), b"records");
            }
            damage(&node, MAGIC);
            assert!(!can_read(&store, 0).await);
            node.runtime().sleep(Duration::from_secs(60)).await;
            store.look_into_failed_read(|_| true, |_, _| true).await;
            assert_eq!(!store.damaged().is_empty(), makes_room);
        });
    }
}

#[test]
fn a_compaction_finds_damage() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let partition = replica(Role::Leader, 1, ten_batches_a_segment());
        let store = open_cleaning(&node, &fatals, [partition]).await;
        for later_ms in 0..40 {
            store.append(id(0), of_one_key(later_ms), LOCAL).await.expect("committed here");
        }
        flush(&store, id(0)).await;
        damage(&node, VALUE);
        // Until then, nothing is compacted.
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(40));
        store.log(id(0)).compact_now().await.expect("begins");
        until(&node, || store.stats().uncleanable_partitions == 1).await;
        look(&node, &store, true).await;
        assert_eq!(store.damaged(), [id(0)]);
    });
}

#[test]
fn a_rebuild_of_an_index_finds_damage() {
    let (world, node) = world(6);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals, Role::Leader, None).await;
        let value = 200..300;
        damage(&node, value);
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        let generation = partition.with(|log| log.segments.generation()).expect("loaded");
        store.storage.indexes.suspect_index(&partition, 0, generation, "a test");
        until_rebuilt(&node, &store).await;
        look(&node, &store, true).await;
        assert_eq!(store.damaged(), [id(0)]);
    });
}

/// Returns a restarted store whose first segment has lost its last batches, as an older copy of the file would have.
async fn with_short_segment(node: &SimNode, fatals: &Fatals, role: Role, batches_left: usize) -> Store {
    let open = async || {
        let store = LogStore::open(node.runtime(), dying_options(0, fatals)).await.expect("the store opens");
        store.assign(replica(
            role,
            1,
            LogConfig { segment_bytes: 26_000, index_interval_bytes: 512, ..small_config() },
        ));
        store.assignments_complete();
        store
    };
    let store = open().await;
    for number in 0..12 {
        store.append(id(0), batch_of(&[number], 5_000), LOCAL).await.expect("durable");
    }
    store.shutdown().await.expect("closes");
    let segment = node.file_contents(first_segment()).expect("the first segment");
    node.put_file(first_segment(), &segment[..segment.len() / 5 * batches_left]);
    restart(node);
    open().await
}

#[test]
fn a_sealed_segment_without_its_last_batches_is_not_served_as_a_gap() {
    for batches_left in [1, 3, 4] {
        let ((world, node), fatals) = (world_with(1, coreline_io::sim::CrashKind::Kill), Fatals::default());
        world.block_on(async {
            let store = with_short_segment(&node, &fatals, Role::Alone, batches_left).await;
            let index_path = first_segment().replace(".log", ".index");
            let index = node.file_contents(&index_path);
            // The time index does not match the segment either, so this has the indexes rebuilt.
            let _ = store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(NOW + 4), None, Offset(0)).await;
            for _ in 0..2 {
                for offset in 0..12 {
                    let is_lost = (batches_left as i64..5).contains(&offset);
                    assert_eq!(can_read(&store, offset).await, !is_lost, "offset {offset} of {batches_left} batches");
                }
                node.runtime().sleep(Duration::from_secs(30)).await;
            }
            let error = store.log(id(0)).read_local(request(4, 1_000)).await.expect_err("it is lost");
            assert!(error.message.contains(&format!("offsets {batches_left} to 4 are missing")), "{}", error.message);
            assert_eq!(node.file_contents(&index_path), index, "the proof is kept");
            assert!(node.remove_path(&index_path));
            assert!(!can_read(&store, 4).await, "the index is not the only proof");
            node.put_file(Path::new(&index_path).with_file_name("gaps-accepted"), b"");
            assert!(can_read(&store, 4).await, "the advice of the message works");
        });
    }
}

#[test]
fn a_replica_with_a_short_sealed_segment_is_replaced() {
    let ((world, node), fatals) = (world_with(1, coreline_io::sim::CrashKind::Kill), Fatals::default());
    world.block_on(async {
        let store = with_short_segment(&node, &fatals, Role::Leader, 2).await;
        assert!(can_read(&store, 0).await && !can_read(&store, 2).await);
        look(&node, &store, true).await;
        assert_eq!(store.damaged(), [id(0)]);
    });
}
