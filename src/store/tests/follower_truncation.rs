//! Tests of followers whose logs part from those of their leaders.

use super::guards::block;
use super::harness::*;
use super::replicas::{append, bytes_of, catch_up, crash_all, ends, open_as, replica, stored, two_nodes};
use crate::flush_queue::queue::Limit;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::batch;
use coreline_io::TaskGroup;
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimWorld};
use futures_util::future::{Either, join, select};
use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

/// All records were deleted before the follower had them. Then a replica is elected that lacked them, too, and has taken more
/// than there were.
/// ```text
/// leader      [ 0 ‥ 8 )
/// follower    [ 5 )
/// ```
#[test]
fn an_empty_follower_gets_the_records_before_its_end() {
    let (world, one, two) = two_nodes(4);
    let fatals = Fatals::default();
    world.block_on(async {
        let follower = open_as(&one, &fatals, Role::Follower, 1).await;
        follower.log(id(0)).follow_log_start(LeaderEpoch(1), Offset(5)).await.expect("it goes on there");
        assert_eq!(follower.log(id(0)).committed_end().await, Ok((Offset(5), LeaderEpoch(-1))));
        let leader = open_as(&two, &fatals, Role::Leader, 2).await;
        append(&leader, 0..8).await;
        follower.assign(replica(Role::Follower, 2, small_config()));
        catch_up(&leader, &follower, 2).await;
        assert_eq!(ends(&follower), (0, 8, 8));
        assert_eq!(bytes_of(&leader, 0).await, bytes_of(&follower, 0).await);
    });
    assert!(fatals.borrow().is_empty());
}

/// The file with the leader epochs is written after the log start has moved. A crash in between leaves the older one.
#[test]
fn an_empty_follower_goes_on_where_its_leader_begins() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.assign(replica(Role::Follower, 2, small_config()));
        store.log(id(0)).follow_log_start(LeaderEpoch(2), Offset(5)).await.expect("deleted");
        store.assign(replica(Role::Leader, 3, small_config()));
        append(&store, 5..8).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    node.put_file(Path::new(SimNode::DATA_DIR).join("topic0-0/leader-epoch-checkpoint"), b"0\n2\n1 0\n3 5\n");
    remove_states(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 4).await;
        let parted = store.log(id(0)).find_divergence(LeaderEpoch(4), (Offset(5), LeaderEpoch(-1)), false).await;
        assert_eq!(parted, Ok(None));
        assert_eq!(ends(&store).0, 5);
    });
    assert!(fatals.borrow().is_empty());
}

/// If Kafka wrote the file with the leader epochs, it may lack the first ones. A follower that copies the records knows them.
#[test]
fn a_copy_goes_on_although_its_leader_does_not_know_the_epoch() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.assign(replica(Role::Leader, 3, small_config()));
        append(&store, 5..8).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    node.put_file(Path::new(SimNode::DATA_DIR).join("topic0-0/leader-epoch-checkpoint"), b"0\n1\n3 5\n");
    remove_states(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 4).await;
        let parted = store.log(id(0)).find_divergence(LeaderEpoch(4), (Offset(3), LeaderEpoch(1)), false).await;
        assert_eq!(parted, Ok(None));
    });
    assert!(fatals.borrow().is_empty());
}

#[test]
fn records_are_removed_only_once_their_copy_is_durable() {
    let (world, node) = world(6);
    let fatals = Fatals::default();
    let removed = world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..8).await;
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(6));
        store.assign(replica(Role::Follower, 2, small_config()));
        let (epoch, diverged) = (LeaderEpoch(2), Diverged { epoch: LeaderEpoch(1), end: Offset(3) });
        let plan = store.log(id(0)).plan_truncation(diverged).await.expect("loaded");
        assert_eq!((plan.to, plan.high_watermark, plan.committed_epoch), (Offset(3), Offset(6), LeaderEpoch(1)));
        let removed = bytes_of(&store, 3).await;
        node.set_disk_capacity(Some(node.files().iter().map(|(_, len)| len).sum()));
        let refused = store.log(id(0)).set_aside_and_truncate(epoch, diverged, plan.to).await.expect_err("no space");
        assert_eq!((refused.code, ends(&store)), (ErrorCode::KafkaStorageError, (0, 6, 8)));
        node.set_disk_capacity(None);
        store.log(id(0)).set_aside_and_truncate(epoch, diverged, plan.to).await.expect("there is space");
        assert_eq!((ends(&store), store.stats().set_aside_records), ((0, 3, 3), 5));
        removed
    });
    crash_all(&[&node]);
    let copies = node.files().into_iter().filter(|(path, _)| path.to_string_lossy().contains("-truncated/"));
    assert_eq!(copies.filter_map(|(path, _)| node.file_contents(path)).collect::<Vec<_>>(), [removed]);
    assert!(fatals.borrow().is_empty());
}

/// The next leader may know by now how far the log reaches, and count on it.
#[test]
fn a_late_answer_of_the_last_leader_changes_nothing() {
    let (world, node) = world(5);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..5).await;
        store.assign(replica(Role::Follower, 3, small_config()));
        let (last, diverged) = (LeaderEpoch(2), Diverged { epoch: LeaderEpoch(1), end: Offset(2) });
        let cut = store.log(id(0)).truncate_to(last, diverged).await.map(drop);
        let emptied = store.log(id(0)).follow_log_start(last, Offset(9)).await;
        let refused: Result<(), ErrorCode> = Err(ErrorCode::NotLeaderOrFollower);
        assert_eq!([cut, emptied].map(|done| done.map_err(|error| error.code)), [refused, refused]);
        assert_eq!(ends(&store), (0, 0, 5));
    });
    assert!(fatals.borrow().is_empty());
}

/// ```text
/// first    epoch 1: 0..=4                         epoch 3: 5      lost contact in epoch 2
/// second   epoch 1: 0..=4   epoch 2: 5..=8 ── truncated ──▶ 5
/// ```
#[test]
fn a_follower_drops_what_its_leader_lacks() {
    for flushed in [false, true] {
        let (world, one, two) = two_nodes(5);
        let fatals = Fatals::default();
        world.block_on(async {
            let first = open_as(&one, &fatals, Role::Leader, 1).await;
            let second = open_as(&two, &fatals, Role::Follower, 1).await;
            append(&first, 0..5).await;
            catch_up(&first, &second, 1).await;
            assert_eq!((ends(&first), ends(&second)), ((0, 5, 5), (0, 5, 5)));
            second.assign(replica(Role::Leader, 2, small_config()));
            append(&second, 5..9).await;
            if flushed {
                flush(&second, id(0)).await;
            }
            first.assign(replica(Role::Leader, 3, small_config()));
            second.assign(replica(Role::Follower, 3, small_config()));
            append(&first, [5]).await;
            catch_up(&first, &second, 3).await;
            assert_eq!(bytes_of(&first, 0).await, bytes_of(&second, 0).await);
            let has_rewritten = two.files().iter().any(|(path, _)| path.ends_with("segments-rewritten"));
            assert_eq!(has_rewritten, flushed, "what no segment has needs no work on files");
            // The producer's next sequence number is that of the common log.
            second.assign(replica(Role::Leader, 4, small_config()));
            append(&second, [6]).await;
        });
        crash_all(&[&one, &two]);
        world.block_on(async {
            let first = open_as(&one, &fatals, Role::Follower, 5).await;
            let second = open_as(&two, &fatals, Role::Leader, 5).await;
            catch_up(&second, &first, 5).await;
            assert_eq!(read_all(&first, id(0), 0, 1000).await, (0..7).map(|n| (n, n as u64)).collect::<Vec<_>>());
            assert_eq!(bytes_of(&first, 0).await, bytes_of(&second, 0).await);
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// A flush writes the leader epochs before the batches. A crash in between leaves an epoch without records:
/// ```text
/// follower's file   epoch 1 from 0, epoch 2 from 5
/// its log           epoch 1: 0..=4 ── goes on with the next leader, of epoch 3 ──▶ epoch 1: 0..=7
/// ```
#[test]
fn an_epoch_without_records_does_not_come_back() {
    for is_known in [false, true] {
        let (world, one, two) = two_nodes(15);
        let fatals = Fatals::default();
        let leader = world.block_on(async {
            let leader = open_as(&one, &fatals, Role::Leader, 1).await;
            let follower = open_as(&two, &fatals, Role::Follower, 1).await;
            append(&leader, 0..5).await;
            catch_up(&leader, &follower, 1).await;
            append(&leader, 5..8).await;
            // After a clean end, the load reads the directory. After a crash, it uses the partition's state.
            match is_known {
                true => flush(&follower, id(0)).await,
                false => follower.shutdown().await.expect("closes"),
            }
            leader
        });
        crash_all(&[&two]);
        let epochs = PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join("leader-epoch-checkpoint");
        assert_eq!(two.file_contents(&epochs).as_deref(), Some(&b"0\n1\n1 0\n"[..]));
        two.put_file(&epochs, b"0\n2\n1 0\n2 5\n");
        world.block_on(async {
            leader.assign(replica(Role::Leader, 3, small_config()));
            let follower = open_as(&two, &fatals, Role::Follower, 3).await;
            assert_eq!(follower.log(id(0)).committed_end().await, Ok((Offset(5), LeaderEpoch(1))));
            let partition = follower.common.partitions.get_active(id(0)).expect("assigned");
            assert_eq!(partition.has_checkpoint.get(), is_known, "whether its directory was not looked at");
            catch_up(&leader, &follower, 3).await;
            follower.shutdown().await.expect("closes");
        });
        crash_all(&[&two]);
        world.block_on(async {
            let follower = open_as(&two, &fatals, Role::Follower, 3).await;
            let end = follower.log(id(0)).committed_end().await;
            assert_eq!(end, Ok((Offset(8), LeaderEpoch(1))), "known: {is_known}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// ```text
/// state                  [ 0 ][ 1 ]
/// flush before a crash   [ 0 ][ 1 ][ 2 ][ 3 ][ 4 ][ 5 ]   no new state; the journal has all batches from 2 on
/// truncated to 2         [ 0 ][ 1 ][ 9 ]                  batch 3 must not follow: its offset would fit
/// ```
#[test]
fn what_an_interrupted_flush_left_does_not_survive_a_truncation() {
    // The note of the new state may take effect before the crash.
    for seed in 0..8 {
        let (world, node) = world(seed);
        let fatals = Fatals::default();
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Leader, 1).await;
            let append = async |number| store.append(id(0), block(number), LOCAL).await.expect("committed here");
            for number in 0..2 {
                append(number).await;
            }
            flush(&store, id(0)).await;
            let partition = store.common.partitions.get_active(id(0)).expect("assigned");
            assert_eq!(partition.with(|log| log.take_segments()), Some(true));
            for number in 2..6 {
                append(number).await;
            }
            partition.with(|log| log.free_segments());
            node.disk_faults(|f| f.stuck(DiskOp::Write, checkpoints::states::file::STATES_FILE));
            drop(node.runtime().spawn(TaskGroup::Flush, "flush", async move { flush(&store, id(0)).await }));
            until_hit(&node).await;
        });
        node.disk_faults(|f| f.clear());
        restart(&node);
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 2).await;
            assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(6), LeaderEpoch(1))));
            assert!(
                store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get(),
                "its directory was not looked at"
            );
            let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(2) };
            assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(2), LeaderEpoch(1))));
            let mut records = block(9);
            batch::assign(&mut records, Offset(2), LeaderEpoch(2), None);
            let appended = store.append_fetched(id(0), LeaderEpoch(2), records.freeze()).await;
            assert_eq!(appended, Ok((Offset(3), LeaderEpoch(2))));
            flush(&store, id(0)).await;
        });
        restart(&node);
        // Without states, the load finds everything that is in the segment.
        remove_states(&node);
        world.block_on(async {
            let store = open_as(&node, &fatals, Role::Follower, 3).await;
            let end = store.log(id(0)).committed_end().await;
            assert_eq!(end, Ok((Offset(3), LeaderEpoch(2))), "seed {seed}");
        });
        assert!(fatals.borrow().is_empty());
    }
}

/// After a crash, the segment may have all that the journal has. Here it has 2 of 6 batches, and the disk has no room for more.
#[test]
fn a_truncation_after_a_crash_needs_no_room_for_what_no_segment_has() {
    truncate_without_room(&["0.log"]);
}

/// A flush then fails before it gets to the segment.
#[test]
fn a_truncation_after_a_crash_needs_no_room_for_the_epochs() {
    truncate_without_room(&["0.log", "leader-epoch-checkpoint"]);
}

fn truncate_without_room(files: &[&str]) {
    let ((world, node), fatals) = (world_with(1, CrashKind::Kill), Fatals::default());
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        for number in 0..6 {
            store.append(id(0), block(number), LOCAL).await.expect("committed here");
            if number == 1 {
                flush(&store, id(0)).await;
                node.disk_faults(|f| f.stuck(DiskOp::Write, "0.log"));
            }
        }
    });
    node.crash();
    // The write that was stuck may have reached the file in part.
    let segment = std::path::Path::new("/data/topic0-0/00000000000000000000.log");
    node.put_file(segment, &node.file_contents(segment).expect("it was flushed")[..2 * block(0).len()]);
    node.disk_faults(|f| {
        f.clear();
        files.iter().for_each(|file| f.no_room(DiskOp::Write, file));
    });
    node.restart();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(6), LeaderEpoch(1))));
        assert!(store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(4) };
        // The first attempt finds out where the file ends.
        let _ = store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await;
        assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(4), LeaderEpoch(1))));
    });
    node.disk_faults(|f| f.clear());
    die(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 3).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(4), LeaderEpoch(1))));
    });
    assert!(fatals.borrow().is_empty());
}

/// Ends a process of a log that must be read from its files at the next start.
fn die(node: &SimNode) {
    node.crash();
    remove_states(node);
    node.restart();
}

/// Makes a log of 6 records that could not be loaded once. So the last ones are in a file of their own, and a full disk
/// has no room for them in segments.
fn refuse(world: &SimWorld, node: &SimNode, fatals: &Fatals) {
    world.block_on(async {
        let store = open_as(node, fatals, Role::Leader, 1).await;
        store.append(id(0), block(0), LOCAL).await.expect("committed here");
        flush(&store, id(0)).await;
        store.assign(replica(Role::Leader, 2, small_config()));
        for number in 1..6 {
            store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("committed here");
        }
    });
    die(node);
    node.disk_faults(|f| f.fail_every(DiskOp::Read, "topic0-0"));
    world.block_on(async {
        let store = open_as(node, fatals, Role::Follower, 3).await;
        store.log(id(0)).committed_end().await.expect_err("its files cannot be read");
    });
    die(node);
    node.disk_faults(|f| {
        f.clear();
        // A flush writes the new leader epoch first.
        f.no_room(DiskOp::Write, "leader-epoch");
    });
}

#[test]
fn the_file_of_a_refused_log_goes_once_the_disk_has_room() {
    let ((world, node), fatals) = (world_with(18, CrashKind::Kill), Fatals::default());
    refuse(&world, &node, &fatals);
    let is_there = || node.files().iter().any(|(path, _)| path.parent().is_some_and(|dir| dir.ends_with("refused")));
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 3).await;
        store.log(id(0)).committed_end().await.expect("it loads");
        // Both the flushers and the task that removes the file find no room, and try again.
        let refused = node.disk_faults(|f| f.hits());
        until(&node, || node.disk_faults(|f| f.hits()) > refused + 4).await;
        assert!(is_there());
        node.disk_faults(|f| f.clear());
        until(&node, || !is_there()).await;
    });
    assert!(fatals.borrow().is_empty());
}

/// The leader turns out to have others in the place of these records.
#[test]
fn records_of_a_refused_log_do_not_outlive_a_truncation() {
    let ((world, node), fatals) = (world_with(18, CrashKind::Kill), Fatals::default());
    refuse(&world, &node, &fatals);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 3).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(6), LeaderEpoch(2))));
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(1) };
        while store.log(id(0)).truncate_to(LeaderEpoch(3), diverged).await.is_err() {
            node.disk_faults(|f| f.clear());
        }
        let mut records = batch_of(&[9], 100);
        batch::assign(&mut records, Offset(1), LeaderEpoch(3), None);
        store.append_fetched(id(0), LeaderEpoch(3), records.freeze()).await.expect("committed");
    });
    die(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 4).await;
        assert_eq!(store.log(id(0)).committed_end().await, Ok((Offset(2), LeaderEpoch(3))));
    });
    assert!(fatals.borrow().is_empty());
}

/// ```text
/// journal   [ lap 1: batches 0 to 2 of the follower … ][ lap 2 ][ lap 3 ]     full: the writer waits for lap 1
/// truncated to 1, in memory: lap 1 stays in use until the truncation is journaled
/// ```
#[test]
fn a_truncation_does_not_wait_for_the_batches_that_it_removes() {
    let (world, node) = world(13);
    world.block_on(async {
        let rt = node.runtime();
        let options = StoreOptions { unflushed_bytes_max: 16 << 20, ..dying_options(0, &Fatals::default()) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        store.assign(replica(Role::Follower, 2, small_config()));
        store.assign(spec(1, 2, small_config()));
        store.assignments_complete();
        store.log(id(0)).committed_end().await.expect("loads");
        let records = (0..3).flat_map(|n| stored(n, &[n as u64], 1)).collect::<Vec<_>>();
        store.append_fetched(id(0), LeaderEpoch(2), records.into()).await.expect("committed here");
        // While the flush of partition 1 is under way, no other one begins.
        node.disk_faults(|f| f.stuck(DiskOp::Write, "topic1-0"));
        let acked = Rc::new(Cell::new(0));
        let (client, count) = (store.clone(), Rc::clone(&acked));
        drop(rt.spawn(TaskGroup::Requests, "client", async move {
            while client.append(id(1), batch_of(&[0], 4_000), LOCAL).await.is_ok() {
                count.set(count.get() + 1);
            }
        }));
        // The journal is full when it takes nothing for a second.
        let mut before = None;
        while before.replace(acked.get()) != Some(acked.get()) {
            rt.sleep(Duration::from_secs(1)).await;
        }

        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(1) };
        let truncating = store.log(id(0)).truncate_to(LeaderEpoch(2), diverged);
        let later = async {
            until(&node, || store.log(id(0)).local_end_offsets().is_some_and(|ends| ends.log_end == Offset(1))).await;
            node.disk_faults(|f| f.clear());
        };
        match select(pin!(join(truncating, later)), pin!(rt.sleep(Duration::from_secs(10)))).await {
            Either::Left(((end, ()), _)) => assert_eq!(end, Ok((Offset(1), LeaderEpoch(1)))),
            Either::Right(_) => panic!("the truncation and the journal wait for each other"),
        }
        let before = acked.get();
        until(&node, || acked.get() > before + 1).await;
    });
}

/// ```text
/// segment after a crash during a flush    [ 0 ][ 1 ][ 2 ][ 3 ]     only batch 0 counts as flushed
/// truncated to 2, then flushed            [ 0 ][ 1 ][ 12 ]         batch 3 must not follow: its offset would fit
/// ```
#[test]
fn a_truncation_reaches_what_an_interrupted_flush_has_written() {
    let (world, node) = world(14);
    let fatals = Fatals::default();
    let open = async |epoch: i32| {
        let options = StoreOptions { flush_bytes: 1 << 20, ..dying_options(0, &fatals) };
        let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
        // After a start, what the journal has is flushed in this order.
        store.assign(spec(1, epoch, small_config()));
        store.assign(replica(Role::Follower, epoch, small_config()));
        store.assignments_complete();
        store
    };
    let take = async |store: &Store, epoch: i32, (base, number, written_in): (i64, u64, i32)| {
        let mut records = block(number);
        batch::assign(&mut records, Offset(base), LeaderEpoch(written_in), None);
        let appended = store.append_fetched(id(0), LeaderEpoch(epoch), records.freeze()).await;
        assert_eq!(appended, Ok((Offset(base + 1), LeaderEpoch(written_in))));
    };
    world.block_on(async {
        let store = open(1).await;
        store.log(id(0)).committed_end().await.expect("loads");
        take(&store, 1, (0, 0, 1)).await;
        flush(&store, id(0)).await;
        for n in 1..4 {
            take(&store, 1, (n, n as u64, 1)).await;
        }
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.storage.segments.write_out(&partition, Limit::Committed, false).await.expect("written");
    });
    restart(&node);
    world.block_on(async {
        // The flush of partition 1 takes long, so that of partition 0 has not begun.
        node.disk_faults(|f| f.stuck(DiskOp::Write, "topic1-0"));
        let store = open(2).await;
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(2) };
        assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(2), LeaderEpoch(1))));
        node.disk_faults(|f| f.clear());
        take(&store, 2, (2, 12, 2)).await;
        flush(&store, id(0)).await;
        take(&store, 2, (3, 13, 2)).await;
    });
    restart(&node);
    // Without states, the load finds everything that is in the segment.
    remove_states(&node);
    world.block_on(async {
        let store = open(3).await;
        store.assign(replica(Role::Alone, 4, small_config()));
        assert_eq!(read_all(&store, id(0), 0, 100_000).await, [(0, 0), (1, 1), (2, 12), (3, 13)]);
    });
    assert!(fatals.borrow().is_empty());
}

/// A flush that finds no room comes before a truncation, and the log gets as many records again, of nobody. The next
/// leader must not take the first batch of the producer for a duplicate.
#[test]
fn a_failed_flush_leaves_no_producers_behind() {
    let (world, node) = world(15);
    let fatals = Fatals::default();
    let of_producer = || with_producer(&[1], 100, Some((7, 0, 0)));
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        let take = async |records: Vec<u8>| {
            store.append_fetched(id(0), LeaderEpoch(2), records.into()).await.expect("committed here");
        };
        store.log(id(0)).committed_end().await.expect("loads");
        take(stored(0, &[0], 1)).await;
        flush(&store, id(0)).await;
        let mut records = of_producer();
        batch::assign(&mut records, Offset(1), LeaderEpoch(1), None);
        take(records.to_vec()).await;
        let alone = store.storage.reserve.use_alone().await;
        let failed =
            store.flusher.flush_round(vec![store.common.partitions.get_active(id(0)).expect("assigned")]).await;
        assert_eq!(failed.len(), 1, "the room is for a deletion");
        drop(alone);
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(1) };
        assert_eq!(store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await, Ok((Offset(1), LeaderEpoch(1))));
        take(stored(1, &[2], 2)).await;
        flush(&store, id(0)).await;
    });
    restart(&node);
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 3).await;
        let appended = store.append(id(0), of_producer(), LOCAL).await.expect("committed here");
        assert_eq!(appended.base_offset, Offset(2));
    });
    assert!(fatals.borrow().is_empty());
}

/// The list of segments still had the end from before the truncation.
#[test]
fn a_truncated_log_whose_records_are_all_deleted_is_not_damaged() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Leader, 1).await;
        append(&store, 0..10).await;
        store
            .loader
            .flush_partition(&store.common.partitions.get_active(id(0)).expect("assigned"))
            .await
            .expect("flushed");
        store.storage.lists.write().await;
        store.assign(replica(Role::Follower, 2, small_config()));
        let diverged = Diverged { epoch: LeaderEpoch(1), end: Offset(4) };
        store.log(id(0)).truncate_to(LeaderEpoch(2), diverged).await.expect("truncated");
        store.log(id(0)).follow_log_start(LeaderEpoch(2), Offset(4)).await.expect("deleted");
    });
    // A power loss could bring the segment back.
    node.crash_by(CrashKind::Kill);
    node.restart();
    world.block_on(async {
        let store = open_as(&node, &fatals, Role::Follower, 2).await;
        assert_eq!(store.log(id(0)).committed_end().await.map(|(end, _)| end), Ok(Offset(4)));
    });
}
