//! Tests of segment lists, which are kept outside the partitions' directories. The store refuses a partition that has
//! lost a segment, but not one whose segments were removed on purpose.

use super::{WRAPS, segment, wrap_journal};
use crate::tests::compaction::{of_one_key, ten_batches_a_segment};
use crate::tests::harness::*;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch;
use coreline_formats::log::partition_state::segment_list::{self, SegmentList};
use coreline_io::sim::{DiskOp, SimNode, SimWorld};
use std::path::PathBuf;
use std::time::Duration;

const RECORDS: u64 = 60;
const LISTS: &str = "segment-lists";

/// Fills partitions 0 and 1 with some segments each.
async fn fill(store: &Store) {
    for n in 0..RECORDS {
        for partition in 0..2 {
            store.append(id(partition), batch_of(&[n], 4_000), LOCAL).await.expect("acked");
        }
    }
}

/// Returns a node with two filled partitions, restarted after a clean shutdown.
fn filled(seed: u64) -> (SimWorld, SimNode) {
    let (world, node) = world(seed);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        fill(&store).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    (world, node)
}

/// Returns the files of partition 0 whose names end with `ending`, each with its contents.
fn files(node: &SimNode, ending: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let names = node.files().into_iter().map(|(path, _)| path);
    let mut names: Vec<_> = names.filter(|p| p.to_string_lossy().contains("topic0-0/")).collect();
    names.retain(|path| path.to_string_lossy().ends_with(ending));
    names.sort();
    names.into_iter().map(|path| (path.clone(), node.file_contents(&path).expect("a file"))).collect()
}

/// As [`filled`], with three more records of partition 0 that only the journal has.
fn filled_beyond_segments(seed: u64) -> (SimWorld, SimNode) {
    let (world, node) = filled(seed);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        for n in RECORDS..RECORDS + 3 {
            store.append(id(0), batch_of(&[n], 100), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    (world, node)
}

/// Writes the file of a core, with this list of partition 0.
fn put_list(node: &SimNode, core: i32, list: &SegmentList) {
    let path = PathBuf::from(SimNode::DATA_DIR).join(LISTS).join(format!("shard-{core:04}"));
    node.put_file(path, &segment_list::encode([(id(0), list)].into_iter()));
}

/// Returns a list with more than partition 0 has in these tests.
fn list_of_earlier_replica() -> SegmentList {
    SegmentList { end: 1_000, bases: vec![0, 500], ..SegmentList::default() }
}

fn refused(world: &SimWorld, node: &SimNode, what: &str) -> String {
    let message = world.block_on(async {
        let store = open(node, &Fatals::default(), 2, 0).await;
        let error = store.log(id(0)).load_local_offsets().await.expect_err(what);
        assert_eq!(error.code, ErrorCode::KafkaStorageError, "{what}");
        let append = store.append(id(0), batch_of(&[99], 10), LOCAL).await.expect_err(what);
        assert_eq!(append.code, ErrorCode::KafkaStorageError, "{what}");
        assert_eq!(read_all(&store, id(1), 0, 50_000).await.len() as u64, RECORDS, "{what}: the other one is served");
        store.shutdown().await.expect("closes");
        error.message
    });
    restart(node);
    message
}

fn served(world: &SimWorld, node: &SimNode, from: i64, end: i64) {
    world.block_on(async {
        let store = open(node, &Fatals::default(), 2, 0).await;
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!((ends.log_start, ends.log_end), (Offset(from), Offset(end)));
        assert_eq!(read_all(&store, id(0), from, 50_000).await.len() as i64, end - from);
    });
    restart(node);
}

/// Between the shutdown that wrote the list and the loss, the store may run several times without loading the
/// partition. `idle_lives` has one item for each of these runs: true if it ended with a clean shutdown.
#[test]
fn a_lost_segment_refuses_its_partition_until_it_is_back() {
    for idle_lives in [&[][..], &[true], &[true, false]] {
        let (world, node) = filled(60);
        for closed in idle_lives {
            world.block_on(async {
                let store = open(&node, &Fatals::default(), 2, 0).await;
                if *closed {
                    store.shutdown().await.expect("closes");
                }
            });
            restart(&node);
        }
        let segments = files(&node, ".log");
        assert!(segments.len() > 2, "{} segments", segments.len());
        let all = files(&node, "");
        let lost = segments.iter().map(std::slice::from_ref).chain([&all[..]]);
        for lost in lost {
            let name = lost[0].0.display().to_string();
            match lost.len() {
                1 => assert!(node.remove_path(&lost[0].0)),
                _ => assert!(node.remove_path(PathBuf::from(SimNode::DATA_DIR).join("topic0-0"))),
            }
            // Every start must refuse the partition, not only the first.
            for _ in 0..2 {
                assert!(refused(&world, &node, &name).contains(LISTS), "says what to do");
            }
            lost.iter().for_each(|(path, bytes)| node.put_file(path, bytes));
        }
        served(&world, &node, 0, RECORDS as i64);
    }
}

/// A replica that leaves this node, and comes back, is copied from its leader. It dies before it has as much as before.
#[test]
fn a_replica_that_came_back_may_have_fewer_segments() {
    let (world, node) = filled(69);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.delete(id(0)).await.expect("deleted");
        // As for each new replica.
        store.storage.lists.write().await;
        store.assign(spec(0, 0, small_config()));
        for n in 0..5 {
            store.append(id(0), batch_of(&[n], 30_000), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    served(&world, &node, 0, 5);
}

/// After a crash, the first partitions are loaded while the start is still assigning others. To see it fail, let
/// `SegmentLists::read_locked` take over only the lists of assigned partitions.
#[test]
fn partitions_that_are_assigned_after_the_first_load_are_checked_too() {
    let (world, node) = filled(74);
    assert!(node.remove_path(&files(&node, ".log")[1].0));
    for _ in 0..2 {
        world.block_on(async {
            let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
            store.assign(spec(1, 0, small_config()));
            store.log(id(1)).load_local_offsets().await.expect("loads");
            store.assign(spec(0, 0, small_config()));
            store.assignments_complete();
            // The next start must find the list, too.
            store.storage.lists.write().await;
            store.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
        });
        restart(&node);
    }
}

#[test]
fn a_last_segment_that_was_cut_refuses_its_partition() {
    let (world, node) = filled(61);
    let (path, bytes) = files(&node, ".log").pop().expect("a segment");
    for (other, _) in files(&node, "index").iter().chain(&files(&node, ".snapshot")) {
        assert!(node.remove_path(other));
    }
    node.put_file(&path, &bytes[..4096]);
    assert!(refused(&world, &node, "cut").contains("expected at least 60"));
}

/// The partition has a state, from which a load would find all records there.
#[test]
fn a_directory_that_is_missing_after_a_crash_refuses_its_partition() {
    let (world, node) = world(78);
    with_store(&world, &node, async |store| {
        store.append(id(0), batch_of(&[0], 100), LOCAL).await.expect("acked");
        flush(&store, id(0)).await;
        // The journal uses all of its files again.
        for number in 0..100 {
            store.append(id(1), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    assert!(node.remove_path(segment(0).parent().expect("a directory")));
    with_store(&world, &node, async |store| {
        let error = store.log(id(0)).load_local_offsets().await.expect_err("its record is gone");
        assert_eq!(error.code, ErrorCode::KafkaStorageError, "{error}");
        assert_eq!(read_all(&store, id(1), 0, 50_000).await.len(), 100);
    });
}

/// The partition has a state and no list yet, and the journal has at most its last 2 records.
#[test]
fn segments_that_are_lost_after_a_crash_refuse_their_partition_and_end_no_process() {
    type Harm = fn(&SimNode, &[(PathBuf, Vec<u8>)]);
    let harms: [(&str, Harm); 4] = [
        ("the newest", |node, segments| assert!(node.remove_path(&segments[1].0))),
        ("its end", |node, segments| node.put_file(&segments[1].0, &segments[1].1[..4096])),
        ("all", |node, segments| segments.iter().for_each(|(path, _)| assert!(node.remove_path(path)))),
        ("the directory", |node, _| assert!(node.remove_path(segment(0).parent().expect("a directory")))),
    ];
    for ((what, harm), end) in harms.into_iter().flat_map(|harm| [(harm, 40), (harm, 42)]) {
        let (world, node) = world(77);
        with_store(&world, &node, async |store| {
            for number in 0..40 {
                store.append(id(0), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
            }
            flush(&store, id(0)).await;
            assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS);
            for number in 40..end {
                store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
            }
            assert!(store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        });
        restart(&node);
        let (all, segments) = (files(&node, ""), files(&node, ".log"));
        assert_eq!(segments.len(), 2);
        harm(&node, &segments);
        for _ in 0..2 {
            with_store(&world, &node, async |store| {
                let refused = store.append(id(0), batch_of(&[99], 100), LOCAL).await.expect_err(what);
                assert_eq!(refused.code, ErrorCode::KafkaStorageError, "{what}, {end}: {refused}");
                assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS, "{what}, {end}");
            });
            assert_eq!(node.exited(), None, "{what}, {end}");
            restart(&node);
        }
        all.iter().for_each(|(path, bytes)| node.put_file(path, bytes));
        served(&world, &node, 0, end as i64);
    }
}

/// The last records of the refused partition are in the journal, which all partitions share and which is freed in
/// order. They must not block appends to other partitions.
#[test]
fn the_journal_goes_on_without_a_refused_partition() {
    let (world, node) = filled_beyond_segments(67);
    let (path, bytes) = files(&node, ".log").remove(1);
    node.remove_path(&path);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
        assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS, "appends that are taken");
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    node.put_file(&path, &bytes);
    served(&world, &node, 0, RECORDS as i64 + 3);
    // A clean shutdown brings these records into segments and removes the file that kept them.
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert!(!node.files().iter().any(|(path, _)| path.to_string_lossy().contains("refused/")));
    served(&world, &node, 0, RECORDS as i64 + 3);
}

/// The same holds while the files of the partition cannot be read.
#[test]
fn the_journal_goes_on_without_an_unreadable_partition() {
    let (world, node) = filled_beyond_segments(70);
    remove_states(&node);
    node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0"));
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).load_local_offsets().await.expect_err("EIO");
        assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS, "appends that are taken");
    });
    node.disk_faults(|f| f.clear());
    restart(&node);
    served(&world, &node, 0, RECORDS as i64 + 3);
}

#[test]
fn a_partition_is_served_again_after_read_errors_that_also_hit_its_part_of_the_journal() {
    let (world, node) = filled_beyond_segments(70);
    remove_states(&node);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        node.disk_faults(|f| f.fail_every(DiskOp::Read, ""));
        for _ in 0..2 {
            store.log(id(0)).load_local_offsets().await.expect_err("EIO");
            node.runtime().sleep(Duration::from_secs(10)).await;
        }
        node.disk_faults(|f| f.clear());
        assert_eq!(
            store.log(id(0)).load_local_offsets().await.map(|ends| ends.log_end),
            Ok(Offset(RECORDS as i64 + 3))
        );
    });
}

/// The file with the journal's part of a refused partition is damaged, too. The journal may still have some of it, and
/// must not replace it, or nothing: then the last records are nowhere else.
#[test]
fn a_damaged_file_of_a_refused_partition_is_kept() {
    for is_wrapped in [false, true] {
        let (world, node) = filled_beyond_segments(71);
        let (segment, bytes) = files(&node, ".log").remove(1);
        node.remove_path(&segment);
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 2, 0).await;
            store.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
            if is_wrapped {
                assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS);
            }
        });
        restart(&node);
        node.put_file(&segment, &bytes);
        let mut paths = node.files().into_iter().map(|(path, _)| path);
        let path = paths.find(|path| path.to_string_lossy().contains("refused/")).expect("the journal's part");
        let whole = node.file_contents(&path).expect("a file");
        let mut damaged = whole.clone();
        damaged[100] ^= 1;
        node.put_file(&path, &damaged);
        let load = || {
            let end = world.block_on(async {
                let store = open(&node, &Fatals::default(), 2, 0).await;
                store.log(id(0)).load_local_offsets().await.map(|ends| ends.log_end)
            });
            restart(&node);
            end
        };
        let kept = PathBuf::from(format!("{}.damaged", path.display()));
        for _ in 0..2 {
            load().expect_err("records may be lost");
            assert_eq!(node.file_contents(&kept), Some(damaged.clone()), "wrapped: {is_wrapped}");
        }
        node.remove_path(&kept);
        if is_wrapped {
            node.put_file(&path, &whole);
        }
        assert_eq!(load(), Ok(Offset(RECORDS as i64 + 3)), "wrapped: {is_wrapped}");
    }
}

/// Directories of earlier versions have no list. Users can also remove the lists, to accept a loss that cannot be
/// repaired.
#[test]
fn without_a_list_a_partition_is_taken_as_it_is() {
    let (world, node) = filled(62);
    node.remove_path(PathBuf::from(SimNode::DATA_DIR).join(LISTS));
    let segments = files(&node, ".log");
    node.remove_path(&segments[0].0);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        assert_eq!(store.log(id(0)).load_local_offsets().await.expect("loads").log_end, Offset(RECORDS as i64));
        store.shutdown().await.expect("closes");
    });
}

/// A deletion of records or a truncation removes segments after the list was written, and the process dies.
#[test]
fn what_was_taken_away_on_purpose_is_not_missed() {
    let (world, node) = filled(63);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).delete_local_records(Offset(40)).await.expect("deleted");
    });
    restart(&node);
    assert!(!files(&node, ".log").iter().any(|(path, _)| path.ends_with("00000000000000000000.log")));
    served(&world, &node, 40, 60);

    let (world, node) = filled(64);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).truncate(Offset(10)).await.expect("cut");
    });
    restart(&node);
    served(&world, &node, 0, 10);
}

#[test]
fn segments_that_a_compaction_joined_are_not_missed() {
    let (world, node) = world(65);
    let open = async || {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.assign(spec(0, 0, ten_batches_a_segment()));
        store
    };
    world.block_on(async {
        let store = open().await;
        for later in 0..40 {
            store.append(id(0), of_one_key(later), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    let has_second = || files(&node, ".log").iter().any(|(path, _)| path.ends_with("00000000000000000010.log"));
    assert!(has_second());
    world.block_on(async {
        let store = open().await;
        // The first compaction leaves little of each segment, the second one joins the rest.
        for later in 40.. {
            store.append(id(0), of_one_key(later), LOCAL).await.expect("acked");
            world.handle().sleep(Duration::from_secs(4)).await;
            if store.stats().compactions > 1 && !has_second() {
                break;
            }
        }
    });
    restart(&node);
    world.block_on(async {
        let store = open().await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    // The first segment keeps its name through all compactions, so its loss is noticed.
    node.remove_path(&files(&node, ".log")[0].0);
    world.block_on(async { open().await.log(id(0)).load_local_offsets().await.expect_err("a segment is lost") });
}

/// No list has the segments, as after a crash soon after they were written.
#[test]
fn a_compacted_log_tells_its_own_holes_from_a_lost_segment() {
    let (world, node) = world(65);
    let open = async || {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.assign(spec(0, 0, ten_batches_a_segment()));
        store
    };
    let load = || {
        node.remove_path(PathBuf::from(SimNode::DATA_DIR).join(LISTS));
        let loaded = world.block_on(async { open().await.log(id(0)).load_local_offsets().await });
        restart(&node);
        loaded.map(drop).map_err(|error| error.message)
    };
    world.block_on(async {
        let store = open().await;
        for later in 0..80 {
            store.append(id(0), of_one_key(later), LOCAL).await.expect("acked");
            if later == 40 {
                until(&node, || store.stats().compactions > 0).await;
                store.pause_compaction(Some(id(0)));
            }
        }
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    let segments = files(&node, ".log");
    let (lost, bytes) = &segments[segments.len() - 2];
    node.remove_path(lost);
    assert!(load().is_err_and(|why| why.contains("there are no segments with the offsets")));
    node.put_file(lost, bytes);
    let (gaps, mut text) = files(&node, "gaps-accepted").remove(0);
    text[3] ^= 1;
    node.put_file(&gaps, &text);
    assert!(load().is_err_and(|why| why.contains("gaps-accepted is corrupt")));
    text[3] ^= 1;
    node.put_file(&gaps, &text);
    assert_eq!(load(), Ok(()));
    // An earlier release has compacted the log.
    node.remove_path(&gaps);
    assert_eq!(load(), Ok(()));
    assert!(node.file_contents(&gaps).is_some(), "its holes are recorded");
}

#[test]
fn a_truncated_file_of_a_refused_partition_is_not_taken_for_whole() {
    let (world, node) = filled_beyond_segments(71);
    let (segment, bytes) = files(&node, ".log").remove(1);
    node.remove_path(&segment);
    refused(&world, &node, "a segment is lost");
    node.put_file(&segment, &bytes);
    let mut paths = node.files().into_iter().map(|(path, _)| path);
    node.put_file(paths.find(|path| path.to_string_lossy().contains("refused/")).expect("the journal's part"), b"");
    assert!(refused(&world, &node, "the newest records are gone").contains("it held the newest records"));
}

#[test]
fn the_records_of_an_earlier_replica_outlast_a_full_disk() {
    let (world, node) = filled_beyond_segments(71);
    let (segment, bytes) = files(&node, ".log").remove(1);
    node.remove_path(&segment);
    refused(&world, &node, "a segment is lost");
    node.put_file(&segment, &bytes);
    let kept =
        || node.files().into_iter().map(|(path, _)| path.display().to_string()).find(|it| it.contains("refused/"));
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        node.disk_faults(|faults| faults.no_room(DiskOp::Meta, "refused"));
        store.begins_anew(id(0)).await;
        store.assign(spec(0, 1, small_config()));
        store.log(id(0)).load_local_offsets().await.expect_err("it would begin with those records");
        assert!(kept().is_some_and(|name| name.ends_with("-0")));
        node.disk_faults(|faults| faults.clear());
        assert_eq!(store.log(id(0)).load_local_offsets().await.expect("loads").log_end, Offset(RECORDS as i64));
        assert!(kept().is_some_and(|name| name.ends_with("-stray")));
    });
}

#[test]
fn a_directory_that_is_kept_gets_its_newest_records_once_there_is_space() {
    let (world, node) = filled(71);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        node.disk_faults(|faults| faults.no_room(DiskOp::Write, ".log"));
        store.append(id(0), batch_of(&[RECORDS], 100), LOCAL).await.expect("acked");
        store.keep_directory(id(0));
        store.delete(id(0)).await.expect("it does not wait");
        assert!(store.late_deletions().contains(id(0)), "nobody may load or remove the directory");
        node.disk_faults(|faults| faults.clear());
        until(&node, || !store.late_deletions().contains(id(0))).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    served(&world, &node, 0, RECORDS as i64 + 1);
}

#[test]
fn a_device_that_fails_to_write_the_lists_is_not_used_any_further() {
    let (world, node) = filled(71);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = LogStore::open(node.runtime(), small_options(0, &fatals)).await.expect("opens");
        node.disk_faults(|faults| faults.fail_every(DiskOp::Write, LISTS));
        store.storage.lists.write().await;
    });
    assert_eq!(fatals.take(), [FatalReason::Directory]);
}

/// A load after a crash uses the partition's state, and does not read that its segments were rewritten. To see it fail, let
/// `keep_rewrite` do nothing.
#[test]
fn the_list_of_a_log_that_was_cut_stays_complete() {
    let (world, node) = filled(79);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).truncate(Offset(50)).await.expect("cut");
        store.storage.lists.write().await;
        store.append(id(0), batch_of(&[50], 100), LOCAL).await.expect("acked");
        flush(&store, id(0)).await;
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert!(
            store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get(),
            "its directory was not looked at"
        );
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert!(node.remove_path(&files(&node, ".log")[1].0));
    refused(&world, &node, "a segment in the middle");
}

/// The new shard closes without having loaded the partition.
#[test]
fn a_partition_that_moved_takes_its_list_along() {
    let (world, node) = filled(66);
    // An older version has written it, and that core has had nothing to do since.
    put_list(&node, 3, &list_of_earlier_replica());
    let store = async |shard, has: bool| {
        let store = LogStore::open(node.runtime(), dying_options(shard, &Fatals::default())).await.expect("opens");
        if has {
            store.assign(spec(0, 0, small_config()));
        }
        store.assignments_complete();
        store
    };
    world.block_on(async {
        let (from, to) = (store(0, true).await, store(1, false).await);
        let handed = from.hand_over(from.withdraw(id(0)).expect("there")).await.expect("handed over");
        to.expect(id(0), handed);
        to.assign(spec(0, 0, small_config()));
        from.move_is_over(id(0));
        from.shutdown().await.expect("closes");
        to.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async { store(1, true).await.log(id(0)).load_local_offsets().await.expect("nothing is missing") });
    restart(&node);
    let segments = files(&node, ".log");
    node.remove_path(&segments[1].0);
    world
        .block_on(async { store(1, true).await.log(id(0)).load_local_offsets().await.expect_err("a segment is lost") });
    restart(&node);
    // Start with another number of cores.
    world.block_on(async {
        let names = |_| Some(spec(0, 0, small_config()));
        let options = dying_options(0, &Fatals::default());
        LogStore::drain_journals(&node.runtime(), &options, &names).await.expect("drained");
        store(2, true).await.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
    });
}

/// A replica leaves the node and comes back, and the process dies before new lists are due.
#[test]
fn a_replica_that_came_back_does_not_miss_its_old_segments() {
    let (world, node) = filled(68);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 2, 0).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        store.delete(id(0)).await.expect("deleted");
        store.assign(PartitionSpec { role: Role::Follower, ..spec(0, 1, small_config()) });
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        let mut records = batch_of(&[7], 100);
        batch::assign(&mut records, Offset(0), LeaderEpoch(1), None);
        store.append_fetched(id(0), LeaderEpoch(1), records.freeze()).await.expect("committed");
    });
    restart(&node);
    served(&world, &node, 0, 1);
}

/// On a full disk, the journal may still take records when no file can be replaced. If the process died then, the next load
/// would miss the old segments, or take over the old high watermark.
#[test]
fn a_replica_that_came_back_takes_nothing_before_that_is_noted() {
    for file in [LISTS, "high-watermarks"] {
        let (world, node) = filled(75);
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 2, 0).await;
            store.delete(id(0)).await.expect("deleted");
            store.begins_anew(id(0)).await;
            store.assign(PartitionSpec { role: Role::Follower, ..spec(0, 1, small_config()) });
            node.disk_faults(|f| f.no_room(DiskOp::Write, file));
            let refused = store.log(id(0)).committed_end().await.expect_err("there is no room to note it");
            assert_eq!(refused.code, ErrorCode::KafkaStorageError, "{file}: {refused}");
            node.disk_faults(|f| f.clear());
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))), "{file}");
        });
    }
}

/// Opens the store of the second core, which has partition 0, or gets it from other brokers.
async fn open_second(node: &SimNode, epoch: i32, comes: bool) -> Store {
    let store = LogStore::open(node.runtime(), dying_options(1, &Fatals::default())).await.expect("the store opens");
    let role = if comes { Role::Follower } else { Role::Alone };
    if comes {
        store.begins_anew(id(0)).await;
    }
    store.assign(PartitionSpec { role, ..spec(0, epoch, small_config()) });
    store.assignments_complete();
    store
}

/// The file of the first core goes on listing the old segments, because that core has nothing to do.
#[test]
fn a_replica_that_came_back_to_another_core_does_not_miss_its_old_segments() {
    let (world, node) = filled(72);
    let assert_is_listed = || {
        let file = node.file_contents(PathBuf::from(SimNode::DATA_DIR).join(LISTS).join("shard-0000"));
        let file = file.expect("the first core has written it");
        assert!(segment_list::decode(&file).expect("whole").any(|(_, listed, list)| listed == id(0) && list.end > 1));
    };
    world.block_on(async {
        let first = open(&node, &Fatals::default(), 2, 0).await;
        first.delete(id(0)).await.expect("deleted");
        let second = open_second(&node, 1, true).await;
        assert_eq!(second.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        let mut records = batch_of(&[0], 100);
        batch::assign(&mut records, Offset(0), LeaderEpoch(1), None);
        second.append_fetched(id(0), LeaderEpoch(1), records.freeze()).await.expect("committed");
    });
    assert_is_listed();
    restart(&node);
    world.block_on(async {
        let second = open_second(&node, 2, false).await;
        assert_eq!(second.log(id(0)).load_local_offsets().await.expect("loads").log_end, Offset(1));
        for n in 1..RECORDS {
            second.append(id(0), batch_of(&[n], 4_000), LOCAL).await.expect("acked");
        }
        second.shutdown().await.expect("closes");
    });
    assert_is_listed();
    restart(&node);
    world.block_on(async {
        let second = open_second(&node, 3, false).await;
        assert_eq!(read_all(&second, id(0), 0, 50_000).await.len() as u64, RECORDS);
        second.shutdown().await.expect("closes");
    });
    restart(&node);
    // The core's own list counts.
    assert!(node.remove_path(&files(&node, ".log")[1].0));
    world.block_on(async {
        let second = open_second(&node, 4, false).await;
        second.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
    });
}

/// The first core is gone, and so is the replica that its file lists. There was no election. A third core does not know its
/// partitions yet, so it goes on copying the old list.
#[test]
fn a_replica_that_is_recreated_in_the_same_leader_epoch_has_its_own_list() {
    let (world, node) = filled(76);
    world.block_on(async {
        let third = LogStore::open(node.runtime(), dying_options(2, &Fatals::default())).await.expect("opens");
        for _ in 0..9 {
            assert!(third.storage.lists.try_write().await);
        }
        let second = open_second(&node, 0, false).await;
        second.delete(id(0)).await.expect("deleted");
        second.begins_anew(id(0)).await;
        second.assign(PartitionSpec { role: Role::Follower, ..spec(0, 0, small_config()) });
        assert_eq!(second.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        let mut records = batch_of(&[0], 100);
        batch::assign(&mut records, Offset(0), LeaderEpoch(0), None);
        second.append_fetched(id(0), LeaderEpoch(0), records.freeze()).await.expect("committed");
        for _ in 0..9 {
            assert!(third.storage.lists.try_write().await);
        }
    });
    restart(&node);
    world.block_on(async {
        let second = open_second(&node, 0, false).await;
        assert_eq!(second.log(id(0)).load_local_offsets().await.expect("loads").log_end, Offset(1));
        second.shutdown().await.expect("closes");
    });
    restart(&node);
    assert!(node.remove_path(&files(&node, ".log")[0].0));
    world.block_on(async {
        let second = open_second(&node, 0, false).await;
        second.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
    });
}

/// It has dropped the lists of all other partitions before it gets this one, and does not load it.
#[test]
fn a_core_hides_the_list_in_another_file_only_if_it_has_reset_the_replica() {
    for is_reset in [false, true] {
        let (world, node) = filled(78);
        world.block_on(async {
            let second = LogStore::open(node.runtime(), dying_options(1, &Fatals::default())).await.expect("opens");
            second.assignments_complete();
            second.storage.lists.read_once().await.expect("readable");
            if is_reset {
                second.storage.lists.forget(id(0));
            }
            second.assign(spec(0, 0, small_config()));
            // After the first write, it no longer counts as reset.
            assert!(second.storage.lists.try_write().await && second.storage.lists.try_write().await);
        });
        restart(&node);
        world.block_on(async {
            let second = open_second(&node, 0, false).await;
            second.storage.lists.read_once().await.expect("readable");
            assert_eq!(second.storage.lists.saved(id(0)).expect("listed").bases.is_empty(), is_reset);
        });
    }
}

/// A truncation takes the log out of memory, and the core's first write of its lists falls into that time.
#[test]
fn a_core_that_has_loaded_a_log_hides_the_list_in_another_file() {
    let (world, node) = filled(79);
    world.block_on(async {
        let second = open_second(&node, 0, false).await;
        let end = second.log(id(0)).load_local_offsets().await.expect("loads").log_end;
        second.truncation.unload(&second.common.partitions.get_active(id(0)).expect("assigned"), end.0);
        assert!(second.storage.lists.try_write().await);
    });
    restart(&node);
    world.block_on(async {
        let second = open_second(&node, 0, false).await;
        second.storage.lists.read_once().await.expect("readable");
        assert_eq!(second.storage.lists.saved(id(0)).expect("listed").bases, [0_i64; 0]);
    });
}

/// The first core has written its file more often than the second one, and does not write it again after the move.
#[test]
fn the_lists_of_a_core_outrank_those_of_the_core_that_has_handed_the_partition_over() {
    let (world, node) = filled(77);
    world.block_on(async {
        let from = open(&node, &Fatals::default(), 2, 0).await;
        let to = LogStore::open(node.runtime(), dying_options(1, &Fatals::default())).await.expect("opens");
        to.assignments_complete();
        for store in [&to, &from, &from, &from, &from] {
            assert!(store.storage.lists.try_write().await);
        }
        let handed = from.hand_over(from.withdraw(id(0)).expect("there")).await.expect("handed over");
        to.expect(id(0), handed);
        to.assign(spec(0, 0, small_config()));
        for n in RECORDS..2 * RECORDS {
            to.append(id(0), batch_of(&[n], 4_000), LOCAL).await.expect("acked");
        }
        to.shutdown().await.expect("closes");
    });
    restart(&node);
    let segments = files(&node, ".log");
    assert!(node.remove_path(&segments[segments.len() - 2].0));
    world.block_on(async {
        let second = open_second(&node, 0, false).await;
        let refused = second.log(id(0)).load_local_offsets().await.expect_err("a segment is lost");
        assert_eq!(refused.code, ErrorCode::KafkaStorageError);
    });
}

/// A replica comes back to another core. Then the number of cores changes, and a third one has the partition.
#[test]
fn a_third_core_does_not_miss_the_segments_of_an_earlier_replica() {
    let (world, node) = filled(73);
    world.block_on(async {
        let first = open(&node, &Fatals::default(), 2, 0).await;
        first.delete(id(0)).await.expect("deleted");
        let second = open_second(&node, 1, true).await;
        assert_eq!(second.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        let mut records = batch_of(&[0], 100);
        batch::assign(&mut records, Offset(0), LeaderEpoch(1), None);
        second.append_fetched(id(0), LeaderEpoch(1), records.freeze()).await.expect("committed");
        second.shutdown().await.expect("closes");
    });
    // At its second start, the third core has a file of its own.
    for epoch in 2..4 {
        restart(&node);
        world.block_on(async {
            let third = LogStore::open(node.runtime(), dying_options(2, &Fatals::default())).await.expect("opens");
            third.assign(spec(0, epoch, small_config()));
            third.assignments_complete();
            assert_eq!(third.log(id(0)).load_local_offsets().await.expect("loads").log_end, Offset(1));
            third.shutdown().await.expect("closes");
        });
    }
}

/// A replica may leave several cores, one after the other, and the files of all may go on listing it. After a change of the
/// number of cores, any core may have the partition.
#[test]
fn the_list_with_the_highest_leader_epoch_counts_on_each_core() {
    let (world, node) = filled(74);
    let now = SegmentList { end: RECORDS as i64, bases: vec![0], ..SegmentList::default() };
    let earlier = list_of_earlier_replica();
    let put = |last: i32, newest: &SegmentList, others: &SegmentList| {
        for core in 0..3 {
            let (epoch, list) = if core == last { (9, newest) } else { (core, others) };
            put_list(&node, core, &SegmentList { epoch: Some(LeaderEpoch(epoch)), ..list.clone() });
        }
    };
    for last in 0..3 {
        put(last, &now, &earlier);
        served(&world, &node, 0, RECORDS as i64);
        put(last, &earlier, &now);
        refused(&world, &node, "the newest list has more");
    }
}
