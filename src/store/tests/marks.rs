//! Tests of segment marks. A flush records a mark in the journal; a load after a crash then reads the segment only from
//! the mark on.

use super::harness::*;
use crate::flush_queue::queue::Limit;
use crate::*;
use bytes::BytesMut;
use coreline_formats::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use coreline_formats::log::batch::BatchBuilder;
use coreline_formats::log::index::TimeEntry;
use coreline_formats::log::log_config::LogConfig;
use coreline_formats::log::segment::{FileKind, file_name};
use coreline_io::sim::{CrashKind, SimNode};
use std::path::PathBuf;
use std::time::Duration;

const BATCHES: u64 = 40;

fn segment() -> PathBuf {
    PathBuf::from(SimNode::DATA_DIR).join("topic0-0").join(file_name(0, FileKind::Log))
}

/// Appends batches to partition 0 and flushes them. Then appends a batch to partition 1: its group commit writes the
/// mark of the flush to the journal.
async fn flush_and_tell(store: &Store, batches: impl Iterator<Item = bytes::BytesMut>) {
    for batch in batches {
        store.append(id(0), batch, LOCAL).await.expect("acked");
    }
    flush(store, id(0)).await;
    store.append(id(1), batch_of(&[0], 100), LOCAL).await.expect("acked");
}

fn die(node: &SimNode) {
    node.crash_by(CrashKind::PowerLoss);
    remove_states(node);
    node.restart();
}

/// The first batch is damaged: a load that read it would end the log there. The test uses a short segment, which a load
/// reads together with the directory, and one that is too long for that. Both have batches behind the mark.
#[test]
fn what_a_mark_knows_is_not_read_again() {
    for size in [100, 2_000] {
        let (world, node) = world(3);
        with_store(&world, &node, async |store| {
            flush_and_tell(&store, (0..BATCHES).map(|n| batch_of(&[n], size))).await;
            // The mark does not cover these batches, but the journal holds a copy of them.
            for number in BATCHES..BATCHES + 2 {
                store.append(id(0), batch_of(&[number], size), LOCAL).await.expect("acked");
            }
            let partition = store.common.partitions.get_active(id(0)).expect("assigned");
            store.storage.segments.write_out(&partition, Limit::Committed, true).await.expect("written");
        });
        die(&node);
        let mut bytes = node.file_contents(segment()).expect("a segment");
        assert_eq!(bytes.len() > 64 << 10, size > 1000, "one is short and one is long");
        bytes[70] ^= 1;
        node.put_file(segment(), &bytes);
        with_store(&world, &node, async |store| {
            let ends = store.log(id(0)).load_local_offsets().await.expect("loads");
            assert_eq!(ends.log_end, Offset(BATCHES as i64 + 2), "records of {size} bytes");
            let found = read_all(&store, id(0), 2, 10_000).await;
            assert_eq!(found, (2..BATCHES + 2).map(|n| (n as i64, n)).collect::<Vec<_>>());
            let newest = store
                .log(id(0))
                .list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0))
                .await
                .expect("found")
                .expect("one");
            assert_eq!(newest.offset, Offset(BATCHES as i64 + 1));
            let at = store
                .log(id(0))
                .list_local_offset(OffsetQuery::Timestamp(NOW + 20), None, Offset(0))
                .await
                .expect("found");
            assert_eq!(at.expect("one").offset, Offset(20));
        });
    }
}

/// ```text
/// flushed, recorded in the journal   [ 0 ][ 1 ][ 2 ]     the mark names batch 2, at offset 2
/// truncated to 1, then appended      [ 0 ][ 9 ][ 4 ]     same length, no new mark; largest timestamp at offset 1
/// ```
#[test]
fn a_mark_of_what_was_cut_is_not_believed() {
    let (world, node) = world(4);
    with_store(&world, &node, async |store| {
        flush_and_tell(&store, (0..3).map(|n| batch_of(&[n], 100))).await;
        store.log(id(0)).truncate(Offset(1)).await.expect("cut");
        for number in [9, 4] {
            store.append(id(0), batch_of(&[number], 100), LOCAL).await.expect("acked");
        }
        let partition = store.common.partitions.get_active(id(0)).expect("assigned");
        store.storage.segments.write_out(&partition, Limit::Committed, true).await.expect("written");
    });
    die(&node);
    with_store(&world, &node, async |store| {
        let newest = store
            .log(id(0))
            .list_local_offset(OffsetQuery::MaxTimestamp, None, Offset(0))
            .await
            .expect("found")
            .expect("one");
        assert_eq!((newest.offset, newest.timestamp), (Offset(1), NOW + 9));
        assert_eq!(read_all(&store, id(0), 0, 10_000).await, [(0, 0), (1, 9), (2, 4)]);
    });
}

/// A mark has no producer state, so the store makes no mark for a partition with producers.
#[test]
fn what_producers_sent_is_still_known() {
    let (world, node) = world(5);
    with_store(&world, &node, async |store| {
        flush_and_tell(&store, (0..3).map(|n| with_producer(&[n], 100, Some((7, 0, n as i32))))).await;
    });
    die(&node);
    with_store(&world, &node, async |store| {
        let again = store.append(id(0), with_producer(&[2], 100, Some((7, 0, 2))), LOCAL).await.expect("a duplicate");
        assert_eq!(again.base_offset, Offset(2));
        assert_eq!(store.log(id(0)).local_end_offsets().expect("loaded").log_end, Offset(3));
    });
}

/// The segment was replaced by one of the same length, which does not have the batch that the mark names.
#[test]
fn a_mark_of_other_bytes_is_not_believed() {
    let (world, node) = world(6);
    with_store(&world, &node, async |store| {
        flush_and_tell(&store, [batch_of(&[0], 100), batch_of(&[1, 2], 100), batch_of(&[3], 100)].into_iter()).await;
    });
    die(&node);
    let bytes = node.file_contents(segment()).expect("a segment");
    let first = batch_of(&[0], 100).len();
    let mut short = bytes[..first].to_vec();
    short.resize(bytes.len(), 0);
    node.put_file(segment(), &short);
    with_store(&world, &node, async |store| {
        // The journal still holds the other batches.
        assert_eq!(read_all(&store, id(0), 0, 10_000).await, (0..4).map(|n| (n, n as u64)).collect::<Vec<_>>());
    });
}

/// How a store ended before the start that [`read_by_loads`] measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Killed,
    /// The node was stopped in order, but had no time to flush all partitions.
    OutOfTime,
}

const PARTITIONS: u32 = 16;
const VALUE_BYTES: usize = 4000;

/// Returns a batch of one record with a key, which compacted topics need.
fn with_key(number: u64, idempotent: bool) -> BytesMut {
    let mut builder = BatchBuilder::default();
    if idempotent {
        builder = builder.producer(ProducerId(7), ProducerEpoch(0), number as i32);
    }
    builder.push(NOW + number as i64, Some(b"key"), Some(&[1; VALUE_BYTES]));
    BytesMut::from(&builder.build(Offset(0), LeaderEpoch(-1))[..])
}

/// Flushes [`BATCHES`] batches of each partition. Returns how many bytes a start then reads to load all partitions.
fn read_by_loads(compacted: bool, end: End, idempotent: bool) -> u64 {
    let (world, node) = world(7);
    let config = LogConfig { compacted, ..LogConfig::default() };
    let start = async || {
        let fatal = dying_options(0, &Fatals::default()).fatal;
        let store = LogStore::open(node.runtime(), StoreOptions::new(SimNode::DATA_DIR, 0, fatal)).await;
        let (store, read) = (store.expect("the store opens"), node.read_bytes());
        (0..=PARTITIONS).for_each(|n| store.assign(spec(n, 0, config.clone())));
        store.assignments_complete();
        (store, read)
    };
    world.block_on(async {
        let (store, _) = start().await;
        for n in 0..PARTITIONS {
            for number in 0..BATCHES {
                store.append(id(n), with_key(number, idempotent), LOCAL).await.expect("acked");
            }
            flush(&store, id(n)).await;
        }
        // Its group commit writes the last marks.
        store.append(id(PARTITIONS), with_key(0, false), LOCAL).await.expect("acked");
        if end == End::OutOfTime {
            store.closer.close(Some(Duration::ZERO)).await.expect("stops");
        }
    });
    restart(&node);
    world.block_on(async {
        let (store, read) = start().await;
        for n in 0..PARTITIONS {
            assert_eq!(store.log(id(n)).load_local_offsets().await.expect("loads").log_end, Offset(BATCHES as i64));
        }
        node.read_bytes() - read
    })
}

/// Shows why there are marks beside the [states](crate::recovery::partition_states). A partition with an
/// idempotent producer has no mark, so its load reads what all loads would read without marks.
///
/// A stop without time must leave the states as they are. To see it fail, let `close` always remove them.
#[test]
fn marks_save_reads_of_partitions_without_a_state() {
    let records = u64::from(PARTITIONS) * BATCHES * VALUE_BYTES as u64;
    for (compacted, end, has_states) in
        [(false, End::Killed, true), (true, End::Killed, false), (false, End::OutOfTime, true)]
    {
        let [with, without] = [false, true].map(|idempotent| read_by_loads(compacted, end, idempotent));
        let read = format!("{with} bytes, without marks {without}; compacted: {compacted}, {end:?}");
        assert!(with < records / 16, "{read}");
        assert_eq!(without < records / 16, has_states, "{read}");
        assert_eq!(without >= records, !has_states, "{read}");
    }
}

/// The time index has several blocks on disk, which do not end with an entry, and the mark has some of the later entries.
#[test]
fn the_time_index_of_a_large_segment_is_right_after_a_restart() {
    const COUNT: i64 = 700;
    // An entry that is read from its fifth byte on has the upper half of the next timestamp as its offset.
    const FIRST: i64 = (1000 << 32) + 1000;
    let record = |n| one_record(FIRST + n, None, b"value");
    let config = LogConfig {
        segment_bytes: 1 << 20,
        index_interval_bytes: 0,
        message_timestamp_after_max_ms: i64::MAX,
        ..small_config()
    };
    for is_clean in [false, true] {
        let (world, node) = world(3);
        with_store(&world, &node, async |store| {
            store.assign(spec(0, 0, config.clone()));
            flush_and_tell(&store, (0..COUNT).map(record)).await;
            if is_clean {
                store.shutdown().await.expect("closes");
            }
        });
        restart(&node);
        if !is_clean {
            remove_states(&node);
        }
        with_store(&world, &node, async |store| {
            for n in (0..COUNT).step_by(7) {
                let found = store
                    .log(id(0))
                    .list_local_offset(OffsetQuery::Timestamp(FIRST + n), None, Offset(0))
                    .await
                    .expect("it reads");
                assert_eq!(found.map(|found| found.offset), Some(Offset(n)), "clean: {is_clean}");
            }
            store.assign(spec(0, 0, config.clone()));
            flush_and_tell(&store, (COUNT..2 * COUNT).map(record)).await;
            store.shutdown().await.expect("closes");
        });
        let index = node.file_contents(segment().with_extension("timeindex")).expect("it exists");
        let entries = Vec::from_iter((0..).map_while(|n| TimeEntry::get(&index, 0, n).filter(|e| e.timestamp != 0)));
        assert!(
            entries.last().is_some_and(|last| last.offset > COUNT)
                && entries.iter().all(|entry| entry.timestamp == FIRST + entry.offset),
            "{entries:?}"
        );
    }
}
