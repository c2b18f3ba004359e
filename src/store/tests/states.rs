//! Tests of partition states: a load after a crash uses a state instead of the partition's directory, unless the files
//! have changed since the state was written.

mod orderly_stop;
mod repeated_flush;
mod segment_lists;
mod states_file;
mod strays;

use super::guards::block;
use super::harness::*;
use crate::flush_queue::queue::Limit;
use crate::*;
use coreline_formats::ids::{Offset, PartitionId};
use coreline_formats::log::journal::{Entry, FRAME_HEADER_LEN, FrameBuilder, Lap};
use coreline_formats::log::log_config::{Durability, LogConfig};
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::sim::{CrashKind, DiskOp, SimNode, SimWorld};
use coreline_io::{BLOCK, IoErrorKind, TaskGroup};
use futures_util::FutureExt;
use futures_util::future::select;
use std::cell::Cell;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

fn segment(base: i64) -> PathBuf {
    PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join(file_name(base, FileKind::Log))
}

async fn append(store: &Store, batches: impl Iterator<Item = bytes::BytesMut>) {
    for batch in batches {
        store.append(id(0), batch, LOCAL).await.expect("acked");
    }
}

fn die(node: &SimNode, how: CrashKind) {
    node.crash_by(how);
    node.restart();
}

/// Returns the numbers of the records from offset `from` on. Tests skip damaged records this way.
async fn numbers(store: &Store, from: i64) -> Vec<u64> {
    store.log(id(0)).load_local_offsets().await.expect("loads");
    read_all(store, id(0), from, 10_000).await.into_iter().map(|(_, number)| number).collect()
}

/// The last segment is damaged, which a load that looked at the directory would notice. The journal holds later
/// batches. In the second case there are also sealed segments.
#[test]
fn what_is_known_is_not_looked_at() {
    for (sealed, size) in [(false, 100), (true, 4_000)] {
        let (world, node) = world(31);
        let count = 40;
        with_store(&world, &node, async |store| {
            append(&store, (0..count).map(|n| batch_of(&[n], size))).await;
            flush(&store, id(0)).await;
            append(&store, (count..count + 3).map(|n| batch_of(&[n], size))).await;
        });
        die(&node, CrashKind::PowerLoss);
        let last = node
            .files()
            .into_iter()
            .map(|(path, _)| path)
            .filter(|p| p.starts_with(segment(0).parent().expect("a directory")));
        let last = last.filter(|p| p.extension().is_some_and(|e| e == "log")).max().expect("a segment");
        assert_eq!(last != segment(0), sealed);
        let mut bytes = node.file_contents(&last).expect("a segment");
        bytes[70] ^= 1;
        node.put_file(&last, &bytes);
        with_store(&world, &node, async |store| {
            let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
            assert_eq!(ends.log_end, Offset(count as i64 + 3));
            assert_eq!(numbers(&store, count as i64 - 2).await, (count - 2..count + 3).collect::<Vec<_>>());
        });
    }
}

/// Every start of a node begins a new leader epoch in each partition that is written to.
#[test]
fn many_leader_epochs_do_not_end_the_state() {
    let (world, node) = world(33);
    let count = 200;
    with_store(&world, &node, async |store| {
        for (epoch, number) in (0..).zip(0..count) {
            store.assign(spec(0, epoch, small_config()));
            append(&store, [batch_of(&[number], 100)].into_iter()).await;
        }
        flush(&store, id(0)).await;
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| {
        assert_eq!(numbers(&store, 0).await, (0..count).collect::<Vec<_>>());
        assert!(
            store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get(),
            "its directory was not looked at"
        );
    });
}

#[test]
fn a_round_of_flushes_writes_changed_epochs_files() {
    let (world, node) = world(34);
    for (epoch, number) in (0..3).zip(0..) {
        world.block_on(async {
            let store = open(&node, &Fatals::default(), 3, epoch).await;
            for n in 0..3 {
                store.append(id(n), batch_of(&[number], 100), LOCAL).await.expect("acked");
            }
            let all = (0..3).map(|n| store.common.partitions.get_active(id(n)).expect("assigned")).collect();
            assert!(store.flusher.flush_round(all).await.is_empty(), "all are flushed");
        });
        die(&node, CrashKind::PowerLoss);
    }
    for n in 0..3 {
        let file =
            node.file_contents(format!("/data/topic{n}-0/leader-epoch-checkpoint")).expect("the file is durable");
        assert_eq!(String::from_utf8_lossy(&file), "0\n3\n0 0\n1 1\n2 2\n");
    }
}

/// A power loss may keep batches that were never synced. With an older file, they could get an epoch that is not theirs.
#[test]
fn a_round_of_flushes_makes_the_epochs_files_durable_before_it_writes_batches() {
    for seed in 0..10 {
        let (world, node) = world(seed);
        world.block_on(async {
            let appended = async |epoch| {
                let store = open(&node, &Fatals::default(), 3, epoch).await;
                for n in 0..3 {
                    store.append(id(n), batch_of(&[1], 100), LOCAL).await.expect("acked");
                }
                store
            };
            appended(0).await.shutdown().await.expect("closes");
            let (store, rt) = (appended(1).await, node.runtime());
            node.disk_faults(|f| f.stuck(DiskOp::Sync, ".log"));
            let all: Vec<_> = (0..3).map(|n| store.common.partitions.get_active(id(n)).expect("assigned")).collect();
            select(pin!(store.flusher.flush_round(all.clone())), pin!(rt.sleep(Duration::from_secs(1)))).await;
            assert!(all.iter().all(|partition| partition.with(|log| log.flushed_end()) == Some(2)), "they are written");
        });
        die(&node, CrashKind::PowerLoss);
        for n in 0..3 {
            let file = node.file_contents(format!("/data/topic{n}-0/leader-epoch-checkpoint")).expect("a file");
            assert_eq!(String::from_utf8_lossy(&file), "0\n2\n0 0\n1 1\n", "seed {seed}");
        }
    }
}

/// A new leader epoch changes the epochs file of each partition. Those that fit are written, and their partitions
/// flushed.
#[test]
fn a_partition_without_room_does_not_hold_up_its_round() {
    let (world, node) = world(35);
    world.block_on(async {
        let store = open(&node, &Fatals::default(), 5, 0).await;
        let all = || (0..5).map(|n| store.common.partitions.get_active(id(n)).expect("assigned")).collect();
        for (epoch, number) in (0..2).zip(0..) {
            for n in 0..5 {
                store.assign(spec(n, epoch, small_config()));
                store.append(id(n), batch_of(&[number], 100), LOCAL).await.expect("acked");
            }
            if epoch == 1 {
                node.disk_faults(|f| f.no_room(DiskOp::Write, "topic3-0/leader-epoch-checkpoint"));
                let failed = store.flusher.flush_round(all()).await;
                let failed: Vec<_> = failed.iter().map(|(partition, error)| (partition.id, error.kind)).collect();
                assert_eq!(failed, [(id(3), IoErrorKind::StorageFull)]);
                node.disk_faults(|f| f.clear());
            }
            assert!(store.flusher.flush_round(all()).await.is_empty(), "all are flushed");
        }
    });
    die(&node, CrashKind::PowerLoss);
    for n in 0..5 {
        let file = node.file_contents(format!("/data/topic{n}-0/leader-epoch-checkpoint")).expect("it is durable");
        assert_eq!(String::from_utf8_lossy(&file), "0\n2\n0 0\n1 1\n");
    }
}

/// A direct write, a truncation or a deletion of records comes after the state was written. The load must not use that
/// state.
#[test]
fn what_was_touched_since_is_looked_at() {
    for how in [CrashKind::PowerLoss, CrashKind::Kill] {
        for case in 0..4 {
            let (world, node) = world(32);
            let expected: Vec<u64> = with_store(&world, &node, async |store| {
                append(&store, (0..5).map(|n| batch_of(&[n], 4_000))).await;
                flush(&store, id(0)).await;
                assert!(store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
                match case {
                    0 => append(&store, [batch_of(&[5], 30_000)].into_iter()).await,
                    1 => {
                        store.log(id(0)).truncate(Offset(2)).await.expect("cut");
                        append(&store, [batch_of(&[7], 100)].into_iter()).await;
                        return vec![0, 1, 7];
                    }
                    2 => {
                        append(&store, (5..30).map(|n| batch_of(&[n], 4_000))).await;
                        flush(&store, id(0)).await;
                        store.log(id(0)).delete_local_records(Offset(29)).await.expect("deleted");
                        return vec![29];
                    }
                    // A direct write, then a flush, after which the journal drops its copy of the partition's batches.
                    _ => {
                        append(&store, [batch_of(&[5], 30_000), batch_of(&[6], 100)].into_iter()).await;
                        flush(&store, id(0)).await;
                        return (0..7).collect();
                    }
                }
                (0..6).collect()
            });
            die(&node, how);
            for _ in 0..2 {
                with_store(&world, &node, async |store| {
                    let start = store.log(id(0)).load_local_offsets().await.expect("loads").log_start.0;
                    assert_eq!(numbers(&store, start).await, expected, "case {case} {how:?}");
                });
                die(&node, how);
            }
        }
    }
}

/// A state includes the producer state at its end offset, also if memory already has later batches of the producer.
#[test]
fn what_producers_sent_is_known() {
    let (world, node) = world(33);
    let batch = |n: u64| with_producer(&[n], 100, Some((7, 0, n as i32)));
    with_store(&world, &node, async |store| {
        append(&store, (0..3).map(batch)).await;
        // Neither batch is committed when the flush begins.
        let later = [batch(3), batch(4)].map(|b| store.append(id(0), b, LOCAL));
        flush(&store, id(0)).await;
        assert!(store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        for append in later {
            append.await.expect("acked");
        }
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| {
        for known in [2, 4] {
            let again = store.append(id(0), batch(known), LOCAL).await.expect("a duplicate");
            assert_eq!(again.base_offset, Offset(known as i64));
        }
        assert_eq!(store.append(id(0), batch(5), LOCAL).await.expect("the next").base_offset, Offset(5));
        assert!(store.append(id(0), batch(9), LOCAL).await.is_err(), "a gap");
    });
}

/// A batch is not committed when its partition is flushed, and a crash loses it. When the producer sends it again, the
/// store must not take it for a duplicate.
#[test]
fn what_was_not_committed_is_no_part_of_the_state() {
    let (world, node) = world(34);
    let batch = |n: u64| with_producer(&[n], 100, Some((7, 0, n as i32)));
    with_store(&world, &node, async |store| {
        append(&store, (0..3).map(batch)).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        partition.with(|log| log.hold());
        let lost = store.append(id(0), batch(3), LOCAL);
        store.storage.segments.write_out(&partition, Limit::Committed, true).await.expect("flushed");
        assert!(partition.has_checkpoint.get());
        drop(lost);
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| {
        assert_eq!(numbers(&store, 0).await, [0, 1, 2]);
        assert_eq!(store.append(id(0), batch(3), LOCAL).await.expect("new").base_offset, Offset(3));
        assert_eq!(numbers(&store, 0).await, [0, 1, 2, 3]);
    });
}

/// Many flushes leave a small file of states, because the store rewrites it. States of partitions that were not flushed
/// for a long time must stay in it.
#[test]
fn the_file_is_written_anew() {
    let (world, node) = world(35);
    let rounds = 60;
    let path = PathBuf::from(SimNode::DATA_DIR).join("journal/shard-0000").join(checkpoints::states::file::STATES_FILE);
    with_store(&world, &node, async |store| {
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        flush(&store, id(1)).await;
        for n in 0..rounds {
            append(&store, [batch_of(&[n], 100)].into_iter()).await;
            flush(&store, id(0)).await;
        }
    });
    let len = node.file_contents(&path).expect("states").len() as u64;
    assert!(len < rounds * 4096 / 2, "{len} bytes");
    die(&node, CrashKind::PowerLoss);
    // Without these files, only the states contain the leader epochs.
    for topic in ["topic0-0", "topic1-0"] {
        node.remove_path(PathBuf::from(SimNode::DATA_DIR).join(topic).join("leader-epoch-checkpoint"));
    }
    with_store(&world, &node, async |store| {
        assert_eq!(numbers(&store, 0).await, (0..rounds).collect::<Vec<_>>());
        assert!(
            [0, 1].into_iter().all(|n| store
                .common
                .partitions
                .get_active(id(n))
                .expect("assigned")
                .has_checkpoint
                .get())
        );
        store.log(id(1)).load_local_offsets().await.expect("loads");
        assert!(
            store.common.partitions.get_active(id(1)).expect("assigned").has_checkpoint.get(),
            "its directory was not looked at"
        );
        store.shutdown().await.expect("closes");
    });
    assert!(node.file_contents(&path).is_none(), "a store that is closed says nothing");
}

/// An idle partition gets a new state after a direct write, and after a load that read its directory.
#[test]
fn what_is_idle_is_noted() {
    let (world, node) = world(36);
    let noted = async |store: &Store| {
        node.runtime().sleep(Duration::from_secs(61)).await;
        store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get()
    };
    with_store(&world, &node, async |store| {
        append(&store, [batch_of(&[0], 30_000)].into_iter()).await;
        assert!(!store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        assert!(noted(&store).await, "written straight to its segment");
        append(&store, [batch_of(&[1], 30_000)].into_iter()).await;
        assert!(!store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
    });
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| {
        assert_eq!(numbers(&store, 0).await, [0, 1]);
        assert!(!store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        assert!(noted(&store).await, "looked at by a load");
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1]));
}

/// A partition that leaves the shard may come back with other files, so its state must not be used.
#[test]
fn what_has_left_is_not_known() {
    let (world, node) = world(37);
    with_store(&world, &node, async |store| {
        append(&store, (0..3).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        store.commits.journal_deletion(id(0)).await.expect("journaled");
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| {
        assert!(!store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
        assert_eq!(numbers(&store, 0).await, [0, 1, 2], "its files are still there");
    });
}

/// While the node was down, the partition got another core, which goes on with it. When its first core gets it back,
/// that one must not go by what it knew. A full disk has no room for a note about that. To see it fail, take away the
/// call of `StateCheckpoints::invalidate_unassigned_checkpoints`, or let that ignore errors: nothing ends the state.
#[test]
fn what_another_shard_has_had_is_not_known() {
    const STATES: &str = "shard-0000/states";
    for is_full in [false, true] {
        let (world, node) = world(49);
        with_store(&world, &node, async |store| {
            append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
            flush(&store, id(0)).await;
        });
        die(&node, CrashKind::Kill);
        world.block_on(async {
            let options = dying_options(0, &Fatals::default());
            let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
            let frames = store.storage.states.frames();
            if is_full {
                node.disk_faults(|f| f.no_room(DiskOp::Write, STATES));
            }
            store.assignments_complete();
            let other = LogStore::open(node.runtime(), dying_options(1, &Fatals::default())).await.expect("opens");
            other.assign(spec(0, 0, small_config()));
            other.assignments_complete();
            append(&other, [batch_of(&[2], 100)].into_iter()).await;
            other.shutdown().await.expect("closes");
            let is_removed = || !paths(&node).iter().any(|path| path.ends_with(STATES));
            until(&node, || if is_full { is_removed() } else { store.storage.states.frames() > frames }).await;
        });
        node.disk_faults(|f| f.clear());
        die(&node, CrashKind::Kill);
        with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1, 2], "{is_full}"));
    }
}

/// As above, but the journal has nothing of the partition any more. To see it fail, let `assignments_complete` return
/// only what was in the journal.
#[test]
fn a_state_ends_before_another_shard_may_write() {
    let (world, node) = world(55);
    with_store(&world, &node, async |store| {
        append(&store, [batch_of(&[0], 100)].into_iter()).await;
        flush(&store, id(0)).await;
        assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS);
    });
    let open = async || LogStore::open(node.runtime(), dying_options(0, &Fatals::default())).await.expect("opens");
    die(&node, CrashKind::Kill);
    world.block_on(async {
        let store = open().await;
        store.assign(spec(1, 0, small_config()));
        assert!(store.storage.states.contains(id(0)) && !store.contents.holds(id(0)));
        let others = store.assignments_complete();
        store.disown(others).await.expect("journaled");
    });
    die(&node, CrashKind::Kill);
    world.block_on(async { assert!(!open().await.storage.states.contains(id(0))) });
}

/// The first frame of the file may be there although a full disk has refused it. To see it fail, let
/// `StateCheckpoints::invalidate_removed` look only at the position of the next frame.
#[test]
fn a_state_that_was_refused_ends_with_its_partition() {
    let (world, node) = world(56);
    with_store(&world, &node, async |store| {
        append(&store, (0..3).map(|n| batch_of(&[n], 100))).await;
        node.disk_faults(|f| f.no_room_for_metadata(checkpoints::states::file::STATES_FILE));
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.loader.flush_partition(&partition).await.expect_err("there is no room for the state");
        node.disk_faults(|f| f.clear());
        store.delete(id(0)).await.expect("deleted");
        // The node gets another replica of the partition.
        store.assign(spec(0, 0, small_config()));
        append(&store, [batch_of(&[7], 100)].into_iter()).await;
    });
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [7]));
}

/// ```text
/// file of states   [ frame ][ torn frame     ]     the next frame must replace the torn one: a load stops there
///                  [ frame ][ next frame ]         and what is left of the torn one must not count as damage
/// ```
#[test]
fn what_follows_a_torn_frame_is_found() {
    let (world, node) = world(38);
    let sequence = with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        store.storage.states.frames()
    });
    die(&node, CrashKind::Kill);
    let (path, _) = node
        .files()
        .into_iter()
        .find(|f| f.0.ends_with(checkpoints::states::file::STATES_FILE))
        .expect("a flush has noted");
    let mut bytes = node.file_contents(&path).expect("it is there");
    let mut frame = FrameBuilder::default();
    while frame.bytes() <= BLOCK {
        frame.push(&Entry::Touched { partition: id(0) });
    }
    let end = bytes.len() + FRAME_HEADER_LEN;
    bytes.extend_from_slice(&frame.finish(Lap(1), sequence).bytes);
    bytes[end] ^= 0xff;
    node.put_file(&path, &bytes);
    with_store(&world, &node, async |store| {
        append(&store, (2..4).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| {
        let known = store.storage.states.recovered_ends().get(&id(0)).copied();
        assert_eq!(known, Some(4), "the journal may have let go of all before it");
        assert_eq!(numbers(&store, 0).await, [0, 1, 2, 3]);
    });
}

/// ```text
/// state                       [ 0 ][ 1 ]
/// direct write, no answer               [ 2 ][ 3 ][ 4 ] …   one block each
/// next append                 [ 0 ][ 1 ][ n ]               batches 3 and 4 must not follow it
/// ```
#[test]
fn what_was_written_straight_and_not_answered_follows_nothing() {
    let (world, node) = world(39);
    with_store(&world, &node, async |store| {
        append(&store, (0..2).map(block)).await;
        flush(&store, id(0)).await;
        node.disk_faults(|f| f.stuck(DiskOp::Sync, ".log"));
        let unanswered: Vec<_> = (2..12).map(|n| store.append(id(0), block(n), LOCAL)).collect();
        until_hit(&node).await;
        assert!(unanswered.into_iter().all(|append| append.now_or_never().is_none()), "their sync is not done");
    });
    node.disk_faults(|f| f.clear());
    die(&node, CrashKind::Kill);
    let at = with_store(&world, &node, async |store| {
        let at = store.append(id(0), block(900), LOCAL).await.expect("acked").base_offset;
        flush(&store, id(0)).await;
        at
    });
    die(&node, CrashKind::Kill);
    // Without states, the load finds everything that is in the segment.
    remove_states(&node);
    with_store(&world, &node, async |store| {
        let found = numbers(&store, 0).await;
        assert_eq!((found.len() as i64, found.last()), (at.0 + 1, Some(&900)));
    });
}

/// Appends to `partition` until the journal's ring has been used several times. Then the journal has no flushed batches
/// of other partitions any more. Returns the number of acknowledged batches, which is less than [`WRAPS`] if the ring
/// is not freed within a minute.
async fn wrap_journal(world: &SimWorld, store: &Store, partition: PartitionId) -> u64 {
    let taken = Cell::new(0);
    let appends = async {
        for n in 0..WRAPS {
            store.append(partition, batch_of(&[n], 4_000), LOCAL).await.expect("acked");
            taken.set(n + 1);
        }
    };
    select(pin!(appends), pin!(world.handle().sleep(Duration::from_secs(60)))).await;
    taken.get()
}

/// The number of batches that [`wrap_journal`] appends.
const WRAPS: u64 = 300;

/// ```text
/// batches 0 and 1   flushed, their state is written
/// batches 2 and 3   flushed, but the write of their state hangs: they must stay in the journal
/// partition 2       never has a state (`durability=written`), and needs the whole ring
/// ```
#[test]
fn what_is_not_noted_stays_in_the_journal() {
    let (world, node) = world(45);
    with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        append(&store, (2..4).map(|n| batch_of(&[n], 100))).await;
        store.assign(spec(2, 0, LogConfig { durability: Durability::Written, ..small_config() }));
        node.disk_faults(|f| f.stuck(DiskOp::Write, checkpoints::states::file::STATES_FILE));
        let flushing = store.clone();
        drop(node.runtime().spawn(TaskGroup::Flush, "flush", async move { flush(&flushing, id(0)).await }));
        assert!((1..WRAPS).contains(&wrap_journal(&world, &store, id(2)).await), "what is not noted has its place");
    });
    node.disk_faults(|f| f.clear());
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1, 2, 3]));
}

/// A state contains a log start within a segment, so the load finds it after the journal has dropped its entry.
#[test]
fn where_the_log_begins_is_known() {
    for how in [CrashKind::Kill, CrashKind::PowerLoss] {
        let (world, node) = world(46);
        with_store(&world, &node, async |store| {
            append(&store, (0..4).map(|n| batch_of(&[n], 100))).await;
            flush(&store, id(0)).await;
            store.log(id(0)).delete_local_records(Offset(2)).await.expect("deleted");
            flush(&store, id(0)).await;
            assert!(store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get());
            assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS);
        });
        die(&node, how);
        with_store(&world, &node, async |store| {
            assert!(!store.contents.holds(id(0)), "the journal knows nothing of it");
            let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
            assert_eq!((ends.log_start, ends.log_end), (Offset(2), Offset(4)));
            assert!(
                store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get(),
                "its directory was not looked at"
            );
        });
    }
}

/// The topic's durability changes during a flush. The flush then writes what the journal may lose in a power loss. A
/// load by the old state would not know of it, and what is left of it in the segment could follow newer batches.
#[test]
fn a_flush_of_what_is_not_durable_ends_the_state() {
    let (world, node) = world(48);
    with_store(&world, &node, async |store| {
        append(&store, [batch_of(&[0], 100)].into_iter()).await;
        flush(&store, id(0)).await;
        append(&store, [batch_of(&[1], 100)].into_iter()).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        assert!(partition.has_checkpoint.get());
        node.disk_faults(|f| f.slow(DiskOp::Write, ".log", Duration::from_secs(1)));
        let (flushing, flushed) = (store.clone(), partition.clone());
        drop(node.runtime().spawn(TaskGroup::Flush, "flush", async move {
            flushing.storage.segments.write_out(&flushed, Limit::Committed, false).await.expect("written");
        }));
        until_hit(&node).await;
        store.reconfigure(id(0), Arc::new(LogConfig { durability: Durability::Written, ..small_config() }));
        append(&store, [batch_of(&[2], 100)].into_iter()).await;
        // The same flush writes it.
        until(&node, || partition.with(|log| log.flushed_end()) == Some(3)).await;
        assert!(!partition.has_checkpoint.get());
    });
}

/// ```text
/// state           000.log [ 0 ][ 1 ]
/// later flush     000.log [ 0 ][ 1 ][ 2 ] …   0nn.log [ n ] …    no new state; the journal has all batches from 2 on
/// after a crash   000.log [ 0 ][ 1 ][ 2 ] … [ n ] …              larger segments: no load may find the old 0nn.log
/// ```
#[test]
fn a_segment_that_was_begun_and_not_noted_is_not_forgotten() {
    let (world, node) = world(47);
    with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 4_000))).await;
        flush(&store, id(0)).await;
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        assert_eq!(partition.with(|log| log.take_segments()), Some(true));
        append(&store, (2..30).map(|n| batch_of(&[n], 4_000))).await;
        partition.with(|log| log.free_segments());
        node.disk_faults(|f| f.stuck(DiskOp::Write, checkpoints::states::file::STATES_FILE));
        drop(node.runtime().spawn(TaskGroup::Flush, "flush", async move { flush(&store, id(0)).await }));
        until_hit(&node).await;
    });
    node.disk_faults(|f| f.clear());
    for round in 0..2 {
        die(&node, CrashKind::Kill);
        world.block_on(async {
            let options = dying_options(0, &Fatals::default());
            let store = LogStore::open(node.runtime(), options).await.expect("the store opens");
            store.assign(spec(0, 0, LogConfig { segment_bytes: 1 << 20, ..small_config() }));
            store.assign(spec(1, 0, small_config()));
            store.assignments_complete();
            if round == 0 {
                append(&store, [batch_of(&[30], 4_000)].into_iter()).await;
                flush(&store, id(0)).await;
                assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS);
            }
            let wanted: Vec<u64> = (0..31).collect();
            assert_eq!(numbers(&store, 0).await, wanted);
        });
        remove_states(&node);
    }
}

/// A flush that a crash ended before it wrote a state may have left a producer snapshot that no state lists. A
/// truncation must remove it, too.
#[test]
fn a_cut_takes_snapshots_that_are_not_known() {
    let (world, node) = world(43);
    with_store(&world, &node, async |store| {
        append(&store, (0..4).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
    });
    die(&node, CrashKind::Kill);
    let snapshot = segment(0).with_file_name(file_name(3, FileKind::Snapshot));
    node.put_file(&snapshot, &coreline_formats::log::producer_state::ProducerStates::default().encode_snapshot());
    with_store(&world, &node, async |store| {
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert!(
            store.common.partitions.get_active(id(0)).expect("assigned").has_checkpoint.get(),
            "its directory was not looked at"
        );
        store.log(id(0)).truncate(Offset(2)).await.expect("cut");
    });
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1]));
}

/// ```text
/// segments [ 0 ][ 1 ][ 2 ][ 3 ][ 4 ]   journal [ 3 ][ 4 ]   truncation to 1, with a crash in the middle
/// ```
#[test]
fn a_cut_that_a_crash_ends_leaves_no_hole() {
    let places = [(DiskOp::Write, "journal/shard-0000/0"), (DiskOp::Meta, "topic0-0"), (DiskOp::Write, "topic0-0")];
    // The operation that hangs may or may not take effect before the crash.
    for (seed, (op, path)) in (0..8).flat_map(|seed| places.map(|place| (seed, place))) {
        let (world, node) = world(seed);
        with_store(&world, &node, async |store| {
            append(&store, (0..3).map(|n| batch_of(&[n], 100))).await;
            flush(&store, id(0)).await;
            assert_eq!(wrap_journal(&world, &store, id(1)).await, WRAPS);
            append(&store, (3..5).map(|n| batch_of(&[n], 100))).await;
            flush(&store, id(0)).await;
            node.disk_faults(|f| f.stuck(op, path));
            let cutting = store.clone();
            let cut = async move { cutting.log(id(0)).truncate(Offset(1)).await };
            drop(node.runtime().spawn(TaskGroup::Requests, "cut", cut));
            until_hit(&node).await;
        });
        node.disk_faults(|f| f.clear());
        die(&node, CrashKind::Kill);
        let left = with_store(&world, &node, async |store| {
            let mut left = numbers(&store, 0).await;
            assert!(
                !left.is_empty() && left == (0..left.len() as u64).collect::<Vec<_>>(),
                "{seed} {op:?} {path}: {left:?}"
            );
            append(&store, [batch_of(&[100], 100)].into_iter()).await;
            left.push(100);
            left
        });
        die(&node, CrashKind::PowerLoss);
        with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, left, "{seed} {op:?} {path}"));
    }
}

/// ```text
/// segments [ 0 1 2 ][ 3 4 5 ][ 6 7 ]   snapshots at 3 and 6   truncation to 1, with a crash before a file is removed
/// ```
#[test]
fn a_cut_over_segments_that_a_crash_ends_is_no_damage() {
    for file in ["3.snapshot", "6.snapshot", "6.log", "3.log"] {
        let (world, node) = world(45);
        with_store(&world, &node, async |store| {
            append(&store, (0..8).map(|n| batch_of(&[n], 30_000))).await;
            flush(&store, id(0)).await;
            node.disk_faults(|f| f.stuck(DiskOp::Meta, file));
            let cutting = store.clone();
            let cut = async move { cutting.log(id(0)).truncate(Offset(1)).await };
            drop(node.runtime().spawn(TaskGroup::Requests, "cut", cut));
            until_hit(&node).await;
        });
        node.disk_faults(|f| f.clear());
        die(&node, CrashKind::Kill);
        let left = with_store(&world, &node, async |store| numbers(&store, 0).await);
        assert!(!left.is_empty() && left == (0..left.len() as u64).collect::<Vec<_>>(), "{file}: {left:?}");
    }
}

/// If the store cannot write or sync the file of states, the process ends itself. The journal must still have all
/// batches.
#[test]
fn a_note_that_fails_ends_the_process() {
    for op in [DiskOp::Sync, DiskOp::Write] {
        for how in [CrashKind::Kill, CrashKind::PowerLoss] {
            let (world, node) = world(44);
            let fatals = Fatals::default();
            world.block_on(async {
                let store = open(&node, &fatals, 2, 0).await;
                append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
                flush(&store, id(0)).await;
                append(&store, (2..4).map(|n| batch_of(&[n], 100))).await;
                node.disk_faults(|f| f.fail_next(op, checkpoints::states::file::STATES_FILE));
                let flushed = run_task(&node, async move { flush(&store, id(0)).await }).await;
                assert_eq!(flushed, None, "{op:?}: the process goes on");
            });
            assert_eq!(fatals.borrow().len(), 1, "{op:?}");
            die(&node, how);
            for _ in 0..2 {
                with_store(&world, &node, async |store| {
                    assert_eq!(numbers(&store, 0).await, [0, 1, 2, 3], "{op:?} {how:?}")
                });
                die(&node, how);
            }
        }
    }
}

/// A power loss interrupts the deletion of a segment, and one of its files stays. Later the whole log expires: the
/// store must not take this file for the rest of the log.
#[test]
fn a_half_deleted_segment_is_not_taken_for_the_rest_of_a_log() {
    let (world, node) = world(36);
    let old = with_store(&world, &node, async |store| {
        append(&store, (0..30).map(|n| batch_of(&[n], 4_000))).await;
        flush(&store, id(0)).await;
        let old = node.file_contents(segment(0)).expect("the first segment");
        store.log(id(0)).delete_local_records(Offset(29)).await.expect("deleted");
        assert_eq!(node.file_contents(segment(0)), None);
        append(&store, (30..33).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        old
    });
    die(&node, CrashKind::PowerLoss);
    node.put_file(segment(0), &old);
    with_store(&world, &node, async |store| {
        store.log(id(0)).load_local_offsets().await.expect("loads");
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        assert!(partition.with(|log| log.segments[0].base > 0) == Some(true), "the directory was not looked at");
        store.reconfigure(id(0), Arc::new(LogConfig { retention_ms: 0, ..small_config() }));
        node.set_clock_offset_ms(1_000_000);
        store.retention.retain_all().await;
        store.shutdown().await.expect("closes");
    });
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| {
        let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
        assert_eq!((ends.log_start, ends.log_end), (Offset(33), Offset(33)));
    });
}

/// After a store was closed, a topic may be deleted and created again in the same directory. The closed store must not
/// remove files there.
#[test]
fn a_closed_store_deletes_no_segments_any_more() {
    let (world, node) = world(37);
    with_store(&world, &node, async |store| {
        append(&store, (0..30).map(|n| batch_of(&[n], 4_000))).await;
        flush(&store, id(0)).await;
        store.log(id(0)).delete_local_records(Offset(29)).await.expect("deleted");
        append(&store, (30..33).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| {
        store.log(id(0)).load_local_offsets().await.expect("loads");
        assert!(
            store.common.partitions.get_active(id(0)).expect("assigned").with(|log| log.segments[0].base > 0)
                == Some(true)
        );
        store.shutdown().await.expect("closes");
        node.put_file(segment(0), b"of a new topic");
        node.runtime().sleep(Duration::from_secs(60)).await;
        assert!(node.file_contents(segment(0)).is_some());
    });
}
