//! The guard of a partition's files, and the assertions on the order of writes. Each test breaks one rule on purpose.

use crate::flush_queue::queue::Limit;
use crate::partition::Partition;
use crate::tests::harness::*;
use coreline_formats::log::segment::FileKind;
use std::rc::Rc;

/// Runs `test` on a partition that has one flushed batch and a state checkpoint. The test holds the segments lock.
fn with_checkpoint(test: impl AsyncFnOnce(&Store, &Rc<Partition>)) {
    let (world, node) = world(1);
    with_store(&world, &node, async |store| {
        store.append(id(0), with_producer(&[0], 100, None), LOCAL).await.expect("appended");
        flush(&store, id(0)).await;
        let partition = store.common.partitions.get(id(0)).expect("assigned");
        assert!(store.storage.states.is_valid(&partition));
        assert!(store.storage.locks.lock(&partition).await);
        test(&store, &partition).await;
    });
}

#[test]
fn a_segment_is_removed_after_the_checkpoint_is_invalidated() {
    with_checkpoint(async |store, partition| {
        let frames = store.storage.states.frames();
        let guard = store.storage.files.invalidate(partition).await.expect("invalidated");
        assert_eq!(store.storage.states.frames(), frames + 1);
        guard.remove(&store.storage.files.segment_path(partition, 0, FileKind::Log)).await.expect("removed");
    });
}

#[test]
#[should_panic(expected = "the state checkpoint must be invalidated first")]
fn a_guard_for_side_files_does_not_remove_a_segment() {
    with_checkpoint(async |store, partition| {
        let _ = store
            .storage
            .files
            .side_files(partition)
            .remove(&store.storage.files.segment_path(partition, 0, FileKind::Log))
            .await;
    });
}

#[test]
#[should_panic(expected = "a state checkpoint was written during a change")]
fn a_guard_is_not_used_after_a_new_checkpoint() {
    with_checkpoint(async |store, partition| {
        let guard = store.storage.files.invalidate(partition).await.expect("invalidated");
        store.storage.states.update(&[partition], true).await.expect("written");
        let _ = guard.remove(&store.storage.files.segment_path(partition, 0, FileKind::Log)).await;
    });
}

#[test]
#[should_panic(expected = "a direct write must invalidate the state checkpoint first")]
fn a_flush_does_not_write_batches_that_the_journal_lacks() {
    with_checkpoint(async |store, partition| {
        partition.with(|log| log.hold());
        let _waiting = store.append(id(0), with_producer(&[1], 100, None), LOCAL);
        let _ = store.storage.segments.write_out_locked(partition, Limit::To(2), true, true).await;
    });
}

#[test]
#[should_panic(expected = "only the holder of the segments lock may change files")]
fn segments_are_not_written_without_the_lock() {
    with_checkpoint(async |store, partition| {
        store.storage.locks.unlock(partition);
        store.append(id(0), with_producer(&[1], 100, None), LOCAL).await.expect("appended");
        let _ = store.storage.segments.write_out_locked(partition, Limit::Committed, true, true).await;
    });
}
