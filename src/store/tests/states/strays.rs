//! Tests of directories whose topic is not in the metadata. The store removes them if the deletion of the topic is on
//! record, and keeps them otherwise.

use crate::tests::harness::*;
use crate::tests::replicas::{append, ends, open_as, replica, stored};
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_io::sim::{DiskOp, SimNode};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

/// Returns a partition of another topic with the name of topic 0.
fn same_name() -> PartitionSpec {
    PartitionSpec { id: id(50), ..spec(0, 0, small_config()) }
}

#[test]
fn only_what_is_known_to_be_deleted_is_removed() {
    for deleted in [false, true] {
        let (world, node) = world(70);
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 1, 0).await;
            store.append(id(0), batch_of(&[7], 30_000), LOCAL).await.expect("acked");
            store.shutdown().await.expect("closes");
        });
        restart(&node);
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 0, 0).await;
            if deleted {
                store.topics_deleted([id(0).topic]);
            }
            store.assign(same_name());
            store.append(id(50), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
            assert_eq!(read_all(&store, id(50), 0, 1000).await, [(0, 1)]);
            until(&node, || !paths(&node).iter().any(|p| p.contains("-delete"))).await;
        });
        let kept = paths(&node).iter().filter(|p| p.contains("-stray/") && p.ends_with(".log")).count();
        assert_eq!(kept, usize::from(!deleted), "{:?}", paths(&node));
    }
}

/// A power loss can leave the file empty. Segments beside it would later pass for those of any topic with this name.
#[test]
fn an_empty_file_for_the_id_of_the_topic_is_written_again() {
    let (world, node) = world(70);
    let write = async || {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.append(id(0), batch_of(&[7], 30_000), LOCAL).await.expect("acked");
        store.shutdown().await.expect("closes");
    };
    world.block_on(write());
    let path = paths(&node).into_iter().find(|path| path.ends_with("partition.metadata")).expect("it was written");
    let whole = node.file_contents(&path);
    for path in paths(&node).iter().filter(|path| path.ends_with("states")) {
        node.remove_path(path);
    }
    node.put_file(&path, &[]);
    restart(&node);
    world.block_on(write());
    assert_eq!(node.file_contents(&path), whole);
}

/// ```text
/// metadata   have lost topic 0: their last group of records is damaged
/// journal    has the only copy of the topic's records
/// ```
#[test]
fn records_in_the_journal_of_an_unknown_topic_are_kept() {
    for other_cores in [false, true] {
        let (world, node) = world(71);
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 2, 0).await;
            store.append(id(0), batch_of(&[7], 100), LOCAL).await.expect("acked");
        });
        restart(&node);
        let known = |partition: coreline_formats::ids::PartitionId| partition == id(1);
        world.block_on(async {
            if other_cores {
                let names = |partition| known(partition).then(|| spec(1, 0, small_config()));
                let options = dying_options(0, &Fatals::default());
                LogStore::drain_journals(&node.runtime(), &options, &names).await.expect("drained");
                return;
            }
            let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
            store.keep_unknown(known);
            store.assign(spec(1, 0, small_config()));
            store.assignments_complete();
            store.shutdown().await.expect("closes");
        });
        let segment = node.files().into_iter().find(|(path, _)| path.extension().is_some_and(|e| e == "log"));
        let (path, len) = segment.expect("the records are in a segment");
        assert!(len > 100 && path.display().to_string().contains("AAAAAAAAAAAAAAAAAAAAAQ-0/"), "{}", path.display());
    }
}

/// ```text
/// topic0-0                  records 0 and 1, and the segment lists say so
/// journal                   records 0 and 2: the large one between them went to its segment only
/// AAAAAAAAAAAAAAAAAAAAAQ-0  gets record 2
/// ```
#[test]
fn records_of_an_unknown_topic_are_kept_beside_its_segments() {
    let (world, node) = world(75);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        for (number, size) in [(0, 100), (1, 30_000), (2, 100)] {
            store.append(id(0), batch_of(&[number], size), LOCAL).await.expect("acked");
        }
        store.storage.lists.write().await;
    });
    restart(&node);
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
        store.keep_unknown(|_| false);
        store.assignments_complete();
        store.log(id(0)).load_local_offsets().await.expect("loads");
        // The topic may have kept its records for ever.
        node.set_clock_offset_ms(30 * 24 * 3_600_000);
        store.retention.retain_all().await;
        assert_eq!(read_all(&store, id(0), 2, 1000).await, [(2, 2)]);
        store.shutdown().await.expect("closes");
    });
    let kept = "/AAAAAAAAAAAAAAAAAAAAAQ-0/00000000000000000002.log";
    assert!(paths(&node).iter().any(|path| path.ends_with(kept)), "{:?}", paths(&node));
}

/// Other brokers got the partition while this one was down. When it comes back, the new replica goes on from the old
/// segments, and not from what the journal had.
#[test]
fn a_partition_that_comes_back_has_its_segments() {
    let (world, node) = world(76);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        for (number, size) in [(0, 100), (1, 30_000), (2, 100)] {
            store.append(id(0), batch_of(&[number], size), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
        store.keep_unknown(|_| false);
        store.assignments_complete();
        store.log(id(0)).load_local_offsets().await.expect("loads");
        // As for each new replica.
        store.delete(id(0)).await.expect("deleted");
        store.storage.lists.write().await;
        store.assign(spec(0, 1, small_config()));
        assert_eq!(read_all(&store, id(0), 0, 1000).await, [(0, 0), (1, 1)]);
        store.shutdown().await.expect("closes");
    });
}

/// As above, but the partition comes back while the broker is down again. With a state of what was kept aside, the log
/// would begin at record 2, and its earlier segments would be removed. To see it fail, let `release_synced` write one.
#[test]
fn what_is_kept_aside_is_not_taken_for_the_partition() {
    let (world, node) = world(77);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        for (number, size) in [(0, 100), (1, 30_000), (2, 100)] {
            store.append(id(0), batch_of(&[number], size), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
        store.keep_unknown(|_| false);
        store.assignments_complete();
        flush(&store, id(0)).await;
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        assert_eq!(read_all(&store, id(0), 0, 1000).await, [(0, 0), (1, 1), (2, 2)]);
    });
}

/// The log could not be loaded before the broker was stopped, so the journal's part of it is in a file. Others got the
/// partition meanwhile, and somebody has removed the directory. To see it fail, let `begins_anew` leave the file.
#[test]
fn a_partition_that_comes_back_does_not_begin_with_its_last_records() {
    let (world, node) = world(78);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 1, 0).await;
        for (number, size) in [(0, 30_000), (1, 100)] {
            store.append(id(0), batch_of(&[number], size), LOCAL).await.expect("acked");
        }
    });
    restart(&node);
    let is_refused = || paths(&node).iter().any(|path| path.contains("/refused/") && !path.ends_with("-stray"));
    world.block_on(async {
        node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0"));
        let store = open(&node, &fatals, 1, 0).await;
        store.log(id(0)).load_local_offsets().await.expect_err("its files cannot be read");
        store.shutdown().await.expect("closes");
    });
    assert!(is_refused());
    node.disk_faults(|f| f.clear());
    restart(&node);
    assert!(node.remove_path(PathBuf::from(SimNode::DATA_DIR).join("topic0-0")));
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &fatals)).await.expect("opens");
        store.keep_unknown(|_| false);
        store.assignments_complete();
        store.begins_anew(id(0)).await;
        store.assign(replica(Role::Follower, 1, small_config()));
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
    });
    assert!(!is_refused());
    // No other broker may have the last record.
    let path = paths(&node).into_iter().find(|path| path.contains("/refused/"));
    let kept = node.file_contents(path.expect("the file is kept")).expect("it is listed");
    let value = [1; 93];
    assert!(kept.windows(value.len()).any(|bytes| bytes == value), "{kept:?}");
}

/// Such files are left if a node starts without the partition, because the journal's part of the log then goes to another
/// directory. Here a checkpoint stands for that. To see it fail, let `begins_anew` not tell `Damage`.
#[test]
fn the_incomplete_files_of_an_earlier_replica_are_stray_and_not_corrupt() {
    let (world, node) = world(82);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    // The log start offset is after the end of the segments.
    let directory = PathBuf::from(SimNode::DATA_DIR).join("topic0-0");
    node.put_file(directory.join("log-start-offset-checkpoint"), b"0\n1\ntopic0 0 9\n");
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.begins_anew(id(0)).await;
        store.assign(replica(Role::Follower, 3, small_config()));
        store.log(id(0)).committed_end().await.expect_err("the files are no whole log");
        store.log(id(0)).give_up_damaged(true);
        node.set_disk_capacity(Some(0));
        let refused = store.set_damaged_aside(id(0), |_, _| false).await.expect_err("the disk is full");
        assert!(format!("{refused:?}").contains("not enough disk space"), "{refused:?}");
        node.set_disk_capacity(None);
        store.set_damaged_aside(id(0), |_, _| false).await.expect("set aside");
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
    });
    let has = |suffix: &str| paths(&node).iter().any(|path| path.contains(suffix));
    assert_eq!([has("-stray/"), has("-damaged/")], [true, false]);
}

/// Returns whether the files of a first copy, which are no whole log after a restart, become `-stray` and `-damaged`.
/// `was_here`: the node has had the partition before, and has started without it. `is_used`: the first copy has records.
fn set_aside_after_a_restart(was_here: bool, is_used: bool) -> [bool; 2] {
    let (world, node) = world(82);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.shutdown().await.expect("closes");
    });
    if was_here {
        restart(&node);
        world.block_on(async { append(&open_as(&node, &fatals, Role::Leader, 2).await, 5..6).await });
        restart(&node);
        world.block_on(async {
            let store = LogStore::open(node.runtime(), dying_options(0, &fatals)).await.expect("opens");
            store.keep_unknown(|_| false);
            store.assignments_complete();
            store.remove_kept_aside(|_| true).await;
        });
    }
    if is_used {
        restart(&node);
        world.block_on(async { append(&open_as(&node, &fatals, Role::Leader, 3).await, 5..6).await });
    }
    restart(&node);
    let directory = PathBuf::from(SimNode::DATA_DIR).join("topic0-0");
    node.put_file(directory.join("log-start-offset-checkpoint"), b"0\n1\ntopic0 0 900\n");
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 4).await;
        store.continues_first_copy(id(0));
        store.log(id(0)).committed_end().await.expect_err("the files are no whole log");
        store.log(id(0)).give_up_damaged(true);
        store.set_damaged_aside(id(0), |_, _| false).await.expect("set aside");
    });
    let has = |suffix: &str| paths(&node).iter().any(|path| path.contains("/topic0-0.") && path.contains(suffix));
    [has("-stray/"), has("-damaged/")]
}

/// To see it fail, let `continues_first_copy` do nothing.
#[test]
fn the_files_of_an_earlier_replica_are_stray_after_a_restart_too() {
    assert_eq!(set_aside_after_a_restart(true, false), [true, false]);
}

/// To see it fail, let `has_records_of_earlier_replica` return true, or `continues_first_copy` ignore the journal.
#[test]
fn a_corrupt_first_copy_is_not_taken_for_an_earlier_replica() {
    assert_eq!(set_aside_after_a_restart(false, false), [false, true], "after a graceful shutdown");
    assert_eq!(set_aside_after_a_restart(true, true), [false, true], "after a crash");
}

/// To see it fail, let `disk_has_failed` leave `perhaps_new` alone.
#[test]
fn a_first_copy_with_a_device_error_is_not_taken_for_an_earlier_replica() {
    let (world, node) = world(83);
    world.block_on(async {
        let store = open_as(&node, &Fatals::default(), Role::Follower, 1).await;
        store.continues_first_copy(id(0));
        store.storage.damage.disk_has_failed(id(0));
        assert!(!store.storage.damage.take_perhaps_new(id(0)));
    });
}

/// The node may get the partition back while it is down. To see it fail, let a deletion note no change.
#[test]
fn the_next_checkpoint_is_without_a_deleted_partition() {
    let (world, node) = world(81);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(5));
        let noted = async || {
            // Checkpoints are written some seconds after a change.
            node.runtime().sleep(Duration::from_secs(10)).await;
            let data_dir = Path::new(SimNode::DATA_DIR);
            checkpoints::high_watermarks::read_checkpoints(&node.runtime(), data_dir).await.expect("readable").of(id(0))
        };
        assert_eq!(noted().await, Some(5));
        store.delete(id(0)).await.expect("deleted");
        assert_eq!(noted().await, None);
    });
    assert!(fatals.borrow().is_empty());
}

/// While the node does not have the partition, a broker is elected that lacks its records. The node gets it back on another
/// core, which has written fewer checkpoints, and has other records at the same offsets, which nobody has confirmed. The
/// process ends before the first core has written a checkpoint without the partition. To see it fail, let each core count
/// its own checkpoints.
#[test]
fn a_partition_that_comes_back_has_not_its_old_high_watermark() {
    let (world, node) = world(79);
    let (fatals, checkpoint_numbers) = (Fatals::default(), CheckpointNumbers::default());
    let open_core = async |shard: u16| {
        let checkpoint_numbers = checkpoint_numbers.clone();
        let options = StoreOptions { checkpoint_numbers, ..dying_options(shard, &fatals) };
        LogStore::open(node.runtime(), options).await.expect("opens")
    };
    world.block_on(async {
        let (first, second) = (open_core(0).await, open_core(1).await);
        first.assign(replica(Role::Leader, 1, small_config()));
        first.assignments_complete();
        second.assignments_complete();
        append(&first, 0..5).await;
        for confirmed in [4, 5] {
            first.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(confirmed));
            // Checkpoints are written some seconds after a change.
            node.runtime().sleep(Duration::from_secs(10)).await;
        }
        first.delete(id(0)).await.expect("deleted");
        second.begins_anew(id(0)).await;
        second.assign(replica(Role::Follower, 3, small_config()));
        second.log(id(0)).committed_end().await.expect("loads");
        second.append_fetched(id(0), LeaderEpoch(3), stored(0, &[7, 8, 9], 2).into()).await.expect("committed here");
    });
    restart(&node);
    world.block_on(async {
        let second = LogStore::open(node.runtime(), dying_options(1, &fatals)).await.expect("opens");
        second.assign(replica(Role::Leader, 4, small_config()));
        second.assignments_complete();
        second.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends(&second), (0, 0, 3));
    });
    assert!(fatals.borrow().is_empty());
}

/// As above, but the node was down when it lost the partition, so nothing was deleted here, and the checkpoint still names
/// it. To see it fail, let `SegmentLists::write_locked` write no high watermarks.
#[test]
fn a_partition_that_was_lost_during_a_stop_has_not_its_old_high_watermark() {
    let (world, node) = world(80);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(5));
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert!(node.remove_path(PathBuf::from(SimNode::DATA_DIR).join("topic0-0")));
    world.block_on(async {
        let store = open(&node, &fatals, 0, 0).await;
        store.begins_anew(id(0)).await;
        store.assign(replica(Role::Follower, 3, small_config()));
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
        store.append_fetched(id(0), LeaderEpoch(3), stored(0, &[7, 8, 9], 2).into()).await.expect("committed here");
    });
    restart(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 4).await;
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!(ends(&store), (0, 0, 3));
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn a_topic_with_the_longest_name_is_deleted_and_made_again() {
    let (world, node) = world(72);
    let named = |n| PartitionSpec { id: id(n), topic: "n".repeat(249).into(), ..spec(n, 0, small_config()) };
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        for n in 0..2 {
            store.assign(named(n));
            store.append(id(n), batch_of(&[u64::from(n)], 30_000), LOCAL).await.expect("acked");
            assert_eq!(read_all(&store, id(n), 0, 1000).await, [(0, u64::from(n))]);
            store.delete(id(n)).await.expect("deleted");
        }
        until(&node, || !paths(&node).iter().any(|p| p.contains("nnn"))).await;
        store.assign(named(3));
        store.append(id(3), batch_of(&[3], 30_000), LOCAL).await.expect("acked");
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.assign(named(4));
        assert_eq!(store.log(id(4)).load_local_offsets().await.expect("loads").log_end, Offset(0));
    });
    assert!(paths(&node).iter().any(|p| p.contains("-stray/")), "{:?}", paths(&node));
}

/// Older versions accepted a topic name that leads to the controller's directory.
#[test]
fn a_topic_in_a_directory_of_the_brokers_own_takes_only_its_files_along() {
    let (world, node) = world(73);
    let own = PathBuf::from(SimNode::DATA_DIR).join("__cluster_metadata-0");
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        store.assign(PartitionSpec { topic: "__cluster_metadata".into(), ..spec(0, 0, small_config()) });
        store.append(id(0), batch_of(&[1], 30_000), LOCAL).await.expect("acked");
        node.put_file(own.join("snapshot"), b"the controller's");
        node.put_file(own.join("log-00000000000000000042"), b"the controller's");
        store.delete(id(0)).await.expect("deleted");
        until(&node, || !paths(&node).iter().any(|p| p.contains("-delete"))).await;
    });
    let left: Vec<_> = paths(&node).into_iter().filter(|p| p.contains("cluster_metadata")).collect();
    assert_eq!(left.len(), 2, "{left:?}");
}

#[test]
fn only_names_that_a_deletion_gives_are_removed_at_a_start() {
    let (world, node) = world(74);
    let data = PathBuf::from(SimNode::DATA_DIR);
    let deleted = format!("orders-3.{:032x}-delete", 7);
    for dir in ["to-delete", "orders-3.old-delete", &deleted, "orders-3"] {
        node.put_file(data.join(dir).join("notes"), b"x");
    }
    let is_over = Rc::new(Cell::new(false));
    let looked = Rc::clone(&is_over);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 0, 0).await;
        // Once the others are removed, the store asks whose directories are left.
        store.partitions_known(move |_, _| {
            looked.set(true);
            true
        });
        until(&node, || is_over.get()).await;
    });
    let left = paths(&node).into_iter().filter(|p| p.ends_with("notes")).count();
    assert_eq!(left, 3, "{:?}", paths(&node));
}

/// A replica with records in the journal leaves the node while that is down, and comes back while it runs.
#[test]
fn a_replica_that_comes_back_has_a_directory_of_its_own() {
    let (world, node) = world(76);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.append(id(0), batch_of(&[7], 100), LOCAL).await.expect("acked");
    });
    restart(&node);
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
        store.keep_unknown(|_| false);
        store.assignments_complete();
        let kept = store.common.partitions.get_active(id(0)).expect("its records are kept");
        store.loader.flush_partition(&kept).await.expect("flushed");
        store.remove_kept_aside(|_| true).await;
        store.assign(spec(0, 1, small_config()));
        store.append(id(0), batch_of(&[8], 30_000), LOCAL).await.expect("acked");
        assert_eq!(read_all(&store, id(0), 0, 50_000).await, [(0, 8)]);
    });
    let segment = "/topic0-0/00000000000000000000.log";
    assert!(paths(&node).iter().any(|path| path.ends_with(segment)), "{:?}", paths(&node));
}

/// As above. The partition may have no leader, and so no other copy of these records.
#[test]
fn records_that_were_kept_aside_stay_when_the_replica_comes_back() {
    let (world, node) = world(83);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 1, 0).await;
        store.append(id(0), batch_of(&[7], 100), LOCAL).await.expect("acked");
    });
    restart(&node);
    world.block_on(async {
        let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
        store.keep_unknown(|_| false);
        store.assignments_complete();
        store.remove_kept_aside(|_| true).await;
        store.begins_anew(id(0)).await;
        store.assign(replica(Role::Follower, 1, small_config()));
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(0), LeaderEpoch(-1))));
    });
    let path = paths(&node).into_iter().find(|path| path.ends_with("-stray/00000000000000000000.log"));
    let segment = node.file_contents(path.expect("the segment is kept")).expect("it is listed");
    let value = [7; 93];
    assert!(segment.windows(value.len()).any(|bytes| bytes == value), "{segment:?}");
}
