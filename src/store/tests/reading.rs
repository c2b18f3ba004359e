//! Tests of cold reads, which need the disk: readers share them, and do not suffer from the failures of others.

use super::compaction::{of_one_key, ten_batches_a_segment};
use super::harness::*;
use crate::*;
use coreline_formats::error_code::ErrorCode;
use coreline_formats::ids::Offset;
use coreline_formats::log::batch;
use coreline_formats::log::log_config::{LogConfig, Ratio};
use coreline_io::sim::{DiskOp, SimNode};
use futures_util::FutureExt;
use futures_util::future::join_all;
use std::time::Duration;

/// Returns a store with 40 batches of 4,000 bytes, none of them in memory. The first segment holds 24 batches.
async fn cold(node: &SimNode, fatals: &Fatals) -> Store {
    let store = open(node, fatals, 1, 0).await;
    for n in 0..40 {
        store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
    }
    store.shutdown().await.expect("closes");
    restart(node);
    let store = open(node, fatals, 1, 0).await;
    store.log(id(0)).load_local_offsets().await.expect("loads");
    store
}

pub(super) fn numbers(result: Result<ReadResult, ReadError>) -> Vec<u64> {
    decode(&result.expect("readable")).into_iter().map(|r| r.1).collect()
}

#[test]
fn readers_of_one_cold_range_share_what_is_read() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        assert_eq!(store.stats().device_read_bytes, 0);
        let reads = [0, 0, 3, 5].map(|offset| store.log(id(0)).read_local(request(offset, 30_000)));
        let found: Vec<_> = join_all(reads).await.into_iter().map(numbers).collect();
        assert_eq!(found, [0, 0, 3, 5].map(|first| (first..first + 7).collect::<Vec<u64>>()));
        // The segment is read at most once, and 16 batches are served again.
        let once = store.stats().device_read_bytes;
        assert!((48_000..100_000).contains(&once), "{once}");
        assert!(store.stats().shared_read_bytes >= 16 * 4000);
    });
}

#[test]
fn what_could_be_read_besides_is_told() {
    let (world, node) = world(1);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        let size = batch_of(&[0], 4000).len();
        let told = |result: Result<ReadResult, ReadError>| {
            let result = result.expect("readable");
            let len: usize = result.records.iter().map(bytes::Bytes::len).sum();
            (len / size, result.available / size, result.behind)
        };
        assert_eq!(told(store.log(id(0)).read_local(request(0, 30_000)).await), (7, 8, true), "one more did not fit");
        assert_eq!(told(store.log(id(0)).read_local(request(35, 10_000)).await), (2, 3, false));
        assert_eq!(told(store.log(id(0)).read_local(request(35, 30_000)).await), (5, 5, false));
        // These batches are in memory. They belong to the same segment as the last ones on disk.
        for n in 40..43 {
            store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
        }
        assert_eq!(told(store.log(id(0)).read_local(request(35, 60_000)).await), (5, 8, false));
        assert_eq!(told(store.log(id(0)).read_local(request(40, 5000)).await), (1, 2, false));
        assert_eq!(told(store.log(id(0)).read_local(request(41, 60_000)).await), (2, 2, false));
    });
}

/// A fetch asks for all its partitions, thousands perhaps, also once its response is full.
#[test]
fn a_read_without_room_needs_no_disk() {
    let (world, node) = world(11);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        for (offset, behind) in [(0, true), (39, true), (40, false)] {
            let without_room = ReadRequest { at_least_one: false, ..request(offset, 0) };
            let found = store.log(id(0)).read_local(without_room).await.expect("readable");
            assert_eq!((found.records.len(), found.behind), (0, behind), "from offset {offset}");
        }
        assert_eq!(store.stats().device_read_bytes, 0);
    });
}

/// The other partitions of a fetch may have left too little room. The index does not name this batch, so the read begins
/// before it.
#[test]
fn a_batch_that_does_not_fit_leaves_the_result_empty() {
    let (world, node) = world(13);
    let fatals = Fatals::default();
    let open = async || {
        let store = LogStore::open(node.runtime(), dying_options(0, &fatals)).await.expect("the store opens");
        store.assign(spec(0, 0, LogConfig { index_interval_bytes: 1 << 20, ..small_config() }));
        store.assignments_complete();
        store
    };
    world.block_on(async {
        let store = open().await;
        for n in 0..4 {
            store.append(id(0), batch_of(&[n], 4000), LOCAL).await.expect("acked");
        }
        store.shutdown().await.expect("closes");
        restart(&node);
        let store = open().await;
        let asked = ReadRequest { at_least_one: false, ..request(2, 1000) };
        let found = store.log(id(0)).read_local(asked).await.expect("readable");
        assert_eq!((found.records.len(), found.available), (0, batch_of(&[2], 4000).len()));
    });
}

/// Clients often ask for the offset of the present time. If timestamps do not grow, they would read a whole segment.
#[test]
fn a_search_for_a_time_after_all_records_reads_none() {
    let (world, node) = world(8);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        let found = store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(i64::MAX), None, Offset(0)).await;
        assert_eq!((found, store.stats().cold_bytes), (Ok(None), 0));
    });
}

/// The indexes of a full segment take megabytes, and there may be thousands of segments.
#[test]
fn a_search_by_time_reads_the_index_of_an_earlier_segment_once() {
    let (world, node) = world(10);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        let search =
            async || store.log(id(0)).list_local_offset(OffsetQuery::Timestamp(i64::MAX), None, Offset(0)).await;
        assert_eq!(search().await, Ok(None));
        // Others need the room in the cache.
        store
            .storage
            .files
            .forget_dir(&store.storage.files.dir(&store.common.partitions.get_active(id(0)).expect("assigned")));
        node.disk_faults(|f| f.slow(DiskOp::Read, "index", Duration::from_millis(1)));
        assert_eq!(search().await, Ok(None));
        assert_eq!(node.disk_faults(|f| f.hits()), 0, "an index was read again");
    });
}

#[test]
fn a_reader_that_goes_away_takes_nothing_from_the_others() {
    let (world, node) = world(2);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        // The device is slow, so that both readers wait for it at the same time.
        node.disk_faults(|f| f.slow(DiskOp::Read, ".log", Duration::from_millis(10)));
        let mut first = Box::pin(store.log(id(0)).read_local(request(0, 30_000)));
        let mut second = Box::pin(store.log(id(0)).read_local(request(0, 30_000)));
        while node.disk_faults(|f| f.hits()) == 0 {
            assert!(first.as_mut().now_or_never().is_none(), "the device has not answered");
            assert!(second.as_mut().now_or_never().is_none());
            node.runtime().sleep(Duration::from_micros(1)).await;
        }
        drop(first);
        assert_eq!(numbers(second.await), (0..7).collect::<Vec<u64>>());
    });
}

#[test]
fn a_read_that_failed_is_tried_again_by_the_next() {
    let (world, node) = world(3);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = cold(&node, &fatals).await;
        node.disk_faults(|f| f.fail_every(DiskOp::Read, ".log"));
        let reads = [0, 0].map(|offset| store.log(id(0)).read_local(request(offset, 30_000)));
        for failed in join_all(reads).await {
            assert_eq!(failed.expect_err("EIO").code, ErrorCode::KafkaStorageError);
        }
        node.disk_faults(|f| f.clear());
        assert_eq!(numbers(store.log(id(0)).read_local(request(0, 30_000)).await), (0..7).collect::<Vec<u64>>());
    });
    assert!(fatals.borrow().is_empty());
}

/// Its clients ask again at once, for as long as that lasts.
#[test]
fn the_log_tells_once_a_minute_of_a_partition_that_cannot_be_read() {
    let (world, node) = world(9);
    let fatals = Fatals::default();
    world.block_on(async {
        let store = open(&node, &fatals, 2, 0).await;
        for _ in 0..2 {
            assert_eq!([0, 0, 1].map(|partition| store.reader.should_log_failure(id(partition))), [true, false, true]);
            node.runtime().sleep(Duration::from_secs(60)).await;
        }
    });
}

/// The first batch of a leader epoch stays in a compacted log without its record. Here it is the last one of a segment,
/// and the next record is in a later one. A consumer that gets only that batch may ask for it again and again.
#[test]
fn a_consumer_gets_records_if_there_are_any() {
    let (world, node) = world(12);
    let fatals = Fatals::default();
    world.block_on(async {
        // The cleaner compacts only on demand.
        let config = || LogConfig { min_cleanable_dirty_ratio: Ratio::new(1.0), ..ten_batches_a_segment() };
        let store = open_cleaning(&node, &fatals, [spec(0, 0, config())]).await;
        for key in 10..18 {
            store.append(id(0), one_record(NOW, Some(&[key]), &[key; 700]), LOCAL).await.expect("acked");
        }
        store.assign(spec(0, 1, config()));
        for later_ms in 8..25 {
            store.append(id(0), of_one_key(later_ms), LOCAL).await.expect("acked");
        }
        store.log(id(0)).compact_now().await.expect("begun");
        until(&node, || store.log(id(0)).compacted_end() == Some(Offset(25))).await;
        let read = async |isolation| {
            let found =
                store.log(id(0)).read_local(ReadRequest { isolation, ..request(8, 50_000) }).await.expect("readable");
            let bytes = found.records.concat();
            batch::batches(&bytes).map(|found| found.expect("whole batches").0.base_offset.0).collect::<Vec<_>>()
        };
        assert_eq!(read(Isolation::ReadUncommitted).await, [24]);
        assert_eq!(read(Isolation::Replica).await, [8], "a follower learns where the epoch began");
        // Consumers must get past the batch also if nothing follows.
        assert_eq!(store.log(id(0)).truncate(Offset(9)).await.expect("cut").log_end, Offset(9));
        assert_eq!(read(Isolation::ReadUncommitted).await, [8]);
    });
    assert!(fatals.borrow().is_empty());
}
