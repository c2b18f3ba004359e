//! Tests of the file with the states: frames that are damaged, cut off, or written beside a new file.

use super::{append, die, numbers};
use crate::tests::harness::*;
use crate::*;
use coreline_formats::log::journal::FRAME_HEADER_LEN;
use coreline_io::sim::{CrashKind, DiskOp, SimNode};
use std::path::PathBuf;

/// Returns path and contents of the file of states.
fn file_of_states(node: &SimNode) -> (PathBuf, Vec<u8>) {
    let (path, _) = node
        .files()
        .into_iter()
        .find(|f| f.0.ends_with(checkpoints::states::file::STATES_FILE))
        .expect("a flush has noted");
    let bytes = node.file_contents(&path).expect("it is there");
    (path, bytes)
}

/// ```text
/// file of states   [ state of partition 0 ][ end of that state: damaged ][ state of partition 1 ]
/// ```
/// Batch 2 went directly to the segment of partition 0, whose state must not be used any more. Only the damaged frame
/// says so, therefore the store must use no state at all.
#[test]
fn a_frame_that_is_damaged_in_the_middle_says_that_nothing_is_known() {
    let (world, node) = world(40);
    let (mut first, mut second) = (0, 0);
    let path = with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        first = file_of_states(&node).1.len();
        append(&store, [batch_of(&[2], 30_000)].into_iter()).await;
        second = file_of_states(&node).1.len();
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        flush(&store, id(1)).await;
        file_of_states(&node).0
    });
    assert!(first < second && second < file_of_states(&node).1.len(), "three frames");
    die(&node, CrashKind::Kill);
    let mut bytes = file_of_states(&node).1;
    bytes[first + FRAME_HEADER_LEN] ^= 1;
    node.put_file(&path, &bytes);
    for is_damaged in [true, false] {
        with_store(&world, &node, async |store| {
            // The first start must not use any state. Its flushes may write new ones, which the second start finds.
            assert!(!is_damaged || store.storage.states.recovered_ends().is_empty());
            assert_eq!(numbers(&store, 0).await, [0, 1, 2]);
            store.log(id(1)).load_local_offsets().await.expect("loads");
            assert_eq!(read_all(&store, id(1), 0, 10_000).await, [(0, 0)]);
        });
        die(&node, CrashKind::PowerLoss);
    }
}

/// ```text
/// file of states   [ state of partition 0 ][ end of that state: damaged ]
/// ```
/// As above, but no frame follows. A crash cannot tear one that is within a sector. To see it fail, let `is_corrupt_frame`
/// return false.
#[test]
fn the_last_frame_may_be_damaged_too() {
    let (world, node) = world(57);
    let mut first = 0;
    with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        first = file_of_states(&node).1.len();
        append(&store, [batch_of(&[2], 30_000)].into_iter()).await;
    });
    die(&node, CrashKind::Kill);
    let (path, mut bytes) = file_of_states(&node);
    bytes[first + FRAME_HEADER_LEN] ^= 1;
    node.put_file(&path, &bytes);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1, 2]));
}

/// A start can do without the states, so it must not fail because of them.
#[test]
fn a_file_that_the_device_cannot_read_is_removed() {
    let (world, node) = world(58);
    with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
    });
    die(&node, CrashKind::Kill);
    let (path, _) = file_of_states(&node);
    node.disk_faults(|f| f.fail_every(DiskOp::Read, checkpoints::states::file::STATES_FILE));
    with_store(&world, &node, async |store| {
        assert!(node.file_contents(&path).is_none());
        assert_eq!(numbers(&store, 0).await, [0, 1]);
    });
}

/// The store finds the damage when it writes the file anew. Only the damaged frame says that the state of partition 0
/// has ended. To see it fail, let `StateCheckpoints::compact` accept a file that lacks the last frame.
#[test]
fn a_file_that_is_damaged_while_the_store_runs_is_removed() {
    // The length from which on the next note comes after a compaction.
    const LONG: usize = 64 << 10;
    for is_last in [false, true] {
        let (world, node) = world(54);
        with_store(&world, &node, async |store| {
            let note = async |number| {
                store.append(id(1), batch_of(&[number], 100), LOCAL).await.expect("acked");
                flush(&store, id(1)).await;
            };
            append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
            flush(&store, id(0)).await;
            let mut notes = 0;
            while is_last && file_of_states(&node).1.len() < LONG {
                note(notes).await;
                notes += 1;
            }
            let (path, before) = file_of_states(&node);
            append(&store, [batch_of(&[2], 30_000)].into_iter()).await;
            let end = before.len() as u64;
            assert!(node.flip_bit(&path, end..end + FRAME_HEADER_LEN as u64), "the state has ended");
            for number in notes..notes + 20 {
                note(number).await;
            }
            assert!(!paths(&node).contains(&path.display().to_string()));
        });
        die(&node, CrashKind::Kill);
        with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1, 2]));
    }
}

/// A crash may cut the padding of the last frame. The next frame must begin at a block boundary, where a load looks for
/// it.
#[test]
fn what_follows_a_frame_without_its_padding_is_found() {
    let (world, node) = world(41);
    with_store(&world, &node, async |store| {
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
    });
    die(&node, CrashKind::Kill);
    let (path, bytes) = file_of_states(&node);
    node.put_file(&path, &bytes[..bytes.len() - 512]);
    with_store(&world, &node, async |store| {
        assert_eq!(store.storage.states.recovered_ends().len(), 1);
        append(&store, [batch_of(&[2], 30_000)].into_iter()).await;
    });
    die(&node, CrashKind::PowerLoss);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1, 2]));
}

/// ```text
/// rewrite   states.tmp ─▶ sync ─▶ rename ─▶ sync of the directory: no room     later frames go to the renamed file
/// ```
#[test]
fn what_follows_a_rename_that_found_no_room_is_found() {
    let (world, node) = world(42);
    let last = with_store(&world, &node, async |store| {
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        // The first state creates the file, which also takes a sync of the directory.
        append(&store, [batch_of(&[0], 100)].into_iter()).await;
        flush(&store, id(0)).await;
        store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
        flush(&store, id(1)).await;
        let mut next = 1;
        loop {
            let len = file_of_states(&node).1.len();
            append(&store, [batch_of(&[next], 100)].into_iter()).await;
            // To write a state takes one sync in that directory. To rewrite the file first takes two more.
            node.disk_faults(|f| f.no_room_after(DiskOp::Sync, "shard-0000", 1));
            let flushed = store.loader.flush_partition(&partition).await;
            node.disk_faults(|f| f.clear());
            next += 1;
            if file_of_states(&node).1.len() < len {
                break;
            }
            flushed.expect("one sync passes");
            assert!(next < 100, "the file is written anew once in a while");
        }
        // The store still runs. What it writes to the file must count, also while there is no room to rewrite the file.
        node.disk_faults(|f| f.no_room(DiskOp::Write, "states.tmp"));
        append(&store, [batch_of(&[next], 30_000)].into_iter()).await;
        next
    });
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| {
        assert!(store.storage.states.recovered_ends().contains_key(&id(1)), "the file is whole");
        assert_eq!(numbers(&store, 0).await, (0..=last).collect::<Vec<_>>());
    });
}

#[test]
fn a_removal_that_fails_ends_the_process() {
    let (world, node) = world(59);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        append(&store, (0..2).map(|n| batch_of(&[n], 100))).await;
        flush(&store, id(0)).await;
        node.disk_faults(|f| f.fail_next(DiskOp::Meta, checkpoints::states::file::STATES_FILE));
        let removed = run_task(&node, async move { store.storage.states.remove_all().await.is_ok() }).await;
        assert_eq!(removed, None, "the process goes on");
    });
    assert_eq!(fatals.take(), [FatalReason::Directory]);
    die(&node, CrashKind::Kill);
    with_store(&world, &node, async |store| assert_eq!(numbers(&store, 0).await, [0, 1]));
}
