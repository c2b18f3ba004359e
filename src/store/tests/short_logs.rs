//! Tests of logs that come back with less than they had acknowledged: each proof on the disk refuses them, and nothing that
//! a crash may cause does.

use super::harness::*;
use super::replicas::{catch_up, ends, replica, stored, two_nodes};
use crate::*;
use coreline_formats::ids::{LeaderEpoch, Offset};
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimWorld};
use futures_util::future::select;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

/// Batches of this size are written directly to the segment, so the journal has nothing of them.
const LARGE: usize = 25 << 10;
/// Longer than a checkpoint of high watermarks takes to be written.
const CHECKPOINTED: Duration = Duration::from_secs(6);

fn config(durability: Durability) -> LogConfig {
    LogConfig { durability, segment_bytes: 1 << 20, ..small_config() }
}

async fn open_log(node: &SimNode, role: Role, durability: Durability) -> Store {
    let store = LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("the store opens");
    store.assign(replica(role, 1, config(durability)));
    store.assign(spec(1, 1, small_config()));
    store.assignments_complete();
    store
}

/// Appends records, which all replicas confirm.
async fn append(store: &Store, numbers: Range<u64>, size: usize) {
    for number in numbers {
        store.append(id(0), batch_of(&[number], size), LOCAL).await.expect("acked");
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), Offset(number as i64 + 1));
    }
}

/// Makes the journal use all of its files again.
async fn wrap_journal(store: &Store) {
    for number in 0..100 {
        store.append(id(1), batch_of(&[number], 4_000), LOCAL).await.expect("acked");
    }
}

fn path(name: &str) -> PathBuf {
    Path::new(SimNode::DATA_DIR).join(name)
}

fn segment() -> PathBuf {
    path("topic0-0/00000000000000000000.log")
}

fn shorten(node: &SimNode, bytes: usize) {
    node.put_file(segment(), &node.file_contents(segment()).expect("a segment")[..bytes]);
}

/// Starts a process, and returns where the log ends, or why it is refused.
fn load(world: &SimWorld, node: &SimNode, role: Role, durability: Durability) -> Result<i64, String> {
    restart(node);
    world.block_on(async {
        let store = open_log(node, role, durability).await;
        let loaded = store.log(id(0)).load_local_offsets().await;
        assert_eq!(store.damaged() == [id(0)], loaded.is_err() && role != Role::Alone, "{loaded:?}");
        loaded.map(|ends| ends.log_end.0).map_err(|error| error.message)
    })
}

#[track_caller]
fn assert_refused(loaded: Result<i64, String>, sign: &str) {
    assert!(loaded.as_ref().is_err_and(|why| why.contains(sign)), "{loaded:?}, expected: {sign}");
}

#[test]
fn a_replica_must_reach_its_high_watermark() {
    let harms: [fn(&SimNode); 4] = [
        |node| assert!(node.flip_bit(segment(), 60_000..60_001)),
        |node| shorten(node, 60_000),
        |node| assert!(node.remove_path(segment())),
        |node| assert!(node.remove_path(path("topic0-0"))),
    ];
    for (harm, role) in harms.into_iter().zip([Role::Leader, Role::Follower].into_iter().cycle()) {
        let (world, node) = world(1);
        world.block_on(async {
            let store = open_log(&node, Role::Leader, Durability::Durable).await;
            append(&store, 0..5, LARGE).await;
            node.runtime().sleep(CHECKPOINTED).await;
        });
        restart(&node);
        harm(&node);
        let harmed = node.file_contents(segment());
        for _ in 0..2 {
            assert_refused(load(&world, &node, role, Durability::Durable), "high watermark had reached offset 5");
        }
        assert_eq!(node.file_contents(segment()), harmed, "the files stay as they are");
        assert!(node.remove_path(path("journal/high-watermarks")));
        assert!(load(&world, &node, role, Durability::Durable).is_ok_and(|end| end < 5), "the loss is accepted");
    }
}

/// Without the checkpoint, the follower would truncate committed records and keep no copy.
#[test]
fn a_checkpoint_that_cannot_be_read_does_not_count_as_absent() {
    let (world, node) = world(1);
    world.block_on(async {
        append(&open_log(&node, Role::Leader, Durability::Durable).await, 0..5, LARGE).await;
        node.runtime().sleep(CHECKPOINTED).await;
    });
    restart(&node);
    node.disk_faults(|faults| faults.fail_every(DiskOp::Read, "high-watermarks-"));
    let opened = world.block_on(LogStore::open(node.runtime(), dying_options(0, &Fatals::default())));
    assert!(opened.is_err_and(|error| error.to_string().contains("high watermark checkpoints")));
}

/// Its followers would delete everything before its first record. No checkpoint knows of the young partition yet.
#[test]
fn a_replica_without_segments_does_not_begin_where_the_journal_does() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_log(&node, Role::Leader, Durability::Durable).await;
        append(&store, 0..3, LARGE).await;
        append(&store, 3..5, 100).await;
    });
    restart(&node);
    assert!(node.remove_path(path("topic0-0")));
    let refused = load(&world, &node, Role::Leader, Durability::Durable);
    assert_refused(refused.clone(), "the journal continues at offset 3");
    assert_refused(refused, "\"0\", \"1\" and \"topic0 0 3\" to ");
    node.put_file(path("topic0-0/log-start-offset-checkpoint"), b"0\n1\ntopic0 0 3\n");
    assert_eq!(load(&world, &node, Role::Leader, Durability::Durable), Ok(5));
}

#[test]
fn a_young_replica_does_not_begin_with_its_second_segment() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_log(&node, Role::Leader, Durability::Durable).await;
        append(&store, 0..50, LARGE).await;
    });
    restart(&node);
    assert!(node.remove_path(segment()));
    assert_refused(load(&world, &node, Role::Leader, Durability::Durable), "no segments with the offsets 0 to ");
}

#[test]
fn a_list_of_deleted_segments_does_not_vouch_for_the_first_one() {
    let (world, node) = world(2);
    world.block_on(async {
        let store = open_log(&node, Role::Leader, Durability::Durable).await;
        append(&store, 0..5, LARGE).await;
        store.shutdown().await.expect("closes");
        let store = open_log(&node, Role::Leader, Durability::Durable).await;
        append(&store, 5..100, LARGE).await;
        store.log(id(0)).delete_local_records(Offset(50)).await.expect("deleted");
    });
    restart(&node);
    let segments = node.files().into_iter().map(|(path, _)| path);
    let first = segments.filter(|file| file.starts_with(path("topic0-0")) && file.extension() == Some("log".as_ref()));
    assert!(node.remove_path(first.min().expect("a segment")));
    assert_refused(load(&world, &node, Role::Leader, Durability::Durable), "no segments with the offsets 50 to ");
}

#[test]
fn a_sole_replica_must_reach_what_was_flushed_also_after_a_shutdown() {
    for is_restored in [false, true] {
        let (world, node) = world(3);
        world.block_on(async {
            let store = open_log(&node, Role::Alone, Durability::Durable).await;
            append(&store, 0..5, LARGE).await;
            // The next group commit notes the flush.
            store.append(id(1), batch_of(&[0], 10), LOCAL).await.expect("acked");
        });
        restart(&node);
        let whole = node.file_contents(segment()).expect("a segment");
        shorten(&node, 60_000);
        world.block_on(async {
            let store = open_log(&node, Role::Alone, Durability::Durable).await;
            store.log(id(0)).load_local_offsets().await.expect_err("records are missing");
            wrap_journal(&store).await;
            store.shutdown().await.expect("closes");
        });
        let refused = load(&world, &node, Role::Alone, Durability::Durable);
        let proof = refused.as_ref().err().and_then(|why| why.rsplit(' ').next()).map(PathBuf::from);
        assert_refused(refused, "ends at offset 2, but it was flushed up to offset 5");
        if is_restored {
            node.put_file(segment(), &whole);
        } else {
            assert!(node.remove_path(proof.expect("the message names a file")));
        }
        assert_eq!(load(&world, &node, Role::Alone, Durability::Durable), Ok(if is_restored { 5 } else { 2 }));
    }
}

/// A topic that has become compacted does not use its state.
#[test]
fn a_state_that_is_not_used_still_says_how_far_the_log_was() {
    let (world, node) = world(4);
    world.block_on(async {
        let store = open_log(&node, Role::Alone, Durability::Durable).await;
        append(&store, 0..5, 1_000).await;
        flush(&store, id(0)).await;
        wrap_journal(&store).await;
    });
    restart(&node);
    shorten(&node, 2_500);
    world.block_on(async {
        let compacted = spec(0, 1, LogConfig { compacted: true, ..small_config() });
        let store = open_cleaning(&node, &Fatals::default(), [compacted, spec(1, 1, small_config())]).await;
        let refused = store.log(id(0)).load_local_offsets().await.expect_err("records are missing");
        assert!(refused.message.contains("flushed up to offset 5"), "{refused}");
    });
}

#[test]
fn a_producer_snapshot_proves_that_there_were_segments() {
    let (world, node) = world(5);
    world.block_on(async {
        let store = open_log(&node, Role::Alone, Durability::Durable).await;
        super::replicas::append(&store, 0..5).await;
        store.shutdown().await.expect("closes");
    });
    restart(&node);
    assert!(node.remove_path(segment()) && node.remove_path(path("segment-lists")));
    assert_refused(load(&world, &node, Role::Alone, Durability::Durable), "producer snapshot at offset 5");
}

/// The setting may have changed by the next start.
#[test]
fn only_synced_records_are_expected_after_a_power_loss() {
    let mut shortened = 0;
    for seed in 0..10 {
        let (world, node) = world(seed);
        world.block_on(async {
            let store = open_log(&node, Role::Leader, Durability::Written).await;
            append(&store, 0..2, LARGE).await;
            flush(&store, id(0)).await;
            append(&store, 2..5, LARGE).await;
            node.runtime().sleep(CHECKPOINTED).await;
        });
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        let durability = [Durability::Written, Durability::Durable][seed as usize % 2];
        let end = load(&world, &node, Role::Follower, durability).expect("a power loss may take unsynced records");
        shortened += i32::from(end < 5);
        shorten(&node, 30_000);
        assert_refused(load(&world, &node, Role::Follower, durability), "high watermark had reached offset 2");
    }
    assert!(shortened > 0, "no power loss has taken anything");
}

/// After an unclean election, a follower truncates below its high watermark, or drops its whole log.
#[test]
fn a_crash_during_a_truncation_is_no_corruption() {
    for (seed, deletes) in (0..60).zip([false, true].into_iter().cycle()) {
        let (world, node) = world(seed);
        world.block_on(async {
            let store = open_log(&node, Role::Leader, Durability::Durable).await;
            append(&store, 0..5, LARGE).await;
            if deletes {
                store.log(id(0)).delete_local_records(Offset(3)).await.expect("deleted");
            }
            node.runtime().sleep(CHECKPOINTED).await;
            store.assign(replica(Role::Follower, 2, config(Durability::Durable)));
            let truncating =
                store.log(id(0)).truncate_to(LeaderEpoch(2), Diverged { epoch: LeaderEpoch(1), end: Offset(2) });
            select(pin!(truncating), pin!(node.runtime().sleep(Duration::from_micros(seed * 400)))).await;
        });
        let loaded = load(&world, &node, Role::Follower, Durability::Durable);
        assert!(loaded.is_ok(), "seed {seed}: {loaded:?}");
    }
}

#[test]
fn a_torn_write_above_the_high_watermark_is_cut_off() {
    let (world, node) = world(6);
    world.block_on(async {
        let store = open_log(&node, Role::Follower, Durability::Durable).await;
        let mut end = store.log(id(0)).committed_end().await.expect("loads");
        for number in 0..3 {
            end = store.append_fetched(id(0), LeaderEpoch(1), stored(number, &[0], 1).into()).await.expect("acked");
        }
        store.log(id(0)).set_high_watermark(LeaderEpoch(1), end.0);
        store.shutdown().await.expect("closes");
        restart(&node);
        open_log(&node, Role::Follower, Durability::Durable).await;
    });
    restart(&node);
    let torn = [node.file_contents(segment()).expect("a segment"), batch_of(&[3], LARGE)[..10_000].to_vec()];
    node.put_file(segment(), &torn.concat());
    assert_eq!(load(&world, &node, Role::Follower, Durability::Durable), Ok(3));
}

#[test]
fn a_short_replica_is_fetched_again() {
    let (world, one, two) = two_nodes(7);
    world.block_on(async {
        let leader = open_log(&one, Role::Leader, Durability::Durable).await;
        append(&leader, 0..5, LARGE).await;
        catch_up(&leader, &open_log(&two, Role::Follower, Durability::Durable).await, 1).await;
        two.runtime().sleep(CHECKPOINTED).await;
        restart(&two);
        shorten(&two, 60_000);
        let follower = open_log(&two, Role::Follower, Durability::Durable).await;
        follower.log(id(0)).committed_end().await.expect_err("no leader learns its end");
        follower.log(id(0)).give_up_damaged(true);
        follower.set_damaged_aside(id(0), |_, _| false).await.expect("set aside");
        catch_up(&leader, &follower, 1).await;
        assert_eq!(ends(&follower), (0, 5, 5));
    });
    assert_eq!(load(&world, &two, Role::Follower, Durability::Durable), Ok(5));
}

#[test]
fn a_topic_that_becomes_durable_is_synced_at_once() {
    for (size, is_reassigned) in [(100, false), (100, true), (LARGE, false), (LARGE, true)] {
        let (world, node) = world(8);
        world.block_on(async {
            let store = open_log(&node, Role::Alone, Durability::Written).await;
            append(&store, 0..3, size).await;
            node.runtime().sleep(Duration::from_secs(1)).await;
            assert_ne!(store.stats().not_durable_bytes, 0);
            match is_reassigned {
                true => store.assign(spec(0, 2, config(Durability::Durable))),
                false => store.reconfigure(id(0), Arc::new(config(Durability::Durable))),
            }
            node.runtime().sleep(Duration::from_millis(200)).await;
            assert_eq!(store.stats().not_durable_bytes, 0, "batches of {size} bytes");
        });
        node.crash_by(CrashKind::PowerLoss);
        node.restart();
        assert_eq!(load(&world, &node, Role::Alone, Durability::Durable), Ok(3));
    }
}

#[test]
fn an_older_copy_of_the_leader_epoch_checkpoint_is_rebuilt() {
    let (world, node) = world_with(1, CrashKind::Kill);
    let file = path("topic0-0/leader-epoch-checkpoint");
    let lead = async |epoch: i32| {
        restart(&node);
        let store =
            LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("the store opens");
        store.assign(replica(Role::Alone, epoch, config(Durability::Durable)));
        store.assignments_complete();
        store
    };
    let mut older = None;
    for epoch in 1..=3 {
        world.block_on(async {
            let store = lead(epoch).await;
            append(&store, 0..4, 5_000).await;
            store.shutdown().await.expect("closes");
        });
        older = older.or(node.file_contents(&file));
    }
    node.put_file(&file, &older.expect("written"));
    world.block_on(async {
        let store = lead(4).await;
        for epoch in 1..=3 {
            let end = store.log(id(0)).local_epoch_end(LeaderEpoch(epoch), None).await.expect("a response");
            assert_eq!((end.leader_epoch.0, end.end_offset.0), (epoch, i64::from(4 * epoch)));
        }
        append(&store, 0..1, 5_000).await;
        store.shutdown().await.expect("closes");
    });
    assert_eq!(node.file_contents(&file).expect("written"), b"0\n4\n1 0\n2 4\n3 8\n4 12\n");
}
